//! Voter tests, rule by rule.

use super::*;
use crate::lease::message::{HolderIncarnation, Round};
use lvs_model::MembershipId;
use std::assert_matches;

mod addresses;

const TTL: Duration = Duration::from_millis(300);
/// `TTL·(1+ε)`.
const PROMISED_MS: u64 = 306;

fn at(ms: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(ms))
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn web() -> VipName {
    "web".parse().expect("legal")
}

fn membership(index: u64) -> LeaseMembership {
    let voters = vec![BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)])];
    let address = "192.0.2.1:4402".parse().expect("legal");
    let id = MembershipId { term: 1, leader: NodeId(1), index };
    LeaseMembership { id, voters, addresses: BTreeMap::from([(NodeId(1), address)]) }
}

fn candidates(nodes: &[u64]) -> VoterEvent {
    VoterEvent::Candidates(BTreeMap::from([(web(), nodes.iter().copied().map(NodeId).collect())]))
}

/// A fully informed voter started at 0. Its quiet period ends at [`PROMISED_MS`].
fn voter() -> Voter {
    let mut voter = Voter::new(NodeId(1), TTL, at(0));
    assert_eq!(voter.step(VoterEvent::Membership(membership(5)), at(1)), None);
    assert_eq!(voter.step(candidates(&[2, 3]), at(1)), None);
    voter
}

fn request_message(round: Round, membership: u64, ttl: Duration) -> LeaseMessage {
    let id = MembershipId { term: 1, leader: NodeId(1), index: membership };
    LeaseMessage::Request {
        group: web(),
        round,
        incarnation: 7,
        membership: id,
        ttl,
        addresses: vips(&[10]).into(),
        pre_vote: false,
        epoch: 0,
    }
}

fn vips(hosts: &[u8]) -> BTreeSet<IpAddr> {
    hosts.iter().map(|host| IpAddr::from([192, 0, 2, *host])).collect()
}

fn respond(
    voter: &mut Voter,
    from: u64,
    message: LeaseMessage,
    now: u64,
) -> Result<Round, RefusalReason> {
    match voter
        .step(VoterEvent::Received { from: NodeId(from), message }, at(now))
        .expect("every request gets a response")
    {
        VoterEffect::Send { to, message: LeaseMessage::Grant { group, round, .. } }
            if to == NodeId(from) && group == web() =>
        {
            Ok(round)
        }
        VoterEffect::Send { to, message: LeaseMessage::Refuse { group, why, .. } }
            if to == NodeId(from) && group == web() =>
        {
            Err(why)
        }
        other => panic!("{other:?}"),
    }
}

fn request(voter: &mut Voter, from: u64, round: Round, now: u64) -> Result<Round, RefusalReason> {
    respond(voter, from, request_message(round, 5, TTL), now)
}

fn release(voter: &mut Voter, from: u64, round: Round, now: u64) {
    let message = LeaseMessage::Release { group: web(), round, incarnation: 7 };
    assert_eq!(voter.step(VoterEvent::Received { from: NodeId(from), message }, at(now)), None);
}

#[test]
fn promise_excludes_others_until_expiry() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    assert_eq!(voter.promise(&web()), Some((NodeId(2), at(400 + PROMISED_MS))));
    assert_eq!(
        request(&mut voter, 3, 20, 500),
        Err(RefusalReason::Held { by: NodeId(2), remaining: ms(206) })
    );
    assert_eq!(
        request(&mut voter, 3, 21, 705),
        Err(RefusalReason::Held { by: NodeId(2), remaining: ms(1) })
    );
    assert_eq!(request(&mut voter, 3, 22, 706), Ok(22));
}

#[test]
fn holder_can_renew() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    assert_eq!(request(&mut voter, 2, 11, 500), Ok(11));
    assert_eq!(voter.promise(&web()), Some((NodeId(2), at(500 + PROMISED_MS))));
}

#[test]
fn shorter_renewal_does_not_shorten_promise() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    assert_eq!(respond(&mut voter, 2, request_message(11, 5, ms(100)), 410), Ok(11));
    assert_eq!(voter.promise(&web()), Some((NodeId(2), at(400 + PROMISED_MS))));
}

#[test]
fn excessive_ttl_is_refused() {
    let mut voter = voter();
    assert_eq!(
        respond(&mut voter, 2, request_message(10, 5, ms(301)), 400),
        Err(RefusalReason::TtlTooLong { max: TTL })
    );
    assert_eq!(voter.promise(&web()), None);
}

#[test]
fn round_is_answered_once() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    assert_eq!(request(&mut voter, 2, 10, 401), Err(RefusalReason::OldRound { last: 10 }));
    assert_eq!(request(&mut voter, 2, 9, 402), Err(RefusalReason::OldRound { last: 10 }));
    assert_eq!(
        request(&mut voter, 3, 7, 403),
        Err(RefusalReason::Held { by: NodeId(2), remaining: ms(303) })
    );
    assert_eq!(
        request(&mut voter, 3, 7, 800),
        Err(RefusalReason::OldRound { last: 7 }),
        "refused rounds count as seen"
    );
}

#[test]
fn older_membership_is_refused_with_newer_one() {
    let mut voter = voter();
    assert_eq!(
        respond(&mut voter, 2, request_message(10, 4, TTL), 400),
        Err(RefusalReason::NewerMembership(membership(5)))
    );
    assert_eq!(
        respond(&mut voter, 2, request_message(11, 6, TTL), 401),
        Ok(11),
        "a newer membership is accepted"
    );
}

#[test]
fn log_truncation_reverts_membership() {
    let mut voter = voter();
    voter.step(VoterEvent::Membership(membership(4)), at(399));
    assert_eq!(voter.membership(), Some(&membership(4)));
    assert_eq!(respond(&mut voter, 2, request_message(10, 4, TTL), 400), Ok(10));
}

#[test]
fn non_candidate_is_refused_without_state() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 9, 10, 400), Err(RefusalReason::NotCandidate));
    assert!(voter.promises.is_empty());
}

#[test]
fn quiet_after_start_until_promises_expire() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 2), Err(RefusalReason::Quiet { remaining: ms(304) }));
    assert_eq!(request(&mut voter, 2, 11, 305), Err(RefusalReason::Quiet { remaining: ms(1) }));
    assert_eq!(request(&mut voter, 2, 12, 306), Ok(12));
}

#[test]
fn quiet_until_membership_and_candidates_known() {
    let mut voter = Voter::new(NodeId(1), TTL, at(0));
    assert_eq!(request(&mut voter, 2, 10, 1000), Err(RefusalReason::Quiet { remaining: TTL }));
    voter.step(VoterEvent::Membership(membership(5)), at(1001));
    assert_eq!(request(&mut voter, 2, 11, 1002), Err(RefusalReason::Quiet { remaining: TTL }));
    voter.step(candidates(&[2]), at(1003));
    assert_eq!(request(&mut voter, 2, 12, 1004), Ok(12));
}

#[test]
fn release_of_same_or_later_round_frees_group() {
    for released in [10, 11] {
        let mut voter = voter();
        assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
        release(&mut voter, 2, released, 401);
        assert_eq!(request(&mut voter, 3, 20, 402), Ok(20));
    }
}

#[test]
fn foreign_or_stale_release_is_ignored() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    release(&mut voter, 3, 99, 401);
    release(&mut voter, 2, 9, 401);
    assert_eq!(voter.promise(&web()), Some((NodeId(2), at(400 + PROMISED_MS))));
}

#[test]
fn request_overtaken_by_its_release_is_refused() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    release(&mut voter, 2, 11, 401);
    assert_eq!(request(&mut voter, 2, 11, 402), Err(RefusalReason::OldRound { last: 11 }));
}

#[test]
fn release_affects_only_its_incarnation() {
    let with_incarnation = |incarnation, message| match message {
        LeaseMessage::Request {
            group, round, membership, ttl, addresses, pre_vote, epoch, ..
        } => LeaseMessage::Request {
            group,
            round,
            incarnation,
            membership,
            ttl,
            addresses,
            pre_vote,
            epoch,
        },
        other => other,
    };
    let released = |voter: &mut Voter, incarnation, now| {
        let message = LeaseMessage::Release { group: web(), round: 900, incarnation };
        voter.step(VoterEvent::Received { from: NodeId(2), message }, at(now));
        voter.promise(&web())
    };
    let mut voter = voter();
    assert_eq!(
        respond(&mut voter, 2, with_incarnation(1, request_message(10, 5, TTL)), 400),
        Ok(10)
    );
    assert_eq!(
        released(&mut voter, 2, 401),
        Some((NodeId(2), at(706))),
        "late release from an incarnation whose clock was ahead"
    );
    assert_eq!(
        respond(&mut voter, 2, with_incarnation(2, request_message(901, 5, TTL)), 410),
        Ok(901),
        "the same node need not wait for itself"
    );
    assert_eq!(released(&mut voter, 1, 411), Some((NodeId(2), at(716))));
    assert_eq!(released(&mut voter, 2, 412), Some((NodeId(2), at(716))), "an earlier round");
    let message = LeaseMessage::Release { group: web(), round: 901, incarnation: 2 };
    voter.step(VoterEvent::Received { from: NodeId(2), message }, at(413));
    assert_eq!(
        voter.promise(&web()),
        Some((NodeId(2), at(706))),
        "lasts until the other incarnation's grant expires"
    );
}

#[test]
fn promise_outlives_configuration_change() {
    let mut voter = voter();
    assert_eq!(request(&mut voter, 2, 10, 400), Ok(10));
    voter.step(candidates(&[3]), at(410));
    assert_eq!(
        request(&mut voter, 3, 20, 411),
        Err(RefusalReason::Held { by: NodeId(2), remaining: ms(295) })
    );
    voter.step(candidates(&[2, 3]), at(412));
    assert_eq!(
        request(&mut voter, 2, 10, 413),
        Err(RefusalReason::OldRound { last: 10 }),
        "the round is remembered too"
    );
    voter.step(VoterEvent::Candidates(BTreeMap::new()), at(414));
    assert!(!voter.promises.is_empty());
    voter.step(VoterEvent::Candidates(BTreeMap::new()), at(800));
    assert!(voter.promises.is_empty());
}

#[test]
fn highest_epoch_is_returned() {
    let mut voter = voter();
    let request = |round, epoch| match request_message(round, 5, TTL) {
        LeaseMessage::Request {
            group,
            round,
            incarnation,
            membership,
            ttl,
            addresses,
            pre_vote,
            ..
        } => LeaseMessage::Request {
            group,
            round,
            incarnation,
            membership,
            ttl,
            addresses,
            pre_vote,
            epoch,
        },
        other => other,
    };
    voter.step(VoterEvent::Received { from: NodeId(2), message: request(10, 7) }, at(400));
    let effects =
        voter.step(VoterEvent::Received { from: NodeId(3), message: request(20, 3) }, at(400));
    let why = RefusalReason::Held { by: NodeId(2), remaining: ms(306) };
    let message = LeaseMessage::Refuse { group: web(), round: 20, incarnation: 7, why, epoch: 7 };
    assert_eq!(effects, Some(VoterEffect::Send { to: NodeId(3), message }));
}

#[test]
fn pre_vote_is_answered_without_promise() {
    let mut voter = voter();
    let pre_vote_message = |round| match request_message(round, 5, TTL) {
        LeaseMessage::Request {
            group,
            round,
            incarnation,
            membership,
            ttl,
            addresses,
            epoch,
            ..
        } => LeaseMessage::Request {
            group,
            round,
            incarnation,
            membership,
            ttl,
            addresses,
            pre_vote: true,
            epoch,
        },
        other => other,
    };
    assert_eq!(respond(&mut voter, 2, pre_vote_message(10), 400), Ok(10));
    assert_eq!(voter.promise(&web()), None);
    assert_eq!(respond(&mut voter, 3, request_message(10, 5, TTL), 401), Ok(10));
    let promise = voter.promise(&web());
    assert_matches!(
        respond(&mut voter, 2, pre_vote_message(11), 402),
        Err(RefusalReason::Held { by: NodeId(3), .. })
    );
    assert_eq!(respond(&mut voter, 3, pre_vote_message(11), 403), Ok(11));
    assert_eq!(voter.promise(&web()), promise, "a pre-vote does not renew either");
}
