//! Tests of handover from a degraded holder to a fitter candidate.

use super::*;

fn from(node: u64, message: LeaseMessage) -> HolderEvent {
    HolderEvent::Received { from: NodeId(node), message }
}

fn seek(fitness: u16) -> LeaseMessage {
    LeaseMessage::Seek { group: web(), fitness: Fitness(fitness) }
}

fn offer(fitness: u16) -> LeaseMessage {
    LeaseMessage::Offer { group: web(), fitness: Fitness(fitness) }
}

/// The best candidate, refused by all voters at 1001 ms because node 3 holds the lease.
fn refused() -> Holder {
    let mut holder = requesting();
    for voter in [1, 2, 3] {
        holder.step(refuse(voter, 101, held(3, 250)), at(1001));
    }
    holder
}

#[test]
fn degraded_holder_seeks_and_keeps_holding() {
    let mut holder = holding();
    assert_eq!(holder.step(HolderEvent::Fitness(Fitness(300)), at(1010)), to(&[3], &seek(300)));
    let renewal = [requests(&[1, 2, 3], 102, 5, 5), to(&[3], &seek(300))].concat();
    assert_eq!(holder.step(HolderEvent::Tick, at(1075)), renewal);
    assert_eq!(holder.step(HolderEvent::Fitness(Fitness::FULL), at(1080)), vec![]);
    assert_eq!(holder.step(from(3, offer(1000)), at(1081)), vec![], "healthy again");
}

#[test]
fn hands_over_only_to_fitter_candidate() {
    let mut holder = holding();
    holder.step(HolderEvent::Fitness(Fitness(300)), at(1010));
    assert_eq!(holder.step(from(3, offer(300)), at(1011)), vec![], "equally degraded");
    assert_eq!(holder.step(from(4, offer(1000)), at(1011)), vec![], "not a candidate");
    assert_eq!(
        holder.step(from(3, offer(700)), at(1012)),
        vec![handover("another director is healthier", 1279)]
    );
    let handed_over = to(&[3], &LeaseMessage::HandOver { group: web(), first: Some(NodeId(3)) });
    assert_eq!(
        holder.step(HolderEvent::Removed, at(1013)),
        [releases(&[1, 2, 3], 101), handed_over].concat()
    );
    assert_eq!(
        holder.deadline(),
        Some(at(1013 + 75)),
        "the successor goes first despite its lower rank"
    );
}

#[test]
fn offer_needs_better_fitness_and_quorum() {
    let mut holder = refused();
    let offered = |holder: &mut Holder, fitness, now| holder.step(from(3, seek(fitness)), at(now));
    assert_eq!(offered(&mut holder, 300, 1010), to(&[3], &offer(1000)));
    assert_eq!(offered(&mut holder, 1000, 1011), vec![]);
    holder.step(HolderEvent::Fitness(Fitness(300)), at(1012));
    assert_eq!(offered(&mut holder, 300, 1013), vec![]);
    assert_eq!(offered(&mut holder, 1, 1014), to(&[3], &offer(300)));
    assert_eq!(holder.step(from(4, seek(1)), at(1015)), vec![], "not a candidate");
    assert_eq!(
        offered(&mut holder, 1, 1602).len(),
        3,
        "requests instead of offering: no voter responded for two ttl"
    );
}

#[test]
fn responses_count_after_round_is_lost() {
    let mut holder = unready(&[2, 3]);
    holder.step(HolderEvent::Membership(membership(6, &[&[1, 2, 3, 4]])), at(1000));
    holder.step(HolderEvent::Ready(true), at(1000));
    for voter in [1, 2] {
        holder.step(refuse(voter, 101, held(3, 250)), at(1001));
    }
    let asked = holder.step(from(3, seek(300)), at(1002));
    assert_eq!(asked.len(), 4, "two of four are no majority, so it sends a request: {asked:?}");
    holder.step(refuse(4, 101, held(3, 250)), at(1003));
    assert_eq!(holder.step(from(3, seek(300)), at(1004)), to(&[3], &offer(1000)));
}

#[test]
fn unready_or_backed_off_candidate_does_not_offer() {
    let mut holder = refused();
    holder.step(HolderEvent::Ready(false), at(1005));
    assert_eq!(holder.step(from(3, seek(1)), at(1010)), vec![]);
    let mut holder = holding();
    holder.step(HolderEvent::InstallFailed, at(1010));
    holder.step(HolderEvent::Removed, at(1012));
    assert_eq!(holder.step(from(3, seek(1)), at(1013)), vec![]);
}

#[test]
fn degraded_candidate_waits_unless_named() {
    let mut holder = unready(&[2, 3]);
    holder.step(HolderEvent::Fitness(Fitness(300)), at(1000));
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), vec![]);
    assert_eq!(holder.deadline(), Some(at(1075)));
    let named = LeaseMessage::HandOver { group: web(), first: Some(NodeId(2)) };
    assert_eq!(holder.step(from(3, named), at(1010)), requests(&[1, 2, 3], 101, 5, 0));
}

#[test]
fn others_wait_for_named_successor() {
    let mut holder = unready(&[2, 1, 3]);
    holder.step(HolderEvent::Ready(true), at(1000));
    for voter in [1, 2, 3] {
        holder.step(refuse(voter, 101, held(3, 250)), at(1001));
    }
    let named = LeaseMessage::HandOver { group: web(), first: Some(NodeId(1)) };
    assert_eq!(holder.step(from(3, named), at(1010)), vec![]);
    assert_eq!(holder.deadline(), Some(at(1020)), "two steps");
}

#[test]
fn unfit_holder_releases() {
    let mut holder = holding();
    assert_eq!(
        holder.step(HolderEvent::Fitness(Fitness::NONE), at(1010)),
        vec![remove("this node is unfit")]
    );
}

#[test]
fn releases_when_majority_promised_elsewhere() {
    let mut holder = holding();
    holder.step(HolderEvent::Tick, at(1075));
    let advert =
        LeaseMessage::Advert { group: web(), state: AdvertState::Leased, fitness: Fitness::FULL };
    assert_eq!(holder.step(refuse(1, 102, held(3, 250)), at(1076)), to(&[3], &advert));
    let removal = vec![remove("a majority of voters granted the lease to another node")];
    assert_eq!(holder.step(refuse(2, 102, held(3, 250)), at(1077)), removal);
    let expected = [releases(&[1, 2, 3], 102), requests(&[1, 2, 3], 103, 5, 5)].concat();
    assert_eq!(holder.step(HolderEvent::Removed, at(1078)), expected, "no handover is sent");
}
