//! The leader rolls back changes that are not confirmed in time, and ends the drains of removed
//! servers. The deadlines are in the replicated state, so any later leader keeps them.

use crate::{
    io::BootClock,
    raft::{ProposeError, Proposed, RaftNode},
};
use lvs_base::{
    clock::{BootInstant, Clock},
    errors::with_sources,
    repeats::LogThrottle,
    tasks::blocking,
};
use lvs_model::{
    NodeName,
    state::{ChangeNote, ChangeSource, ClusterState, Command, CommandRefusal, Revise, Unconfirmed},
};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(2);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until `shutdown`.
pub async fn run(raft: RaftNode, shutdown: CancellationToken) {
    // Cancel-safe: a deadline stays in the state until its command is committed.
    shutdown.run_until_cancelled(watch(&raft)).await;
    shutdown.cancelled().await;
}

async fn watch(raft: &RaftNode) {
    let mut states = raft.state();
    let mut timer = ConfirmTimer::default();
    let mut failing = LogThrottle::default();
    let has_deadline = |state: &ClusterState| {
        state.revisions.unconfirmed.is_some() || !state.draining.by_service().is_empty()
    };
    while states.wait_for(|state| has_deadline(state)).await.is_ok() {
        let state = states.borrow().clone();
        let unix_s = BootClock.unix_now().as_secs();
        let is_overdue = timer.is_overdue(state.revisions.unconfirmed, BootClock.now(), unix_s);
        if raft.is_leader_with_quorum() {
            if state.draining.next_end_unix_s().is_some_and(|end| end <= unix_s) {
                let ended = Command::DrainsEnded { until_unix_s: unix_s };
                let outcome = raft.proposer().propose_here(ended, raft.name()).await;
                let committed = matches!(outcome, Proposed::Done(_));
                tracing::info!(committed, "ending the drain of removed servers");
            }
            if is_overdue {
                let revision = state.revision;
                let me = raft.name().clone();
                let outcome = match blocking(move || rollback(&state, &me)).await {
                    Ok(command) => raft
                        .propose_and_apply(command, COMMIT_TIMEOUT)
                        .await
                        .map_err(|error| RollbackFailure::classify(&error)),
                    Err(error) => Err(RollbackFailure::Lasting(error)),
                };
                match outcome {
                    Ok(committed) if committed.changed => {
                        tracing::warn!(revision, "rolled back a change that was not confirmed");
                    }
                    Ok(_) => {}
                    Err(RollbackFailure::Passing(error)) => {
                        tracing::warn!(
                            revision,
                            error,
                            "rollback of an unconfirmed change was interrupted"
                        );
                        sleep(RETRY).await;
                    }
                    Err(RollbackFailure::Lasting(error)) => {
                        if let Some(times) = failing.due(BootClock.now()) {
                            tracing::error!(
                                revision,
                                error,
                                times,
                                "cannot roll back an unconfirmed change"
                            );
                        }
                        sleep(RETRY).await;
                    }
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The reason why a rollback was not seen through.
#[derive(Debug)]
enum RollbackFailure {
    /// The leader or the revision changed. If the deadline still stands, the next leader acts.
    Passing(String),
    /// Every leader would fail in the same way.
    Lasting(String),
}

impl RollbackFailure {
    fn classify(error: &ProposeError) -> Self {
        match error {
            ProposeError::Refused(CommandRefusal::Stale { .. })
            | ProposeError::NoLeader { .. }
            | ProposeError::Unknown { .. }
            | ProposeError::NotApplied
            | ProposeError::Stopped(_)
            // Only a proposal that was forwarded to a new leader can be forbidden.
            | ProposeError::Forbidden(_) => Self::Passing(with_sources(error)),
            ProposeError::Refused(_) | ProposeError::TooLong(_) | ProposeError::NeedsLevel(_) => {
                Self::Lasting(with_sources(error))
            }
        }
    }
}

/// The command that undoes the current revision.
fn rollback(state: &ClusterState, me: &NodeName) -> Result<Command, String> {
    let to = state.revision.saturating_sub(1);
    let rules = state.rules_at(to).map_err(|error| with_sources(&error))?;
    let note = ChangeNote::automatic(me, ChangeSource::Unconfirmed { to });
    Revise::new(state.revision, (&state.rules, &rules), note, state.level)
        .map(|revise| Command::Revise(revise.into()))
        .map_err(|error| with_sources(&error))
}

/// Times an unconfirmed change by two clocks. The wall clock survives a restart, and the monotonic
/// one keeps a wall clock that is behind from delaying the rollback.
#[derive(Default)]
struct ConfirmTimer {
    /// The revision, and when this node first saw it.
    seen: Option<(u64, BootInstant)>,
}

impl ConfirmTimer {
    fn is_overdue(&mut self, pending: Option<Unconfirmed>, now: BootInstant, unix_s: u64) -> bool {
        let Some(Unconfirmed { revision, within, until_unix_s }) = pending else { return false };
        self.seen.take_if(|(seen, _)| *seen != revision);
        let (_, since) = *self.seen.get_or_insert((revision, now));
        unix_s > until_unix_s || now.saturating_since(since) >= within
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn pending(revision: u64) -> Option<Unconfirmed> {
        Some(Unconfirmed { revision, within: Duration::from_secs(60), until_unix_s: 1060 })
    }

    fn at(seconds: u64) -> BootInstant {
        BootInstant::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn lost_leadership_needs_no_operator() {
        let why = || "n1 was replaced as leader".to_owned();
        for error in [
            ProposeError::NoLeader { within: COMMIT_TIMEOUT, why: why() },
            ProposeError::Unknown { why: why() },
            ProposeError::Forbidden(why()),
            ProposeError::NotApplied,
        ] {
            assert!(
                matches!(RollbackFailure::classify(&error), RollbackFailure::Passing(_)),
                "{error}"
            );
        }
        let too_long = lvs_model::codec::CodecError::TooLong { bytes: 3, limit: 2 };
        assert_matches!(RollbackFailure::classify(&too_long.into()), RollbackFailure::Lasting(_));
    }

    #[test]
    fn restarted_node_keeps_the_deadline() {
        let mut timer = ConfirmTimer::default();
        assert!(!timer.is_overdue(pending(2), at(0), 1060));
        assert!(timer.is_overdue(pending(2), at(1), 1061));
        assert!(!timer.is_overdue(None, at(2), 1062));
    }

    #[test]
    fn slow_wall_clock_does_not_delay_the_rollback() {
        let mut timer = ConfirmTimer::default();
        assert!(!timer.is_overdue(pending(2), at(0), 0));
        assert!(!timer.is_overdue(pending(2), at(59), 59));
        assert!(timer.is_overdue(pending(2), at(60), 60));
        assert!(!timer.is_overdue(pending(4), at(61), 61), "a new change has its own time");
    }
}
