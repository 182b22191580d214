//! Tests of the history through the commands that write it.

use super::*;
use crate::{
    RealServer, Weight,
    state::{
        ClusterState, Command, CommandRefusal,
        fixture::{cluster, name, revise, server_of, service, web},
        strategies::arb_rules,
    },
};
use proptest::prelude::*;
use std::{assert_matches, net::Ipv4Addr};

fn state() -> ClusterState {
    ClusterState { level: HISTORY_LEVEL, ..cluster() }
}

fn weighted(weight: u16) -> RuleSet {
    let mut rules = web();
    server_of(&mut rules, "r1").weight = Weight(weight);
    rules
}

fn commit(state: &mut ClusterState, revise: Revise) {
    state.apply_at(&Command::Revise(revise.into()), 1000).unwrap();
}

fn change(state: &mut ClusterState, rules: &RuleSet) {
    let revise = revise(state, rules);
    commit(state, revise);
}

fn unconfirmed() -> ClusterState {
    let mut state = state();
    let mut revise = revise(&state, &weighted(2));
    revise.confirm_within = Some(Duration::from_secs(120));
    commit(&mut state, revise);
    state
}

fn expiry(state: &ClusterState) -> Revise {
    let note = ChangeNote::automatic(&name("d2"), ChangeSource::Unconfirmed { to: 1 });
    Revise::new(2, (&state.rules, &web()), note, HISTORY_LEVEL).unwrap()
}

proptest! {
    #[test]
    fn every_revision_can_be_rebuilt_from_a_snapshot(
        all in proptest::collection::vec(arb_rules(), 1..6)
    ) {
        let mut state = ClusterState { level: HISTORY_LEVEL, ..ClusterState::default() };
        let mut expected = vec![(0, RuleSet::default())];
        for rules in all {
            change(&mut state, &rules);
            expected.push((state.revision, rules));
        }
        let snapshot = packed::pack_at(&state, HISTORY_LEVEL, usize::MAX).unwrap();
        let state: ClusterState = packed::unpack(&snapshot, usize::MAX).unwrap();
        for (number, rules) in expected {
            prop_assert_eq!(state.rules_at(number).unwrap(), rules);
        }
    }
}

#[test]
fn oldest_revisions_are_dropped() {
    let mut state = state();
    (2..=120).for_each(|weight| change(&mut state, &weighted(weight)));
    assert_eq!(state.revisions.iter().count(), MAX_REVISIONS);
    assert_eq!(state.rules_at(20).unwrap(), weighted(20));
    assert_matches!(state.rules_at(19), Err(RevisionError::Forgotten { oldest: 20, .. }));
    assert_matches!(state.rules_at(121), Err(RevisionError::Future { newest: 120, .. }));
}

#[test]
fn size_limit_drops_all_but_the_newest() {
    let mut state = state();
    let mut counts = Vec::new();
    for (weight, mebibytes) in [(2, 5), (3, 5), (4, 5), (5, 13)] {
        let undo = Undo(ByteBuf::from(vec![0; mebibytes << 20]).into());
        let revise = Revise { undo, ..revise(&state, &weighted(weight)) };
        commit(&mut state, revise);
        counts.push(state.revisions.iter().count());
    }
    assert_eq!(counts, [1, 2, 2, 1]);
}

#[test]
fn fifty_replacements_of_10_000_servers_fit() {
    // Names like a cloud's instance IDs, and scattered addresses, which compress badly.
    let server = |n: u64| {
        let id = crate::verdict::stable_hash(&n.to_be_bytes()).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let address = Ipv4Addr::from(0x0a00_0000 | (id >> 40) as u32);
        let server = RealServer::new(name(&format!("i-{id:016x}")), address.into());
        (server.name.clone(), server)
    };
    let mut state = state();
    service(&mut state.rules).servers = (0..10_000).map(server).collect();
    let mut rules = web();
    service(&mut rules).servers = (10_000..20_000).map(server).collect();
    let bytes = revise(&state, &rules).undo.0.len();
    assert!(50 * bytes <= MAX_HISTORY_BYTES, "{bytes} bytes");
}

#[test]
fn stale_and_empty_changes_record_nothing() {
    let mut state = state();
    let first = revise(&state, &weighted(2));
    let second = revise(&state, &weighted(3));
    commit(&mut state, first.clone());
    let before = state.clone();
    let refusal = state.apply(&Command::Revise(second.into()));
    assert_eq!(refusal, Err(CommandRefusal::Stale { base: 1, current: 2 }));
    change(&mut state, &weighted(2));
    assert_eq!(state, before);
    assert!(state.revisions.contains(&first));
}

#[test]
fn unrecorded_change_ends_the_history() {
    let mut state = unconfirmed();
    state.apply(&Command::Apply { base_revision: None, rules: weighted(3).into() }).unwrap();
    assert_eq!(state.revisions, Revisions::default());
}

#[test]
fn confirmation_and_expiry_exclude_each_other() {
    let mut state = unconfirmed();
    assert_eq!(state.revisions.unconfirmed.map(|pending| pending.until_unix_s), Some(1120));
    let expiry = expiry(&state);
    state.apply(&Command::Confirm { revision: 2 }).unwrap();
    commit(&mut state, expiry.clone());
    assert_eq!((state.revision, state.revisions.unconfirmed), (2, None));

    let mut state = unconfirmed();
    commit(&mut state, expiry);
    assert_eq!((state.revision, &*state.rules, state.revisions.unconfirmed), (3, &web(), None));
    assert!(state.apply(&Command::Confirm { revision: 2 }).is_err());
}

#[test]
fn retry_recognises_its_change_after_a_rollback() {
    let mut state = state();
    let own = revise(&state, &weighted(2));
    let rival = revise(&state, &weighted(3));
    assert!(!state.has_made(&own));
    commit(&mut state, own.clone());
    for later in [web(), weighted(3)] {
        assert!(state.has_made(&own) && !state.has_made(&rival));
        change(&mut state, &later);
    }
    assert!(state.has_made(&own) && !state.has_made(&rival));
}

#[test]
fn deadline_ends_although_nothing_is_left_to_undo() {
    let mut state = ClusterState { level: Level(4), ..unconfirmed() };
    let note = ChangeNote::automatic(&name("d2"), ChangeSource::Unconfirmed { to: 1 });
    let empty = Revise::new(2, (&state.rules, &state.rules), note, state.level).unwrap();
    commit(&mut state, empty);
    assert_eq!((state.revision, state.revisions.unconfirmed), (2, None));
}
