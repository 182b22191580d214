//! Keeps the [`FollowUp`] of each failing check, and asks its questions.

use super::prober::Prober;
use crate::{
    observer::{
        assign::{Assignment, TargetCheck},
        follow_up::{FollowUp, FollowUpAnswer, FollowUpQuestion, front_page},
    },
    result::{ProbeOutcome, ProbeResult},
};
use lvs_base::io::privilege::open_file_limit;
use lvs_model::{
    shared::Shared,
    state::FailureKind,
    verdict::{HealthState, Observation},
};
use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
    panic::resume_unwind,
    time::Duration,
};
use tokio::task::JoinSet;

/// Maximum open questions. They take seconds, so they do not share the limit of the probes. Each has
/// two sockets, and together they get an eighth of the open files.
fn max_questions() -> usize {
    (open_file_limit() / 16).clamp(1, 512)
}

/// Identifies one follow-up. A check that fails again gets a new number.
type FollowUpId = (TargetCheck, u64);

struct FollowUpEntry {
    number: u64,
    follow_up: FollowUp,
    assignment: Shared<Assignment>,
    /// The check's last observation, if that is a down vote.
    down: Option<Observation>,
    has_been_extended: bool,
    is_overloaded: bool,
}

impl FollowUpEntry {
    /// The probes that confirm a failure keep their timeout, so that no vote is delayed.
    fn extended_timeout(&self) -> Option<Duration> {
        self.down.as_ref().and(self.follow_up.extended_timeout(&self.assignment.check))
    }

    fn classified(&self) -> Option<Observation> {
        let down = self.down.clone()?;
        let kind = match self.follow_up.kind(&self.assignment.check) {
            FailureKind::Unhealthy if self.is_overloaded => FailureKind::Slow,
            kind => kind,
        };
        Some(Observation { reason: down.reason.classified(kind), ..down })
    }
}

pub struct FollowUps<P> {
    prober: P,
    limit: usize,
    entries: BTreeMap<TargetCheck, FollowUpEntry>,
    last_number: u64,
    open: JoinSet<(FollowUpId, FollowUpAnswer)>,
    /// At most three for each follow-up, plus those of follow-ups that have ended.
    waiting: VecDeque<(FollowUpId, FollowUpQuestion)>,
}

impl<P: Prober> FollowUps<P> {
    pub fn new(prober: P) -> Self {
        let entries = BTreeMap::new();
        let open = JoinSet::new();
        let waiting = VecDeque::new();
        Self { prober, limit: max_questions(), entries, last_number: 0, open, waiting }
    }

    /// Records a regular probe. `was_up` is the check's state before it.
    pub fn record(
        &mut self,
        check: &TargetCheck,
        assignment: &Shared<Assignment>,
        was_up: bool,
        result: &ProbeResult,
    ) {
        if result.outcome == ProbeOutcome::Failed && !self.entries.contains_key(check) {
            self.last_number += 1;
            let number = self.last_number;
            let assignment = assignment.clone();
            let entry = FollowUpEntry {
                number,
                follow_up: FollowUp::new(was_up),
                assignment,
                down: None,
                has_been_extended: false,
                is_overloaded: false,
            };
            self.entries.insert(check.clone(), entry);
        }
        let Some(entry) = self.entries.get_mut(check) else { return };
        entry.assignment = assignment.clone();
        let number = entry.number;
        let questions = entry.follow_up.record(result, assignment);
        self.ask((check, number), questions);
    }

    /// See [`FollowUp::record_extended`].
    pub fn record_extended(&mut self, check: &TargetCheck, result: &ProbeResult) {
        if let Some(entry) = self.entries.get_mut(check) {
            entry.follow_up.record_extended(result, &entry.assignment.check);
        }
    }

    /// Records whether the server's load explains the check's last result.
    pub fn set_overloaded(&mut self, check: &TargetCheck, is_overloaded: bool) {
        if let Some(entry) = self.entries.get_mut(check) {
            entry.is_overloaded = is_overloaded;
        }
    }

    /// The timeout of the check's next probe, if that is to be extended.
    pub fn extended_timeout(&self, check: &TargetCheck) -> Option<Duration> {
        self.entries.get(check)?.extended_timeout()
    }

    /// Returns true once, when the check first needs an extended probe.
    pub fn becomes_extended(&mut self, check: &TargetCheck) -> bool {
        let Some(entry) = self.entries.get_mut(check) else { return false };
        entry.extended_timeout().is_some() && !std::mem::replace(&mut entry.has_been_extended, true)
    }

    /// Records an observation of the check, and adds the kind of failure to a down vote.
    pub fn classify(&mut self, check: &TargetCheck, found: Observation) -> Observation {
        if matches!(found.state, HealthState::Up | HealthState::Unable) {
            self.forget(check);
        }
        let Some(entry) = self.entries.get_mut(check) else { return found };
        entry.down = (found.state == HealthState::Down).then(|| found.clone());
        entry.classified().unwrap_or(found)
    }

    /// The check's down vote with the kind that is known now.
    pub fn current(&self, check: &TargetCheck) -> Option<Observation> {
        self.entries.get(check)?.classified()
    }

    pub fn forget(&mut self, check: &TargetCheck) {
        self.entries.remove(check);
    }

    /// Waits for an answer, and returns the check that it concerns. Cancel-safe.
    pub async fn next_answered(&mut self) -> TargetCheck {
        let Some(ended) = self.open.join_next().await else { return pending().await };
        // Tasks are aborted only when the set is dropped, so this is a panic.
        let ((check, number), answer) =
            ended.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        let entry = self.entries.get_mut(&check).filter(|entry| entry.number == number);
        let questions = entry.map(|entry| entry.follow_up.answered(answer, &entry.assignment));
        self.ask((&check, number), questions.unwrap_or_default());
        check
    }

    fn ask(&mut self, (check, number): (&TargetCheck, u64), questions: Vec<FollowUpQuestion>) {
        self.waiting.extend(questions.into_iter().map(|asked| ((check.clone(), number), asked)));
        while self.open.len() < self.limit
            && let Some((id, question)) = self.waiting.pop_front()
        {
            let Some(entry) = self.entries.get(&id.0).filter(|entry| entry.number == id.1) else {
                continue;
            };
            let prober = self.prober.clone();
            let mut assignment = entry.assignment.clone();
            self.open.spawn(async move {
                let answer = match question {
                    FollowUpQuestion::Reach { attempts } => {
                        FollowUpAnswer::Reach(prober.reach(&assignment, attempts).await)
                    }
                    FollowUpQuestion::LateResponse { timeout } => {
                        assignment.check.timeout = timeout;
                        FollowUpAnswer::LateResponse(prober.probe(&id.0.target, &assignment).await)
                    }
                    FollowUpQuestion::FrontPage => {
                        if let Some(kind) = front_page(&assignment.check) {
                            assignment.check.kind = kind;
                        }
                        FollowUpAnswer::FrontPage(prober.probe(&id.0.target, &assignment).await)
                    }
                };
                (id, answer)
            });
        }
    }
}
