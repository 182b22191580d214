//! Starts a member's tasks and connects their channels.

use crate::event_log;
use super::{
    fan_out_task::{FanOut, Sinks, Sources, Told},
    fitness::OwnFitness,
    handover,
    machine_task::{self, Machine},
    mark_task, network_task,
    notify_task::Notifications,
    observers_task::SharedObservers,
    parcel_task,
    refill_task::Refill,
    relocation_task::Relocation,
    replica_task::ReplicaWatch,
    running::{ReconcileTask, Running},
    stall_task, sync_flow_task, table_load_task, verdict_task,
    wires::Wires,
};
use lvs_base::{clock::{BootClock, Clock}, tasks::{TaskEnd, Tasks}};
use lvs_model::{config::AgentConfig, NodeName, Role};
use lvs_events::{MoveSources, MoveTeller};
use crate::{event_log::EventSources, neighbours::{self, NeighbourInputs}, vip_probe::{ProbeInputs, run_holder, run_prober}};
use lvs_cluster::{gossip::{self, Facts, GossipInputs, GossipSettings}, members::{ClusterMember, NodeIdentity, address_task, expiry_task, renewal_task::Renewal, rotation_task}};
use lvs_vip::guard::GuardHandle;
use lvs_health::{io::{prober::NetworkProber, script::ScriptRunner}, own_orders_task::{self, OwnMachine}, own_processes_task, own_services_task, track_task, path_probe::{self, Asker}};
use lvs_dataplane::{kernel::io::Linux, reconcile::{self, Owned, ReconcileNews}};
use lvs_transport::{node_key::NodeKey, parcel::Mailbox, tls::Credentials};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{
    sync::{Mutex, Notify, mpsc, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// The resources from which a member's tasks are built.
pub struct Parts {
    pub config: Arc<AgentConfig>,
    pub identity: NodeIdentity,
    pub cluster: ClusterMember,
    pub facts: Facts,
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
    pub tasks: Tasks,
    pub shutdown: CancellationToken,
}

impl Parts {
    /// Starts every task. Channel ends that no task has taken are closed on return.
    pub fn start(self, wires: Wires, generation: u64) -> Running {
        let observers = SharedObservers::default();
        let machine = wires.machine(&self.config, self.cluster.raft());
        self.start_events(&wires, &machine);
        self.start_machine(&wires, machine);
        self.start_gossip(&wires, generation);
        self.start_health(&wires);
        self.start_vip_probes(&wires);
        self.start_membership(&wires);
        let (raft, view) = (self.cluster.raft(), &wires.view.1);
        self.run("verdicts", |stop| verdict_task::run(raft.clone(), view.clone(), observers.clone(), stop));
        // The task sends one log and ends.
        let (replace, replacements) = mpsc::channel(1);
        let replica = ReplicaWatch { raft: raft.clone(), view: view.clone(), replica: wires.replica.0.clone(), replace };
        self.run("replica", |stop| replica.run(stop));
        self.start_fan_out(&wires, observers);
        let Self {
            config, identity, cluster, key_files, renew_now, data_plane, owned, guard, withdrawn, tasks, shutdown, ..
        } = self;
        let (stop, report) = (shutdown.child_token(), wires.report.0);
        let news = ReconcileNews::new(wires.reconcile.1, cluster.raft().first_state())
            .with_transits(wires.handovers.in_transit.subscribe());
        let reconcile = reconcile::run(data_plane, owned, news, report.clone(), BootClock, stop.clone());
        // A withdrawn node does not program the kernel.
        let running = (!*withdrawn.borrow()).then(|| tasks.spawn("reconcile", &stop, reconcile));
        let (view, kernel, ending) = (wires.view.1, ReconcileTask { running, stop, report }, wires.ending);
        Running {
            config,
            identity,
            cluster,
            view,
            kernel,
            withdrawn,
            tasks,
            guard,
            key_files,
            renew_now,
            replacements,
            handovers: wires.handovers,
            ending,
            shutdown,
        }
    }

    /// Spawns one task, passing it a cancellation token.
    fn run<O: TaskEnd, F: Future<Output = O> + Send + 'static>(
        &self,
        name: &'static str,
        task: impl FnOnce(CancellationToken) -> F,
    ) {
        self.tasks.spawn(name, &self.shutdown, task(self.shutdown.child_token()));
    }

    /// Starts event recording, notifications and VIP hooks.
    fn start_events(&self, wires: &Wires, machine: &Machine) {
        let (config, raft, scripts) = (&self.config, self.cluster.raft(), &self.scripts);
        let sources = EventSources {
            me: config.node.clone(),
            id: raft.id(),
            log: raft.take_events().expect("the event stream is taken only once"),
            state: raft.state(),
            raft: raft.view(),
            view: wires.view.1.clone(),
            ownership: wires.ownership.clone(),
            drifts: wires.drifts.resubscribe(),
            report: wires.report.1.clone(),
        };
        self.run("events", |stop| event_log::run(sources, wires.events.clone(), stop));
        let notifications = Notifications {
            machine: machine.clone(),
            config: config.clone(),
            cluster_id: self.identity.cluster_id.clone(),
            raft: raft.clone(),
            scripts: scripts.clone(),
            handed_over: wires.handed_over.0.clone(),
            conditions: wires.all_conditions.1.clone(),
        };
        self.run("notifications", |stop| notifications.run(self.tasks.clone(), stop));
        let targets = if config.roles.has(Role::Director) { config.moves.clone() } else { Vec::new() };
        let sources = MoveSources {
            ownership: wires.ownership.clone(),
            obstacles: wires.refused.clone(),
            state: raft.state(),
            withdrawn: wires.withdrawn.clone(),
            ending: wires.ending.clone(),
        };
        let (scripts, directory, troubles) = (scripts.clone(), beside_socket(config), wires.unmoved.0.clone());
        let teller = MoveTeller { scripts, directory, troubles };
        self.run("vip hooks", |stop| lvs_events::tell_moves(targets, sources, teller, stop));
    }

    /// Starts the machine RPCs, handovers, relocation and the director's monitors.
    fn start_machine(&self, wires: &Wires, machine: Machine) {
        let raft = self.cluster.raft();
        let visits = self.cluster.visits().clone();
        self.run("machine rpc", |stop| machine_task::run(machine.clone(), visits, stop));
        let (handovers, ownership, withdrawn) = (wires.handovers.clone(), wires.ownership.clone(), wires.withdrawn.clone());
        self.run("handovers", |stop| handover::run(handovers.clone(), ownership, withdrawn, wires.conditions.clone(), stop));
        self.run("preparing to stop", |stop| {
            handover::before_stop(handovers, wires.about_to_stop.clone(), self.guard.clone(), stop)
        });
        self.run("sync flow", |stop| sync_flow_task::run(machine.clone(), stop));
        self.run("stalled connections", |stop| stall_task::run(machine.clone(), stop));
        self.run("mark rules", |stop| mark_task::run(machine.clone(), stop));
        let relocation = Relocation { machine: machine.clone(), raft: raft.clone() };
        self.run("relocation", |stop| relocation.run(stop));
        let (report, refilled) = (wires.report.1.clone(), wires.refilled.0.clone());
        let refill = Refill { machine, raft: raft.clone(), report, refilled };
        self.run("connection resync", |stop| refill.run(stop));
    }

    fn start_gossip(&self, wires: &Wires, generation: u64) {
        let settings = GossipSettings {
            node: self.config.node.clone(),
            id: self.identity.node_id,
            key: self.node_key.clone(),
            cluster_id: self.identity.cluster_id.clone(),
            listen: self.config.address,
            interval: self.identity.timing.gossip_interval(),
            generation,
        };
        let (mailbox, sent) = Mailbox::new(self.cluster.parcels());
        let inputs = GossipInputs {
            seeds: wires.seeds.1.clone(),
            speakers: wires.speakers.1.clone(),
            word: wires.word.1.clone(),
            numberings: wires.numberings.1.clone(),
        };
        let view = wires.view.0.clone();
        self.run("gossip", |stop| gossip::run(settings, inputs, view, mailbox, stop));
        let raft = self.cluster.raft().clone();
        self.run("parcels", |stop| parcel_task::run(raft, sent, stop));
    }

    /// Starts health checks, the local watchers and tracks.
    fn start_health(&self, wires: &Wires) {
        let (config, raft, scripts) = (&self.config, self.cluster.raft(), &self.scripts);
        let clock: Arc<dyn Clock> = Arc::new(BootClock);
        let (tracks, found) = (Arc::new(config.tracks.clone()), wires.tracks.0.clone());
        self.run("tracks", |stop| track_task::run(tracks, scripts.clone(), found, stop));
        let (asker, questions) = Asker::new();
        self.run("path probes", |stop| path_probe::task::run(questions, stop));
        let prober = NetworkProber { scripts: scripts.clone(), asker };
        let (inputs, own, runs_late) = (wires.health.1.clone(), wires.own.0.clone(), wires.runs_late.0.clone());
        self.run("health", |stop| lvs_health::run(prober, inputs, own, runs_late, clock.clone(), stop));
        let (address, said) = (config.address.ip(), &wires.own_services.0);
        self.run("listener watch", |stop| own_services_task::run(address, raft.state(), said.clone(), clock.clone(), stop));
        self.run("process watch", |stop| own_processes_task::run(address, raft.state(), said.clone(), clock.clone(), stop));
        let machine = OwnMachine { node: config.node.clone(), address, directory: beside_socket(config) };
        let record = wires.events.clone();
        let tell = move |event| record.add(event);
        self.run("local overrides", |stop| own_orders_task::run(machine, raft.state(), said.clone(), tell, clock, stop));
    }

    fn start_vip_probes(&self, wires: &Wires) {
        let (me, state) = (self.config.node.clone(), self.cluster.raft().state());
        let inputs = ProbeInputs { me, state, view: wires.view.1.clone(), report: wires.vip_probes.0.clone() };
        self.run("vip probes", |stop| run_prober(inputs.clone(), wires.vip_prober.clone(), stop));
        self.run("vip probe reaction", |stop| run_holder(inputs, wires.report.1.clone(), stop));
    }

    /// Starts the upkeep of addresses, keys and certificates.
    fn start_membership(&self, wires: &Wires) {
        let (config, raft) = (&self.config, self.cluster.raft());
        self.run("address update", |stop| address_task::run(config.clone(), raft.clone(), stop));
        self.run("server expiry", |stop| expiry_task::run(raft.clone(), stop));
        let view = wires.view.1.clone();
        self.run("rotation", |stop| rotation_task::run(config.node.clone(), raft.clone(), view, stop));
        let renewal = Renewal {
            config: config.clone(),
            member: self.cluster.clone(),
            credentials: self.credentials.clone(),
            holds: wires.holds.0.clone(),
            troubles: wires.troubles.0.clone(),
            key_files: self.key_files.clone(),
            look_now: self.renew_now.clone(),
        };
        self.run("certificate renewal", |stop| renewal.run(stop));
    }

    /// Starts the fan-out, and the network and neighbour tasks that feed only it.
    fn start_fan_out(&self, wires: &Wires, observers: SharedObservers) {
        let (config, raft) = (&self.config, self.cluster.raft());
        let (me, state, view) = (config.node.clone(), raft.state(), wires.view.1.clone());
        let neighbours = NeighbourInputs { me, state, view, guard: self.guard.clone() };
        table_load_task::start(&self.tasks, wires.conditions.clone(), &self.shutdown);
        let sources = Sources {
            state: raft.state(),
            raft: raft.view(),
            view: wires.view.1.clone(),
            own: wires.own.1.clone(),
            own_services: wires.own_services.1.clone(),
            runs_late: wires.runs_late.1.clone(),
            ownership: wires.ownership.clone(),
            refused: wires.refused.clone(),
            withdrawn: wires.withdrawn.clone(),
            network: network_task::start(&self.tasks, config.clone(), &self.shutdown),
            neighbours: neighbours::start(&self.tasks, neighbours, &self.shutdown),
            report: wires.report.1.clone(),
            tracks: wires.tracks.1.clone(),
            refilled: wires.refilled.1.clone(),
            moved_off: wires.vips.moved_off.subscribe(),
            holds: wires.holds.1.clone(),
            replica: wires.replica.1.clone(),
            vip_probes: wires.vip_probes.1.clone(),
            conditions: wires.conditions.subscribe(),
        };
        let sinks = Sinks {
            live: self.live.clone(),
            seeds: wires.seeds.0.clone(),
            speakers: wires.speakers.0.clone(),
            word: wires.word.0.clone(),
            numberings: wires.numberings.0.clone(),
            health: wires.health.0.clone(),
            reconcile: wires.reconcile.0.clone(),
            guard: self.guard.clone(),
        };
        let fan_out = FanOut {
            config: config.clone(),
            facts: self.facts.clone(),
            sources,
            sinks,
            told: Told::default(),
            uninformed_since: None,
            observers,
            assigned: Default::default(),
            leaderless: Default::default(),
            first_round: Default::default(),
            path_grace: Default::default(),
            fitness: OwnFitness::new(self.identity.timing, BootClock.now()),
            vote: Default::default(),
            numberings: Default::default(),
            kept: None,
            rests_until: Instant::now(),
        };
        self.run("fan-out", |stop| fan_out.run(stop));
    }
}

/// The runtime directory, for files that do not survive a reboot.
fn beside_socket(config: &AgentConfig) -> PathBuf {
    config.socket.parent().map_or_else(PathBuf::new, Path::to_owned)
}
