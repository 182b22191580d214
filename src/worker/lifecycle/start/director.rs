//! Starts the task that decides what this node holds and programs, and the BGP tasks that obey it.

use super::{
    context::{Context, MemberParts},
    health::Health,
    membership::Membership,
};
use crate::dispatch::{
    director_task::{DirectorInputs, DirectorOutputs, DirectorTask, VipReport},
    observers_io::SharedObservers,
    primaries_io,
};
use lvs_anycast::{BgpControl, BgpInputs, Mandates};
use lvs_events::VrrpPriorities;
use lvs_handover::Mover;
use lvs_kernel::io::Restriction;
use lvs_model::{Ownership, Penalties, primary::RoleRecords};
use lvs_reconcile::ReconcileInputs;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// See [`DirectorOutputs`].
pub(super) struct Director {
    pub reconcile: watch::Receiver<ReconcileInputs>,
    pub vip_report: watch::Receiver<Option<VipReport>>,
    pub mandates: watch::Receiver<Option<Mandates>>,
    pub priorities: watch::Receiver<Arc<VrrpPriorities>>,
    /// An administrator's override writes them too.
    pub primaries: watch::Sender<Arc<RoleRecords>>,
}

pub(super) fn start(
    context: &Context<'_>,
    membership: &Membership,
    health: &Health,
    host_penalties: watch::Receiver<Penalties>,
    Mover { vips, handovers, .. }: &Mover,
    bgp: &BgpControl,
    observers: SharedObservers,
) -> Director {
    let MemberParts { config, identity, guard, threads, .. } = &context.parts;
    let conditions = context.parts.conditions.clone();
    let restrictions = Restriction::find();
    conditions
        .set("restrictions", restrictions.iter().filter_map(|one| one.problem(&config.roles)));
    let inputs = DirectorInputs {
        config: context.loaded(),
        planned_until: vips.planned_until.subscribe(),
        host: context.host.clone(),
        host_penalties,
        restrictions,
        state: context.state(),
        raft: context.raft().view(),
        replica: membership.replica.clone(),
        view: context.view.clone(),
        observations: health.observations.clone(),
        report: context.report.clone(),
        ownership: guard.ownership.clone(),
        blockers: guard.blockers.clone(),
        tracks: health.tracks.clone(),
        units: vips.resources.states.subscribe(),
        sync: handovers.progress.subscribe(),
        vip_probes: health.vip_probes.clone(),
        bgp: bgp.reports(),
    };
    let primaries = primaries_io::read(&config.data_dir, context.raft().cluster_id());
    let outputs = DirectorOutputs {
        conditions,
        reconcile: watch::Sender::new(before_first_pass(context)),
        vip_report: watch::Sender::default(),
        bgp_mandates: watch::Sender::default(),
        yielding: vips.resources.yielding.clone(),
        priorities: watch::Sender::default(),
        primaries: watch::Sender::new(primaries.into()),
    };
    let director = Director {
        reconcile: outputs.reconcile.subscribe(),
        vip_report: outputs.vip_report.subscribe(),
        mandates: outputs.bgp_mandates.subscribe(),
        priorities: outputs.priorities.subscribe(),
        primaries: outputs.primaries.clone(),
    };
    let guard = guard.handle.clone();
    let task =
        DirectorTask::new(config.clone(), identity.timing, inputs, outputs, guard, observers);
    context.run_on(&threads.decisions, "director", |stop| task.run(stop));
    director
}

fn before_first_pass(context: &Context<'_>) -> ReconcileInputs {
    ReconcileInputs {
        loaded: false,
        roles: context.parts.config.roles.clone(),
        address: context.parts.config.address.ip(),
        state: context.state().borrow().clone(),
        vips_ready: Arc::default(),
        withdrawn: BTreeSet::new(),
        weights: Arc::default(),
        own: Arc::default(),
        local_verdicts: Arc::default(),
        is_leaderless: false,
        primaries: Arc::default(),
        ownership: Ownership::new(),
        in_transit: BTreeSet::new(),
        former_holders: BTreeSet::new(),
        kept_whole: BTreeSet::new(),
        in_grace: BTreeSet::new(),
        sync_interface: None,
        is_relaying: None,
        virtual_mac_parents: BTreeSet::new(),
        directors: BTreeMap::new(),
    }
}

pub(super) fn start_bgp(
    context: &Context<'_>,
    control: &BgpControl,
    mandates: watch::Receiver<Option<Mandates>>,
) {
    let inputs = BgpInputs {
        config: context.loaded(),
        state: context.state(),
        view: context.view.clone(),
        mandates,
        report: control.reports(),
        host: context.host.clone(),
    };
    context
        .run("bgp probes", |stop| lvs_anycast::run_probes(inputs.clone(), control.clone(), stop));
    context.run_on(&context.parts.threads.kernel, "bgp", |stop| {
        lvs_anycast::run(inputs, control.clone(), context.parts.conditions.clone(), stop)
    });
}
