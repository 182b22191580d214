//! Holder tests, rule by rule. Node 2 of voters 1, 2 and 3 uses a ttl of 300 ms: a lease lasts 294
//! ms, removal starts 15 ms earlier, and renewals are 75 ms apart.

use super::*;
use lvs_model::{LeaseMembership, MembershipId};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

mod addresses;
mod fitness;
mod hints;
mod pre_vote;
mod switchover;

fn at(ms: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(ms))
}

fn web() -> VipName {
    "web".parse().expect("legal")
}

fn membership(index: u64, sets: &[&[u64]]) -> LeaseMembership {
    let voters = sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
    LeaseMembership {
        id: MembershipId { term: 1, leader: NodeId(1), index },
        voters,
        addresses: BTreeMap::new(),
    }
}

fn vips() -> BTreeSet<IpAddr> {
    [IpAddr::from([192, 0, 2, 10])].into()
}

fn remove(why: &'static str) -> HolderEffect {
    HolderEffect::Remove { why }
}

fn handover(why: &'static str, by: u64) -> HolderEffect {
    HolderEffect::HandOver { why, by: at(by) }
}

fn install(until: u64, fresh: bool, epoch: u64) -> HolderEffect {
    HolderEffect::Install { until: at(until), fresh, epoch }
}

fn to(nodes: &[u64], message: &LeaseMessage) -> Vec<HolderEffect> {
    nodes
        .iter()
        .map(|node| HolderEffect::Send { to: NodeId(*node), message: message.clone() })
        .collect()
}

fn requests(nodes: &[u64], round: Round, index: u64, epoch: u64) -> Vec<HolderEffect> {
    let membership = membership(index, &[]).id;
    to(
        nodes,
        &LeaseMessage::Request {
            group: web(),
            round,
            incarnation: 7,
            membership,
            ttl: Duration::from_millis(300),
            addresses: vips().into(),
            pre_vote: false,
            epoch,
        },
    )
}

/// Like `requests`, but pre-votes.
fn pre_votes(nodes: &[u64], round: Round, index: u64, epoch: u64) -> Vec<HolderEffect> {
    let mut requests = requests(nodes, round, index, epoch);
    for request in &mut requests {
        if let HolderEffect::Send { message: LeaseMessage::Request { pre_vote, .. }, .. } = request
        {
            *pre_vote = true;
        }
    }
    requests
}

fn releases(nodes: &[u64], round: Round) -> Vec<HolderEffect> {
    to(nodes, &LeaseMessage::Release { group: web(), round, incarnation: 7 })
}

fn handovers(nodes: &[u64]) -> Vec<HolderEffect> {
    to(nodes, &LeaseMessage::HandOver { group: web(), first: None })
}

fn grant(from: u64, round: Round) -> HolderEvent {
    HolderEvent::Received {
        from: NodeId(from),
        message: LeaseMessage::Grant {
            group: web(),
            round,
            incarnation: 7,
            lacking: BTreeSet::new(),
            epoch: 4,
        },
    }
}

fn refuse(from: u64, round: Round, why: RefusalReason) -> HolderEvent {
    HolderEvent::Received {
        from: NodeId(from),
        message: LeaseMessage::Refuse { group: web(), round, incarnation: 7, why, epoch: 4 },
    }
}

fn held(by: u64, remaining: u64) -> RefusalReason {
    RefusalReason::Held { by: NodeId(by), remaining: Duration::from_millis(remaining) }
}

fn handover_from(node: u64) -> HolderEvent {
    HolderEvent::Received {
        from: NodeId(node),
        message: LeaseMessage::HandOver { group: web(), first: None },
    }
}

/// A holder that has swept and has every input except readiness. `candidates` is best first.
fn unready(candidates: &[u64]) -> Holder {
    let mut holder =
        Holder::new(NodeId(2), web(), LeaseTiming::from_ttl(Duration::from_millis(300)), 100, 7);
    assert_eq!(
        holder.deadline(),
        Some(BootInstant::default()),
        "the startup removal is due before any input"
    );
    assert_eq!(holder.step(HolderEvent::Tick, at(0)), vec![remove("guard started")]);
    assert_eq!(holder.step(HolderEvent::Removed, at(0)), vec![]);
    assert_eq!(holder.step(HolderEvent::Membership(membership(5, &[&[1, 2, 3]])), at(0)), vec![]);
    assert_eq!(
        holder
            .step(HolderEvent::Candidates(candidates.iter().copied().map(NodeId).collect()), at(0)),
        vec![]
    );
    assert_eq!(holder.step(HolderEvent::Addresses(vips()), at(0)), vec![]);
    holder
}

/// The best candidate, which sent round 101 at 1000 ms.
fn requesting() -> Holder {
    let mut holder = unready(&[2, 3]);
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), requests(&[1, 2, 3], 101, 5, 0));
    assert_eq!(holder.state(), HolderState::Requesting);
    holder
}

/// Like `requesting`, with the lease won until 1294 ms.
fn holding() -> Holder {
    let mut holder = requesting();
    assert_eq!(holder.step(grant(2, 101), at(1001)), vec![]);
    assert_eq!(holder.step(grant(1, 101), at(1002)), vec![install(1294, true, 5)]);
    assert_eq!(holder.step(HolderEvent::Installed, at(1003)), vec![]);
    assert_eq!(holder.state(), HolderState::Holding { until: at(1294), epoch: 5 });
    holder
}

#[test]
fn startup_removes_vip_before_sending() {
    let mut holder =
        Holder::new(NodeId(2), web(), LeaseTiming::from_ttl(Duration::from_millis(300)), 100, 7);
    let first = holder.step(HolderEvent::Membership(membership(5, &[&[1, 2, 3]])), at(0));
    assert_eq!(first, vec![remove("guard started")]);
    holder.step(HolderEvent::Candidates(vec![NodeId(2)]), at(0));
    holder.step(HolderEvent::Addresses(vips()), at(0));
    assert_eq!(holder.step(HolderEvent::Ready(true), at(0)), vec![]);
    assert_eq!(holder.step(HolderEvent::Removed, at(1)), requests(&[1, 2, 3], 101, 5, 0));
}

#[test]
fn lease_counts_from_before_the_request() {
    assert_eq!(holding().deadline(), Some(at(1075)));
}

#[test]
fn responses_from_non_voters_are_ignored() {
    for lie in [
        RefusalReason::NewerMembership(membership(900, &[&[4]])),
        RefusalReason::OldRound { last: u64::MAX },
        held(4, 10_000),
    ] {
        let mut holder = holding();
        assert_eq!(holder.step(HolderEvent::Tick, at(1075)), requests(&[1, 2, 3], 102, 5, 5));
        assert_eq!(holder.step(refuse(4, 102, lie), at(1076)), vec![]);
        assert_eq!(holder.step(grant(4, 102), at(1076)), vec![]);
        assert_eq!(holder.step(grant(1, 102), at(1077)), vec![]);
        assert_eq!(holder.step(grant(3, 102), at(1078)), vec![install(1369, false, 5)]);
        assert_eq!(
            holder.step(HolderEvent::Tick, at(1150)),
            requests(&[1, 2, 3], 103, 5, 5),
            "round, epoch and voters are unchanged"
        );
    }
}

#[test]
fn response_to_earlier_incarnation_is_ignored() {
    let mut holder = requesting();
    for voter in [1, 3] {
        let late = LeaseMessage::Grant {
            group: web(),
            round: 101,
            incarnation: 6,
            lacking: BTreeSet::new(),
            epoch: 4,
        };
        assert_eq!(
            holder.step(HolderEvent::Received { from: NodeId(voter), message: late }, at(1001)),
            vec![]
        );
    }
    assert_eq!(holder.state(), HolderState::Requesting);
}

#[test]
fn handover_from_non_candidate_is_ignored() {
    let mut holder = requesting();
    assert_eq!(holder.step(handover_from(4), at(1001)), vec![]);
    assert_eq!(holder.state(), HolderState::Requesting);
}

#[test]
fn worse_candidate_requests_one_step_later() {
    let mut holder = unready(&[3, 2]);
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), vec![]);
    assert_eq!(holder.deadline(), Some(at(1005)));
    assert_eq!(holder.step(HolderEvent::Tick, at(1005)), requests(&[1, 2, 3], 101, 5, 0));
}

#[test]
fn renewal_extends_lease_from_its_own_t0() {
    let mut holder = holding();
    assert_eq!(holder.step(HolderEvent::Tick, at(1075)), requests(&[1, 2, 3], 102, 5, 5));
    assert_eq!(
        holder.step(grant(3, 101), at(1076)),
        vec![],
        "a late grant of the previous round changes nothing"
    );
    assert_eq!(holder.step(grant(3, 102), at(1076)), vec![]);
    assert_eq!(holder.step(grant(1, 102), at(1077)), vec![install(1369, false, 5)]);
}

#[test]
fn failed_renewal_releases_nothing() {
    let mut holder = holding();
    holder.step(HolderEvent::Tick, at(1075));
    for from in [1, 3] {
        let quiet = RefusalReason::Quiet { remaining: Duration::from_millis(300) };
        assert_eq!(holder.step(refuse(from, 102, quiet), at(1080)), vec![]);
    }
    assert_eq!(holder.step(HolderEvent::Tick, at(1150)), requests(&[1, 2, 3], 103, 5, 5));
}

#[test]
fn expiring_lease_is_removed_then_released() {
    let mut holder = holding();
    holder.step(HolderEvent::Tick, at(1278));
    assert_eq!(holder.deadline(), Some(at(1279)));
    assert_eq!(
        holder.step(HolderEvent::Tick, at(1279)),
        vec![HolderEffect::Expire { until: at(1294) }]
    );
    assert_eq!(holder.state(), HolderState::Removing);
    assert_eq!(holder.step(grant(1, 102), at(1280)), vec![], "too late");
    let expected = [releases(&[1, 2, 3], 102), pre_votes(&[1, 2, 3], 103, 5, 5)].concat();
    assert_eq!(holder.step(HolderEvent::Removed, at(1281)), expected);
}

#[test]
fn late_wakeup_removes_first_on_any_event() {
    for event in
        [grant(3, 101), HolderEvent::Tick, HolderEvent::Ready(false), HolderEvent::Installed]
    {
        assert_eq!(holding().step(event, at(5000)), vec![HolderEffect::Expire { until: at(1294) }]);
    }
}

#[test]
fn late_grant_installs_nothing() {
    let mut holder = requesting();
    holder.step(grant(2, 101), at(1001));
    assert_eq!(holder.step(grant(1, 101), at(1279)), [releases(&[1, 2, 3], 101)].concat());
}

#[test]
fn lost_round_is_released_and_closed() {
    let mut holder = requesting();
    holder.step(grant(2, 101), at(1001));
    holder.step(refuse(1, 101, held(3, 200)), at(1002));
    assert_eq!(
        holder.step(refuse(3, 101, held(3, 200)), at(1003)),
        releases(&[2], 101),
        "voters that refused get no release"
    );
    assert_eq!(holder.step(grant(1, 101), at(1004)), vec![]);
    assert_eq!(holder.step(grant(3, 101), at(1004)), vec![]);
    assert_eq!(holder.state(), HolderState::Requesting);
}

#[test]
fn retry_waits_until_majority_can_be_free() {
    let mut holder = requesting();
    for (from, remaining) in [(1, 100), (2, 150), (3, 200)] {
        holder.step(refuse(from, 101, held(3, remaining)), at(1010));
    }
    assert_eq!(holder.deadline(), Some(at(1160)), "1 is free at 1110, 2 at 1160: a majority");
}

#[test]
fn round_times_out_after_quarter_ttl() {
    let mut holder = requesting();
    assert_eq!(holder.deadline(), Some(at(1075)));
    assert_eq!(holder.step(HolderEvent::Tick, at(1075)), releases(&[1, 2, 3], 101));
    assert_eq!(holder.step(HolderEvent::Tick, at(1075)), pre_votes(&[1, 2, 3], 102, 5, 0));
}

#[test]
fn round_uses_membership_of_its_request() {
    let mut holder = requesting();
    holder.step(HolderEvent::Membership(membership(6, &[&[1, 2, 3, 4, 5]])), at(1001));
    holder.step(grant(2, 101), at(1001));
    assert_eq!(holder.step(grant(1, 101), at(1002)), vec![install(1294, true, 5)]);
}

#[test]
fn joint_membership_needs_both_majorities() {
    let mut holder = unready(&[2]);
    holder.step(HolderEvent::Membership(membership(6, &[&[1, 2, 3], &[2, 3, 4]])), at(1));
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), requests(&[1, 2, 3, 4], 101, 6, 0));
    holder.step(grant(1, 101), at(1001));
    assert_eq!(holder.step(grant(2, 101), at(1001)), vec![]);
    assert_eq!(holder.step(grant(4, 101), at(1002)), vec![install(1294, true, 5)]);
}

#[test]
fn refused_duplicate_does_not_undo_grant() {
    let mut holder = requesting();
    holder.step(grant(1, 101), at(1001));
    holder.step(refuse(1, 101, RefusalReason::OldRound { last: 101 }), at(1001));
    assert_eq!(holder.step(grant(2, 101), at(1002)), vec![install(1294, true, 5)]);
}

#[test]
fn retire_removes_releases_then_hands_over() {
    let mut holder = holding();
    assert_eq!(
        holder.step(HolderEvent::Retire, at(1010)),
        vec![handover("shutting down or group removed", 1279)]
    );
    let expected = [releases(&[1, 2, 3], 101), handovers(&[3])].concat();
    assert_eq!(holder.step(HolderEvent::Removed, at(1012)), expected);
    assert_eq!(holder.state(), HolderState::Retired);
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1013)), vec![]);
    assert_eq!(holder.deadline(), None);
}

#[test]
fn unready_holder_hands_over() {
    let mut holder = holding();
    assert_eq!(
        holder.step(HolderEvent::Ready(false), at(1010)),
        vec![remove("this node is not ready to forward")]
    );
    let expected = [releases(&[1, 2, 3], 101), handovers(&[3])].concat();
    assert_eq!(holder.step(HolderEvent::Removed, at(1012)), expected);
    assert_eq!(holder.state(), HolderState::Idle);
}

#[test]
fn former_candidate_releases() {
    let mut holder = holding();
    assert_eq!(
        holder.step(HolderEvent::Candidates(vec![NodeId(3)]), at(1010)),
        vec![remove("this node is no longer a candidate")]
    );
}

#[test]
fn install_failure_backs_off() {
    let mut holder = requesting();
    holder.step(grant(1, 101), at(1001));
    holder.step(grant(2, 101), at(1001));
    assert_eq!(
        holder.step(HolderEvent::InstallFailed, at(1010)),
        vec![remove("the kernel rejected the VIP")]
    );
    let expected = [releases(&[1, 2, 3], 101), handovers(&[3])].concat();
    assert_eq!(holder.step(HolderEvent::Removed, at(1012)), expected);
    assert_eq!(holder.deadline(), Some(at(4010)));
}

#[test]
fn successor_retries_if_request_overtook_release() {
    let mut holder = requesting();
    for from in [1, 2, 3] {
        holder.step(refuse(from, 101, held(3, 250)), at(1001));
    }
    assert_eq!(holder.step(handover_from(3), at(1020)), requests(&[1, 2, 3], 102, 5, 4));
    for from in [1, 3] {
        holder.step(refuse(from, 102, held(3, 230)), at(1021));
    }
    assert!(holder.deadline() < Some(at(1023)), "{:?}", holder.deadline());
}

#[test]
fn better_candidate_does_not_preempt() {
    let mut holder = holding();
    assert_eq!(holder.step(HolderEvent::Candidates(vec![NodeId(3), NodeId(2)]), at(1010)), vec![]);
    assert_eq!(holder.state(), HolderState::Holding { until: at(1294), epoch: 5 });
}

#[test]
fn single_node_cluster_grants_itself() {
    let mut holder = unready(&[2]);
    holder.step(HolderEvent::Membership(membership(6, &[&[2]])), at(1));
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), requests(&[2], 101, 6, 0));
    assert_eq!(holder.step(grant(2, 101), at(1000)), vec![install(1294, true, 5)]);
}

#[test]
fn better_candidate_retries_first_after_split_vote() {
    let split = |candidates: &[u64]| {
        let mut holder = unready(candidates);
        holder.step(HolderEvent::Ready(true), at(1000));
        holder.step(HolderEvent::Tick, at(1005));
        holder.step(grant(2, 101), at(1006));
        holder.step(refuse(1, 101, held(3, 300)), at(1006));
        holder.step(refuse(3, 101, held(3, 300)), at(1006));
        holder.deadline().expect("a retry is scheduled")
    };
    assert!(split(&[2, 3]) <= at(1082));
    assert!(split(&[3, 2]) >= at(1306));
}
