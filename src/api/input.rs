//! Reads the files and folders that are named on the command line, or in `cluster_file`.

use crate::FurtherFile;
use lvs_base::{errors::with_sources, text::Format};
use lvs_config::{Files, Problems, cluster::MAX_FILE_BYTES, decode_file, read_bytes};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// The reason why files cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error("{0}")]
    Unusable(String),
    #[error(transparent)]
    Undecodable(#[from] Problems),
}

/// Cluster files in the form of the API's requests.
pub struct ClusterFiles {
    pub file_name: String,
    pub text: String,
    pub more_files: Vec<FurtherFile>,
}

impl ClusterFiles {
    /// Reads files, folders and `-` for stdin.
    pub fn read(paths: &[PathBuf]) -> Result<Self, InputError> {
        let is_one_of_many = paths.len() > 1 || paths.iter().any(|path| path.is_dir());
        let paths =
            paths.iter().map(|path| files_in(path)).collect::<Result<Vec<_>, _>>()?.concat();
        let mut files = Vec::new();
        let mut bytes = 0;
        for path in &paths {
            let (name, content) = input_file(path)?;
            let text = decode_file(&name, content, Format::ClusterFile)?;
            // A power loss or a full disk leaves such a file, whose services would be removed.
            if is_one_of_many && text.trim().is_empty() {
                return Err(invalid(format!(
                    "{name} is empty: restore it, or delete it if it is no longer needed"
                )));
            }
            bytes += text.len();
            if paths.len() > 1 && bytes > MAX_FILE_BYTES {
                return Err(invalid(format!(
                    "with {name}, the files exceed {MAX_FILE_BYTES} bytes"
                )));
            }
            if paths.len() > 1 && matches!(Format::guess(&text), Some((_, Format::AgentFile))) {
                return Err(invalid(format!(
                    "{name} is an agent.toml: keep the cluster files in a folder of their own, or \
                     name each one"
                )));
            }
            files.push(FurtherFile { name, text });
        }
        let mut files = files.into_iter();
        let first = files.next().ok_or_else(|| invalid("name a cluster file".to_owned()))?;
        Ok(Self { file_name: first.name, text: first.text, more_files: files.collect() })
    }

    pub fn joined(self) -> Files {
        FurtherFile::join(self.file_name, self.text, self.more_files)
    }
}

/// The visible `*.toml` files of a folder, sorted by name; or else the path itself.
fn files_in(path: &Path) -> Result<Vec<PathBuf>, InputError> {
    if path == Path::new("-") || !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = fs::read_dir(path).and_then(|entries| entries.collect::<io::Result<Vec<_>>>());
    let entries = entries.map_err(|error| unreadable(&path.display().to_string(), &error))?;
    let visible =
        entries.iter().filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let is_toml = |file: &PathBuf| {
        file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml")) && !file.is_dir()
    };
    let mut files: Vec<PathBuf> = visible.map(fs::DirEntry::path).filter(is_toml).collect();
    files.sort();
    // An empty folder is more likely a failed checkout than a wish to remove its services.
    if files.is_empty() {
        let advice = entries.iter().find_map(|entry| {
            let format = Format::of_name(&entry.path())?;
            Some(format!(", but {format}: {}", format.import_advice()?))
        });
        let advice = advice.unwrap_or_default();
        return Err(invalid(format!("{} has no *.toml files{advice}", path.display())));
    }
    Ok(files)
}

/// Reads a file (`-` for stdin) and returns its display name and bytes.
pub fn input_file(path: &Path) -> Result<(String, Vec<u8>), InputError> {
    let limit = MAX_FILE_BYTES as u64;
    let (name, read) = if path == Path::new("-") {
        ("<stdin>".to_owned(), read_bytes(io::stdin().lock(), limit))
    } else {
        (path.display().to_string(), File::open(path).and_then(|file| read_bytes(file, limit)))
    };
    let bytes = read.map_err(|error| unreadable(&name, &error))?;
    Ok((name, bytes))
}

fn unreadable(name: &str, error: &io::Error) -> InputError {
    invalid(format!("cannot read {name}: {}", with_sources(error)))
}

fn invalid(line: String) -> InputError {
    InputError::Unusable(line)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::SocketDir;

    #[test]
    fn folder_stands_for_its_visible_toml_files() {
        let scratch = SocketDir::new("folder");
        let folder = scratch.socket().with_file_name("cluster.d");
        fs::create_dir_all(folder.join("old.toml")).unwrap();
        let read = || ClusterFiles::read(std::slice::from_ref(&folder));
        assert!(read().is_err_and(|failure| failure.to_string().ends_with("has no *.toml files")));
        fs::write(folder.join("ha.cf"), "").unwrap();
        assert!(read().is_err_and(|failure| failure.to_string().contains("import heartbeat DIR")));
        for name in ["b.toml", "a.toml", ".#a.toml", "a.toml~", "README.md"] {
            fs::write(folder.join(name), format!("# {name}")).unwrap();
        }
        let files = read().unwrap();
        let more: Vec<&str> = files.more_files.iter().map(|file| file.text.as_str()).collect();
        assert_eq!((files.text.as_str(), more), ("# a.toml", vec!["# b.toml"]));
        for empty in ["", " \n"] {
            fs::write(folder.join("b.toml"), empty).unwrap();
            assert!(read().is_err_and(|failure| failure.to_string().contains("b.toml is empty")));
        }
    }
}
