//! `identity.json`, which records this node's cluster, ID and name.

use crate::{
    raft::{
        DISCARDED_FILES, MAINTENANCE_END_FILE, MIGRATION_FILES, REMOVAL_FILE, RejoinHint,
        SUPERSEDED_FILE,
    },
    rpc::BootstrapPeer,
};
use lvs_base::io::durable::{self, FileIoError};
use lvs_model::{NodeId, NodeName, TimingProfile};
use lvs_transport::files::{self, FileError};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

const FILE: &str = files::IDENTITY;
/// The files of one membership, besides its credentials. The identity comes first.
const MEMBERSHIP_FILES: [&str; 4] = [FILE, files::RAFT_LOG, MAINTENANCE_END_FILE, REMOVAL_FILE];
/// Enough for a thousand bootstrap peers.
const MAX_BYTES: u64 = 256 << 10;

/// A node's identity. The file is written last when joining, so its presence implies the other
/// files.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub name: NodeName,
    /// The cluster's timing profile, which never changes.
    pub timing: TimingProfile,
    /// The members at the time this node joined, trusted until the replicated state arrives.
    #[serde(default, rename = "met")]
    pub bootstrap_peers: Vec<BootstrapPeer>,
}

#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error(transparent)]
    File(#[from] FileIoError),
    #[error(
        "{} is damaged; {}",
        path.display(),
        RejoinHint(path)
    )]
    Damaged {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
    #[error("{} has appeared meanwhile, so this node is a member already", .0.display())]
    Appeared(PathBuf),
    /// The keys could not be removed.
    #[error(transparent)]
    Keys(#[from] FileError),
}

impl NodeIdentity {
    /// Loads the identity from `data_dir`, if the file exists.
    pub fn load(data_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = data_dir.join(FILE);
        let Some(bytes) = durable::read(&path, MAX_BYTES)? else { return Ok(None) };
        serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|source| IdentityError::Damaged { path: path.clone(), source })
    }

    /// Writes the identity atomically and durably.
    pub fn save(&self, data_dir: &Path) -> Result<(), IdentityError> {
        let mut text = serde_json::to_vec_pretty(self).expect("an identity is serialisable");
        text.push(b'\n');
        Ok(durable::write(&data_dir.join(FILE), &text)?)
    }

    /// Removes the node's identity, log and keys. The identity goes first, so an interrupted
    /// removal leaves a non-member.
    ///
    /// # Errors
    /// An I/O error. The remaining files may be removed by hand.
    pub fn remove_all(data_dir: &Path) -> Result<(), IdentityError> {
        let own = MEMBERSHIP_FILES.into_iter().chain(MIGRATION_FILES);
        for file in own.chain(DISCARDED_FILES).chain([SUPERSEDED_FILE]) {
            durable::remove(&data_dir.join(file))?;
        }
        files::remove_credentials(data_dir)?;
        files::remove_former(data_dir)?;
        Ok(())
    }

    /// Like [`Self::remove_all`], but only moves the files, and those in `also`. For every case in
    /// which no command has asked for their deletion.
    pub fn set_aside(data_dir: &Path, also: &[&str]) -> Result<(), IdentityError> {
        let credentials = files::credential_files(data_dir)?;
        let mut names = [&MEMBERSHIP_FILES[..], &MIGRATION_FILES, also].concat();
        names.extend(credentials.iter().map(String::as_str));
        Ok(files::set_aside(data_dir, &names)?)
    }

    /// True if `data_dir` now has the identity of another member than this one.
    pub fn is_displaced(data_dir: &Path, cluster_id: &str, id: NodeId) -> bool {
        let stored = Self::load(data_dir).ok().flatten();
        stored.is_some_and(|stored| stored.cluster_id != cluster_id || stored.node_id != id)
    }

    /// Fails if a late volume has brought an identity, whose files must not be overwritten.
    pub(crate) fn check_absent(data_dir: &Path) -> Result<(), IdentityError> {
        let path = data_dir.join(FILE);
        if path.exists() { Err(IdentityError::Appeared(path)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{assert_matches, fs};

    #[test]
    fn identity_round_trips_and_damage_is_reported() {
        let dir = lvs_base::io::scratch::Scratch::new();
        assert_eq!(NodeIdentity::load(dir.path()).unwrap(), None);
        let identity = NodeIdentity {
            cluster_id: "0123456789abcdef".to_owned(),
            node_id: NodeId(3),
            name: "d1".parse().unwrap(),
            timing: TimingProfile::Lan,
            bootstrap_peers: vec![BootstrapPeer {
                id: NodeId(1),
                name: "d0".parse().unwrap(),
                addr: "192.0.2.1:7946".parse().unwrap(),
            }],
        };
        identity.save(dir.path()).unwrap();
        assert_eq!(NodeIdentity::load(dir.path()).unwrap(), Some(identity.clone()));
        let thousand = (1..=1000).map(|id| BootstrapPeer {
            id: NodeId(id),
            name: format!("n{id:0>62}").parse().unwrap(),
            ..identity.bootstrap_peers[0].clone()
        });
        let identity = NodeIdentity { bootstrap_peers: thousand.collect(), ..identity };
        identity.save(dir.path()).unwrap();
        assert_eq!(NodeIdentity::load(dir.path()).unwrap(), Some(identity), "a large cluster fits");
        fs::write(dir.path().join(FILE), b"{\"cluster_id\": \"01").unwrap();
        let error = NodeIdentity::load(dir.path()).unwrap_err();
        assert_matches!(error, IdentityError::Damaged { .. });
        assert!(error.to_string().contains("identity.json is damaged"), "{error}");
    }
}
