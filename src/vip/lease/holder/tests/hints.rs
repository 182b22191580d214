//! Tests of the membership and round hints in refusals.

use super::*;
use crate::lease::{holder::lease::MAX_EPOCH_STEP, refusal_hints::MAX_ROUND};

#[test]
fn hint_from_one_voter_is_ignored() {
    for lie in [
        RefusalReason::NewerMembership(membership(900, &[&[3]])),
        RefusalReason::OldRound { last: MAX_ROUND - 1 },
    ] {
        let mut holder = holding();
        assert_eq!(holder.step(HolderEvent::Tick, at(1075)), requests(&[1, 2, 3], 102, 5, 5));
        assert_eq!(holder.step(refuse(3, 102, lie.clone()), at(1076)), vec![]);
        assert_eq!(holder.step(refuse(3, 102, lie), at(1076)), vec![]);
        assert_eq!(holder.step(grant(2, 102), at(1077)), vec![]);
        assert_eq!(holder.step(grant(1, 102), at(1078)), vec![install(1369, false, 5)]);
        assert_eq!(holder.step(HolderEvent::Tick, at(1150)), requests(&[1, 2, 3], 103, 5, 5));
    }
}

#[test]
fn refusal_time_is_capped_at_promise_duration() {
    let mut holder = requesting();
    for voter in [1, 3] {
        let why = RefusalReason::Quiet { remaining: Duration::MAX };
        holder.step(refuse(voter, 101, why), at(1001));
    }
    assert_eq!(holder.deadline(), Some(at(1001 + 306)));
}

#[test]
fn newer_membership_is_adopted_and_expires() {
    let mut holder = requesting();
    let newer = RefusalReason::NewerMembership(membership(6, &[&[1, 2, 3, 4]]));
    let expected = [releases(&[2], 101), requests(&[1, 2, 3, 4], 102, 6, 4)].concat();
    assert_eq!(holder.step(refuse(1, 101, newer.clone()), at(1001)), vec![]);
    assert_eq!(holder.step(refuse(3, 101, newer), at(1001)), expected);
    holder.step(HolderEvent::Tick, at(2300));
    assert_eq!(
        holder.step(HolderEvent::Tick, at(2300)),
        requests(&[1, 2, 3], 103, 5, 4),
        "four ttl later"
    );
}

#[test]
fn reported_membership_counts_beside_adopted_one() {
    let mut holder = requesting();
    for voter in [1, 3] {
        holder.step(
            refuse(voter, 101, RefusalReason::NewerMembership(membership(6, &[&[3]]))),
            at(1001),
        );
    }
    assert_eq!(
        holder.step(grant(3, 102), at(1002)),
        vec![],
        "a majority of the adopted membership is not enough"
    );
    assert_eq!(holder.step(grant(1, 102), at(1003)), vec![install(1295, true, 5)]);
    holder.step(HolderEvent::Membership(membership(6, &[&[3]])), at(1004));
    assert_eq!(
        holder.step(HolderEvent::Tick, at(1080)),
        requests(&[3], 103, 6, 5),
        "once reported by the worker, it counts alone"
    );
}

#[test]
fn log_truncation_drops_adopted_membership() {
    let mut holder = requesting();
    for voter in [1, 3] {
        holder.step(
            refuse(voter, 101, RefusalReason::NewerMembership(membership(6, &[&[1, 2, 3, 4]]))),
            at(1001),
        );
    }
    holder.step(HolderEvent::Membership(membership(4, &[&[1, 2]])), at(1002));
    holder.step(HolderEvent::Tick, at(1080));
    assert_eq!(holder.step(HolderEvent::Tick, at(1080)), pre_votes(&[1, 2], 103, 4, 4));
}

#[test]
fn round_catches_up_after_clock_went_back() {
    let mut holder = requesting();
    let next = 900 + (1 << 20) + 1;
    let expected =
        [releases(&[1, 2, 3], 900 + (1 << 20)), requests(&[1, 2, 3], next, 5, 4)].concat();
    assert_eq!(
        holder.step(refuse(1, 101, RefusalReason::OldRound { last: 900 }), at(1001)),
        vec![]
    );
    assert_eq!(
        holder.step(refuse(3, 101, RefusalReason::OldRound { last: 950 }), at(1001)),
        expected,
        "uses the round that both voters have seen"
    );
}

#[test]
fn single_voter_round_hint_applies_after_lost_round() {
    let mut holder = requesting();
    holder.step(grant(2, 101), at(1001));
    assert_eq!(
        holder.step(refuse(1, 101, RefusalReason::OldRound { last: 900 }), at(1001)),
        vec![]
    );
    assert_eq!(holder.step(HolderEvent::Tick, at(1075)), releases(&[1, 2, 3], 900 + (1 << 20)));
    let next = 900 + (1 << 20) + 1;
    assert_eq!(holder.step(HolderEvent::Tick, at(1080)), requests(&[1, 2, 3], next, 5, 4));
}

#[test]
fn rounds_saturate_and_epochs_rise_by_bounded_steps() {
    let mut holder = requesting();
    let old = |last| LeaseMessage::Refuse {
        group: web(),
        round: 101,
        incarnation: 7,
        why: RefusalReason::OldRound { last },
        epoch: u64::MAX,
    };
    let refusal = |from, last| HolderEvent::Received { from: NodeId(from), message: old(last) };
    holder.step(refusal(1, MAX_ROUND - 1), at(1001));
    let effects = holder.step(refusal(3, MAX_ROUND - 1), at(1001));
    assert!(effects.contains(&requests(&[1], MAX_ROUND, 5, 2 * MAX_EPOCH_STEP)[0]), "{effects:?}");
}

#[test]
fn voter_with_a_newer_membership_counts_as_silent() {
    let newer = RefusalReason::NewerMembership(membership(6, &[&[1, 3, 4]]));
    for (why, unanswered_since) in [(newer, Some(at(1000))), (held(3, 100), None)] {
        let mut holder = requesting();
        holder.step(grant(2, 101), at(1001));
        holder.step(refuse(1, 101, why), at(1001));
        assert_eq!(holder.unanswered_since(), unanswered_since);
    }
}
