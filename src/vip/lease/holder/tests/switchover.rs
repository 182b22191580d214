//! Tests of switchover to a chosen candidate.

use super::*;

fn offer_from(node: u64) -> HolderEvent {
    HolderEvent::Received {
        from: NodeId(node),
        message: LeaseMessage::Offer { group: web(), fitness: Fitness::FULL },
    }
}

/// The `Seek` sent to the switchover target.
fn seek_to(node: u64) -> Vec<HolderEffect> {
    to(&[node], &LeaseMessage::Seek { group: web(), fitness: Fitness::NONE })
}

/// A holder whose epoch the voters have stored.
fn established() -> Holder {
    let mut holder = holding();
    holder.lease.epoch_unknown_until = None;
    holder
}

#[test]
fn new_holder_sends_its_epoch_before_a_switchover() {
    let effects = holding().step(HolderEvent::SwitchOver(NodeId(3)), at(1010));
    assert!(requests(&[1, 2, 3], 102, 5, 5).iter().all(|ask| effects.contains(ask)), "{effects:?}");
}

#[test]
fn releases_on_offer_and_lets_target_go_first() {
    let mut holder = established();
    assert_eq!(holder.step(offer_from(3), at(1005)), vec![], "no switchover is pending");
    assert_eq!(holder.step(HolderEvent::SwitchOver(NodeId(3)), at(1010)), seek_to(3));
    let renewal = [requests(&[1, 2, 3], 102, 5, 5), seek_to(3)].concat();
    assert_eq!(
        holder.step(HolderEvent::Tick, at(1075)),
        renewal,
        "the seek repeats with each renewal"
    );
    assert_eq!(
        holder.step(offer_from(3), at(1076)),
        vec![handover("switchover to another director", 1279)]
    );
    let handed_over = to(&[3], &LeaseMessage::HandOver { group: web(), first: Some(NodeId(3)) });
    assert_eq!(
        holder.step(HolderEvent::Removed, at(1078)),
        [releases(&[1, 2, 3], 102), handed_over].concat()
    );
    assert_eq!(holder.deadline(), Some(at(1078 + 75)), "waits although healthy and better ranked");
}

#[test]
fn late_or_non_candidate_target_gets_nothing() {
    let mut holder = established();
    assert_eq!(holder.step(HolderEvent::SwitchOver(NodeId(4)), at(1010)), vec![]);
    assert_eq!(holder.step(HolderEvent::SwitchOver(NodeId(3)), at(1010)), seek_to(3));
    for round in 0..20 {
        let now = at(1075 + 75 * round);
        holder.step(HolderEvent::Tick, now);
        for voter in [1, 2] {
            holder.step(grant(voter, 102 + round), now);
        }
    }
    assert_eq!(holder.step(offer_from(3), at(2501)), vec![], "four ttl have passed");
    let mut other = unready(&[3, 2]);
    assert_eq!(other.step(HolderEvent::SwitchOver(NodeId(3)), at(1000)), vec![], "not the holder");
}

#[test]
fn no_failback_from_less_fit_target() {
    let mut holder = holding();
    let received = |message| HolderEvent::Received { from: NodeId(3), message };
    holder.step(HolderEvent::SwitchOver(NodeId(3)), at(1010));
    holder.step(received(LeaseMessage::Offer { group: web(), fitness: Fitness(300) }), at(1011));
    holder.step(HolderEvent::Removed, at(1012));
    holder.step(HolderEvent::Tick, at(1087));
    for voter in [1, 3] {
        holder.step(refuse(voter, 102, held(3, 250)), at(1088));
    }
    let seek = |fitness| received(LeaseMessage::Seek { group: web(), fitness });
    assert_eq!(holder.step(seek(Fitness(300)), at(1090)), vec![]);
    let offer = LeaseMessage::Offer { group: web(), fitness: Fitness::FULL };
    assert_eq!(holder.step(seek(Fitness::NONE), at(1091)), to(&[3], &offer));
}
