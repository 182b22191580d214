//! The records of each director's `cluster_file`. They are replicated, so that a full, lost or
//! restored disk cannot make an old file look like an edit.

use crate::Level;
use serde::{Deserialize, Serialize};

/// The first level with these records.
pub const FILE_RECORDS_LEVEL: Level = Level(7);

/// One version of a cluster file, as seen at one revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileVersion {
    /// The digest of its text, whose meaning may change with a release.
    pub text: String,
    /// The digest of its configuration, which ignores comments.
    pub configuration: String,
    pub revision: u64,
}

/// One director's record. Only that director writes it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileRecord {
    /// Its agent.toml has no `cluster_file`.
    pub has_no_file: bool,
    /// Its file when that was last seen in force, whoever put it there.
    pub loaded: Option<FileVersion>,
    /// The configuration of the file before that one.
    pub previous: Option<String>,
    /// Its file as seen in force by a change that awaits `confirm`, and so is not loaded yet.
    pub trial: Option<FileVersion>,
    /// Its file on disk, if that is an edit here or on another director. The next revision voids it.
    pub heard: Option<FileVersion>,
}

impl FileRecord {
    /// The revision of the loaded file, or 0.
    pub fn loaded_at(&self) -> u64 {
        self.loaded.as_ref().map_or(0, |loaded| loaded.revision)
    }

    /// Makes `version` the loaded file.
    pub fn load(&mut self, version: FileVersion) {
        if let Some(old) = self.loaded.take().filter(|old| !old.is_same(&version)) {
            self.previous = Some(old.configuration);
        }
        self.loaded = Some(version);
    }
}

impl FileVersion {
    /// True if nobody has edited the file between the two, other than its comments.
    pub fn is_same(&self, other: &Self) -> bool {
        self.configuration == other.configuration
            || (!self.text.is_empty() && self.text == other.text)
    }
}
