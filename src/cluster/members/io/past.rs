//! The traces of an earlier membership in a data directory that has no identity.

use super::identity::{IdentityError, NodeIdentity};
use crate::raft::SUPERSEDED_FILE;
use lvs_base::io::durable::{self, FileIoError};
use lvs_config::AgentConfig;
use lvs_transport::{files, token::JoinToken};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Written by `leave`. It holds the ID of the token in `token_file`, if there was one.
const LEFT_FILE: &str = "left";
/// Exists while enrolment founds a cluster, so that the files of a crashed attempt are recognised.
const FOUNDING_FILE: &str = "founding";

/// A node with a past founds no cluster by itself.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Past {
    #[error(
        "this node has left its cluster: run `lvs-agent join` or `lvs-agent init`, or delete {} to \
         let it enrol again",
        .0.display()
    )]
    Left(PathBuf),
    #[error(
        "this node's data was outdated, and it waits for a director that has the cluster: if none \
         is left, run `lvs-agent recover --from FILE` or `lvs-agent init`"
    )]
    Superseded,
    #[error(
        "{} has a cluster's log or CA key, but no identity.json: restore that file, start a \
         director that has the cluster, or move the files away to found a new one",
        .0.display()
    )]
    Remains(PathBuf),
}

impl Past {
    pub fn read(data_dir: &Path) -> Option<Self> {
        let has = |name| data_dir.join(name).exists();
        if has(LEFT_FILE) {
            return Some(Self::Left(data_dir.join(LEFT_FILE)));
        }
        if has(SUPERSEDED_FILE) {
            return Some(Self::Superseded);
        }
        let has_log = fs::metadata(data_dir.join(files::RAFT_LOG)).is_ok_and(|log| log.len() > 0);
        let has_remains = (has_log || has_authority_key(data_dir)) && !has(FOUNDING_FILE);
        (has_remains || has(files::IDENTITY)).then(|| Self::Remains(data_dir.to_owned()))
    }

    /// Records a `leave`, if agent.toml would otherwise undo it at the next start.
    pub fn record_leave(config: &AgentConfig) -> Result<(), FileIoError> {
        if config.enrol.is_none() && config.token_file.is_none() {
            return Ok(());
        }
        let token = config.token_file.as_ref().and_then(|path| files::join_token(path).ok());
        let id = token.map_or_default(|token| token.id().to_string());
        durable::write(&config.data_dir.join(LEFT_FILE), id.as_bytes())
    }

    /// Fails if the node has left while it had this token. A new token is an invitation.
    pub fn check_token(data_dir: &Path, token: &JoinToken) -> Result<(), Self> {
        let path = data_dir.join(LEFT_FILE);
        let is_spent = fs::read_to_string(&path).is_ok_and(|id| id == token.id().to_string());
        if is_spent { Err(Self::Left(path)) } else { Ok(()) }
    }

    /// Moves the files of a crashed attempt aside, and marks the next.
    pub fn begin_founding(data_dir: &Path) -> Result<(), IdentityError> {
        NodeIdentity::check_absent(data_dir)?;
        NodeIdentity::set_aside(data_dir, &[])?;
        Ok(durable::write(&data_dir.join(FOUNDING_FILE), &[])?)
    }

    /// Removes the marks, once the node is a member.
    pub fn clear(data_dir: &Path) -> Result<(), FileIoError> {
        let marks = [LEFT_FILE, FOUNDING_FILE].map(|name| data_dir.join(name));
        marks.iter().filter(|mark| mark.exists()).try_for_each(|mark| durable::remove(mark))
    }
}

pub(crate) fn has_authority_key(data_dir: &Path) -> bool {
    files::authority_files_except(data_dir, &[]).is_ok_and(|keys| !keys.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    #[test]
    fn log_or_key_stops_founding_unless_an_attempt_has_left_it() {
        for name in [files::RAFT_LOG, "ca-0123.key"] {
            let scratch = Scratch::new();
            let dir = scratch.path();
            Past::begin_founding(dir).unwrap();
            fs::write(dir.join(name), "first").unwrap();
            assert_eq!(Past::read(dir), None);
            Past::begin_founding(dir).unwrap();
            assert_eq!(fs::read(dir.join("former/1").join(name)).unwrap(), b"first");
            fs::write(dir.join(name), "second").unwrap();
            Past::clear(dir).unwrap();
            assert_eq!(Past::read(dir), Some(Past::Remains(dir.to_owned())));
            NodeIdentity::remove_all(dir).unwrap();
            assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
        }
    }
}
