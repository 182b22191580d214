//! Starts a member's tasks and connects their channels.

use super::{
    channels::Channels,
    reinstate::reinstate,
    running::{ReconcileTask, Running},
    threads::Threads,
    timing_task::TimingTask,
    track_context::ClusterContext,
    volume_task,
};
use crate::{
    dispatch::{
        bulk_message_task,
        checks_task::{ChecksInputs, ChecksOutputs, ChecksTask},
        director_task::{DirectorInputs, DirectorOutputs, DirectorTask},
        node_state_task::NodeStateTask,
        observers_io::SharedObservers,
        peers_task::PeersTask,
        refusals_task::RefusalsTask,
    },
    event_log::{self, EventSources, notify_task::Notifications},
    expiry, removed_servers_task, verdict_task,
};
use lvs_anycast::BgpInputs;
use lvs_base::{
    clock::{BootClock, Clock},
    io::{follow::restart_on_change, task_thread::TaskThread},
    tasks::{TaskOutput, Tasks},
};
use lvs_cluster::{
    gossip::{self, GossipInputs, GossipSettings, NodeInfo},
    members::{
        ClusterMember, NodeIdentity, address_task, deadline_task,
        enrol::{SecretProblem, watch_secret},
        listed_members,
        renewal_task::Renewal,
        rotation_task,
    },
    raft::Discarded,
};
use lvs_dataplane::{
    kernel::io::{Linux, Restriction},
    reconcile::{self, InputSource, Owned},
};
use lvs_diagnostics::{
    HostWatch, MonitorInputs, NeighbourInputs, ProbeInputs, ReplicaWatch, ServedInputs, run_holder,
    run_monitors, run_prober,
};
use lvs_director::ResourcesTask;
use lvs_events::{MoveNotifier, MoveSources};
use lvs_handover::Relocation;
use lvs_health::{
    LocalNode, NetworkProber, ScriptRunner,
    path_probe::{self, PathProber},
    watch_listeners, watch_overrides, watch_processes, watch_tracks,
};
use lvs_model::{NodeName, config::AgentConfig};
use lvs_queries::Machine;
use lvs_transport::{bulk_message::BulkQueues, node_key::NodeKey, tls::Credentials};
use lvs_vip::guard::GuardHandle;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::{Mutex, Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

/// The resources from which a member's tasks are built.
pub struct MemberParts {
    /// agent.toml at the start. Settings that a reload can change must come from `loaded`.
    pub config: Arc<AgentConfig>,
    pub loaded: watch::Receiver<Arc<AgentConfig>>,
    pub identity: NodeIdentity,
    pub cluster: ClusterMember,
    pub node_info: NodeInfo,
    pub node_key: Arc<NodeKey>,
    pub credentials: Credentials,
    pub key_files: Arc<Mutex<()>>,
    pub renew_now: Arc<Notify>,
    pub data_plane: Linux,
    pub owned: Owned,
    pub live: watch::Sender<BTreeSet<NodeName>>,
    pub guard: GuardHandle,
    pub scripts: ScriptRunner,
    pub withdrawn: watch::Sender<bool>,
    pub threads: Threads,
    pub tasks: Tasks,
    /// Ends the worker, which the guard then restarts.
    pub restart: CancellationToken,
    pub shutdown: CancellationToken,
}

impl MemberParts {
    /// Starts every task. Channel ends that no task has taken are closed on return.
    pub fn start(mut self, channels: Channels, host: HostWatch, generation: u64) -> Running {
        self.follow_renames();
        let observers = SharedObservers::default();
        let machine = channels.machine(&self.config, self.cluster.raft());
        self.start_events(&channels, &machine);
        self.start_machine(&channels, machine.clone());
        self.start_gossip(&channels, generation);
        self.start_health(&channels);
        self.start_monitors(&channels, host);
        self.start_vip_probes(&channels);
        self.start_bgp(&channels);
        self.start_membership(&channels);
        let raft = self.cluster.raft();
        let view = &channels.view.1;
        self.run_on(&self.threads.decisions, "verdicts", |stop| {
            verdict_task::run(raft.clone(), view.clone(), observers.clone(), stop)
        });
        // The task sends one log and ends.
        let (replace, replacements) = mpsc::channel(1);
        let replica = ReplicaWatch {
            raft: raft.clone(),
            view: view.clone(),
            replica: channels.replica.0.clone(),
            replace,
        };
        self.run_on(&self.threads.decisions, "replica", |stop| replica.run(stop));
        self.start_file_watches(&channels);
        self.start_dispatch(&channels, observers);
        self.start_node_state(&channels);
        let Self {
            config,
            loaded,
            identity,
            cluster,
            key_files,
            renew_now,
            data_plane,
            owned,
            guard,
            withdrawn,
            threads,
            tasks,
            shutdown,
            ..
        } = self;
        let stop = shutdown.child_token();
        let report = channels.report.0;
        let inputs = InputSource::new(channels.reconcile.1, cluster.raft().priority_state())
            .with_transits(channels.handovers.in_transit.subscribe());
        let reconcile =
            reconcile::run(data_plane, owned, inputs, report.clone(), BootClock, stop.clone());
        // A withdrawn node does not program the kernel.
        let running = (!*withdrawn.borrow()).then(|| {
            let _entered = threads.kernel.enter();
            let handovers = channels.handovers.clone();
            tasks.spawn("reconcile", &stop, async move {
                handovers.inherit_services().await;
                reconcile.await
            })
        });
        let view = channels.view.1;
        let kernel = ReconcileTask { running, stop, report };
        let ending = channels.ending;
        Running {
            config,
            loaded,
            identity,
            cluster,
            view,
            reconciler: kernel,
            withdrawn,
            self_reports: channels.self_reports.0,
            tasks,
            guard,
            key_files,
            renew_now,
            replacements,
            machine,
            handovers: channels.handovers,
            bgp: channels.bgp,
            resources: channels.vips.resources,
            ending,
            shutdown,
        }
    }

    /// From here on, `loaded` has the present names of renamed VIP groups.
    fn follow_renames(&mut self) {
        let (out, followed) = watch::channel(self.loaded.borrow().clone());
        let written = std::mem::replace(&mut self.loaded, followed);
        let state = self.cluster.raft().state();
        self.run("renames", |stop| lvs_director::follow_renames(written, state, out, stop));
    }

    /// Spawns one task on the main thread, passing it a cancellation token.
    fn run<O: TaskOutput, F: Future<Output = O> + Send + 'static>(
        &self,
        name: &'static str,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        self.tasks.spawn(name, &self.shutdown, task(self.shutdown.child_token()));
    }

    fn run_on<O: TaskOutput, F: Future<Output = O> + Send + 'static>(
        &self,
        thread: &TaskThread,
        name: &'static str,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        let _entered = thread.enter();
        self.run(name, task);
    }

    /// Starts watching the data directory, the discarded changes and the enrolment secret.
    fn start_file_watches(&self, channels: &Channels) {
        let data_dir = self.config.data_dir.clone();
        self.run_on(&self.threads.files, "volume", |stop| {
            volume_task::watch(data_dir.clone(), self.identity.clone(), stop)
        });
        let raft = self.cluster.raft().clone();
        let board = channels.conditions.clone();
        self.run_on(&self.threads.files, "discarded changes", |stop| async move {
            let mut view = raft.view();
            let loaded = async { view.wait_for(|view| view.loaded).await.is_ok() };
            if stop.run_until_cancelled(loaded).await == Some(true) {
                let state = raft.state().borrow().clone();
                if let Some(lost) = Discarded::compare_superseded(&state, data_dir.clone()) {
                    stop.run_until_cancelled(reinstate(&raft, &lost)).await;
                }
            }
            lvs_diagnostics::watch_discarded(data_dir, raft.state(), board, stop).await;
        });
        let raft = self.cluster.raft().clone();
        let board = channels.conditions.clone();
        let report = move |problem: Option<SecretProblem>| board.set("enrolment", problem);
        let watch = move |config: Arc<AgentConfig>, stop: CancellationToken| {
            let raft = raft.clone();
            let report = report.clone();
            async move {
                match &config.enrol {
                    Some(enrol) => {
                        stop.run_until_cancelled(watch_secret(&raft, enrol, report)).await;
                    }
                    None => report(None),
                }
                stop.cancelled().await;
            }
        };
        self.run("enrolment secret", |stop| {
            restart_on_change(self.loaded.clone(), |config| config.enrol.clone(), stop, watch)
        });
    }

    /// Starts event recording, notifications and VIP hooks.
    fn start_events(&self, channels: &Channels, machine: &Machine) {
        let config = &self.config;
        let raft = self.cluster.raft();
        let scripts = &self.scripts;
        let sources = EventSources {
            me: config.node.clone(),
            id: raft.id(),
            log: raft.take_events().expect("the event stream is taken only once"),
            raft: raft.view(),
            state: raft.state(),
            view: channels.view.1.clone(),
            ownership: channels.ownership.clone(),
            blockers: channels.blockers.clone(),
            drifts: channels.drifts.resubscribe(),
            report: channels.report.1.clone(),
        };
        self.run("events", |stop| event_log::run(sources, channels.events.clone(), stop));
        let notifications = Notifications {
            machine: machine.clone(),
            config: config.clone(),
            cluster_id: self.identity.cluster_id.clone(),
            raft: raft.clone(),
            scripts: scripts.clone(),
            handed_over: channels.handed_over.0.clone(),
            conditions: channels.all_conditions.1.clone(),
        };
        let tasks = self.tasks.clone();
        let notify = move |config, stop| {
            Notifications { config, ..notifications.clone() }.run(tasks.clone(), stop)
        };
        self.run("notifications", |stop| {
            restart_on_change(self.loaded.clone(), |config| config.notify.clone(), stop, notify)
        });
        let (pools_out, pools) = watch::channel(Arc::default());
        self.run("pool states", |stop| {
            let report = channels.report.1.clone();
            event_log::pools_task::run(
                self.loaded.clone(),
                raft.state(),
                raft.view(),
                report,
                pools_out,
                stop,
            )
        });
        let (claims_out, other_claims) = watch::channel(Default::default());
        self.run("claims", |stop| {
            let view = channels.view.1.clone();
            event_log::claims_task::run(config.node.clone(), view, claims_out, stop)
        });
        let record = channels.events.since(lvs_events::EventQuery::ALL);
        let sources = MoveSources {
            earlier_claims: lvs_events::earlier_claims(&config.node, &record),
            other_claims,
            ownership: channels.tenures.clone(),
            obstacles: channels.blockers.clone(),
            priorities: channels.priorities.1.clone(),
            state: raft.state(),
            withdrawn: channels.withdrawn.clone(),
            pools,
            about_to_stop: channels.about_to_stop.clone(),
            ending: channels.ending.clone(),
        };
        let scripts = scripts.clone();
        let directory = runtime_dir(config);
        let errors = channels.hook_errors.0.clone();
        let notifier =
            MoveNotifier { scripts, directory, errors, claims: channels.claims.0.clone() };
        self.run("vip hooks", |stop| {
            lvs_events::notify_moves(self.loaded.clone(), sources, notifier, stop)
        });
    }

    /// Starts the machine RPCs, handovers, relocation and the upkeep of connection sync.
    fn start_machine(&self, channels: &Channels, machine: Machine) {
        let raft = self.cluster.raft();
        let inbound = self.cluster.request_inbox().clone();
        let mover = channels.mover(machine.clone());
        self.run("machine rpc", |stop| {
            let mover = mover.clone();
            lvs_queries::run(
                machine.clone(),
                inbound,
                move |request| mover.clone().answer(request),
                stop,
            )
        });
        let handovers = channels.handovers.clone();
        let ownership = channels.ownership.clone();
        let withdrawn = channels.withdrawn.clone();
        self.run("handovers", |stop| {
            lvs_handover::run(
                handovers.clone(),
                ownership,
                withdrawn,
                channels.conditions.clone(),
                stop,
            )
        });
        self.run("preparing to stop", |stop| {
            lvs_handover::before_stop(
                handovers,
                channels.vips.resources.clone(),
                channels.about_to_stop.clone(),
                self.guard.clone(),
                stop,
            )
        });
        let resources = ResourcesTask {
            resources: channels.vips.resources.clone(),
            ownership: channels.tenures.clone(),
            scripts: self.scripts.clone(),
            errors: channels.hook_errors.0.clone(),
        };
        self.run("resources", |stop| resources.run(self.loaded.clone(), stop));
        self.run("sync relay", |stop| {
            lvs_handover::relay_sync(channels.handovers.clone(), channels.conditions.clone(), stop)
        });
        let relocation = Relocation { mover, raft: raft.clone() };
        self.run("relocation", |stop| relocation.run(stop));
        self.run("connection resync", |stop| {
            lvs_handover::resync(channels.handovers.clone(), stop)
        });
    }

    fn start_gossip(&self, channels: &Channels, generation: u64) {
        let settings = GossipSettings {
            node: self.config.node.clone(),
            id: self.identity.node_id,
            key: self.node_key.clone(),
            cluster_id: self.identity.cluster_id.clone(),
            listen: self.config.address,
            interval: self.identity.timing.gossip_interval(),
            generation,
            losses: channels.gossip_losses.clone(),
        };
        let (bulk_queues, sent) = BulkQueues::new(self.cluster.bulk_inbox());
        let inputs = GossipInputs {
            seeds: channels.seeds.1.clone(),
            peer_keys: channels.peer_keys.1.clone(),
            node_state: channels.node_state.1.clone(),
            target_indexes: channels.target_indexes.1.clone(),
        };
        let view = channels.view.0.clone();
        self.run_on(&self.threads.decisions, "gossip", |stop| {
            gossip::run(settings, inputs, view, bulk_queues, stop)
        });
        let raft = self.cluster.raft().clone();
        self.run_on(&self.threads.decisions, "bulk messages", |stop| {
            bulk_message_task::run(raft, sent, stop)
        });
    }

    /// Starts health checks, the local watchers and tracks.
    fn start_health(&self, channels: &Channels) {
        let config = &self.config;
        let raft = self.cluster.raft();
        let scripts = &self.scripts;
        let clock: Arc<dyn Clock> = Arc::new(BootClock);
        let loaded = self.loaded.clone();
        let found = channels.tracks.0.clone();
        let me = config.node.clone();
        let state = raft.state();
        let view = channels.view.1.clone();
        self.run_on(&self.threads.kernel, "tracks", |stop| {
            watch_tracks(loaded, scripts.clone(), ClusterContext { me, state, view }, found, stop)
        });
        let (path_prober, path_probes) = PathProber::new();
        self.run_on(&self.threads.decisions, "path probes", |stop| {
            path_probe::run(path_probes, stop)
        });
        channels.probe_stats.set_paused(config.http.is_none());
        let stats = channels.probe_stats.clone();
        let prober = NetworkProber::new(scripts.clone(), path_prober, stats);
        let inputs = channels.health.1.clone();
        let (own, found) = watch::channel(Arc::default());
        let served = ServedInputs {
            me: config.node.clone(),
            state: raft.state(),
            view: channels.view.1.clone(),
            reconciled: channels.report.1.clone(),
            found,
        };
        let results = channels.observations.0.clone();
        let evidence = channels.vip_probes.0.clone();
        self.run_on(&self.threads.decisions, "served clients", |stop| {
            lvs_diagnostics::run_served(served, results, evidence, stop)
        });
        self.run_on(&self.threads.decisions, "health", |stop| {
            lvs_health::run(prober, inputs, own, clock.clone(), stop)
        });
        let address = config.address.ip();
        let self_reports = &channels.self_reports.0;
        self.run_on(&self.threads.kernel, "listener watch", |stop| {
            watch_listeners(address, raft.state(), self_reports.clone(), clock.clone(), stop)
        });
        self.run_on(&self.threads.kernel, "process watch", |stop| {
            watch_processes(address, raft.state(), self_reports.clone(), clock.clone(), stop)
        });
        let machine =
            LocalNode { node: config.node.clone(), address, directory: runtime_dir(config) };
        let record = channels.events.clone();
        let record_event = move |event| record.add(event);
        self.run_on(&self.threads.kernel, "local overrides", |stop| {
            watch_overrides(machine, raft.state(), self_reports.clone(), record_event, clock, stop)
        });
    }

    fn start_monitors(&self, channels: &Channels, host: HostWatch) {
        self.run("host", |stop| host.run(self.loaded.clone(), stop));
        let inputs = MonitorInputs {
            config: self.loaded.clone(),
            state: self.cluster.raft().state(),
            view: channels.view.1.clone(),
            host: channels.host.clone(),
            reconciled: channels.report.1.clone(),
            tracks: channels.tracks.1.clone(),
        };
        let board = channels.conditions.clone();
        let penalties = channels.host_penalties.0.clone();
        self.run("monitors", |stop| run_monitors(inputs, board, penalties, stop));
    }

    fn start_vip_probes(&self, channels: &Channels) {
        let me = self.config.node.clone();
        let state = self.cluster.raft().state();
        let inputs = ProbeInputs {
            me,
            state,
            view: channels.view.1.clone(),
            host: channels.host.clone(),
            report: channels.vip_probes.0.clone(),
        };
        self.run("vip probes", |stop| {
            run_prober(inputs.clone(), channels.vip_prober.clone(), stop)
        });
        self.run("vip probe reaction", |stop| run_holder(inputs, channels.report.1.clone(), stop));
    }

    fn start_bgp(&self, channels: &Channels) {
        let inputs = BgpInputs {
            config: self.loaded.clone(),
            state: self.cluster.raft().state(),
            view: channels.view.1.clone(),
            mandates: channels.bgp_mandates.1.clone(),
            report: channels.bgp.reports(),
            host: channels.host.clone(),
        };
        let control = channels.bgp.clone();
        let conditions = channels.conditions.clone();
        self.run("bgp probes", |stop| {
            lvs_anycast::run_probes(inputs.clone(), control.clone(), stop)
        });
        self.run_on(&self.threads.kernel, "bgp", |stop| {
            lvs_anycast::run(inputs, control, conditions, stop)
        });
    }

    /// Starts the upkeep of addresses, keys and certificates.
    fn start_membership(&self, channels: &Channels) {
        let config = &self.config;
        let raft = self.cluster.raft();
        self.run("address update", |stop| {
            let raft = raft.clone();
            restart_on_change(
                self.loaded.clone(),
                |config| (config.zone.clone(), listed_members(config)),
                stop,
                move |config, stop| address_task::run(config, raft.clone(), stop),
            )
        });
        let timing = TimingTask {
            data_dir: config.data_dir.clone(),
            identity: self.identity.clone(),
            raft: raft.clone(),
            guard: self.guard.clone(),
            restart: self.restart.clone(),
        };
        self.run_on(&self.threads.files, "timing profile", |stop| timing.run(stop));
        self.run_on(&self.threads.decisions, "change deadlines", |stop| {
            deadline_task::run(raft.clone(), stop)
        });
        let board = channels.conditions.clone();
        self.run("server expiry", |stop| expiry::task::run(raft.clone(), board, stop));
        let view = channels.view.1.clone();
        self.run("removed servers", |stop| removed_servers_task::run(raft.clone(), view, stop));
        let view = channels.view.1.clone();
        self.run_on(&self.threads.files, "rotation", |stop| {
            rotation_task::run(config.clone(), self.key_files.clone(), raft.clone(), view, stop)
        });
        let renewal = Renewal {
            config: config.clone(),
            member: self.cluster.clone(),
            credentials: self.credentials.clone(),
            key_inventory: channels.key_inventory.0.clone(),
            renewal_errors: channels.renewal_errors.0.clone(),
            key_files: self.key_files.clone(),
            poll_now: self.renew_now.clone(),
        };
        self.run_on(&self.threads.files, "certificate renewal", |stop| {
            restart_on_change(
                self.loaded.clone(),
                |config| (config.tls.clone(), config.roles.clone()),
                stop,
                move |config, stop| Renewal { config, ..renewal.clone() }.run(stop),
            )
        });
    }

    /// Starts the tasks that derive the other tasks' inputs.
    fn start_dispatch(&self, channels: &Channels, observers: SharedObservers) {
        let config = &self.config;
        let raft = self.cluster.raft();
        let peers = PeersTask {
            config: self.loaded.clone(),
            state: raft.state(),
            view: channels.view.1.clone(),
            raft_view: raft.view(),
            guard: self.guard.clone(),
            peer_keys: channels.peer_keys.0.clone(),
            seeds: channels.seeds.0.clone(),
            live: self.live.clone(),
        };
        self.run_on(&self.threads.decisions, "peers", |stop| peers.run(stop));

        let restrictions = Restriction::find();
        let problems = restrictions.iter().filter_map(|one| one.problem(&config.roles));
        channels.conditions.set("restrictions", problems);
        let inputs = DirectorInputs {
            config: self.loaded.clone(),
            planned_until: channels.vips.planned_until.subscribe(),
            host: channels.host.clone(),
            host_penalties: channels.host_penalties.1.clone(),
            restrictions,
            state: raft.state(),
            raft: raft.view(),
            replica: channels.replica.1.clone(),
            view: channels.view.1.clone(),
            observations: channels.observations.1.clone(),
            report: channels.report.1.clone(),
            ownership: channels.ownership.clone(),
            blockers: channels.blockers.clone(),
            tracks: channels.tracks.1.clone(),
            units: channels.vips.resources.states.subscribe(),
            sync: channels.handovers.progress.subscribe(),
            vip_probes: channels.vip_probes.1.clone(),
            bgp: channels.bgp.reports(),
        };
        let outputs = DirectorOutputs {
            conditions: channels.conditions.clone(),
            reconcile: channels.reconcile.0.clone(),
            vip_report: channels.vip_report.0.clone(),
            bgp_mandates: channels.bgp_mandates.0.clone(),
            yielding: channels.vips.resources.yielding.clone(),
            priorities: channels.priorities.0.clone(),
            primaries: channels.primaries.clone(),
        };
        let timing = self.identity.timing;
        let guard = self.guard.clone();
        let director =
            DirectorTask::new(config.clone(), timing, inputs, outputs, guard, observers.clone());
        self.run_on(&self.threads.decisions, "director", |stop| director.run(stop));

        let inputs = ChecksInputs {
            state: raft.state(),
            raft: raft.view(),
            replica: channels.replica.1.clone(),
            view: channels.view.1.clone(),
            observations: channels.observations.1.clone(),
        };
        let outputs = ChecksOutputs {
            health: channels.health.0.clone(),
            target_indexes: channels.target_indexes.0.clone(),
            results: channels.check_results.0.clone(),
        };
        let checks = ChecksTask::new(config.node.clone(), inputs, outputs, observers);
        self.run_on(&self.threads.decisions, "checks", |stop| checks.run(stop));

        let refusals = RefusalsTask {
            config: self.loaded.clone(),
            pools: channels.reconcile.1.clone(),
            view: channels.view.1.clone(),
            withdrawn: channels.withdrawn.clone(),
        };
        self.run_on(&self.threads.kernel, "refusals", |stop| refusals.run(stop));
    }

    /// Starts the task that assembles this node's gossip, and the probes of its neighbours.
    fn start_node_state(&self, channels: &Channels) {
        let config = &self.config;
        let raft = self.cluster.raft();
        let me = config.node.clone();
        let state = raft.state();
        let view = channels.view.1.clone();
        let neighbours = NeighbourInputs { me, state, view, guard: self.guard.clone() };
        let task = NodeStateTask {
            config: self.loaded.clone(),
            node_info: self.node_info.clone(),
            state: raft.state(),
            units: channels.vips.resources.states.subscribe(),
            vip_report: channels.vip_report.1.clone(),
            check_results: channels.check_results.1.clone(),
            self_reports: channels.self_reports.1.clone(),
            host: channels.host.clone(),
            silent_interfaces: channels.silent_interfaces.clone(),
            neighbours: lvs_diagnostics::start_neighbours(&self.tasks, neighbours, &self.shutdown),
            moved_off: channels.vips.moved_off.subscribe(),
            claims: channels.claims.1.clone(),
            key_inventory: channels.key_inventory.1.clone(),
            replica: channels.replica.1.clone(),
            vip_probes: channels.vip_probes.1.clone(),
            bgp: channels.bgp.reports(),
            tracks: channels.tracks.1.clone(),
            conditions: channels.conditions.subscribe(),
            withdrawn: channels.withdrawn.clone(),
        };
        self.run_on(&self.threads.decisions, "node state", |stop| {
            task.run(channels.node_state.0.clone(), stop)
        });
    }
}

/// The runtime directory, for files that do not survive a reboot.
fn runtime_dir(config: &AgentConfig) -> PathBuf {
    config.socket.parent().map_or_else(PathBuf::new, Path::to_owned)
}
