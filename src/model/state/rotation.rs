//! Decides the next step of a gossip key or CA rotation. Every member has the new one before it is
//! used, and none needs the old one when it is dropped.
//!
//! Only reachable members are waited for. Others catch up on their return: they can fetch the log
//! and a new certificate without a current gossip key or a valid certificate. One that misses a new
//! CA needs a join token, so the rotation that follows a director's departure waits for everyone,
//! unless no reachable director can sign with the old CA. Every new CA waits for a majority of the
//! voters, without which no join token could be created.

use super::security::{Authorities, KeyRing, MAX_AUTHORITIES, MAX_KEYS, Security};
use crate::{Fingerprint, KeyId, NodeName};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

/// Delay before a replaced key or CA is dropped. A lagging member still encrypts with the old key
/// for a while, and a connection made with an old certificate can finish its first request.
pub const DROP_AFTER: Duration = Duration::from_secs(60);

/// The gossip keys and CAs that a member reports. Empty until it has gossiped, so the rotation
/// waits for it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyInventory {
    /// Gossip keys that it accepts.
    pub keys: BTreeSet<KeyId>,
    /// CAs that it trusts.
    pub authorities: BTreeSet<Fingerprint>,
    /// The CA that signed its certificate; `None` for an external CA.
    pub issuer: Option<Fingerprint>,
    /// CAs whose private keys it has.
    pub signs: BTreeSet<Fingerprint>,
}

/// The stage of a rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RotationStage {
    /// Members are fetching this gossip key. It is used once all have it.
    Key(KeyId),
    /// Members are fetching this CA. It issues certificates once all trust it.
    Authority(Fingerprint),
    /// Members are renewing their certificates with this CA. The old CA is dropped afterwards.
    Certificates(Fingerprint),
}

impl RotationStage {
    /// The current stage; `None` if no rotation is in progress.
    pub fn current(security: &Security) -> Option<Self> {
        let Security { keyring, authorities, .. } = security;
        let renewing = authorities.issuing.filter(|_| authorities.trusted.len() > 1);
        let key = keyring.next().map(Self::Key);
        key.or(authorities.upcoming.map(Self::Authority)).or(renewing.map(Self::Certificates))
    }

    /// The members that the stage waits for.
    pub fn pending_members(
        self,
        live: &BTreeMap<NodeName, KeyInventory>,
    ) -> impl Iterator<Item = &NodeName> {
        live.iter().filter(move |(_, inventory)| !self.is_done_by(inventory)).map(|(name, _)| name)
    }

    fn is_done(self, live: &BTreeMap<NodeName, KeyInventory>) -> bool {
        self.pending_members(live).next().is_none()
    }

    fn is_done_by(self, inventory: &KeyInventory) -> bool {
        match self {
            Self::Key(id) => inventory.keys.contains(&id),
            Self::Authority(ca) => inventory.authorities.contains(&ca),
            // A certificate of an external CA does not depend on the cluster's CAs.
            Self::Certificates(ca) => {
                inventory.authorities.contains(&ca)
                    && inventory.issuer.is_none_or(|issuer| issuer == ca)
            }
        }
    }
}

impl fmt::Display for RotationStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(id) => write!(f, "gossip key {id} is being distributed"),
            Self::Authority(ca) => write!(f, "CA {ca} is being distributed"),
            Self::Certificates(_) => f.write_str("certificates from the old CA are being replaced"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct RotationInput<'a> {
    pub security: &'a Security,
    /// The leader.
    pub me: &'a NodeName,
    /// The key inventories of reachable members, including the leader.
    pub live: &'a BTreeMap<NodeName, KeyInventory>,
    /// Time since this leader first saw the current primary key.
    pub key_age: Duration,
    /// Time since this leader first saw the current issuing CA.
    pub authority_age: Duration,
    /// No departed node still receives log entries, so none can learn a new key.
    pub departed_nodes_detached: bool,
    /// Every member is reachable, and no departed node still votes.
    pub all_present: bool,
    /// A majority of the voters is in `live`. Raft can have a quorum without that: a voter that is
    /// leaving still votes, but neither gossips nor takes up a new CA.
    pub majority_present: bool,
}

/// The next rotation step. Steps are idempotent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RotationStep {
    AddKey,
    PromoteKey(KeyId),
    DropKey(KeyId),
    AddAuthority,
    PromoteAuthority(Fingerprint),
    DropAuthority(Fingerprint),
}

impl fmt::Display for RotationStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddKey => f.write_str("add a gossip key"),
            Self::PromoteKey(key) => write!(f, "use gossip key {key}"),
            Self::DropKey(key) => write!(f, "drop gossip key {key}"),
            Self::AddAuthority => f.write_str("add a CA"),
            Self::PromoteAuthority(ca) => write!(f, "use CA {ca}"),
            Self::DropAuthority(ca) => write!(f, "drop CA {ca}"),
        }
    }
}

/// The next step that is both needed and safe now.
pub fn next(input: &RotationInput) -> Option<RotationStep> {
    if !input.live.contains_key(input.me) {
        return None;
    }
    key(input, &input.security.keyring).or_else(|| authority(input, &input.security.authorities))
}

fn key(input: &RotationInput, ring: &KeyRing) -> Option<RotationStep> {
    let primary = ring.primary?;
    if let Some(next) = ring.next() {
        return RotationStage::Key(next)
            .is_done(input.live)
            .then_some(RotationStep::PromoteKey(next));
    }
    let may_drop = input.key_age >= DROP_AFTER && RotationStage::Key(primary).is_done(input.live);
    let old_key = ring.keys.keys().copied().find(|id| *id != primary).filter(|_| may_drop);
    let renew = ring.stale && input.departed_nodes_detached && ring.keys.len() < MAX_KEYS;
    old_key.map(RotationStep::DropKey).or(renew.then_some(RotationStep::AddKey))
}

/// The upcoming CA, if every reachable member trusts it and one can sign with it.
pub fn distributed_authority(
    authorities: &Authorities,
    live: &BTreeMap<NodeName, KeyInventory>,
) -> Option<Fingerprint> {
    authorities.upcoming.filter(|ca| {
        !authorities.exposed.contains_key(ca)
            && RotationStage::Authority(*ca).is_done(live)
            && live.values().any(|inventory| inventory.signs.contains(ca))
    })
}

fn authority(input: &RotationInput, authorities: &Authorities) -> Option<RotationStep> {
    let issuing = authorities.issuing?;
    let is_exposed = authorities.is_issuer_exposed();
    match authorities.upcoming {
        Some(upcoming) if authorities.exposed.contains_key(&upcoming) => {
            return Some(RotationStep::DropAuthority(upcoming));
        }
        None if is_exposed && authorities.trusted.len() < MAX_AUTHORITIES => {
            return Some(RotationStep::AddAuthority);
        }
        Some(_) | None => {}
    }
    // A joining member is absent until it has a certificate, so the wait would never end.
    let lacks_signer = !input.live.values().any(|inventory| inventory.signs.contains(&issuing));
    if let Some(upcoming) = distributed_authority(authorities, input.live)
        && input.majority_present
        && (input.all_present || !is_exposed || lacks_signer)
    {
        return Some(RotationStep::PromoteAuthority(upcoming));
    }
    if input.authority_age < DROP_AFTER || !RotationStage::Certificates(issuing).is_done(input.live)
    {
        return None;
    }
    let is_old = |ca: &Fingerprint| *ca != issuing && authorities.upcoming != Some(*ca);
    authorities.trusted.keys().copied().find(is_old).map(RotationStep::DropAuthority)
}

#[cfg(test)]
mod tests;
