//! Starts everything that tests servers and VIPs: health checks and their verdicts, VIP probes,
//! tracks, and the watches of this machine's own servers.

use super::context::{Context, MemberParts};
use crate::{
    dispatch::{
        checks_task::{CheckResults, ChecksInputs, ChecksOutputs, ChecksTask},
        observers_io::SharedObservers,
    },
    lifecycle::track_context::ClusterContext,
    verdict_task,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_cluster::replica::Replica;
use lvs_health::{
    HealthInputs, LocalNode, NetworkProber, ProbeStats, SelfReports, TrackStates,
    path_probe::{self, PathProber},
    watch_listeners, watch_overrides, watch_processes, watch_tracks,
};
use lvs_model::{
    VipProbeReport,
    state::Target,
    verdict::{Observation, TargetIndexes},
};
use lvs_probes::{ProbeInputs, ServedInputs, VipProber, run_holder, run_prober};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::watch;

pub(super) struct Health {
    /// This node's results of health checks.
    pub observations: watch::Receiver<Arc<BTreeMap<Target, Observation>>>,
    /// The same, as gossip carries them.
    pub results: watch::Receiver<CheckResults>,
    /// For decoding other nodes' bitmaps of healthy servers.
    pub target_indexes: watch::Receiver<TargetIndexes>,
    pub probe_stats: ProbeStats,
    pub vip_probes: watch::Receiver<VipProbeReport>,
    pub vip_prober: VipProber,
    pub tracks: watch::Receiver<Arc<TrackStates>>,
    /// A node that withdraws writes its drains here.
    pub self_reports: watch::Sender<SelfReports>,
}

pub(super) fn start(
    context: &Context<'_>,
    replica: &watch::Receiver<Replica>,
    observers: &SharedObservers,
) -> Health {
    let MemberParts { config, scripts, threads, .. } = &context.parts;
    let (targets_out, targets) = watch::channel(HealthInputs::default());
    let (found_out, found) = watch::channel(Arc::default());
    let (observations_out, observations) = watch::channel(Arc::default());
    let (indexes_out, target_indexes) = watch::channel(TargetIndexes::default());
    let (results_out, results) = watch::channel(CheckResults::default());
    let (probes_out, vip_probes) = watch::channel(VipProbeReport::default());

    let inputs = ChecksInputs {
        state: context.state(),
        raft: context.raft().view(),
        replica: replica.clone(),
        view: context.view.clone(),
        observations: observations.clone(),
    };
    let outputs =
        ChecksOutputs { health: targets_out, target_indexes: indexes_out, results: results_out };
    let checks = ChecksTask::new(context.me(), inputs, outputs, observers.clone());
    context.run_on(&threads.decisions, "checks", |stop| checks.run(stop));

    let (path_prober, path_probes) = PathProber::new();
    context.run_on(&threads.decisions, "path probes", |stop| path_probe::run(path_probes, stop));
    let probe_stats = ProbeStats::default();
    probe_stats.set_paused(config.http.is_none());
    let prober = NetworkProber::new((*scripts).clone(), path_prober, probe_stats.clone());
    context.run_on(&threads.decisions, "health", |stop| {
        lvs_health::run(prober, targets, found_out, Arc::new(BootClock), stop)
    });

    let served = ServedInputs {
        me: context.me(),
        state: context.state(),
        view: context.view.clone(),
        reconciled: context.report.clone(),
        found,
    };
    context.run_on(&threads.decisions, "served clients", |stop| {
        lvs_probes::run_served(served, observations_out, probes_out.clone(), stop)
    });
    context.run_on(&threads.decisions, "verdicts", |stop| {
        verdict_task::run(context.raft().clone(), context.view.clone(), observers.clone(), stop)
    });
    Health {
        observations,
        results,
        target_indexes,
        probe_stats,
        vip_probes,
        vip_prober: start_vip_probes(context, probes_out),
        tracks: start_tracks(context),
        self_reports: start_own_servers(context),
    }
}

fn start_vip_probes(context: &Context<'_>, report: watch::Sender<VipProbeReport>) -> VipProber {
    let inputs = ProbeInputs {
        me: context.me(),
        state: context.state(),
        view: context.view.clone(),
        host: context.host.clone(),
        report,
    };
    let prober = VipProber::default();
    context.run("vip probes", |stop| run_prober(inputs.clone(), prober.clone(), stop));
    context.run("vip probe reaction", |stop| run_holder(inputs, context.report.clone(), stop));
    prober
}

fn start_tracks(context: &Context<'_>) -> watch::Receiver<Arc<TrackStates>> {
    let (out, tracks) = watch::channel(Arc::default());
    let cluster =
        ClusterContext { me: context.me(), state: context.state(), view: context.view.clone() };
    context.run_on(&context.parts.threads.kernel, "tracks", |stop| {
        watch_tracks(context.loaded(), context.parts.scripts.clone(), cluster, out, stop)
    });
    tracks
}

fn start_own_servers(context: &Context<'_>) -> watch::Sender<SelfReports> {
    let kernel = &context.parts.threads.kernel;
    let reports = watch::Sender::default();
    let clock: Arc<dyn Clock> = Arc::new(BootClock);
    let address = context.parts.config.address.ip();
    context.run_on(kernel, "listener watch", |stop| {
        watch_listeners(address, context.state(), reports.clone(), clock.clone(), stop)
    });
    context.run_on(kernel, "process watch", |stop| {
        watch_processes(address, context.state(), reports.clone(), clock.clone(), stop)
    });
    let machine = LocalNode { node: context.me(), address, directory: context.runtime_dir() };
    let events = context.events.clone();
    let record_event = move |event| events.add(event);
    context.run_on(kernel, "local overrides", |stop| {
        watch_overrides(machine, context.state(), reports.clone(), record_event, clock, stop)
    });
    reports
}
