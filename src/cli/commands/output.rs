//! The forms of output that all commands share.

use crate::{CommandFailure, Exit, terminal};
use lvs_config::cluster;
use serde::Serialize;
use serde_json::json;
use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::{Write, stdout},
    os::{
        fd::AsFd,
        unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    },
    path::Path,
};

/// Serialises `value` on one line.
pub(super) fn to_json(value: &impl Serialize) -> Result<String, CommandFailure> {
    serde_json::to_string(value)
        .map_err(|error| CommandFailure::new(Exit::Failed, error.to_string()))
}

/// Prints `value` as JSON on one line.
pub(super) fn print_json(value: &impl Serialize) -> Result<(), CommandFailure> {
    terminal::print(&(to_json(value)? + "\n"))
}

/// Prints the result of a command that changes something: the fields of `value`, and `changed`.
pub(super) fn print_change(value: &impl Serialize, changed: bool) -> Result<(), CommandFailure> {
    #[derive(Serialize)]
    struct Change<'a, T> {
        changed: bool,
        #[serde(flatten)]
        value: &'a T,
    }
    print_json(&Change { changed, value })
}

/// Prints a generated file, or writes it to `output`.
pub(super) fn output_text(
    text: &str,
    output: Option<&Path>,
    is_json: bool,
) -> Result<(), CommandFailure> {
    output_with_mode(text, output, is_json, 0o666)
}

/// Like [`output_text`], for a cluster file. An existing file keeps its mode, unless it gets a secret.
pub(super) fn output_private_text(
    text: &str,
    output: Option<&Path>,
    is_json: bool,
) -> Result<(), CommandFailure> {
    match output {
        None => protect_stdout_if(|| has_secrets(text)),
        Some(path) if path.is_file() => {
            File::open(path).iter().for_each(|file| protect_if(file, || has_secrets(text)));
        }
        Some(_) => {}
    }
    output_with_mode(text, output, is_json, 0o600)
}

/// True if a cluster file has a key, a password or an inline credential, or may have one.
pub(super) fn has_secrets(text: &str) -> bool {
    let Ok(rules) = cluster::parse("cluster.toml", text) else { return true };
    let mut hidden = rules.clone();
    hidden.hide_secrets();
    hidden != rules
}

/// Call this before printing a secret. A shell creates the file of `> FILE` readable by all.
pub(super) fn protect_stdout() {
    protect_stdout_if(|| true);
}

pub(super) fn protect_stdout_if(gets_secret: impl FnOnce() -> bool) {
    if let Ok(stdout) = stdout().as_fd().try_clone_to_owned() {
        protect_if(&stdout.into(), gets_secret);
    }
}

/// Takes other users' access away from a regular file.
fn protect_if(file: &File, gets_secret: impl FnOnce() -> bool) {
    let Ok(found) = file.metadata() else { return };
    if found.is_file()
        && found.mode() & 0o077 != 0
        && gets_secret()
        && let Err(error) = file.set_permissions(Permissions::from_mode(found.mode() & 0o700))
    {
        terminal::warn(&format!(
            "warning: other users can read the secret in this output: {error}\n"
        ));
    }
}

fn output_with_mode(
    text: &str,
    output: Option<&Path>,
    is_json: bool,
    mode: u32,
) -> Result<(), CommandFailure> {
    let Some(path) = output else {
        return if is_json { print_json(&json!({ "text": text })) } else { terminal::print(text) };
    };
    let changed = write_if_changed(path, text, mode).map_err(|error| {
        CommandFailure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
    })?;
    if is_json {
        print_change(&json!({ "file": path.display().to_string() }), changed)
    } else {
        Ok(())
    }
}

/// Returns false if the file already has this text.
fn write_if_changed(path: &Path, text: &str, mode: u32) -> std::io::Result<bool> {
    // Reading a pipe or a device could block.
    let may_be_same =
        fs::metadata(path).is_ok_and(|found| found.is_file() && found.len() == text.len() as u64);
    if may_be_same && fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes()) {
        return Ok(false);
    }
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(path)?;
    file.write_all(text.as_bytes()).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    #[test]
    fn same_text_is_no_change() {
        let dir = Scratch::new();
        let path = dir.path().join("file");
        let changed =
            ["one", "one", "two", "2"].map(|text| write_if_changed(&path, text, 0o600).unwrap());
        assert_eq!(changed, [true, false, true, true]);
        assert_eq!(fs::read_to_string(path).unwrap(), "2");
    }
}
