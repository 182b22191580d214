//! Limits what a member that is not a director can say in gossip, and how often. Pure.
//!
//! Its role comes from the replicated state. Every reader of the view gets the filtered result.

use super::view::{ClusterView, NodeView};
use lvs_base::{allowance::Allowance, clock::BootInstant};
use lvs_model::{
    Code, Condition, Mac, NodeName, Scope, ServiceName, Severity, VipName,
    state::security::PeerKeys,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Small states are read up to 20 times a second, and large ones at 4 MB a second.
const STATE_COST: Duration = Duration::from_millis(50);
const BYTE_COST: Duration = Duration::from_nanos(250);
const STATE_BURST: Duration = Duration::from_secs(5);
/// After a burst of 128 new claims, one is accepted every 10 s.
const CLAIM_COST: Duration = Duration::from_secs(10);
const CLAIM_BURST: Duration = CLAIM_COST.saturating_mul(128);
const MAX_CODE_BYTES: usize = 64;
/// The only condition of a node's own machine whose subject is a VIP group.
const STRAY_VIP: Code = Code::StrayVip;

/// The members, as the replicated state describes them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GossipPeers {
    pub keys: PeerKeys,
    pub directors: BTreeSet<NodeName>,
    /// The number of gossip keys that are read from each other member.
    pub max_keys: usize,
}

/// A statement that can raise an alarm, and so causes log lines, disk writes and notifications.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum AlarmClaim {
    Live,
    Condition { code: String, subject: String, severity: Severity },
    Answers(IpAddr, BTreeSet<Mac>),
    ProbeFails(ServiceName),
}

#[derive(Debug, Default)]
struct MemberAllowances {
    states: Allowance,
    claims: Allowance,
    accepted: BTreeSet<AlarmClaim>,
}

/// The allowances of the members that are not directors. They outlast a member's restarts.
#[derive(Debug, Default)]
pub(super) struct GossipTrust {
    accounts: BTreeMap<NodeName, MemberAllowances>,
    is_withholding: bool,
}

impl GossipTrust {
    /// Returns true if a new state of `node` may be verified now, and charges it for its `bytes`.
    pub fn may_read(
        &mut self,
        node: NodeName,
        bytes: impl FnOnce() -> usize,
        now: BootInstant,
    ) -> bool {
        let states = &mut self.accounts.entry(node).or_default().states;
        let cost = || STATE_COST + BYTE_COST * u32::try_from(bytes()).unwrap_or(u32::MAX);
        states.has_credit(STATE_BURST, now) && states.spend(cost(), STATE_BURST, now)
    }

    /// Filters the states of all nodes other than `me` and the `directors`.
    pub fn filter(
        &mut self,
        view: &mut ClusterView,
        me: &NodeName,
        directors: &BTreeSet<NodeName>,
        now: BootInstant,
    ) {
        self.is_withholding = false;
        for (name, node) in &mut view.nodes {
            if name != me && !directors.contains(name) {
                restrict(name, node);
                self.is_withholding |=
                    self.accounts.entry(name.clone()).or_default().meter(node, now);
            }
        }
    }

    /// Returns true if a later [`Self::filter`] may accept more of the same states.
    pub fn is_withholding(&self) -> bool {
        self.is_withholding
    }

    /// Drops the accounts of all other nodes.
    pub fn retain(&mut self, kept: impl Fn(&NodeName) -> bool) {
        self.accounts.retain(|node, _| kept(node));
    }
}

impl MemberAllowances {
    /// Removes the new claims that exceed the allowance, and returns true if there were any.
    /// Retracting a claim is free.
    fn meter(&mut self, node: &mut NodeView, now: BootInstant) -> bool {
        let before = std::mem::take(&mut self.accepted);
        let mut is_withholding = false;
        let mut accepts = |claim: AlarmClaim| {
            let is_accepted = before.contains(&claim)
                || self.accepted.contains(&claim)
                || self.claims.spend(CLAIM_COST, CLAIM_BURST, now);
            self.accepted.extend(is_accepted.then_some(claim));
            is_withholding |= !is_accepted;
            is_accepted
        };
        node.live = node.live && accepts(AlarmClaim::Live);
        node.conditions.retain(|Condition { code, subject, severity, .. }| {
            accepts(AlarmClaim::Condition {
                code: code.clone(),
                subject: subject.clone(),
                severity: *severity,
            })
        });
        node.neighbours
            .answers
            .retain(|vip, macs| accepts(AlarmClaim::Answers(*vip, macs.clone())));
        node.vip_probes.failures.retain(|service, failure| {
            failure.layer.is_none() || accepts(AlarmClaim::ProbeFails(service.clone()))
        });
        is_withholding
    }
}

/// Drops what only a director can say. The pattern has no `..`, so a new field needs a decision.
fn restrict(name: &NodeName, node: &mut NodeView) {
    let NodeView {
        holding,
        hold_blockers,
        degraded,
        moved_off,
        claims,
        announcements,
        primaries,
        informed,
        neighbours,
        vip_probes,
        conditions,
        // These describe the node itself.
        live: _,
        is_direct: _,
        returns: _,
        info: _,
        in_place: _,
        network: _,
        tracks: _,
        revision: _,
        runs_late: _,
        is_oversized: _,
        // These are one vote for each server.
        observations: _,
        up_bitmap: _,
        target_index: _,
    } = node;
    (*holding, *hold_blockers, *degraded, *moved_off, *claims, *announcements, *informed) =
        Default::default();
    primaries.clear();
    (neighbours.stale, vip_probes.evidence, vip_probes.suspicions, vip_probes.serving) =
        Default::default();
    conditions.retain(|condition| is_code(&condition.code));
    for condition in conditions {
        condition.node = Some(name.clone());
        if !condition.is(STRAY_VIP) || condition.subject.parse::<VipName>().is_err() {
            condition.scope = Scope::Node;
            condition.subject = name.to_string();
        }
    }
}

/// A space would make the rest of the code part of an alarm's subject.
fn is_code(text: &str) -> bool {
    (1..=MAX_CODE_BYTES).contains(&text.len())
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;

    fn at(second: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100 + second))
    }

    #[test]
    fn flapping_node_returns_once_in_ten_seconds() {
        let mut trust = GossipTrust::default();
        let mut is_live = |live, second| {
            let nodes = [(name("r1"), NodeView { live, ..NodeView::default() })].into();
            let mut view = ClusterView { nodes };
            trust.filter(&mut view, &name("d1"), &BTreeSet::new(), at(second));
            (view.nodes[&name("r1")].live, trust.is_withholding())
        };
        assert_eq!((0..1000).filter(|turn| is_live(turn % 2 == 0, 0).0).count(), 128);
        assert_eq!(is_live(true, 0), (false, true));
        assert_eq!([10, 10, 10].map(|second| is_live(true, second)), [(true, false); 3]);
    }

    #[test]
    fn large_states_are_read_less_often() {
        for (bytes, expected) in [(0, 100), (16 << 20, 2)] {
            let mut trust = GossipTrust::default();
            let read = (0..1000).filter(|_| trust.may_read(name("r1"), || bytes, at(0)));
            assert_eq!(read.count(), expected);
            assert!(trust.may_read(name("r2"), || bytes, at(0)));
            assert!(trust.may_read(name("r1"), || bytes, at(5)));
        }
    }
}
