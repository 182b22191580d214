//! Starts recording events and sending notifications.

use super::context::{Context, MemberParts};
use crate::event_log::{self, EventSources, notify_task::Notifications};
use lvs_base::io::follow::restart_on_change;
use lvs_events::ProgressByReceiver;
use lvs_model::Condition;
use lvs_probes::VipProber;
use lvs_queries::Machine;
use tokio::sync::watch;

/// Returns the handle through which members read these records, and the rest of this machine.
pub(super) fn start(
    context: &Context<'_>,
    vip_prober: &VipProber,
    alarms: watch::Receiver<Option<Vec<Condition>>>,
) -> Machine {
    let MemberParts { config, identity, guard, .. } = &context.parts;
    let raft = context.raft();
    let sources = EventSources {
        me: context.me(),
        id: raft.id(),
        log: raft.take_events().expect("the event stream is taken only once"),
        raft: raft.view(),
        state: raft.state(),
        view: context.view.clone(),
        ownership: guard.ownership.clone(),
        blockers: guard.blockers.clone(),
        drifts: guard.drifts.resubscribe(),
        report: context.report.clone(),
    };
    context.run("events", |stop| event_log::run(sources, context.events.clone(), stop));

    let (progress, notify_progress) = watch::channel(ProgressByReceiver::new());
    let machine = Machine {
        me: context.me(),
        state: raft.state(),
        view: context.view.clone(),
        report: context.report.clone(),
        withdrawn: context.parts.withdrawn.subscribe(),
        events: context.events.clone(),
        notify_progress,
        vip_prober: vip_prober.clone(),
        conditions: context.parts.conditions.clone(),
        restart_lock: config.data_dir.join(lvs_api::RESTART_LOCK),
    };
    let notifications = Notifications {
        machine: machine.clone(),
        config: config.clone(),
        cluster_id: identity.cluster_id.clone(),
        raft: raft.clone(),
        scripts: context.parts.scripts.clone(),
        notify_progress: progress,
        conditions: alarms,
    };
    let tasks = context.parts.tasks.clone();
    let notify = move |config, stop| {
        Notifications { config, ..notifications.clone() }.run(tasks.clone(), stop)
    };
    context.run("notifications", |stop| {
        restart_on_change(context.loaded(), |config| config.notify.clone(), stop, notify)
    });
    machine
}
