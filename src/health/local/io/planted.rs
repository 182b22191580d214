//! Ignores the files that a user has put where a check or a track would read them.

use lvs_base::{
    clock::{BootClock, Clock},
    io::local_users::{Planted, check_not_planted},
    repeats::LogThrottles,
};
use std::{
    io,
    path::Path,
    sync::{LazyLock, Mutex, PoisonError},
};

static WARNINGS: LazyLock<Mutex<LogThrottles<()>>> = LazyLock::new(Mutex::default);

/// Like [`check_not_planted`], with a warning: for most callers a missing file is no fault.
pub(crate) fn check(path: &Path) -> io::Result<()> {
    check_not_planted(path).inspect_err(|error| {
        let Some(why) = Planted::cause_of(error) else { return };
        let mut warnings = WARNINGS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(times) = warnings.due(&(), "planted", BootClock.now()) {
            tracing::warn!(why = why.to_string(), times, "ignored a user's file");
        }
    })
}
