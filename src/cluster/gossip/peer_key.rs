//! Looks up a member's ID, address and key by the node name used in gossip.

use lvs_model::{NodeId, NodeName, PublicKey, state::security::PeerKeys};
use std::net::SocketAddr;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PeerKey {
    pub id: NodeId,
    /// The only address from which its gossip is accepted.
    pub addr: SocketAddr,
    /// Verifies its node state.
    pub key: PublicKey,
}

impl PeerKey {
    pub fn by_name(name: &str, peer_keys: &PeerKeys) -> Option<Self> {
        let id = *peer_keys.names.get(&name.parse::<NodeName>().ok()?)?;
        let (addr, key) = *peer_keys.members.get(&id)?;
        Some(Self { id, addr, key })
    }

    /// Ignores the address, which may change.
    pub fn is_same_node(&self, other: &Self) -> bool {
        (self.id, self.key) == (other.id, other.key)
    }
}
