//! Keeps this node's conditions current, and records and logs the alarms among them.

use super::{Member, own_faults};
use crate::event_log::add_hidden;
use futures_util::{
    StreamExt,
    future::join,
    stream::{self, BoxStream},
};
use lvs_base::{
    budget::CpuBudget,
    clock::{BootClock, Clock, unix_ms},
    tasks::{blocking, cpu_time_of, send_if_changed},
};
use lvs_events::{Alarms, CarryOver, EventQuery};
use lvs_model::{Code, Condition, Event, EventKind, NodeName, Severity};
use lvs_status::start_times;
use std::{future::poll_fn, sync::Arc, task::Poll, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

/// The shortest pause between two evaluations.
const DEBOUNCE: Duration = Duration::from_millis(250);
/// An evaluation walks all servers. Pausing for this multiple of its cost keeps the task at 2% of a
/// processor, up to [`LONGEST_PAUSE`].
const BUDGET: CpuBudget = CpuBudget::one_part_in(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// Some conditions start without any input changing, such as an expiring certificate.
const IDLE: Duration = Duration::from_secs(60);

/// Runs until `shutdown`, and publishes on `out` the conditions that may become alerts.
pub async fn run(
    member: Arc<Member>,
    out: watch::Sender<Option<Vec<Condition>>>,
    shutdown: CancellationToken,
) {
    let record = member.machine.events.since(EventQuery::ALL);
    let mut alarms = Alarms::new(member.config.node.clone(), &record);
    drop(record);
    let mut carry_over = CarryOver::default();
    let mut changes = InputChanges::of_conditions(&member);
    let start = Instant::now();
    let watch = async {
        loop {
            own_faults::post(&member);
            // The state is incomplete while the log is being replayed.
            let loaded = member.raft_view.borrow().loaded.then(|| member.clone());
            let (mut conditions, cost) =
                blocking(|| cpu_time_of(|| loaded.map(|member| member.conditions_if_lasting())))
                    .await;
            let now = start.elapsed();
            let has_new_group = conditions.iter().flatten().any(is_new_group);
            if let Some(conditions) = &mut conditions {
                member.start_times.send_replace(Arc::new(start_times(conditions)));
                alarms.retain_lasting(conditions, now);
                let lasted = conditions.iter().map(Condition::name).collect();
                member.lasted.send_replace(Arc::new(Some(lasted)));
            }
            let unix_ms = unix_ms(BootClock.unix_now());
            // Members stop talking to a node that leaves, so all of them would seem to have failed.
            if let Some(conditions) = conditions.as_mut().filter(|_| !member.raft().is_leaving()) {
                add_hidden(&mut carry_over, conditions, (&member.state(), &member.view()), now);
                update(&member, &mut alarms, conditions, now, unix_ms);
            }
            send_if_changed(&out, conditions.and_then(|all| alarms.confirmed(all, now)));
            let due = alarms.next_due(now).into_iter().chain(carry_over.next_due()).min();
            let idle = if has_new_group { DEBOUNCE } else { due.unwrap_or(IDLE) };
            sleep(BUDGET.pause_after(cost).clamp(DEBOUNCE, LONGEST_PAUSE)).await;
            // Cancel-safe: a change that is not seen now is seen by the next call.
            tokio::select! {
                () = changes.next() => {}
                () = sleep(idle) => {}
            }
        }
    };
    // A status just after a change must show its errors, so these do not wait for an evaluation.
    let post = async {
        let mut reports = InputChanges::of_own_faults(&member);
        loop {
            reports.next().await;
            own_faults::post(&member);
        }
    };
    shutdown.run_until_cancelled(join(watch, post)).await;
}

/// Records and reports this node's alarms.
fn update(
    member: &Member,
    alarms: &mut Alarms,
    conditions: &[Condition],
    now: Duration,
    unix_ms: u64,
) {
    let state = member.state();
    let live = member.view().live();
    let others = state.nodes.keys().filter(|name| **name != member.config.node);
    let members = others.map(|name| (name.clone(), live.contains(name))).collect();
    for event in alarms.update(conditions, &members, now, unix_ms) {
        log(&event, conditions, alarms.is_consequence(&event));
        member.machine.events.add(event);
    }
    member.machine.events.report_seen(alarms.seen(now));
}

fn log(event: &Event, conditions: &[Condition], is_consequence: bool) {
    let (code, subject) = event.subject.split_once(' ').unwrap_or_default();
    let severity = match event.kind {
        EventKind::ConditionRaised => Severity::Critical,
        EventKind::WarningRaised => Severity::Warning,
        EventKind::ConditionCleared => {
            return tracing::info!(code, subject, "critical condition cleared");
        }
        EventKind::WarningCleared => return tracing::info!(code, subject, "warning cleared"),
        _ => return,
    };
    for condition in conditions {
        if condition.severity != severity || condition.name() != event.subject {
            continue;
        }
        let Condition { message: what, fix, covered_by, .. } = condition;
        let node = condition.node.as_ref().map(NodeName::as_str);
        if is_consequence {
            let cause = covered_by.as_deref();
            tracing::info!(code, subject, node, cause, what, "consequence of a condition");
        } else if severity == Severity::Critical {
            tracing::error!(code, subject, node, what, fix, "critical condition");
        } else {
            tracing::warn!(code, subject, node, what, fix, "warning condition");
        }
    }
}

/// Receivers for several inputs.
struct InputChanges(Vec<BoxStream<'static, ()>>);

fn each<T: Send + Sync + 'static>(source: &watch::Receiver<T>) -> BoxStream<'static, ()> {
    let changes = stream::unfold(source.clone(), |mut source| async {
        source.changed().await.ok().map(|()| ((), source))
    });
    changes.fuse().boxed()
}

impl InputChanges {
    fn of_conditions(member: &Member) -> Self {
        let Member { state, raft_view, view, report, loaded, host, machine, .. } = member;
        let posted = &machine.conditions.subscribe();
        let cluster = [each(state), each(raft_view), each(view)];
        let local = [each(report), each(loaded), each(host), each(posted)];
        Self(cluster.into_iter().chain(local).collect())
    }

    fn of_own_faults(member: &Member) -> Self {
        let Member { report, renewal_errors, guard_problems, hook_errors, loaded, .. } = member;
        let errors = [each(renewal_errors), each(guard_problems), each(hook_errors)];
        Self(errors.into_iter().chain([each(report), each(loaded)]).collect())
    }

    /// Waits until any input has changed, and marks all as seen. Cancel-safe.
    async fn next(&mut self) {
        poll_fn(|context| {
            let changed = self
                .0
                .iter_mut()
                .map(|source| source.poll_next_unpin(context))
                .filter(|polled| *polled == Poll::Ready(Some(())));
            if changed.count() > 0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// The time in which a new group may start ends without any input changing.
fn is_new_group(condition: &Condition) -> bool {
    condition.is(Code::VipUnheld) && condition.severity == Severity::Info
}
