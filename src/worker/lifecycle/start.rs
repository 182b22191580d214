//! Starts a member's subsystems in order, each from the outputs of those before it.
//!
//! A subsystem creates the channels that it writes, and returns their receivers. The data flows in
//! circles, so some outputs exist before their writer starts: the gossip view, the reconciler's report
//! and the host's facts, which all read in `Context`, and the reports of BGP and of units.
//!
//! Senders leave a subsystem only where an operator's command writes too: `primaries` for `enable`,
//! `self_reports` and the report for `withdraw`, and those in `Mover` for `switchover`.

mod context;
mod director;
mod gossip;
mod health;
mod hooks;
mod membership;
mod monitors;
mod moves;
mod reconciler;
mod records;

pub use context::MemberParts;
pub use gossip::GossipParts;
pub use membership::KeyParts;

use self::{
    context::Context,
    gossip::{Gossip, GossipSources},
    reconciler::Reconciler,
};
use super::running::Running;
use crate::dispatch::observers_io::SharedObservers;
use lvs_anycast::BgpControl;
use lvs_cluster::{gossip::LossCounters, replica::Replica};
use lvs_events::NotifyErrors;
use lvs_handover::Mover;
use lvs_health::ProbeStats;
use lvs_host::{HostFacts, HostWatch};
use lvs_kernel::io::Linux;
use lvs_model::{Condition, primary::RoleRecords, state::Target, verdict::Observation};
use lvs_reconcile::Owned;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;

/// The outputs that the API shows, and the handles through which it acts.
pub struct Started {
    pub mover: Mover,
    pub replica: watch::Receiver<Replica>,
    pub observations: watch::Receiver<Arc<BTreeMap<Target, Observation>>>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    pub renewal_errors: watch::Receiver<Vec<String>>,
    pub hook_errors: watch::Receiver<NotifyErrors>,
    pub primaries: watch::Sender<Arc<RoleRecords>>,
    pub probe_stats: ProbeStats,
    pub gossip_losses: Arc<LossCounters>,
}

/// `alarms` has the conditions that may become alerts, once this node has caught up after its start.
pub fn start(
    parts: MemberParts<'_>,
    keys: KeyParts,
    gossip: GossipParts,
    kernel: (Linux, Owned),
    host: HostWatch,
    alarms: watch::Receiver<Option<Vec<Condition>>>,
) -> (Started, Running) {
    let (gossip, view) = Gossip::new(gossip);
    let (reconciler, report) = Reconciler::new(kernel);
    let context = Context::new(parts, view, report, host.subscribe());
    let observers = SharedObservers::default();
    let bgp = BgpControl::default();

    let membership = membership::start(&context, &keys);
    let health = health::start(&context, &membership.replica, &observers);
    let penalties = monitors::start(&context, host, &health.tracks);
    let machine = records::start(&context, &health.vip_prober, alarms);
    let mover = moves::start(&context, machine);
    let director =
        director::start(&context, &membership, &health, penalties, &mover, &bgp, observers);
    director::start_bgp(&context, &bgp, director.mandates);
    let hooks = hooks::start(&context, &mover.vips.resources, director.priorities);
    let sources = GossipSources {
        membership: &membership,
        health: &health,
        vip_report: director.vip_report,
        claims: hooks.claims,
        vips: &mover.vips,
        bgp: &bgp,
    };
    let gossip_losses = gossip.start(&context, sources);
    let reconciler = reconciler.start(&context, director.reconcile, &mover.handovers);

    let Context { parts, view, host, ending, .. } = context;
    let running = Running {
        config: parts.config,
        loaded: parts.loaded,
        identity: parts.identity,
        cluster: parts.cluster,
        view,
        reconciler,
        withdrawn: parts.withdrawn.clone(),
        self_reports: health.self_reports,
        tasks: parts.tasks,
        guard: parts.guard.handle.clone(),
        key_files: keys.files,
        renew_now: parts.guard.reload.clone(),
        replacements: membership.replacements,
        machine: mover.machine.clone(),
        handovers: mover.handovers.clone(),
        bgp,
        resources: mover.vips.resources.clone(),
        ending,
        shutdown: parts.shutdown,
    };
    let started = Started {
        mover,
        replica: membership.replica,
        observations: health.observations,
        host,
        renewal_errors: membership.renewal_errors,
        hook_errors: hooks.errors,
        primaries: director.primaries,
        probe_stats: health.probe_stats,
        gossip_losses,
    };
    (started, running)
}
