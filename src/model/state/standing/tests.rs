//! Tests of the states of a change, on histories that several people have written.

use super::*;
use crate::{
    Level, Weight, packed,
    state::{
        ChangeNote, Command, HISTORY_LEVEL, Revise,
        fixture::{cluster, name, server_of, web},
    },
};
use std::{assert_matches, time::Duration};

/// Splits `ann@d2`. The default director is d1.
fn caller(text: &str) -> (&str, NodeName) {
    let (author, node) = text.split_once('@').unwrap_or((text, "d1"));
    (author, name(node))
}

/// Runs steps such as `ann try, bob@d2 rollback 1, expire`, from revision 1. `try` is an `apply`
/// with a deadline, and `try 1` such a rollback.
fn history(steps: &str) -> ClusterState {
    let mut state = ClusterState { level: HISTORY_LEVEL, ..cluster() };
    steps.split(", ").for_each(|text| step(&mut state, text));
    state
}

fn step(state: &mut ClusterState, text: &str) {
    let revision = state.revision;
    let words = text.split(' ').collect::<Vec<_>>();
    let (who, source) = match words[..] {
        ["confirm"] => return state.apply(&Command::Confirm { revision }).map(drop).unwrap(),
        ["recover"] => {
            state.level = Level::MAX;
            return state.record_recovery(&name("d1"), 500, 1, 1000);
        }
        ["expire"] => ("lvs-agent", ChangeSource::Unconfirmed { to: revision - 1 }),
        ["restore"] => ("lvs-agent", ChangeSource::Backup),
        [who, _] => (who, ChangeSource::File),
        [who, _, to] => (who, ChangeSource::Rollback { to: to.parse().unwrap() }),
        _ => panic!("{text}"),
    };
    let mut rules = web();
    let next = state.next_revision();
    match source {
        ChangeSource::Rollback { to } | ChangeSource::Unconfirmed { to } => {
            rules = state.rules_at(to).unwrap();
        }
        _ => server_of(&mut rules, "r1").weight = Weight(10 + u16::try_from(revision).unwrap()),
    }
    let (author, node) = caller(who);
    let note = ChangeNote { author: author.to_owned(), node, message: None, source };
    let mut revise = Revise::new(revision, (&state.rules, &rules), note, state.level).unwrap();
    revise.confirm_within = words.contains(&"try").then_some(Duration::from_secs(60));
    state.apply_at(&Command::Revise(revise.into()), 1000).unwrap();
    assert_eq!(state.revision, next, "{text}");
}

fn verdict<T>(result: Result<T, StandingRefusal>) -> &'static str {
    match result {
        Ok(_) => "ok",
        Err(StandingRefusal::Pending { .. }) => "pending",
        Err(StandingRefusal::AlreadyUndone { .. }) => "undone",
        Err(StandingRefusal::TooLate { .. }) => "late",
        Err(StandingRefusal::OtherAuthor { .. }) => "other",
        Err(StandingRefusal::Recovered { .. }) => "recovered",
        Err(StandingRefusal::NotCurrent { .. }) => "old",
    }
}

#[test]
fn each_history_gives_its_states() {
    for (steps, expected) in [
        ("ann try", "settled pending"),
        ("ann try, confirm", "settled settled"),
        ("ann try, expire", "settled by-3 settled"),
        ("ann try, restore", "by-3 by-3 settled"),
        ("ann apply, bob apply, ann rollback 1", "settled by-4 by-4 settled"),
        ("ann try, expire, ann rollback 2", "settled settled by-4 settled"),
        ("ann apply, ann try 1, expire", "settled settled by-4 settled"),
    ] {
        let state = history(steps);
        let states = (1..=state.revision).map(|revision| match state.standing(revision) {
            RevisionStanding::Pending(_) => "pending".to_owned(),
            RevisionStanding::Settled => "settled".to_owned(),
            RevisionStanding::Undone { by } => format!("by-{}", by.number),
        });
        assert_eq!(states.collect::<Vec<_>>().join(" "), expected, "{steps}");
    }
}

#[test]
fn each_state_allows_its_requests() {
    // Ann asks on d1 for: a change, a rollback with a deadline, `rollback`, `confirm`, `confirm 2`.
    for (steps, expected) in [
        ("ann apply", "ok ok ok ok ok"),
        ("ann try", "pending pending ok ok ok"),
        ("ann@d2 try", "pending pending ok ok ok"),
        ("bob try", "pending pending ok other ok"),
        ("ann try, confirm", "ok ok ok ok ok"),
        ("ann try, confirm, bob apply", "ok ok ok ok old"),
        ("ann try, confirm, bob try", "pending pending ok other old"),
        ("ann try, confirm, bob try, expire", "ok ok undone ok old"),
        ("ann try, expire", "ok ok undone late late"),
        ("bob try, expire", "ok ok undone late late"),
        ("ann try, restore", "ok ok undone late late"),
        ("ann try, recover", "pending pending ok ok ok"),
        ("ann try, recover, expire", "ok ok undone late late"),
        ("ann apply, recover", "ok ok ok recovered ok"),
        ("ann apply, recover, ann try", "pending pending ok ok old"),
        ("ann try, bob rollback 1", "ok ok undone late late"),
        ("ann try, ann rollback 1", "ok ok undone late late"),
        ("ann apply, ann rollback 1", "ok ok undone late late"),
        ("ann apply, ann try 1", "pending pending undone ok late"),
        ("ann try, expire, bob apply", "ok ok ok late late"),
        ("ann try, expire, bob try", "pending pending ok late late"),
        ("ann try, expire, ann@d2 try", "pending pending ok late late"),
        ("ann try, expire, ann try", "pending pending ok ok late"),
        ("ann try, expire, ann try, confirm", "ok ok ok ok late"),
    ] {
        let state = history(steps);
        let rollback = ChangeSource::Rollback { to: 1 };
        let found = [
            verdict(state.check_change(&ChangeSource::File, false)),
            verdict(state.check_change(&rollback, true)),
            verdict(state.rollback_target(None)),
            verdict(state.check_confirm(None, "ann", &name("d1"))),
            verdict(state.check_confirm(Some(2), "ann", &name("d1"))),
        ];
        assert_eq!(found.join(" "), expected, "{steps}");
        // Naming the revision always works.
        assert_eq!(state.check_change(&rollback, false), Ok(()), "{steps}");
        assert_eq!(state.rollback_target(Some(2)), Ok(2), "{steps}");
        assert_eq!(state.check_confirm(Some(state.revision), "eve", &name("d2")), Ok(()));
    }
}

#[test]
fn revision_that_a_recovery_discarded_is_undone() {
    let state = history("ann apply, recover, bob apply");
    assert_eq!(state.standing(2), RevisionStanding::Settled);
    assert_matches!(state.standing(3), RevisionStanding::Undone { by } if by.number == 500);
}

#[test]
fn time_left_is_within_the_deadline() {
    let state = history("ann try");
    let left = [0, 1020, 2000].map(|unix_s| state.confirm_within_s(2, unix_s));
    assert_eq!(left, [Some(60), Some(40), Some(0)]);
    assert_eq!(state.confirm_within_s(1, 1020), None);
}

#[test]
fn pending_change_outlasts_an_upgrade_and_a_snapshot() {
    let mut state = history("ann try");
    state.apply(&Command::RaiseLevel(Level::MAX)).unwrap();
    let snapshot = packed::pack_at(&state, Level::MAX, usize::MAX).unwrap();
    let mut state: ClusterState = packed::unpack(&snapshot, usize::MAX).unwrap();
    assert_eq!(state.confirm_within_s(2, 1020), Some(40));
    step(&mut state, "expire");
    assert_eq!((&*state.rules, state.level), (&web(), Level::MAX));
}
