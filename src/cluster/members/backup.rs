//! The backup file: the replicated state and the CA keys, under a checksum.
//!
//! | bytes | content |
//! |---|---|
//! | first line | `lvs-agent backup 1` |
//! | 32 | SHA-256 of the rest |
//! | the rest | [`StoredBackup`], in the project's codec |
//!
//! The state is a Raft snapshot, which records its level, so every later release can read it.

use crate::raft::{AppliedState, LogPosition, decode_state};
use lvs_model::{
    NodeName,
    codec::{self, CodecError},
    state::ClusterState,
};
use lvs_transport::authority::Authority;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The largest snapshot plus a few keys.
pub const MAX_BACKUP_BYTES: usize = 33 << 20;
const MAGIC: &[u8] = b"lvs-agent backup ";
const FORMAT: &[u8] = b"1\n";

/// Everything needed to rebuild a cluster.
#[derive(Debug)]
pub struct Backup {
    /// The director that wrote it.
    pub made_by: NodeName,
    pub made_unix_s: u64,
    pub position: LogPosition,
    /// Configuration, members, drains and overrides, tokens, identities and gossip keys.
    pub state: ClusterState,
    /// The cluster's CAs with their private keys; none with an external CA.
    pub authorities: Vec<Authority>,
}

/// The content of format 1. It never changes.
#[derive(Serialize, Deserialize)]
struct StoredBackup {
    made_by: NodeName,
    made_unix_s: u64,
    position: LogPosition,
    #[serde(with = "serde_bytes")]
    snapshot: Vec<u8>,
    /// PKCS#8.
    authority_keys: Vec<Zeroizing<Vec<u8>>>,
}

/// Errors reading a backup. Each message is worded to follow the file name.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(
        "is not a backup: `lvs-agent backup FILE` writes one, and a cluster file is for \
         `lvs-agent apply`"
    )]
    NotABackup,
    #[error("does not match its checksum: it is incomplete or was changed, so use another copy")]
    Checksum,
    /// Intact, but not readable by this build.
    #[error("was written by a newer lvs-agent ({0}): install that version or a later one")]
    Newer(String),
}

impl Backup {
    /// The bytes of a backup of `applied`.
    ///
    /// # Errors
    /// The state is too large for a snapshot.
    pub fn encode(
        applied: &AppliedState,
        authorities: &[Authority],
        made_by: &NodeName,
        made_unix_s: u64,
    ) -> Result<Zeroizing<Vec<u8>>, CodecError> {
        let stored = StoredBackup {
            made_by: made_by.clone(),
            made_unix_s,
            position: LogPosition::from_applied(applied),
            snapshot: applied.encode()?,
            authority_keys: authorities.iter().map(Authority::pkcs8).collect(),
        };
        let body = Zeroizing::new(codec::encode(&stored, MAX_BACKUP_BYTES)?);
        Ok(Zeroizing::new([MAGIC, FORMAT, digest(&SHA256, &body).as_ref(), &body].concat()))
    }

    /// Checks and reads a backup.
    ///
    /// # Errors
    /// The bytes are no backup, do not match their checksum, or need a newer build.
    pub fn decode(bytes: &[u8]) -> Result<Self, BackupError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(BackupError::NotABackup)?;
        let rest = match rest.strip_prefix(FORMAT) {
            Some(rest) => rest,
            None if matches!(rest, [b'2'..=b'9', b'\n', ..]) => {
                return Err(BackupError::Newer("another format".to_owned()));
            }
            None => return Err(BackupError::Checksum),
        };
        let (checksum, body) =
            rest.split_at_checked(SHA256_OUTPUT_LEN).ok_or(BackupError::Checksum)?;
        if checksum != digest(&SHA256, body).as_ref() {
            return Err(BackupError::Checksum);
        }
        let newer = |error: &dyn std::error::Error| BackupError::Newer(error.to_string());
        let StoredBackup { made_by, made_unix_s, position, snapshot, authority_keys } =
            codec::decode(body, MAX_BACKUP_BYTES).map_err(|error| newer(&error))?;
        let state = decode_state(&snapshot).map_err(|error| newer(&error))?.deduplicated();
        let with_key = |certificate: &Vec<u8>| {
            authority_keys.iter().find_map(|key| Authority::from_parts(certificate, key).ok())
        };
        let authorities =
            state.security.authorities.trusted.values().filter_map(with_key).collect();
        Ok(Self { made_by, made_unix_s, position, state, authorities })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name};
    use std::{assert_matches, sync::Arc, time::Duration};

    fn backup() -> (ClusterState, Vec<u8>) {
        let mut state = cluster();
        let authority = Authority::generate("c", Duration::from_secs(1_800_000_000));
        state
            .security
            .authorities
            .trusted
            .insert(authority.fingerprint(), authority.certificate().to_vec());
        let mut applied = AppliedState::default();
        applied.state = Arc::new(state.clone());
        (state, Backup::encode(&applied, &[authority], &name("d1"), 7).unwrap().to_vec())
    }

    #[test]
    fn state_and_ca_keys_round_trip() {
        let (state, bytes) = backup();
        let read = Backup::decode(&bytes).unwrap();
        assert_eq!(
            (read.state, read.authorities.len(), read.made_by, read.made_unix_s),
            (state, 1, name("d1"), 7)
        );
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_refused() {
        let (_, bytes) = backup();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert!(
                Backup::decode(&changed).is_err() && Backup::decode(&bytes[..at]).is_err(),
                "byte {at}"
            );
        }
        assert_matches!(Backup::decode(b"[[vip]]\n"), Err(BackupError::NotABackup));
        assert_matches!(Backup::decode(&bytes[..bytes.len() - 1]), Err(BackupError::Checksum));
        assert_matches!(Backup::decode(b"lvs-agent backup 2\n"), Err(BackupError::Newer(_)));
    }
}
