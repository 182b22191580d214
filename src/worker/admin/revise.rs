//! Commits configuration changes, and reports on their effect.

use super::{
    effect::{COUNT_TIMEOUT, effect_between},
    safety, traffic_effect,
};
use crate::lifecycle::{admin_errors::proposal_error, member::Member};
use lvs_api::{AdminError, ApplyOutcome, CHANGE_DEADLINE, Change, TrafficEffect};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use lvs_cluster::raft::ProposeError;
use lvs_model::{
    NodeName,
    state::{ChangeNote, ClusterState, Command, CommandRefusal, Revise, RevisionStanding, RuleSet},
};
use lvs_status::{Impact, removed};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout, timeout_at};

/// Commits the configuration that `make` derives from the current state. If another change comes
/// first, this fails if `base` is given, and otherwise calls `make` again on the newer state.
pub async fn revise(
    member: &Member,
    change: &Change,
    base: Option<u64>,
    mut make: impl FnMut(&ClusterState) -> Result<RuleSet, AdminError> + Send,
) -> Result<ApplyOutcome, AdminError> {
    let until = Instant::now() + CHANGE_DEADLINE;
    wait_for_named(member, base).await;
    loop {
        let state = member.state();
        if let Some(base) = base.filter(|base| *base != state.revision) {
            return Err(CommandRefusal::Stale { base, current: state.revision }.into());
        }
        let command = command(&state, &make(&state)?, change, member.raft().name())?;
        let basis =
            safety::judge(member, &state, std::slice::from_ref(&command), change.guard).await?;
        let command = command.guarded(basis, None);
        let within = until.saturating_duration_since(Instant::now());
        match member.raft().propose_and_apply(command, within).await {
            Err(ProposeError::Refused(CommandRefusal::Stale { current, .. })) if base.is_none() => {
                wait_for_newer(member, current, until).await?;
            }
            Err(ProposeError::Refused(CommandRefusal::Overtaken)) => {
                safety::catch_up(member, &state, until).await?;
            }
            result => {
                let changed = result.map_err(proposal_error)?.changed;
                // After a retry, the result may name a later revision than this change made.
                let revision = if changed { state.next_revision() } else { state.revision };
                let confirm_within_s = if changed {
                    check_in_force(&member.state(), revision)?;
                    change.confirm_within.map(|within| within.as_secs())
                } else {
                    // The newer state knows of a confirmation, but not of a deadline that has passed.
                    let newer = Some(member.state()).filter(|newer| newer.revision == revision);
                    newer
                        .unwrap_or(state)
                        .confirm_within_s(revision, BootClock.unix_now().as_secs())
                };
                return Ok(ApplyOutcome { revision, changed, confirm_within_s });
            }
        }
    }
}

/// Fails if `revision` was undone while its result was on the way, as by its own deadline.
fn check_in_force(state: &ClusterState, revision: u64) -> Result<(), AdminError> {
    match state.standing(revision) {
        RevisionStanding::Pending(_) | RevisionStanding::Settled => Ok(()),
        RevisionStanding::Undone { by } => Err(AdminError::RolledBack(format!(
            "the change is not in force: it became revision {revision}, but revision {} has \
             already undone it ({}); see `lvs-agent history`",
            by.number, by.note.source
        ))),
    }
}

/// Keeps revision `wanted`, or else the last change of `caller`.
pub(super) async fn confirm(
    member: &Member,
    wanted: Option<u64>,
    caller: &str,
) -> Result<ApplyOutcome, AdminError> {
    let until = Instant::now() + CHANGE_DEADLINE;
    wait_for_named(member, wanted).await;
    loop {
        let state = member.state();
        state.check_confirm(wanted, caller, member.raft().name())?;
        let revision = state.revision;
        let changed = state.revisions.unconfirmed.is_some();
        let within = until.saturating_duration_since(Instant::now());
        // The command is committed even if nothing is pending here, since this node may be behind.
        match member.raft().propose_and_apply(Command::Confirm { revision }, within).await {
            Ok(_) => return Ok(ApplyOutcome { revision, changed, confirm_within_s: None }),
            Err(ProposeError::Refused(CommandRefusal::Stale { current, .. })) => {
                wait_for_newer(member, current, until).await?;
            }
            Err(error) => return Err(proposal_error(error)),
        }
    }
}

/// Waits briefly for a revision that a request names: it may come from a node that is ahead.
async fn wait_for_named(member: &Member, revision: Option<u64>) {
    let mut states = member.raft().state();
    let reached = states.wait_for(|state| revision.is_none_or(|named| state.revision >= named));
    drop(timeout(COUNT_TIMEOUT, reached).await);
}

/// Waits for the revision that came before a proposal of this node.
async fn wait_for_newer(member: &Member, revision: u64, until: Instant) -> Result<(), AdminError> {
    let mut states = member.raft().state();
    let newer = timeout_at(until, states.wait_for(|state| state.revision >= revision));
    if matches!(newer.await, Ok(Ok(_))) {
        return Ok(());
    }
    Err(AdminError::Refused(
        "other changes kept coming first, so nothing was changed: try again".to_owned(),
    ))
}

/// The log entry for a change. It has only the difference, since every node processes it.
fn command(
    state: &ClusterState,
    rules: &RuleSet,
    change: &Change,
    me: &NodeName,
) -> Result<Command, AdminError> {
    let Change { author, source, message, confirm_within, drain, guard: _ } = change.clone();
    let note = ChangeNote { author, node: me.clone(), message, source };
    let mut revise = Revise::new(state.revision, (&state.rules, rules), note, state.level)
        .map_err(|error| proposal_error(error.into()))?;
    if !revise.edit.is_empty() || state.changes_labels(&revise.note.source) {
        state.check_change(&revise.note.source, confirm_within.is_some())?;
    }
    revise.confirm_within = confirm_within;
    revise.drain = drain.or(revise.drain);
    Ok(Command::Revise(revise.into()))
}

/// The effect that replacing the configuration with `rules` would have on clients.
pub(super) async fn effect(
    member: &Member,
    rules: RuleSet,
    drain: Option<Duration>,
) -> TrafficEffect {
    effect_between(member, states(member, rules, drain), drain).await
}

/// Like [`effect`], but empty unless a service or VIP stops. That spares most single edits the wait
/// for the directors' counters.
pub(super) async fn outage_effect(
    member: &Member,
    rules: RuleSet,
    drain: Option<Duration>,
) -> TrafficEffect {
    let (before, after) = states(member, rules, drain);
    let compared = (before.clone(), after.clone());
    let view = member.view();
    let found = blocking(move || removed(&compared.0, &compared.1, &view, &[])).await;
    if !found.iter().any(traffic_effect::stops_service) {
        return TrafficEffect::default();
    }
    effect_between(member, (before, after), drain).await
}

/// The states before and after `rules` replace the configuration.
fn states(
    member: &Member,
    rules: RuleSet,
    drain: Option<Duration>,
) -> (Arc<ClusterState>, Arc<ClusterState>) {
    let before = member.state();
    let draining = before.draining_after(&rules, drain, 0);
    let after = before.with_rules(rules, BootClock.unix_now().as_secs());
    let impact =
        Impact { before: ClusterState::clone(&before), after: ClusterState { draining, ..after } };
    (before, Arc::new(impact.with_vips(&member.view(), None).after))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Level,
        state::{
            ChangeSource,
            fixture::{cluster, name, web},
        },
    };
    use std::assert_matches;

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    fn change(source: ChangeSource, confirm_within: Option<Duration>) -> Change {
        Change {
            author: "ann".to_owned(),
            source,
            message: None,
            confirm_within,
            drain: None,
            guard: Default::default(),
        }
    }

    #[test]
    fn change_undone_before_its_result_is_reported() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        let d1 = name("d1");
        let first = command(&state, &RuleSet::default(), &change(ChangeSource::File, MINUTE), &d1);
        state.apply(&first.unwrap()).unwrap();
        assert_eq!(check_in_force(&state, 2), Ok(()));
        let undo = command(&state, &web(), &change(ChangeSource::Rollback { to: 1 }, None), &d1);
        state.apply(&undo.unwrap()).unwrap();
        assert_matches!(check_in_force(&state, 2), Err(AdminError::RolledBack(_)));
    }

    #[test]
    fn only_a_rollback_may_follow_an_unconfirmed_change() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        let d1 = name("d1");
        let first = command(&state, &RuleSet::default(), &change(ChangeSource::File, MINUTE), &d1);
        state.apply(&first.unwrap()).unwrap();
        let is_allowed = |rules: RuleSet, source, within| {
            command(&state, &rules, &change(source, within), &d1).is_ok()
        };
        assert!(!is_allowed(web(), ChangeSource::File, None));
        assert!(!is_allowed(web(), ChangeSource::Rollback { to: 1 }, MINUTE));
        assert!(is_allowed(web(), ChangeSource::Rollback { to: 1 }, None));
        assert!(is_allowed(RuleSet::default(), ChangeSource::File, None), "it changes nothing");
    }
}
