//! Says who holds a VIP group, and which directors could take it. Every reader asks here. Pure.
//!
//! What is committed, such as roles, maintenance and `only`, is read from the state. Gossip lags
//! behind it, and adds only what a director alone can know.

mod cut_off;

pub use cut_off::{CutOff, cut_off};

use crate::gossip::{ClusterView, NodeView};
use lvs_model::{
    Fitness, Holding, NodeName, Track, TrackHealth, TrackName, VipGroup, VipName, primary::RoleOf,
    state::ClusterState,
};
use std::{cmp::Reverse, collections::BTreeMap};

/// A reachable member's report that it holds a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HolderClaim<'a> {
    pub node: &'a NodeName,
    /// `None` without a lease: in fallback mode, and with VRRP.
    pub epoch: Option<u64>,
    pub since_unix_ms: u64,
}

impl<'a> HolderClaim<'a> {
    /// `None` if the group is not held.
    pub fn from_holding(node: &'a NodeName, holding: &Holding) -> Option<Self> {
        match *holding {
            Holding::Held { since_unix_ms, .. }
            | Holding::Fallback { since_unix_ms }
            | Holding::Master { since_unix_ms, .. } => {
                Some(Self { node, epoch: holding.epoch(), since_unix_ms })
            }
            Holding::Backup { .. } | Holding::NotHeld => None,
        }
    }

    /// Distinguishes this period of holding the group from earlier ones of the same node.
    pub fn tenure(&self) -> u64 {
        self.epoch.unwrap_or(self.since_unix_ms)
    }
}

/// The reason why a director cannot hold a group. The text is also what a director gossips.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unable<'a> {
    #[error("it is no longer a director")]
    NoDirector,
    #[error("unreachable")]
    Unreachable,
    #[error("withdrawn by an administrator")]
    Withdrawn,
    #[error("not listed in the group's `only`")]
    NotAllowed,
    /// A real server needs the VIP on `lo`, so it cannot also announce it by BGP.
    #[error("it is a real server of the group")]
    OwnServer,
    #[error("in maintenance until `lvs-agent maintenance off {0}`")]
    InMaintenance(&'a NodeName),
    /// It lacks the role that a track selects, which is no fault.
    #[error("it is a standby, according to track {0}")]
    Standby(&'a TrackName),
    #[error(
        "it is a stale primary until it has answered as a standby, or `lvs-agent enable {0} --yes` \
         overrides that"
    )]
    Stale(&'a NodeName),
    #[error("it passes its track, but {0} has the role")]
    RoleTaken(&'a str),
    /// It has a fault of its own, or is not ready.
    #[error("{0}")]
    Blocked(&'a str),
    /// It would take the group only from a holder that fails.
    #[error("it is cut off from one of the group's networks")]
    CutOff,
    /// It still gossips a reason that the state no longer has.
    #[error("it has not applied the latest change yet")]
    Lagging,
    /// Its agent has just started, or the group is new.
    #[error("no report yet")]
    Unreported,
}

impl<'a> Unable<'a> {
    /// The committed reason why `node` may not hold the group, if there is one.
    pub fn by_state(state: &ClusterState, node: &'a NodeName, group: &VipGroup) -> Option<Self> {
        if !state.is_director(node) {
            Some(Self::NoDirector)
        } else if group.mode.uses_bgp() && state.is_local_server(node, &group.name) {
            Some(Self::OwnServer)
        } else if !group.preference.allows(node) {
            Some(Self::NotAllowed)
        } else {
            state.is_in_maintenance(node).then_some(Self::InMaintenance(node))
        }
    }

    /// Reads the gossiped reason of a director that the state does not exclude. This is the only
    /// place that looks at the wording.
    fn reported(node: &'a NodeName, why: &'a str) -> Self {
        let committed = [Self::NotAllowed, Self::InMaintenance(node)];
        let is_outdated = committed.iter().any(|reason| reason.to_string() == why);
        if is_outdated { Self::Lagging } else { Self::Blocked(why) }
    }
}

/// The directors, as the replicated state and gossip show them.
#[derive(Clone, Copy)]
pub struct Directors<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
}

impl<'a> Directors<'a> {
    pub const fn new(state: &'a ClusterState, view: &'a ClusterView) -> Self {
        Self { state, view }
    }

    /// The current claims to a group, the latest first. More than one is a fault, or a move
    /// without a lease.
    pub fn claims(self, vip: &VipName) -> Vec<HolderClaim<'a>> {
        current(self.reported_claims(vip).collect())
    }

    /// The holder to show and to move a group from. The new holder's gossip may arrive before the
    /// former holder's.
    pub fn latest_holder(self, vip: &VipName) -> Option<&'a NodeName> {
        self.claims(vip).first().map(|claim| claim.node)
    }

    /// The holder as `me` knows it while it takes the group over.
    pub fn latest_holder_besides(self, me: &NodeName, vip: &VipName) -> Option<&'a NodeName> {
        let others = self.reported_claims(vip).filter(|claim| claim.node != me);
        current(others.collect()).first().map(|claim| claim.node)
    }

    /// The groups for which a probe is sure to reach one director, with its claim. That leaves out
    /// a group with several claims, and one that uses BGP, where the routers choose.
    pub fn sole_holders(self) -> BTreeMap<&'a VipName, HolderClaim<'a>> {
        let mut by_group = BTreeMap::<&VipName, Vec<HolderClaim<'a>>>::new();
        for (node, peer) in self.reachable_members() {
            for (vip, holding) in &peer.holding {
                if let Some(claim) = HolderClaim::from_holding(node, holding) {
                    by_group.entry(vip).or_default().push(claim);
                }
            }
        }
        by_group.retain(|vip, _| !self.state.rules.mode_of(vip).uses_bgp());
        let sole = |(vip, claims)| match current(claims)[..] {
            [claim] => Some((vip, claim)),
            _ => None,
        };
        by_group.into_iter().filter_map(sole).collect()
    }

    /// The reason why `node` cannot hold the group now. `None` if it can, or already does.
    pub fn unable(self, node: &'a NodeName, group: &VipGroup) -> Option<Unable<'a>> {
        let peer = self.view.nodes.get(node).filter(|peer| peer.live);
        let Some(peer) = peer else { return Some(Unable::Unreachable) };
        if peer.info.as_ref().is_some_and(|info| info.withdrawn) {
            return Some(Unable::Withdrawn);
        }
        let blocker = || Some(Unable::reported(node, peer.hold_blockers.get(&group.name)?));
        // It degrades itself once the evidence has lasted.
        let is_cut_off = peer.degraded.contains_key(&group.name)
            && !self.view.holds(node, &group.name)
            && cut_off(self.state, self.view, node, group).is_some();
        // An anycast group has no holder, so the director's route is its report.
        let has_reported = peer.holding.contains_key(&group.name) || peer.announces(&group.name);
        Unable::by_state(self.state, node, group)
            .or_else(|| self.without_role(node, peer, group))
            .or_else(blocker)
            .or(is_cut_off.then_some(Unable::CutOff))
            .or((!has_reported || peer.info.is_none()).then_some(Unable::Unreported))
    }

    fn without_role(
        self,
        node: &'a NodeName,
        peer: &'a NodeView,
        group: &VipGroup,
    ) -> Option<Unable<'a>> {
        let mut tracks = peer.tracks.iter();
        if let Some((name, _)) = tracks.find(|(_, track)| track.makes_standby(&group.name)) {
            return Some(Unable::Standby(name));
        }
        // A director without such a track has no record.
        let record = peer.primaries.get(&RoleOf::Group(group.name.clone()))?;
        if record.is_stale(node.as_str()) {
            return Some(Unable::Stale(node));
        }
        record.primary().filter(|primary| *primary != node.as_str()).map(Unable::RoleTaken)
    }

    /// True if `node` is a replaced primary of the group, according to the newest record.
    pub fn is_stale(self, node: &NodeName, group: &VipName) -> bool {
        let newest = self.view.role_record(&RoleOf::Group(group.clone()));
        newest.is_some_and(|record| record.is_stale(node.as_str()))
    }

    /// The directors that can hold the group now, whether or not they do, by name.
    pub fn able(self, group: &VipGroup) -> impl Iterator<Item = &'a NodeName> {
        let names = self.state.directors().map(|node| &node.name);
        names.filter(move |name| self.unable(name, group).is_none())
    }

    /// The able directors to which the group could move, by name.
    pub fn standbys(self, group: &VipGroup) -> impl Iterator<Item = &'a NodeName> {
        self.able(group).filter(move |name| {
            let holding = self.view.nodes.get(*name).and_then(|peer| peer.holding.get(&group.name));
            holding.is_some_and(|holding| !holding.is_held())
        })
    }

    /// The directors that only lack the role which the group follows, by name.
    pub fn role_standbys(self, group: &VipGroup) -> impl Iterator<Item = &'a NodeName> {
        let names = self.state.directors().map(|node| &node.name);
        names.filter(move |name| matches!(self.unable(name, group), Some(Unable::Standby(_))))
    }

    /// The reachable directors that pass all tracks which select the group's role, by name.
    pub fn with_role(self, group: &VipGroup) -> impl Iterator<Item = &'a NodeName> {
        let has_role = move |(name, peer): &(&NodeName, &NodeView)| {
            let tracks = peer.tracks.values();
            let mut tracks =
                tracks.filter(|of| of.selects_role && of.applies_to(&group.name)).peekable();
            self.state.is_director(name)
                && group.preference.allows(name)
                && tracks.peek().is_some()
                && tracks.all(|track| track.state == TrackHealth::Passing)
        };
        self.reachable_members().filter(has_role).map(|(name, _)| name)
    }

    /// Returns true if `node` holds a group to which its track applies.
    pub fn holds_tracked_group(self, node: &NodeName, track: &Track) -> bool {
        let mut groups = self.state.rules.vips.keys();
        groups.any(|group| track.applies_to(group) && self.view.holds(node, group))
    }

    /// Returns true if the track of that name fails on every other director that could hold its
    /// groups, so that a move would help no client. For a holder, an unsteady track is enough. For a
    /// role, only the holder qualifies.
    pub fn all_share_fault(self, me: &NodeName, track: &Track) -> bool {
        let groups =
            || self.state.rules.vips.values().filter(|group| track.applies_to(&group.name));
        let is_holder = self.holds_tracked_group(me, track);
        if track.selects_role {
            // A director that cannot be heard may have been promoted.
            let has_only_standbys = |group: &VipGroup| {
                let names = self.state.directors().map(|node| &node.name);
                let mut others =
                    names.filter(|name| *name != me && !self.is_stale(name, &group.name));
                others.all(|other| {
                    !matches!(self.unable(other, group), None | Some(Unable::Unreachable))
                        && self.with_role(group).all(|node| node != other)
                })
            };
            return is_holder && groups().all(has_only_standbys);
        }
        let mut others =
            groups().flat_map(|group| self.able(group)).filter(|node| *node != me).peekable();
        let has_failed = |node: &NodeName| {
            let report = self.view.nodes.get(node).and_then(|peer| peer.tracks.get(&track.name));
            report.is_some_and(|report| {
                report.state == TrackHealth::Failing || is_holder && report.unsteady
            })
        };
        others.peek().is_some() && others.all(has_failed)
    }

    /// The highest round in which another reachable director has tested the track of that name.
    pub fn latest_round(self, me: &NodeName, track: &Track) -> u64 {
        let others = self
            .view
            .nodes
            .iter()
            .filter(|(node, peer)| *node != me && peer.live && self.state.is_director(node));
        let tests = others.filter_map(|(_, peer)| peer.tracks.get(&track.name)?.last_test);
        tests.map(|test| test.round).max().unwrap_or(0)
    }

    /// The fitness that a director has last reported.
    pub fn fitness(self, node: &NodeName, vip: &VipName) -> Fitness {
        let degraded = self.view.nodes.get(node).and_then(|peer| peer.degraded.get(vip));
        degraded.map_or(Fitness::FULL, |degraded| degraded.fitness)
    }

    /// Whether an able director other than `me` has more than this fitness.
    pub fn has_fitter(self, me: &NodeName, vip: &VipName, fitness: Fitness) -> bool {
        self.state.rules.vips.get(vip).is_some_and(|group| {
            self.able(group).any(|other| other != me && self.fitness(other, vip) > fitness)
        })
    }

    fn reachable_members(self) -> impl Iterator<Item = (&'a NodeName, &'a NodeView)> {
        let nodes = self.view.nodes.iter();
        nodes.filter(move |(name, peer)| peer.live && self.state.nodes.contains_key(*name))
    }

    fn reported_claims(self, vip: &VipName) -> impl Iterator<Item = HolderClaim<'a>> {
        self.reachable_members()
            .filter_map(|(node, peer)| HolderClaim::from_holding(node, peer.holding.get(vip)?))
    }
}

/// Sorts claims, leases first and the latest first, and drops the leases that have ended.
///
/// A later lease proves that earlier ones have ended. A director that receives nothing still sends
/// heartbeats, but cannot retract its claim, because peers must request its changes.
fn current(mut claims: Vec<HolderClaim<'_>>) -> Vec<HolderClaim<'_>> {
    claims.sort_by_key(|claim| Reverse((claim.epoch, claim.since_unix_ms, claim.node)));
    let last_epoch = claims.first().and_then(|claim| claim.epoch);
    claims.retain(|claim| claim.epoch.is_none() || claim.epoch == last_epoch);
    claims
}

#[cfg(test)]
mod tests;
