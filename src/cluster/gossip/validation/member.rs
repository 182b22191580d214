//! Validation state per member: its own latest claim, and the incarnations that chitchat may hold.

use super::voice::{FLOOR, Voice};
use lvs_base::clock::BootInstant;
use crate::gossip::{peer_key::PeerKey, refusal::Refusal, wire::Part};
use lvs_model::NodeId;
use chitchat::ChitchatId;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Maximum lead of relayed numbers over a node's own claim: a constant plus a rate. A node
/// increments its heartbeat for every message it receives.
pub(super) const STEP: u64 = 1 << 16;
const STEP_PER_S: u64 = 1 << 14;
/// Lifetime of a node's own claim as the reference for others: half the tombstone retention.
const FRESH: Duration = Duration::from_secs(30);
/// chitchat's memory overhead per key.
pub const KEY_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct Member {
    speaker: PeerKey,
    claim: Option<Claim>,
    /// Incarnations that chitchat may hold, with the time of their last mention.
    pub starts: BTreeMap<u64, BootInstant>,
    /// Incarnations whose relayed state was forged.
    pub speaks_alone: BTreeSet<u64>,
    pub weight: Weight,
}

/// The counters that a node reported about itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub generation: u64,
    pub heartbeat: u64,
    pub version: u64,
    pub at: BootInstant,
}

/// Bytes of a node's state, across all its incarnations.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weight {
    /// Held by chitchat at the last measurement.
    pub held: usize,
    /// Accepted since then.
    pub told: usize,
    /// A delta has been rejected for size since then.
    pub is_exceeded: bool,
}

impl Weight {
    pub fn add(&mut self, part: &Part, limit: usize) -> Result<bool, Refusal> {
        let more = part.changes.len() + part.count * KEY_BYTES;
        if self.held + self.told + more > limit {
            self.is_exceeded = true;
            return Err(Refusal::Flood);
        }
        self.told += more;
        Ok(true)
    }
}

impl Member {
    pub fn new(speaker: PeerKey) -> Self {
        let (claim, starts, speaks_alone, weight) = Default::default();
        Self { speaker, claim, starts, speaks_alone, weight }
    }

    /// Updates the member's identity. Its incarnations stay, because chitchat still holds them.
    pub fn now(mut self, speaker: PeerKey) -> Self {
        if !self.speaker.is_same_node(&speaker) {
            self.claim = None;
        }
        self.speaker = speaker;
        self
    }

    pub fn is(&self, node: NodeId) -> bool {
        self.speaker.id == node
    }

    pub fn id(&self) -> NodeId {
        self.speaker.id
    }

    pub fn addr(&self) -> SocketAddr {
        self.speaker.addr
    }

    /// Compares exactly: chitchat treats another spelling of the address as another incarnation.
    pub fn is_at(&self, addr: SocketAddr) -> bool {
        (self.speaker.addr.ip(), self.speaker.addr.port()) == (addr.ip(), addr.port())
    }

    /// Drops incarnations that have not been mentioned for `kept`.
    pub fn forget(&mut self, now: BootInstant, kept: Duration) {
        self.starts.retain(|_, last| now - *last < kept);
        self.speaks_alone.retain(|generation| self.starts.contains_key(generation));
    }

    /// Number of incarnations that chitchat may hold.
    pub fn held(&self, now: BootInstant, kept: Duration) -> usize {
        self.starts.values().filter(|last| now.saturating_since(**last) < kept).count()
    }

    pub fn claims(&mut self, claim: Claim) {
        self.claim = Some(claim);
    }

    /// A node may mention only its current incarnation. Others may also mention a later one, which
    /// they may have seen first.
    pub fn may_mean(&self, by: Voice, id: &ChitchatId) -> bool {
        if self.is(by.node) {
            return id.generation_id == by.session;
        }
        self.claim.is_none_or(|claim| claim.generation <= id.generation_id)
    }

    fn claim_of(&self, id: &ChitchatId) -> Option<Claim> {
        self.claim.filter(|claim| claim.generation == id.generation_id)
    }

    pub fn fresh_claim(&self, id: &ChitchatId, now: BootInstant) -> Option<Claim> {
        self.claim_of(id).filter(|claim| now - claim.at < FRESH)
    }

    pub fn heartbeat_limit(&self, id: &ChitchatId, now: BootInstant) -> u64 {
        self.claim_of(id).map_or(FLOOR, |claim| since(claim.heartbeat, claim.at, now))
    }

    pub fn version_limit(&self, id: &ChitchatId, now: BootInstant) -> u64 {
        self.claim_of(id).map_or(FLOOR, |claim| since(claim.version, claim.at, now))
    }
}

fn since(number: u64, at: BootInstant, now: BootInstant) -> u64 {
    number.saturating_add(STEP).saturating_add((now - at).as_secs().saturating_mul(STEP_PER_S))
}
