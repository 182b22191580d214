//! Lets members find each other while there is no leader to commit their new addresses.
//!
//! A member is trusted only about its own address. Addresses that it relays are just hints to call.

use super::message::{Locate, LocateResponse};
use crate::{
    raft::RaftNode,
    rpc::{PeerStatus, is_plausible},
};
use futures_util::future::join_all;
use lvs_config::AgentConfig;
use lvs_model::NodeId;
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Addresses called per round by a member that has moved. Others call two.
const PER_ROUND: usize = 16;

/// Handles a request from member `from`.
pub(super) fn handle_locate(
    raft: &RaftNode,
    own_addr: SocketAddr,
    from: NodeId,
    Locate { addr }: Locate,
) -> LocateResponse {
    accept_address(raft, from, addr);
    let view = raft.view().borrow().clone();
    let moved_voters =
        raft.directory().moved().into_iter().filter(|(id, _)| view.voters.contains(id));
    LocateResponse {
        node: raft.id(),
        addr: own_addr,
        moved_voters: moved_voters.map(|(_, addr)| addr).collect(),
        recorded: recorded(raft, from).filter(|_| view.quorum),
    }
}

fn recorded(raft: &RaftNode, id: NodeId) -> Option<SocketAddr> {
    raft.state().borrow().node_by_id(id).map(|record| record.addr)
}

/// The reserved address (RFC 2544, RFC 6666) that a member registers while another member still has
/// its new one. It has the family of `like`.
pub(super) fn parking_ip(id: NodeId, like: IpAddr) -> IpAddr {
    let [.., high, low] = id.0.to_be_bytes();
    match like {
        IpAddr::V4(_) => Ipv4Addr::new(198, 19, high, low).into(),
        IpAddr::V6(_) => {
            Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, u16::from_be_bytes([high, low])).into()
        }
    }
}

/// Records a member's announced address. With a quorum, a move must go through the leader, which
/// rejects it while the member is reachable at its old address, so only an existing override is
/// renewed. A parked member is the exception: it has no address to protect, and may be the leader.
fn accept_address(raft: &RaftNode, id: NodeId, addr: SocketAddr) {
    let is_known = raft.directory().moved().get(&id) == Some(&addr);
    let is_parked = recorded(raft, id).is_some_and(|at| at.ip() == parking_ip(id, at.ip()));
    let is_new = raft.directory().address_of(id) != Some(addr)
        && (is_parked || !raft.view().borrow().quorum);
    if id != raft.id() && is_plausible(addr) && (is_known || is_new) {
        raft.directory().note_move(id, addr);
    }
}

/// The state of one member's search.
#[derive(Default)]
pub(super) struct Locator {
    /// Addresses relayed in the last round.
    hints: BTreeSet<SocketAddr>,
    turn: usize,
}

impl Locator {
    /// Exchanges addresses with some members. Returns true if a member with a quorum has this node
    /// registered at another address.
    pub(super) async fn round(
        &mut self,
        config: &AgentConfig,
        raft: &RaftNode,
        has_moved: bool,
    ) -> bool {
        let request = Locate { addr: config.address };
        let targets = self.targets(config, raft, if has_moved { PER_ROUND } else { 2 });
        let calls = targets
            .into_iter()
            .map(|addr| raft.peers().call_at(None, addr, &request, CALL_TIMEOUT));
        let mut is_displaced = false;
        for (response, certificate) in join_all(calls).await.into_iter().flatten() {
            if matches!(
                raft.directory().status(&certificate, response.node),
                Ok(PeerStatus::Member { .. })
            ) {
                accept_address(raft, response.node, response.addr);
                self.hints.extend(
                    response
                        .moved_voters
                        .into_iter()
                        .filter(|addr| is_plausible(*addr))
                        .take(PER_ROUND),
                );
                is_displaced |=
                    response.recorded.is_some_and(|recorded| recorded != config.address);
            }
        }
        is_displaced
    }

    /// The hints, plus seeds, voters and directors in rotation.
    fn targets(
        &mut self,
        config: &AgentConfig,
        raft: &RaftNode,
        count: usize,
    ) -> BTreeSet<SocketAddr> {
        let state = raft.state().borrow().clone();
        let voters = raft.view().borrow().voters.clone();
        let members = voters.into_iter().chain(state.directors().map(|node| node.id));
        let known =
            members.filter_map(|id| raft.directory().address_of(id)).chain(listed_members(config));
        let known: BTreeSet<SocketAddr> = known.filter(|addr| *addr != config.address).collect();
        self.turn = (self.turn + count) % known.len().max(1);
        let hints = std::mem::take(&mut self.hints)
            .into_iter()
            .filter(|addr| *addr != config.address)
            .take(PER_ROUND);
        known.iter().copied().cycle().skip(self.turn).take(count).chain(hints).collect()
    }
}

/// The addresses in agent.toml at which a renumbered node looks for the other members.
pub fn listed_members(config: &AgentConfig) -> Vec<SocketAddr> {
    let directors = config.enrol.iter().flat_map(|enrol| &enrol.directors);
    config.seeds.iter().chain(directors).copied().collect()
}
