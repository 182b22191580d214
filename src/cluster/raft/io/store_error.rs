//! Errors of the Raft log file, each with its path and the next step.

use lvs_transport::files;
use std::{
    fmt, io,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The node has an identity but no log.
    #[error(
        "the Raft log {} is missing, though this node is a member of a cluster; {}",
        path.display(),
        RejoinHint(path)
    )]
    Missing { path: PathBuf },
    #[error("the Raft log {} is damaged: {what}; {}", path.display(), RejoinHint(path))]
    Damaged { path: PathBuf, what: String },
    /// The log belongs to another node or cluster.
    #[error(
        "the Raft log {} belongs to {found}, but this node is {expected}; {}",
        path.display(),
        RejoinHint(path)
    )]
    Foreign { path: PathBuf, found: String, expected: String },
    /// Written by a version with an unknown format.
    #[error("the Raft log {} has format {found}, but this version of lvs-agent reads up to \
             {known}: install the version that wrote it", path.display())]
    Format {
        path: PathBuf,
        found: u32,
        /// The highest format that this version reads.
        known: u32,
    },
    /// A log in an older format contains something that the current one cannot.
    #[error(
        "the Raft log {} cannot be converted and is unchanged: {why}; install the version that \
         wrote it, save the configuration with `lvs-agent export`, and apply it to a new cluster",
        path.display()
    )]
    Unconvertible { path: PathBuf, why: String },
    #[error(
        "the Raft log {} is in use by another process: check whether an agent is already running",
        path.display()
    )]
    InUse { path: PathBuf },
    #[error("a Raft log already exists at {}: move the data directory away first, or start the \
             agent that it belongs to", path.display())]
    Exists { path: PathBuf },
    #[error("cannot {doing} the Raft log {}{}", path.display(), hint(source))]
    Io {
        path: PathBuf,
        /// The failed operation: open, create, write and so on.
        doing: &'static str,
        #[source]
        source: io::Error,
    },
    /// The disk is full or read-only. The write waits in memory.
    #[error("cannot write the Raft log {}{}", path.display(), hint(source))]
    Full {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// An entry or snapshot exceeds the size limit.
    #[error("the Raft log {} cannot store {what}", path.display())]
    TooLong { path: PathBuf, what: String },
    /// The guard did not acknowledge a membership.
    #[error("the Raft log {} has stopped accepting writes: {why}", path.display())]
    GuardUnavailable { path: PathBuf, why: String },
    /// An earlier write failed, so the file's content is unknown.
    #[error(
        "the Raft log {} has stopped accepting writes after an earlier failure",
        path.display()
    )]
    Stopped { path: PathBuf },
}

/// Instructions for rejoining after the log or the identity file is lost. Holds that file's path.
pub(crate) struct RejoinHint<'a>(pub(crate) &'a Path);

impl fmt::Display for RejoinHint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [log, identity] =
            [files::RAFT_LOG, files::IDENTITY].map(|file| self.0.with_file_name(file));
        write!(
            f,
            "stop the agent, move {} and {} away, start the agent, and run `lvs-agent join \
             SEED`: no token is needed while its key and certificate remain. If there is no other \
             director, run `lvs-agent recover --from BACKUP` instead",
            log.display(),
            identity.display()
        )
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            " (the disk is full: free some space, and the agent recovers by itself)"
        }
        io::ErrorKind::PermissionDenied => " (check that the agent runs as root)",
        io::ErrorKind::ReadOnlyFilesystem => " (the file system is read-only)",
        _ => "",
    }
}
