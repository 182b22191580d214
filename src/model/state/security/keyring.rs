//! The gossip keyring: the accepted keys, the primary key, and whether a rotation is due.

use super::SecurityRefusal;
use crate::{KeyId, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of gossip keys accepted at once.
pub const MAX_KEYS: usize = 4;

/// The keys that encrypt and authenticate datagrams.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyRing {
    /// The key for outgoing datagrams.
    pub primary: Option<KeyId>,
    /// All accepted keys.
    pub keys: BTreeMap<KeyId, Secret>,
    /// The ID of the most recently added key.
    pub last: u16,
    /// A node that knows these keys has left, so a new key is needed.
    pub stale: bool,
    /// The number of nodes that have left so far.
    pub departures: u64,
}

impl KeyRing {
    /// Records that a node which knows the keys is no longer a member.
    pub(in crate::state) fn record_departure(&mut self) {
        self.stale = true;
        self.departures = self.departures.wrapping_add(1);
    }

    pub(super) fn add(
        &mut self,
        secret: &Secret,
        departures: Option<u64>,
    ) -> Result<(), SecurityRefusal> {
        if self.keys.values().any(|known| known == secret) {
            // A retry by a proposer that missed the result.
            return Ok(());
        }
        if self.next().is_some() || self.keys.len() >= MAX_KEYS {
            return Err(SecurityRefusal::Rotating);
        }
        // IDs wrap after 65,535, skipping 0 and IDs still in use.
        let next = |id: u16| id.checked_add(1).unwrap_or(1);
        let mut id = next(self.last);
        while self.keys.contains_key(&KeyId(id)) {
            id = next(id);
        }
        self.last = id;
        self.keys.insert(KeyId(id), secret.clone());
        // A node that left after the key was generated, or still received log entries then, may
        // know it.
        self.stale &= departures != Some(self.departures);
        Ok(())
    }

    pub(super) fn promote(&mut self, id: KeyId) -> Result<(), SecurityRefusal> {
        if !self.keys.contains_key(&id) {
            return Err(SecurityRefusal::NoSuchKey(id));
        }
        self.primary = Some(id);
        Ok(())
    }

    pub(super) fn drop_key(&mut self, id: KeyId) -> Result<(), SecurityRefusal> {
        if self.primary == Some(id) {
            return Err(SecurityRefusal::KeyInUse(id));
        }
        self.keys.remove(&id).map(|_| ()).ok_or(SecurityRefusal::NoSuchKey(id))
    }

    /// The most recently added key, until it is promoted.
    pub fn next(&self) -> Option<KeyId> {
        Some(KeyId(self.last)).filter(|id| self.keys.contains_key(id) && self.primary != Some(*id))
    }
}
