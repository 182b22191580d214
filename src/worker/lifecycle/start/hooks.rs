//! Starts the operator's units, scripts and FIFOs that follow a VIP group.

use super::context::{Context, MemberParts};
use crate::event_log::{claims_task, pools_task};
use lvs_director::{Resources, ResourcesTask};
use lvs_events::{ClaimTimes, EventQuery, MoveNotifier, MoveSources, NotifyErrors, VrrpPriorities};
use std::sync::Arc;
use tokio::sync::watch;

pub(super) struct Hooks {
    pub errors: watch::Receiver<NotifyErrors>,
    pub claims: watch::Receiver<ClaimTimes>,
}

pub(super) fn start(
    context: &Context<'_>,
    resources: &Resources,
    priorities: watch::Receiver<Arc<VrrpPriorities>>,
) -> Hooks {
    let MemberParts { guard, withdrawn, .. } = &context.parts;
    let scripts = context.parts.scripts;
    let (errors_out, errors) = watch::channel(NotifyErrors::new());
    let units = ResourcesTask {
        resources: resources.clone(),
        ownership: guard.tenures.clone(),
        scripts: scripts.clone(),
        errors: errors_out.clone(),
    };
    context.run("resources", |stop| units.run(context.loaded(), stop));

    let (pools_out, pools) = watch::channel(Arc::default());
    context.run("pool states", |stop| {
        let report = context.report.clone();
        let raft = context.raft();
        pools_task::run(context.loaded(), raft.state(), raft.view(), report, pools_out, stop)
    });
    let (others_out, other_claims) = watch::channel(Default::default());
    context.run("claims", |stop| {
        claims_task::run(context.me(), context.view.clone(), others_out, stop)
    });
    let record = context.events.since(EventQuery::ALL);
    let sources = MoveSources {
        earlier_claims: lvs_events::earlier_claims(&context.me(), &record),
        other_claims,
        ownership: guard.tenures.clone(),
        obstacles: guard.blockers.clone(),
        priorities,
        state: context.state(),
        withdrawn: withdrawn.subscribe(),
        pools,
        about_to_stop: guard.about_to_stop.clone(),
        ending: context.ending.clone(),
    };
    let (claims_out, claims) = watch::channel(ClaimTimes::new());
    let notifier = MoveNotifier {
        scripts: scripts.clone(),
        directory: context.runtime_dir(),
        errors: errors_out,
        claims: claims_out,
    };
    context.run("vip hooks", |stop| {
        lvs_events::notify_moves(context.loaded(), sources, notifier, stop)
    });
    Hooks { errors, claims }
}
