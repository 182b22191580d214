//! Errors that prevent Raft from starting or make it stop.

use super::io::store_error::StoreError;
use lvs_base::tasks::TaskFault;
use std::{path::PathBuf, sync::Arc};

#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// openraft rejected the stored state.
    #[error("cannot resume from the Raft log in {}: {why}", data_dir.display())]
    Raft { data_dir: PathBuf, why: String },
}

/// A fatal Raft error. The worker logs it and exits, and the guard restarts the worker.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RaftFault {
    #[error(transparent)]
    Store(Arc<StoreError>),
    /// openraft stopped.
    #[error("raft stopped: {0}")]
    Raft(String),
    #[error(transparent)]
    Task(#[from] TaskFault),
}
