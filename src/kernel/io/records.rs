//! Files that describe this boot's kernel settings. While the disk refuses one, it is kept in
//! memory, because forwarding must not wait for the disk.

use lvs_base::{
    errors::with_sources,
    io::{durable::FileIoError, write_behind},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The contents that are not on disk yet; `None` for a file that is yet to be removed.
type Unsaved = BTreeMap<PathBuf, Option<Vec<u8>>>;

/// Reads and writes records. Clones share their memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Records(Arc<Mutex<Unsaved>>);

impl Records {
    pub fn read(&self, path: &Path, limit: u64) -> Result<Option<Vec<u8>>, FileIoError> {
        let unsaved = self.unsaved().get(path).cloned();
        unsaved.map_or_else(|| write_behind::read(path, limit), Ok)
    }

    /// Replaces or removes a record. Returns true if the change is on disk.
    pub fn set(&self, path: &Path, content: Option<Vec<u8>>) -> bool {
        let error = match write_behind::replace(path, content.clone()) {
            Ok(is_on_disk) => {
                self.unsaved().remove(path);
                return is_on_disk;
            }
            Err(error) => error,
        };
        if self.unsaved().insert(path.to_owned(), content).is_none() {
            tracing::warn!(
                error = with_sources(&error),
                "cannot record kernel settings; forwarding is unaffected, but their original \
                 values are lost if the agent stops first"
            );
        }
        false
    }

    /// Tries again to save what is only in memory.
    pub fn retry(&self) {
        self.unsaved()
            .retain(|path, content| write_behind::replace(path, content.clone()).is_err());
    }

    fn unsaved(&self) -> MutexGuard<'_, Unsaved> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
