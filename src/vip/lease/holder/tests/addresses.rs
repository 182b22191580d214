//! Tests of which addresses a lease covers.

use super::*;

fn hosts(hosts: &[u8]) -> BTreeSet<IpAddr> {
    hosts.iter().map(|host| IpAddr::from([192, 0, 2, *host])).collect()
}

fn grant_without(from: u64, round: Round, lacking: &[u8]) -> HolderEvent {
    let message = LeaseMessage::Grant {
        group: web(),
        round,
        incarnation: 7,
        lacking: hosts(lacking),
        epoch: 4,
    };
    HolderEvent::Received { from: NodeId(from), message }
}

/// The addresses of the first request in `effects`.
fn requested(effects: &[HolderEffect]) -> Option<BTreeSet<IpAddr>> {
    effects.iter().find_map(|effect| match effect {
        HolderEffect::Send { message: LeaseMessage::Request { addresses, .. }, .. } => {
            Some(BTreeSet::clone(addresses))
        }
        _ => None,
    })
}

#[test]
fn new_address_needs_its_own_majority() {
    let mut holder = holding();
    assert_eq!(holder.leased(), &hosts(&[10]));
    let effects = holder.step(HolderEvent::Addresses(hosts(&[10, 11])), at(1010));
    assert_eq!(requested(&effects), Some(hosts(&[10, 11])), "the request is sent immediately");
    assert_eq!(holder.step(grant_without(1, 102, &[11]), at(1011)), vec![]);
    assert_eq!(holder.step(grant_without(2, 102, &[]), at(1012)), vec![install(1304, false, 5)]);
    assert_eq!(holder.leased(), &hosts(&[10]), "only one of three granted 11");
    assert_eq!(holder.step(grant_without(3, 102, &[]), at(1013)), vec![install(1304, false, 5)]);
    assert_eq!(holder.leased(), &hosts(&[10, 11]), "two of three");
}

#[test]
fn renewal_needs_majority_for_held_addresses() {
    let mut holder = holding();
    holder.step(HolderEvent::Tick, at(1075));
    assert_eq!(holder.step(grant_without(1, 102, &[10]), at(1076)), vec![]);
    assert_eq!(holder.step(grant_without(2, 102, &[]), at(1077)), vec![]);
    assert_eq!(holder.state(), HolderState::Holding { until: at(1294), epoch: 5 });
    assert_eq!(holder.step(grant_without(3, 102, &[]), at(1078)), vec![install(1369, false, 5)]);
}

#[test]
fn readded_address_ignores_earlier_rounds() {
    let mut holder = holding();
    holder.step(HolderEvent::Addresses(hosts(&[10, 11])), at(1010));
    holder.step(HolderEvent::Addresses(hosts(&[10])), at(1020));
    holder.step(HolderEvent::Addresses(hosts(&[10, 11])), at(1030));
    assert_eq!(holder.step(grant_without(1, 102, &[]), at(1031)), vec![]);
    assert_eq!(holder.step(grant_without(2, 102, &[]), at(1032)), vec![install(1304, false, 5)]);
    assert_eq!(holder.leased(), &hosts(&[10]), "round 102 requested 11, but round 103 freed it");
    holder.step(grant_without(1, 104, &[]), at(1033));
    assert_eq!(holder.step(grant_without(2, 104, &[]), at(1034)), vec![install(1324, false, 5)]);
    assert_eq!(holder.leased(), &hosts(&[10, 11]));
}

#[test]
fn first_round_needs_at_least_one_address() {
    let mut holder = unready(&[2, 3]);
    holder.step(HolderEvent::Addresses(hosts(&[10, 11])), at(0));
    holder.step(HolderEvent::Ready(true), at(1000));
    assert_eq!(holder.step(grant_without(1, 101, &[10, 11]), at(1001)), vec![]);
    assert_eq!(holder.step(grant_without(2, 101, &[10]), at(1002)), vec![]);
    assert_eq!(holder.state(), HolderState::Requesting);
    assert_eq!(holder.step(grant_without(3, 101, &[10]), at(1003)), vec![install(1294, true, 5)]);
    assert_eq!(holder.leased(), &hosts(&[11]));
}

#[test]
fn transfer_target_skips_rank_delay() {
    let mut holder = unready(&[1, 3, 2]);
    assert_eq!(holder.step(HolderEvent::Ready(true), at(1000)), vec![]);
    assert_eq!(
        holder.step(HolderEvent::AwaitsTransfer(true), at(1001)),
        requests(&[1, 2, 3], 101, 5, 0)
    );
}

#[test]
fn handover_triggers_request_for_missing_addresses() {
    let mut holder = holding();
    assert_eq!(holder.step(handover_from(3), at(1010)), vec![], "no address is missing");
    holder.step(HolderEvent::Addresses(hosts(&[10, 11])), at(1010));
    assert_eq!(requested(&holder.step(handover_from(3), at(1020))), Some(hosts(&[10, 11])));
    assert_eq!(holder.step(handover_from(3), at(1021)), vec![], "a request was just sent");
    assert_eq!(holder.deadline(), Some(BootInstant::from_boot(Duration::from_micros(1_021_250))));
}
