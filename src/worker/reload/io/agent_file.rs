//! Reads agent.toml, and passes the loaded text from each worker to the next.
//!
//! The file on disk may have an edit that a reload has refused, or that is only half done. So the
//! guard holds a copy in memory, with which a restarted worker continues.

use lvs_base::{io::inherit, text::Format};
use lvs_model::config::{AgentConfig, LoadError, decode_file, parse_agent, read_agent};
use rustix::fs::{MemfdFlags, memfd_create};
use std::{fs::File, io, os::fd::OwnedFd, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

/// Names the descriptor of the copy.
const COPY_FD: &str = "LVS_AGENT_SETTINGS_FD";
/// Ends the text, so that one write replaces it. TOML cannot contain it.
const END: char = '\0';

/// The source of an agent's settings.
#[derive(Clone, Debug)]
pub struct SettingsSource {
    pub path: PathBuf,
    /// The option `--socket`.
    socket: Option<PathBuf>,
    copy: Option<Arc<File>>,
}

/// A valid agent.toml.
pub struct Parsed {
    pub config: Arc<AgentConfig>,
    text: String,
}

impl SettingsSource {
    pub fn new(path: PathBuf, socket: Option<PathBuf>) -> Self {
        Self { path, socket, copy: None }
    }

    /// Creates the empty copy in the guard. Returns it with the variable that passes it on.
    pub fn create_copy() -> io::Result<(&'static str, Arc<OwnedFd>)> {
        Ok((COPY_FD, Arc::new(memfd_create("agent.toml", MemfdFlags::CLOEXEC)?)))
    }

    /// Call this once, at a worker's start.
    #[must_use]
    pub fn with_inherited_copy(self) -> Self {
        Self { copy: inherit::take(COPY_FD).ok().map(|fd| Arc::new(fd.into())), ..self }
    }

    /// The settings for a starting process: those of the previous worker, or else those on disk.
    pub fn load(&self) -> Result<AgentConfig, LoadError> {
        let kept = self.kept_text().and_then(|text| self.parse(text).ok());
        let parsed = kept.map_or_else(|| self.read(), Ok)?;
        self.keep(&parsed);
        Ok(Arc::unwrap_or_clone(parsed.config))
    }

    /// The file on disk.
    pub(crate) fn read(&self) -> Result<Parsed, LoadError> {
        let name = self.path.display().to_string();
        self.parse(decode_file(&name, read_agent(&self.path)?, Format::AgentFile)?)
    }

    /// Makes the next worker start with these settings.
    pub(crate) fn keep(&self, parsed: &Parsed) {
        if let Some(copy) = &self.copy
            && let Err(error) = copy.write_all_at(format!("{}{END}", parsed.text).as_bytes(), 0)
        {
            tracing::error!(%error, "a restarted worker may lack the last edit of agent.toml");
        }
    }

    /// Makes the next worker start with the file on disk, if that is valid.
    pub(crate) fn keep_edit(&self) {
        if let Ok(parsed) = self.read() {
            self.keep(&parsed);
        }
    }

    fn kept_text(&self) -> Option<String> {
        let copy = self.copy.as_ref()?;
        let mut bytes = vec![0; copy.metadata().ok()?.len().try_into().ok()?];
        copy.read_exact_at(&mut bytes, 0).ok()?;
        Some(String::from_utf8_lossy(&bytes).split_once(END)?.0.to_owned())
    }

    fn parse(&self, text: String) -> Result<Parsed, LoadError> {
        let mut config = parse_agent(&self.path, &text)?;
        if let Some(socket) = &self.socket {
            config.socket.clone_from(socket);
        }
        Ok(Parsed { config: Arc::new(config), text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    #[test]
    fn next_worker_gets_only_an_accepted_edit() {
        let dir = Scratch::new();
        let copy = File::from(SettingsSource::create_copy().unwrap().1.try_clone().unwrap());
        let file =
            SettingsSource { path: dir.path().join("a"), socket: None, copy: Some(copy.into()) };
        let write = |node: &str| {
            let text = format!("roles = ['director']\naddress = '192.0.2.11'\nnode = {node}");
            std::fs::write(&file.path, text).unwrap();
        };
        let node = || file.load().unwrap().node.to_string();
        write("'the-first'");
        assert_eq!(node(), "the-first");
        write("invalid");
        file.keep_edit();
        assert_eq!(node(), "the-first");
        write("'b'");
        assert_eq!(node(), "the-first");
        file.keep_edit();
        assert_eq!(node(), "b");
    }
}
