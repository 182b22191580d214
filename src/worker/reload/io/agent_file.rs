//! Reads agent.toml, and passes the loaded text from each worker to the next.
//!
//! The file on disk may have an edit that a reload has refused, or that is only half done. So the
//! guard holds a copy in memory, with which a restarted worker continues.

use super::memory::GuardMemory;
use lvs_base::text::Format;
use lvs_config::{AgentConfig, LoadError, decode_file, parse_agent, read_agent};
use std::{io, os::fd::OwnedFd, path::PathBuf, sync::Arc};

/// These name the descriptors of the copy, and of the pending load.
const COPY_FD: &str = "LVS_AGENT_SETTINGS_FD";
const PENDING_FD: &str = "LVS_AGENT_PENDING_FD";

/// The source of an agent's settings.
#[derive(Clone, Debug)]
pub struct SettingsSource {
    pub path: PathBuf,
    /// The option `--socket`.
    socket: Option<PathBuf>,
    copy: GuardMemory,
    /// The start or reload that is not finished. It is empty in a new guard, which makes a start.
    pub(crate) pending: GuardMemory,
}

/// A valid agent.toml.
pub struct Parsed {
    pub config: Arc<AgentConfig>,
    text: String,
}

impl SettingsSource {
    pub fn new(path: PathBuf, socket: Option<PathBuf>) -> Self {
        Self { path, socket, copy: GuardMemory::default(), pending: GuardMemory::default() }
    }

    /// Creates the guard's memory. Returns each descriptor with the variable that passes it on.
    pub fn create_copy() -> io::Result<Vec<(&'static str, Arc<OwnedFd>)>> {
        let copy = GuardMemory::create("agent.toml")?;
        Ok(vec![(COPY_FD, copy), (PENDING_FD, GuardMemory::create("pending")?)])
    }

    /// Call this once, at a worker's start.
    #[must_use]
    pub fn with_inherited_copy(self) -> Self {
        Self {
            copy: GuardMemory::inherit(COPY_FD),
            pending: GuardMemory::inherit(PENDING_FD),
            ..self
        }
    }

    /// The settings for a starting process: those of the previous worker, or else those on disk.
    pub fn load(&self) -> Result<AgentConfig, LoadError> {
        let kept = self.copy.read().and_then(|text| self.parse(text).ok());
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
        self.copy.write(&parsed.text);
    }

    /// Makes the next worker start with the file on disk, if that is valid.
    pub(crate) fn keep_edit(&self) {
        if let Ok(parsed) = self.read() {
            self.keep(&parsed);
        }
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
        let source = SettingsSource::new(dir.path().join("a"), None);
        let file = SettingsSource { copy: GuardMemory::for_test(), ..source };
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
