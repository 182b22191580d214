//! Classifies a peer by its certificate: a member, a bootstrap peer, or a node that joined later.

use super::hello::HelloRefusal;
use lvs_model::{NodeId, NodeName, NodeRecord, Role, state::ClusterState};
use lvs_transport::certificate::{Certificate, CertificateSubject};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// A member at the time this node joined, trusted until the replicated state arrives.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BootstrapPeer {
    pub id: NodeId,
    pub name: NodeName,
    /// Its address at that time.
    pub addr: SocketAddr,
}

/// This node's current knowledge of the members.
#[derive(Clone, Copy, Debug)]
pub struct KnownMembers<'a> {
    pub me: NodeId,
    pub cluster_id: &'a str,
    /// The replicated state. Its `cluster_id` is empty until it has arrived.
    pub state: &'a ClusterState,
    /// Used until the state has arrived.
    pub bootstrap_peers: &'a [BootstrapPeer],
    /// CAs (DER) that are trusted beyond the state: from a join token, or from before a crash.
    pub newer_authorities: &'a [Vec<u8>],
}

/// A peer's relation to this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerStatus {
    Member {
        record: NodeRecord,
        /// Both its certificate and its record have the director role.
        director: bool,
    },
    /// A member at the time this node joined. There is no state yet.
    Bootstrap,
    /// Its node ID is newer than this node's state: it joined just now, or while this node was
    /// down. It may be the leader, and only the leader can update this node, so it must be
    /// accepted. The certificate proves the ID. External certificates have no ID, so the name must
    /// then be a known member's; otherwise any certificate could pick an ID.
    Later,
}

impl KnownMembers<'_> {
    /// Classifies a peer from its TLS-verified certificate and its claimed node ID.
    ///
    /// # Errors
    /// The reason for rejecting the peer.
    pub fn status(
        &self,
        certificate: &Certificate,
        claimed: NodeId,
    ) -> Result<PeerStatus, HelloRefusal> {
        let CertificateSubject::Node { name, id, roles } = &certificate.subject else {
            return Err(HelloRefusal::IdentityMismatch {
                says: claimed,
                certificate: "not a node certificate".to_owned(),
            });
        };
        let mismatch =
            |certificate: String| HelloRefusal::IdentityMismatch { says: claimed, certificate };
        if certificate.cluster_id.as_deref().is_some_and(|theirs| theirs != self.cluster_id) {
            return Err(HelloRefusal::WrongCluster { theirs: self.cluster_id.to_owned() });
        }
        match id {
            Some(id) if *id != claimed => return Err(mismatch(id.to_string())),
            None if self.state.security.authorities.issuing.is_some() => {
                return Err(mismatch(format!("for {name} but has no node ID")));
            }
            _ => {}
        }
        if self.state.cluster_id.is_empty() {
            return self.status_before_state(name, *id, claimed);
        }
        match self.state.nodes.get(name).filter(|record| record.id == claimed) {
            Some(record) if id.is_some() && certificate.key != Some(record.key) => {
                Err(mismatch(format!("for a key that is not {name}'s")))
            }
            Some(record) => {
                let director = record.roles.has(Role::Director) && roles.has(Role::Director);
                Ok(PeerStatus::Member { record: record.clone(), director })
            }
            None if claimed.0 > self.state.next_node => {
                let is_plausible_id = match id {
                    Some(_) => self.is_vouched_for(certificate),
                    None => self.state.nodes.contains_key(name),
                };
                self.later(is_plausible_id, name)
            }
            None => {
                let barred = self.state.security.barred.contains(name).then(|| name.clone());
                Err(HelloRefusal::Removed { id: claimed, barred })
            }
        }
    }

    /// True if the peer is a director. Its certificate must say so, and either its record agrees
    /// or the certificate may be newer than this node's state.
    pub fn is_director(&self, certificate: &Certificate, claimed: NodeId) -> bool {
        matches!(&certificate.subject, CertificateSubject::Node { roles, .. } if roles.has(Role::Director))
            && self.status(certificate, claimed).is_ok_and(|status| {
                matches!(status, PeerStatus::Member { director: true, .. })
                    || self.is_vouched_for(certificate)
            })
    }

    /// True if the certificate counts beyond what the state records: only current directors can
    /// have signed it. TLS has accepted it, but also trusts a CA whose key a former director has
    /// until that is replaced, and connections outlast a CA's removal.
    fn is_vouched_for(&self, certificate: &Certificate) -> bool {
        let authorities = &self.state.security.authorities;
        // A state from before this node's admission says nothing about today's CAs.
        let is_replaying = self.state.next_node < self.me.0;
        if authorities.issuing.is_none() || is_replaying {
            return true;
        }
        authorities.unexposed().chain(self.newer_authorities).any(|ca| certificate.is_signed_by(ca))
    }

    /// Handles an ID above all known ones. `is_plausible_id` means that the CA confirms the ID or
    /// that the name is known. The peer is never told that it was removed, because this node cannot
    /// know that.
    fn later(&self, is_plausible_id: bool, name: &NodeName) -> Result<PeerStatus, HelloRefusal> {
        match (is_plausible_id, self.state.security.barred.contains(name)) {
            (true, _) => Ok(PeerStatus::Later),
            (false, true) => Err(HelloRefusal::Barred { name: name.clone() }),
            (false, false) => Err(HelloRefusal::Unknown { name: name.clone() }),
        }
    }

    fn status_before_state(
        &self,
        name: &NodeName,
        id: Option<NodeId>,
        claimed: NodeId,
    ) -> Result<PeerStatus, HelloRefusal> {
        if self.bootstrap_peers.iter().any(|peer| peer.id == claimed && peer.name == *name) {
            return Ok(PeerStatus::Bootstrap);
        }
        let last = self.bootstrap_peers.iter().map(|peer| peer.id).max().unwrap_or_default();
        if claimed > last {
            return self.later(
                id.is_some() || self.bootstrap_peers.iter().any(|peer| peer.name == *name),
                name,
            );
        }
        // The list came from a seed, which may have left out a member.
        Err(HelloRefusal::Unknown { name: name.clone() })
    }

    pub fn name_of(&self, id: NodeId) -> Option<NodeName> {
        let peer =
            || self.bootstrap_peers.iter().find(|peer| peer.id == id).map(|peer| peer.name.clone());
        self.state.node_by_id(id).map(|record| record.name.clone()).or_else(peer)
    }
}

/// True for a plausible unicast address. Reachability is not checked.
pub fn is_plausible(addr: SocketAddr) -> bool {
    let ip = addr.ip().to_canonical();
    let is_broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !(ip.is_unspecified() || ip.is_multicast() || is_broadcast || addr.port() == 0)
}

#[cfg(test)]
mod tests;
