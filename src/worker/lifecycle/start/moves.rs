//! Starts connection sync, the handovers of VIP groups, and the answers to other members' requests.

use super::context::{Context, MemberParts};
use lvs_director::Resources;
use lvs_handover::{Handovers, Mover, OwnVips, Relocation};
use lvs_queries::Machine;
use tokio::sync::watch;

pub(super) fn start(context: &Context<'_>, machine: Machine) -> Mover {
    let MemberParts { cluster, guard, withdrawn, .. } = &context.parts;
    let conditions = context.parts.conditions;
    let raft = context.raft();
    let handovers =
        Handovers::new(context.me(), raft.clone(), context.view.clone(), context.report.clone());
    context.run("handovers", |stop| {
        let ownership = guard.ownership.clone();
        let withdrawn = withdrawn.subscribe();
        lvs_handover::run(handovers.clone(), ownership, withdrawn, conditions.clone(), stop)
    });
    context.run("sync relay", |stop| {
        lvs_handover::relay_sync(handovers.clone(), conditions.clone(), stop)
    });
    context.run("connection resync", |stop| lvs_handover::resync(handovers.clone(), stop));

    let vips = OwnVips {
        guard: guard.handle.clone(),
        ownership: guard.ownership.clone(),
        switched_over: guard.switched_over.clone(),
        // Each handover writes these two.
        moved_off: watch::Sender::default(),
        planned_until: watch::Sender::default(),
        // `hooks` runs the units, and `director` tells them which groups are about to go.
        resources: Resources::default(),
    };
    context.run("preparing to stop", |stop| {
        lvs_handover::before_stop(
            handovers.clone(),
            vips.resources.clone(),
            guard.about_to_stop.clone(),
            guard.handle.clone(),
            stop,
        )
    });
    let mover = Mover { machine: machine.clone(), vips, handovers };
    let relocation = Relocation { mover: mover.clone(), raft: raft.clone() };
    context.run("relocation", |stop| relocation.run(stop));
    context.run("machine rpc", |stop| {
        let mover = mover.clone();
        let answer = move |request| mover.clone().answer(request);
        lvs_queries::run(machine, cluster.request_inbox().clone(), answer, stop)
    });
    mover
}
