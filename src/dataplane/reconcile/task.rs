//! The reconcile loop: observe the kernel, decide, apply, report.
//!
//! It runs on every input change and every 500 ms, since IPVS sends no change notifications. For
//! large tables a cheap drift check replaces the full read.

use super::{
    Owned, ReconcileInputs, ReconcileNews, ReconcileReport,
    desired::{Desired, KnownServices},
    hashed::hashed,
    in_place::in_place,
    own_decisions::own_decisions,
    pass_log::PassLog,
    plan::{changes, foreign, plan},
    refused_steps::RefusedSteps,
    slow_start::SlowStart,
    unprogrammed::{FailingServices, unprogrammed},
};
use lvs_base::{errors::with_sources, clock::{BootInstant, Clock, thread_cpu_us}, tasks::{blocking, send_news, with_cost}};
use crate::kernel::{DataPlane, DataPlaneError, KernelState, QuickLook, ServiceKey, Step, StepError, StepFailure};
use lvs_model::Role;
use std::{collections::BTreeSet, mem::take, net::IpAddr, time::Duration};
use tokio::{sync::watch, task::yield_now, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, trace};

/// The polling interval, which bounds how long an external change lasts.
pub const RESYNC: Duration = Duration::from_millis(500);
/// When idle, drift checks may use 1% of a CPU, whatever the size of the tables.
const LOOK_SHARE: u32 = 100;
/// The minimum interval between the starts of two passes, to batch bursts of changes. The fast path
/// does not wait for it.
const PASS_GAP: Duration = Duration::from_millis(20);
/// The first retry delay after a failed step. It doubles, usually up to [`POLL_INTERVAL`], since
/// other drift may need reverting.
const RETRY: Duration = Duration::from_millis(100);
/// The maximum retry delay while the kernel is unreadable, or while only rejected steps remain.
const RETRY_MOST: Duration = Duration::from_secs(5);
/// How many times in a row an input change may abort a full read. A large table takes a minute to
/// read.
const MOST_PUT_OFF: u32 = 10;
/// From this many services on, computing the desired state would stall other tasks.
const MANY_SERVICES: usize = 5000;

/// Reconciles the kernel with the inputs until cancelled or until their sender is dropped. Stopping
/// leaves the kernel as it is.
pub async fn run<P: DataPlane, C: Clock>(
    plane: P,
    owned: Owned,
    mut news: ReconcileNews,
    report: watch::Sender<ReconcileReport>,
    clock: C,
    cancel: CancellationToken,
) {
    let mut reconciler = Reconciler::new(plane, owned);
    // The time of the next drift check if nothing changes.
    let mut due = BootInstant::default();
    loop {
        let current = tokio::select! {
            () = cancel.cancelled() => return,
            current = news.take() => current,
        };
        let begun = clock.now();
        let is_news = current.may_act() && (reconciler.handled.as_ref() != Some(&current) || reconciler.is_due(begun));
        if !is_news && begun < due {
            let is_more_to_come = reconciler.slow_start.is_any_under_way() || reconciler.retry.is_some();
            let most = if is_more_to_come { RESYNC } else { Duration::MAX };
            // The dispatcher often only repeats a state that was already applied. Every arm is
            // cancel-safe: the next `changed` sees a change that is missed here.
            tokio::select! {
                () = cancel.cancelled() => return,
                changed = news.changed() => if changed.is_err() { return },
                () = sleep(most.min(due - begun)) => {}
            }
            continue;
        }
        if is_news {
            // Try the fast path first: a full pass takes longer the more services there are.
            reconciler.go_ahead(&current, begun).await;
            // Let the tasks that were waiting run.
            yield_now().await;
        }
        let mut found = None;
        if !is_news {
            found = tokio::select! {
                () = cancel.cancelled() => return,
                found = reconciler.look_quickly(&clock) => Some(found),
                // Even a drift check is slow on large tables. It is cancel-safe.
                Ok(()) = news.changed() => continue,
            };
        }
        let next = if !current.may_act() {
            RESYNC
        } else if found == Some(QuickLook::Same) {
            reconciler.rest()
        } else {
            let observed = tokio::select! {
                // Reading is cancel-safe, so a withdrawal does not wait for a large table.
                () = cancel.cancelled() => return,
                observed = reconciler.look(&current, found, &clock, news.clone()) => observed,
            };
            let Some(observed) = observed else { continue };
            // Never cancelled midway. Every wait inside has a deadline.
            let next = reconciler.pass(&current, observed, begun, &clock).await;
            reconciler.handled = Some(current);
            next
        };
        due = clock.now() + next;
        send_news(&report, reconciler.report.clone());
        let gap = sleep(PASS_GAP.saturating_sub(clock.now().saturating_since(begun)));
        tokio::pin!(gap);
        loop {
            let newer = tokio::select! {
                () = cancel.cancelled() => return,
                () = &mut gap => break,
                // The next pass picks up any change that is missed here.
                Ok(newer) = news.next() => newer,
            };
            if newer.may_act() {
                reconciler.go_ahead(&newer, clock.now()).await;
            }
            yield_now().await;
        }
    }
}

struct Reconciler<P> {
    plane: P,
    owned: Owned,
    report: ReconcileReport,
    known: KnownServices,
    /// The inputs of the last pass. `None` after a fast-path change, which forces a pass even if
    /// that change is undone.
    handled: Option<ReconcileInputs>,
    /// The state that the kernel reached, except for rejected steps. Any other difference is drift.
    settled: Option<Desired>,
    refused: RefusedSteps,
    failing: FailingServices,
    /// Consecutive failed passes.
    failed_passes: u32,
    /// The time of the next retry, or `None` if nothing has failed.
    retry: Option<BootInstant>,
    slow_start: SlowStart,
    /// The time of the last read or drift check. `None` if the kernel's state is unknown.
    looked: Option<BootInstant>,
    /// The CPU time of the last drift check that found nothing.
    look_cost: Duration,
    /// Consecutive full reads aborted by input changes.
    put_off: u32,
    log: PassLog,
}

impl<P: DataPlane> Reconciler<P> {
    fn new(plane: P, owned: Owned) -> Self {
        Self {
            plane,
            owned,
            report: ReconcileReport::default(),
            known: KnownServices::default(),
            handled: None,
            settled: None,
            refused: RefusedSteps::default(),
            failing: FailingServices::default(),
            failed_passes: 0,
            retry: None,
            slow_start: SlowStart::default(),
            looked: None,
            look_cost: Duration::ZERO,
            put_off: 0,
            log: PassLog::default(),
        }
    }

    /// The interval between drift checks when idle.
    fn rest(&self) -> Duration {
        RESYNC.max(self.look_cost * LOOK_SHARE)
    }

    /// Returns true if a pass is needed although the inputs are unchanged.
    fn is_due(&self, now: BootInstant) -> bool {
        self.slow_start.is_due(now) || self.retry.is_some_and(|at| at <= now)
    }

    /// Returns true if the kernel is known to have the last desired state, except for rejected
    /// steps.
    fn is_settled(&self) -> bool {
        self.settled.is_some() && self.looked.is_some()
    }

    /// Runs a drift check, which is only meaningful once the kernel is settled. Cancel-safe.
    async fn look_quickly(&mut self, clock: &impl Clock) -> QuickLook {
        if !self.is_settled() {
            return QuickLook::Unknown;
        }
        let begun = clock.now();
        let (found, cost) = with_cost(self.plane.look_quickly()).await;
        trace!(?found, ?cost, "checked the kernel for drift");
        match found {
            QuickLook::Same => (self.looked, self.look_cost) = (Some(begun), cost),
            QuickLook::Changed => self.looked = Some(begun),
            QuickLook::Unknown => {}
        }
        found
    }

    /// Returns the kernel's state. `found` is the result of a drift check, or `None` after an input
    /// change, in which case the cache is used unless a check is overdue. Returns `None` if another
    /// input change aborted a full read.
    async fn look(
        &mut self,
        inputs: &ReconcileInputs,
        found: Option<QuickLook>,
        clock: &impl Clock,
        mut news: ReconcileNews,
    ) -> Option<Result<KernelState, DataPlaneError>> {
        let begun = clock.now();
        let found = match found {
            Some(found) => found,
            // A steady stream of changes must not postpone drift checks forever.
            None if self.looked.is_some_and(|at| begun < at + self.rest() + RESYNC) => QuickLook::Same,
            None => self.look_quickly(clock).await,
        };
        if found != QuickLook::Unknown {
            return Some(self.plane.recall(inputs.ipvs_use()).await);
        }
        let observed = tokio::select! {
            // Cancel-safe: reading changes nothing, and the next `changed` sees a change that is
            // missed here.
            observed = self.plane.observe(inputs.ipvs_use()) => observed,
            Ok(()) = news.changed(), if self.looked.is_some() && self.put_off < MOST_PUT_OFF => {
                self.put_off += 1;
                return None;
            }
        };
        self.put_off = 0;
        self.looked = Some(begun);
        Some(observed)
    }

    /// The fast path: updates IPVS at once if the inputs affect only a few services. The following
    /// pass does everything else and retries failures.
    async fn go_ahead(&mut self, inputs: &ReconcileInputs, now: BootInstant) {
        if !self.is_settled() {
            return;
        }
        let changed = self.known.change_few(inputs, &mut self.slow_start, now).unwrap_or_default();
        let as_wanted = changed.iter().filter(|changed| !self.refused.concerns(&changed.key));
        let steps = changes(as_wanted.map(|changed| (&changed.key, &*changed.to, Some(&*changed.from))));
        if steps.is_empty() {
            return;
        }
        self.handled = None;
        let failures = self.execute(&steps).await;
        info!(steps = steps.len(), failures = failures.len(), "applied a small change to IPVS");
        if !failures.is_empty() {
            self.settled = None;
        }
    }

    async fn execute(&mut self, steps: &[Step]) -> Vec<StepFailure> {
        let failures = self.plane.execute(steps).await;
        if !steps.is_empty() {
            debug!(steps = steps.len(), failures = failures.len(), cpu_us = thread_cpu_us(), "changed the kernel");
            self.report.steps_last = steps.len();
        }
        failures
    }

    /// Runs one pass. Returns the delay until the next one if nothing changes.
    async fn pass(
        &mut self,
        inputs: &ReconcileInputs,
        observed: Result<KernelState, DataPlaneError>,
        now: BootInstant,
        clock: &impl Clock,
    ) -> Duration {
        let (director, ipvs) = (inputs.roles.has(Role::Director), inputs.ipvs_use());
        // Once the retry time has come, all failed steps are tried again.
        self.retry = self.retry.filter(|at| now < *at);
        let observed = match observed {
            Ok(observed) => observed,
            Err(error) => return self.blind(&error, clock.now()),
        };
        let (mut wanted, observed) = self.desired(inputs, observed, now).await;
        self.slow_start.note(&inputs.state.rules, &wanted.decisions, now);
        let mut problems = Vec::new();
        let owned = self.owned.claims().with(&wanted.claims);
        // Record the claims before any step that depends on them. A full disk is reported, but must
        // not keep a dead server in rotation.
        problems.extend(self.owned.set(owned.clone()).err().map(|error| with_sources(&error)));
        let planned = plan(&wanted, &observed, &owned);
        let (mut failures, steps) = if self.retry.is_some() { self.refused.hold_back(planned) } else { (Vec::new(), planned) };
        self.announce(&wanted, &observed, &steps, now);
        // Drop our reference to the cached tables first, so that executing steps does not copy
        // them.
        let unchanged = steps.is_empty().then_some(observed);
        let failed = self.execute(&steps).await;
        let has_failed = !failed.is_empty();
        failures.extend(failed);
        problems.extend(self.plane.settle_hashing(&hashed(&inputs.state, &wanted)).await.err().map(|error| error.to_string()));
        let is_done = |step: &&Step| !failures.iter().any(|failure| failure.step == **step);
        self.report.hearings += steps.iter().filter(|step| step.begins_to_hear()).filter(is_done).count();
        let after = match unchanged {
            Some(observed) => Ok(observed),
            None => self.plane.recall(ipvs).await,
        };
        let after = match after {
            Ok(after) => after,
            Err(error) => return self.blind(&error, clock.now()),
        };
        problems.extend(self.forget_gone(&wanted, &after).err().map(|error| with_sources(&error)));
        self.report.foreign = foreign(&wanted, &after, &owned);
        self.failing.note(&failures);
        let lasting = failures.iter().filter(|failure| self.failing.lasts(failure));
        self.report.unprogrammed = unprogrammed(&inputs.state, &wanted, lasting);
        self.report.in_place = in_place(&wanted, &after, &failures);
        self.report.set_kernel_limits(&after);
        self.report.informed = wanted.decisions.are_informed();
        self.report.own_decisions = own_decisions(inputs, &wanted.decisions);
        self.report.decisions = take(&mut wanted.decisions);
        self.refused = RefusedSteps::of(&failures);
        // The kernel also rejects steps after a concurrent external change. A new plan then has
        // other steps.
        let is_settled = !has_failed || plan(&wanted, &after, &owned).iter().all(|step| self.refused.has(step));
        self.settled = is_settled.then_some(wanted);
        // A rejected step breaks only one service, and no other director would do better, so it
        // does not affect readiness.
        let is_lost =
            |failure: &&StepFailure| failure.step.ipvs().is_some() && !matches!(failure.error, StepError::Refused { .. });
        let is_tolerated = |failure: &StepFailure| self.report.ready && !self.failing.lasts(failure);
        self.report.ready = director && (is_settled || failures.iter().filter(is_lost).all(is_tolerated));
        if !failures.is_empty() {
            problems.push(StepFailure::summary(&failures));
        } else {
            self.report.applied_revision = inputs.state.revision;
        }
        self.conclude(problems, clock.now())
    }

    /// Computes the desired state and passes `observed` through. A new revision with many services
    /// is computed on a blocking thread, to keep the runtime responsive.
    async fn desired(&mut self, inputs: &ReconcileInputs, observed: KernelState, now: BootInstant) -> (Desired, KernelState) {
        let are_new = self.report.applied_revision != inputs.state.revision;
        if !are_new || inputs.state.rules.services.len() < MANY_SERVICES {
            return (self.known.desired(inputs, &observed, &self.slow_start, now), observed);
        }
        let (inputs, mut known, slow_start) = (inputs.clone(), take(&mut self.known), take(&mut self.slow_start));
        let work = move || (known.desired(&inputs, &observed, &slow_start, now), observed, known, slow_start);
        let done = blocking(work).await;
        (self.known, self.slow_start) = (done.2, done.3);
        (done.0, done.1)
    }

    /// Handles a failed read. The kernel keeps forwarding, so readiness is unchanged, unless IPVS
    /// itself is missing.
    fn blind(&mut self, error: &DataPlaneError, now: BootInstant) -> Duration {
        self.report.ready &= !matches!(error, DataPlaneError::NoIpvs { .. });
        self.looked = None;
        self.log.trouble(&mut self.report, Some(with_sources(error)), now);
        self.back_off(RETRY_MOST, now)
    }

    fn conclude(&mut self, problems: Vec<String>, now: BootInstant) -> Duration {
        self.looked = self.looked.filter(|_| self.settled.is_some());
        if problems.is_empty() {
            (self.failed_passes, self.retry) = (0, None);
        } else if self.settled.is_none() {
            self.back_off(RESYNC, now);
        } else if self.retry.is_none() {
            self.back_off(RETRY_MOST, now);
        }
        self.log.trouble(&mut self.report, (!problems.is_empty()).then(|| problems.join("; ")), now);
        self.retry.map_or(RESYNC, |at| RESYNC.min(at - now))
    }

    /// Counts a failed pass and returns the retry delay, at most `limit`. Input changes never
    /// postpone a scheduled retry.
    fn back_off(&mut self, most: Duration, now: BootInstant) -> Duration {
        self.failed_passes = self.failed_passes.saturating_add(1);
        let wait = most.min(RETRY * 2_u32.pow((self.failed_passes - 1).min(10)));
        let wait = self.retry.map_or(wait, |at| wait.min(at - now));
        self.retry = Some(now + wait);
        wait
    }

    fn announce(&mut self, wanted: &Desired, observed: &KernelState, steps: &[Step], now: BootInstant) {
        let same = |settled: &Desired| {
            settled.services == wanted.services
                && settled.lo_vips == wanted.lo_vips
                && (&settled.reply_routes, &settled.reply_filters) == (&wanted.reply_routes, &wanted.reply_filters)
                && settled.settings == wanted.settings
        };
        let drifted = self.settled.as_ref().is_some_and(same);
        // Rejected steps are not drift: that state never existed.
        let others: Vec<&Step> = steps.iter().filter(|step| !self.refused.has(step)).collect();
        self.log.steps(&mut self.report, &others, observed, drifted, now);
    }

    /// Drops claims that have left the configuration and no longer have any kernel state.
    fn forget_gone(&mut self, wanted: &Desired, after: &KernelState) -> Result<(), DataPlaneError> {
        let traces: BTreeSet<IpAddr> =
            after.services.keys().filter_map(ServiceKey::address).chain(after.lo_addresses.iter().copied()).collect();
        let marked =
            |mark: &u32| after.services.keys().any(|key| matches!(key, ServiceKey::Mark { mark: own, .. } if own == mark));
        let mut kept = self.owned.claims().clone();
        kept.retain(
            |vip| wanted.claims.vips.contains(vip) || traces.contains(vip),
            |mark| wanted.claims.marks.contains(mark) || marked(mark),
        );
        self.owned.set(kept)
    }
}

#[cfg(test)]
mod tests;
