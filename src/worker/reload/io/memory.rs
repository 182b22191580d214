//! Text that outlasts a worker but not its guard, which holds it in a memfd.

use lvs_base::io::inherit;
use rustix::fs::{MemfdFlags, memfd_create};
use std::{fs::File, io, os::fd::OwnedFd, os::unix::fs::FileExt, sync::Arc};

/// Ends the text, so that one write replaces it. Neither TOML nor JSON can contain it.
const END: char = '\0';

/// The default has no memory, and keeps nothing.
#[derive(Clone, Debug, Default)]
pub struct GuardMemory(Option<Arc<File>>);

impl GuardMemory {
    /// Creates it in the guard.
    pub fn create(name: &str) -> io::Result<Arc<OwnedFd>> {
        Ok(Arc::new(memfd_create(name, MemfdFlags::CLOEXEC)?))
    }

    /// Takes the descriptor that `variable` names.
    pub fn inherit(variable: &str) -> Self {
        Self(inherit::take(variable).ok().map(|fd| Arc::new(fd.into())))
    }

    /// The text, which is empty at first.
    pub fn read(&self) -> Option<String> {
        let file = self.0.as_ref()?;
        let mut bytes = vec![0; file.metadata().ok()?.len().try_into().ok()?];
        file.read_exact_at(&mut bytes, 0).ok()?;
        String::from_utf8_lossy(&bytes).split(END).next().map(str::to_owned)
    }

    pub fn write(&self, text: &str) {
        if let Some(file) = &self.0
            && let Err(error) = file.write_all_at(format!("{text}{END}").as_bytes(), 0)
        {
            tracing::error!(%error, "a restarted worker may lack the last reload");
        }
    }

    #[cfg(test)]
    pub fn for_test() -> Self {
        Self(Some(Arc::new(Self::create("test").unwrap().try_clone().unwrap().into())))
    }
}
