//! Filters a member's gossip message before chitchat sees it.
//!
//! The sender is authenticated, but its claims about other nodes are not. Node states are signed;
//! chitchat's metadata (incarnations, heartbeats, versions, GC versions) is not. Those numbers only
//! increase, so one forged high value would outlast all true ones. Therefore:
//!
//! - Only members at their registered addresses may be mentioned, and no incarnation older than the
//!   one that the node itself uses.
//! - A node may report anything below `MAX_NUMBER` about itself. Relayed numbers may exceed its own
//!   only by as much as it could have advanced since.
//! - A node whose version or heartbeat is overtaken by a relayed one continues from the higher
//!   value.
//! - This node's own state is never reset, and no state is reset by deletions that its node cannot
//!   have made.
//! - chitchat's memory is bounded: incarnations by the digest size, and node states by their size.

mod member;
mod voice;

use super::{
    peer_key::PeerKey,
    refusal::Refusal,
    wire::{Mention, Message, Part},
};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, state::{MAX_MEMBERS, security::PeerKeys}};
use chitchat::{Chitchat, ChitchatId, ChitchatMessage};
use member::{Claim, Member, Weight};
use voice::FLOOR;

pub use member::KEY_BYTES;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};
pub use voice::Voice;

/// Digest budget that the members share equally. The digest is sent whole, and deltas need the rest
/// of chitchat's longest message.
const DIGEST_BYTES: usize = 40_000;
/// Hard limit on the digest. chitchat 0.11.2 has none: `process_message` computes the space for a
/// delta as `MAX_UDP_DATAGRAM_PAYLOAD_SIZE - 1 - digest`, which underflows, and `with_mtu` panics
/// below 100 bytes.
const MOST_DIGEST_BYTES: usize = 65_000;
const _: () = assert!(MOST_DIGEST_BYTES + 2 + 100 < 65_507);
/// Size of a digest entry with an IPv6 address, excluding the name.
const MENTION_BYTES: usize = 53;
/// Incarnations guaranteed per member: the current one and its predecessor.
const STARTS: usize = 2;
// This node's own incarnation is included.
const _: () = assert!(MAX_MEMBERS * STARTS * (MENTION_BYTES + 63) <= MOST_DIGEST_BYTES);
/// Budget for all node states. It grows up to the next constant for large configurations.
const WORDS_BYTES: usize = 128 << 20;
const MOST_WORDS_BYTES: usize = 1 << 30;
/// Budget for one node state: 20,000 keys with the longest reasons.
const WORD_BYTES: usize = 16 << 20;
/// Budget per entry, with long names and a long reason. Most take about 200 bytes, but tombstones
/// linger.
const ENTRY_BYTES: usize = 512;
/// Maximum lead of relayed numbers over this node's own. Larger than the lead that any peer
/// in contact with it accepts.
const OWN_STEP: u64 = 1 << 20;
/// The validator's knowledge of all members.
#[derive(Debug)]
pub struct Validation {
    me: ChitchatId,
    cluster_id: String,
    /// chitchat's retention of an incarnation without updates.
    kept: Duration,
    /// This node's own version and heartbeat.
    own: (u64, u64),
    own_weight: Weight,
    overtaken: Option<u64>,
    members: BTreeMap<String, Member>,
    /// Number of entries that a node state may have under the current configuration.
    entries: usize,
    /// Digest size and last update of former members' incarnations, which chitchat still holds.
    departed: Vec<(usize, BootInstant)>,
}

/// A message that is safe to pass to chitchat.
#[derive(Debug)]
pub struct Heard {
    pub message: ChitchatMessage,
    /// Reasons for the claims that were removed.
    pub doubts: BTreeSet<Refusal>,
}

impl Validation {
    /// `me` is chitchat's own ID. `kept` is how long it keeps an incarnation without updates.
    pub fn new(me: ChitchatId, cluster_id: String, kept: Duration) -> Self {
        let (own, own_weight, overtaken, members, entries, departed) = Default::default();
        Self { me, cluster_id, kept, own, own_weight, overtaken, members, entries, departed }
    }

    /// Applies a new member list.
    pub fn update(&mut self, speakers: &PeerKeys) {
        self.entries = speakers.entries;
        let mut before = std::mem::take(&mut self.members);
        for name in speakers.names.keys().map(|name| name.as_str()) {
            if let Some(speaker) = PeerKey::called(name, speakers) {
                let member = before.remove(name).map_or_else(|| Member::new(speaker), |member| member.now(speaker));
                self.members.insert(name.to_owned(), member);
            }
        }
        let starts =
            before.iter().flat_map(|(name, member)| member.starts.values().map(|last| (MENTION_BYTES + name.len(), *last)));
        self.departed.extend(starts);
    }

    pub fn member_at(&self, addr: SocketAddr) -> Option<NodeId> {
        self.members.values().find(|member| member.is_at(addr)).map(Member::id)
    }

    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.members.values().find(|member| member.is(id)).map(Member::addr)
    }

    /// Records this node's counters. Call after each publication and periodically.
    pub fn own_numbers(&mut self, version: u64, heartbeat: u64) {
        self.own = (version, heartbeat);
    }

    /// True if a peer reported a higher heartbeat for this node than its own.
    pub fn is_overtaken(&self) -> bool {
        self.overtaken.is_some()
    }

    /// Takes that heartbeat.
    pub fn overtaken(&mut self) -> Option<u64> {
        self.overtaken.take()
    }

    /// Records chitchat's current bytes per node. Returns the nodes that exceed their budget.
    pub fn weighed(&mut self, held: &BTreeMap<String, usize>) -> BTreeSet<String> {
        let (share, mut overgrown) = (self.share(), BTreeSet::new());
        let mut weigh = |name: &str, weight: &mut Weight| {
            let held = held.get(name).copied().unwrap_or(0);
            if held > share || weight.is_exceeded {
                overgrown.insert(name.to_owned());
            }
            *weight = Weight { held, ..Weight::default() };
        };
        weigh(&self.me.node_id, &mut self.own_weight);
        self.members.iter_mut().for_each(|(name, member)| weigh(name, &mut member.weight));
        overgrown
    }

    /// The per-node budget in bytes; a larger state must be cleared. It scales with the
    /// configuration, because each director observes every checked server.
    pub fn share(&self) -> usize {
        let members = self.members.len().max(1);
        let all = (members * self.entries * ENTRY_BYTES).clamp(WORDS_BYTES, MOST_WORDS_BYTES);
        WORD_BYTES.min(all / members)
    }

    /// Marks an incarnation's relayed state as forged. While the node itself is reachable, only its
    /// own deltas are accepted.
    pub fn distrust(&mut self, id: &ChitchatId) {
        if let Some(member) = self.members.get_mut(&*id.node_id) {
            member.speaks_alone.insert(id.generation_id);
        }
    }

    /// Parses and filters a message.
    ///
    /// # Errors
    /// No correct node would send it.
    pub fn hear(&mut self, by: Voice, body: &[u8]) -> Result<Heard, Refusal> {
        let mut message = Message::read(body)?;
        if message.cluster_id.as_ref().is_some_and(|id| *id != self.cluster_id) {
            return Err(Refusal::Cluster);
        }
        let mut doubts = BTreeSet::new();
        message.digest.retain_mut(|mention| {
            let (kept, doubt) = self.mention(by, mention);
            doubts.extend(doubt);
            kept
        });
        message.delta.retain(|part| match self.part(by, part) {
            Ok(kept) => kept,
            Err(why) => {
                doubts.insert(why);
                false
            }
        });
        Ok(Heard { message: message.write()?, doubts })
    }

    /// Validates a digest entry. Returns whether to keep it, and any violation. A rejected entry
    /// for a known incarnation is kept with its heartbeat zeroed.
    fn mention(&mut self, by: Voice, mention: &mut Mention) -> (bool, Option<Refusal>) {
        let (id, starts, kept) = (&mention.id, self.starts_allowed(&mention.id), self.kept);
        let fits = self.knows(id) || self.has_room_for(id, by.now);
        if id.node_id == self.me.node_id {
            // chitchat ignores its own heartbeat in a digest and only compares versions.
            let limit = FLOOR.max(self.own.1.saturating_add(OWN_STEP));
            if *id == self.me && mention.heartbeat > self.own.1 && mention.heartbeat <= limit {
                self.overtaken = self.overtaken.max(Some(mention.heartbeat));
            }
            return (*id == self.me, None);
        }
        let Some(member) = self.members.get_mut(&*id.node_id).filter(|member| member.is_at(id.gossip_advertise_addr)) else {
            return (false, None);
        };
        let itself = member.is(by.node);
        if itself && id.generation_id == by.session {
            member.claims(Claim {
                generation: by.session,
                heartbeat: mention.heartbeat,
                version: mention.max_version,
                at: by.now,
            });
        }
        member.forget(by.now, kept);
        let known = member.starts.contains_key(&id.generation_id);
        let doubt = match member.may_mean(by, id) {
            false => None,
            true if !itself && mention.heartbeat > member.heartbeat_limit(id, by.now) => Some(Refusal::Ahead),
            // Half the slots are reserved for the node itself, so that invented incarnations cannot
            // block its next start.
            true if !known && (!fits || member.starts.len() >= if itself { starts } else { starts / 2 }) => Some(Refusal::Crowd),
            true => {
                member.starts.insert(id.generation_id, by.now);
                return (true, None);
            }
        };
        // Keep the versions, or chitchat would resend everything to the sender.
        mention.heartbeat = 0;
        (known, doubt)
    }

    /// Validates one node's delta. Returns whether to keep it.
    fn part(&mut self, by: Voice, part: &Part) -> Result<bool, Refusal> {
        let (id, share) = (&part.id, self.share());
        if id.node_id == self.me.node_id {
            return match *id == self.me {
                false => Ok(false),
                true if part.max_version > self.own.0.saturating_add(OWN_STEP) => Err(Refusal::Ahead),
                true if part.last_gc_version > self.own.0 => Err(Refusal::Collected),
                true => self.own_weight.add(part, share),
            };
        }
        let Some(member) = self.members.get_mut(&*id.node_id).filter(|member| member.is_at(id.gossip_advertise_addr)) else {
            return Ok(false);
        };
        if !member.may_mean(by, id) || !member.starts.contains_key(&id.generation_id) {
            return Ok(false);
        }
        if member.is(by.node) {
            return member.weight.add(part, 2 * share);
        }
        let fresh = member.fresh_claim(id, by.now);
        if fresh.is_some() && member.speaks_alone.contains(&id.generation_id) {
            return Ok(false);
        }
        if part.max_version > member.version_limit(id, by.now) {
            return Err(Refusal::Ahead);
        }
        // Tombstones are collected after a minute, so a node's recent version covers all collected
        // ones.
        if part.last_gc_version > fresh.map_or(part.max_version, |claim| claim.version) {
            return Err(Refusal::Collected);
        }
        member.weight.add(part, share)
    }

    fn starts_allowed(&self, id: &ChitchatId) -> usize {
        (DIGEST_BYTES / self.members.len().max(1) / (MENTION_BYTES + id.node_id.len())).max(STARTS)
    }

    fn knows(&self, id: &ChitchatId) -> bool {
        self.members.get(&*id.node_id).is_some_and(|member| member.starts.contains_key(&id.generation_id))
    }

    /// True if another incarnation fits in the digest.
    fn has_room_for(&mut self, id: &ChitchatId, now: BootInstant) -> bool {
        let kept = self.kept;
        self.departed.retain(|(_, last)| now.saturating_since(*last) < kept);
        let departed: usize = self.departed.iter().map(|(bytes, _)| bytes).sum();
        let held = self.members.iter().map(|(name, member)| member.held(now, kept) * (MENTION_BYTES + name.len()));
        let own = MENTION_BYTES + self.me.node_id.len();
        own + departed + held.sum::<usize>() + MENTION_BYTES + id.node_id.len() <= MOST_DIGEST_BYTES
    }
}

/// Clears chitchat's copy of a node state, so that it is fetched again. chitchat accepts the reset
/// only with a higher GC version.
pub fn hear_anew(chitchat: &mut Chitchat, id: &ChitchatId) {
    let forgotten = chitchat.node_state(id).map(|state| state.last_gc_version());
    if let Some(forgotten) = forgotten {
        chitchat.reset_node_state_if_update(id, std::iter::empty(), 0, forgotten.saturating_add(1));
    }
}

#[cfg(test)]
mod tests;
