//! Tests of pre-votes, which a candidate sends until a majority responds.

use super::*;

/// A holder whose round 101 got one grant and timed out after ttl/4.
fn unanswered() -> Holder {
    let mut holder = requesting();
    holder.step(grant(2, 101), at(1001));
    assert_eq!(holder.step(HolderEvent::Tick, at(1075))[..3], releases(&[1, 2, 3], 101));
    holder
}

#[test]
fn minority_candidate_collects_no_promises() {
    let mut holder = unanswered();
    let retry_at = holder.deadline().unwrap();
    assert_eq!(holder.step(HolderEvent::Tick, retry_at), pre_votes(&[1, 2, 3], 102, 5, 4));
    holder.step(grant(2, 102), retry_at);
    let timed_out = holder.deadline().unwrap();
    assert_eq!(holder.step(HolderEvent::Tick, timed_out), vec![], "nothing to release");
    let next = holder.deadline().unwrap();
    assert_eq!(holder.step(HolderEvent::Tick, next), pre_votes(&[1, 2, 3], 103, 5, 4));
}

#[test]
fn won_pre_vote_triggers_real_request() {
    let mut holder = unanswered();
    let now = holder.deadline().unwrap();
    holder.step(HolderEvent::Tick, now);
    assert_eq!(holder.step(grant(2, 102), now), vec![]);
    assert_eq!(holder.step(grant(1, 102), now), requests(&[1, 2, 3], 103, 5, 4));
    assert_eq!(holder.step(grant(3, 102), now), vec![], "once");
    assert_eq!(holder.state(), HolderState::Requesting);
    holder.step(grant(1, 103), now);
    assert_eq!(holder.step(grant(3, 103), now).len(), 1, "holds only after the real request");
}

#[test]
fn refused_pre_vote_ends_pre_voting() {
    let mut holder = unanswered();
    let now = holder.deadline().unwrap();
    holder.step(HolderEvent::Tick, now);
    holder.step(refuse(1, 102, held(3, 10)), now);
    holder.step(refuse(3, 102, held(3, 10)), now);
    let next = holder.deadline().unwrap();
    assert_eq!(holder.step(HolderEvent::Tick, next), requests(&[1, 2, 3], 103, 5, 4));
}

/// Runs for 600 ms, until fallback would begin. Voters 1 and 3 respond after `delay` ms.
fn unanswered_after_two_ttl(delay: u64) -> Option<BootInstant> {
    let mut holder = unready(&[2, 3]);
    holder.step(HolderEvent::Ready(true), at(1000));
    let mut in_flight = vec![(1000 + delay, 101)];
    for ms in 1000..1600 {
        for (_, round) in in_flight.extract_if(.., |(due, _)| *due == ms) {
            for voter in [1, 3] {
                holder.step(refuse(voter, round, RefusalReason::NotCandidate), at(ms));
            }
        }
        let before = holder.last_round();
        holder.step(HolderEvent::Tick, at(ms));
        if holder.last_round() != before {
            in_flight.push((ms + delay, holder.last_round()));
        }
    }
    holder.unanswered_since()
}

#[test]
fn late_majority_counts_as_lost() {
    assert_eq!(unanswered_after_two_ttl(74), None);
    assert_eq!(unanswered_after_two_ttl(76), Some(at(1000)));
    assert_eq!(unanswered_after_two_ttl(200), Some(at(1000)));
}

#[test]
fn local_promise_does_not_prove_quorum() {
    let mut holder = unanswered();
    holder.step(HolderEvent::PromiseReleased, at(1075));
    assert_eq!(holder.unanswered_since(), Some(at(1000)));
}
