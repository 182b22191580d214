//! The simulated cluster: its members, servers and replicated state.

use super::{
    Millis, RunStats, VerdictRules, Violation, ViolationReport,
    environment::{Environment, Server, Servers},
    gossip::{Gossip, GossipView},
    history::VerdictHistory,
    leadership::Leadership,
    member::Member,
};
use crate::sim::rng::SimRng;
use lvs_config::cluster;
use lvs_model::{
    NodeName, PublicKey, Role, Roles,
    state::{ClusterState, Command, Joining, RuleSet, Target},
    verdict::{
        DynamicWeights, HealthState, ObserverPool, ObserverReports, TargetObservers,
        dynamic_weights, observers_of_targets,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

/// The start time, offset so that earlier times can be computed.
const START: Millis = 1_000_000;

pub struct Cluster {
    pub(super) rules: VerdictRules,
    /// Members only crash, restart or are partitioned, and never lie. Enables the pool invariant.
    pub(super) crashes_only: bool,
    pub(super) env: Environment,
    pub(super) members: Vec<Member>,
    pub(super) gossip: Gossip,
    pub(super) state: Arc<ClusterState>,
    /// The address at which each target is probed.
    pub(super) endpoints: BTreeMap<Target, SocketAddr>,
    pub(super) port: u16,
    pub(super) witnesses: u8,
    pub(super) leadership: Leadership,
    pub(super) history: VerdictHistory,
    /// A flapping server: its address, next flip, period and end time.
    pub(super) flapping: Option<(SocketAddr, Millis, Millis, Millis)>,
    pub(super) violated: Option<ViolationReport>,
    pub(super) stats: RunStats,
}

impl Cluster {
    /// Two or three directors and some real servers as members. All start honest and healthy.
    pub fn new(seed: u64, rules: VerdictRules) -> Self {
        let mut rng = SimRng::new(seed);
        let members = (rng.between(2, 3), rng.between(3, 5));
        Self::with_members(rng, members, rules, false)
    }

    /// Two or three directors and up to three other members, any number of which may crash.
    pub fn crashing(seed: u64, rules: VerdictRules) -> Self {
        let mut rng = SimRng::new(seed);
        let members = (rng.between(2, 3), rng.pick(&[0, 0, 1, 3]).unwrap_or(0));
        Self::with_members(rng, members, rules, true)
    }

    fn with_members(
        rng: SimRng,
        (directors, others): (u64, u64),
        rules: VerdictRules,
        crashes_only: bool,
    ) -> Self {
        let nodes: Vec<Command> = (1..=directors)
            .map(|n| joined("d", n, Role::Director))
            .chain((1..=others).map(|n| joined("r", n, Role::RealServer)))
            .collect();
        let mut state = ClusterState::default();
        for node in &nodes {
            state.apply(node).expect("names and addresses are unique");
        }
        let env = Environment { now: START, rng, servers: Servers::new(), states: Vec::new() };
        let mut cluster = Self {
            rules,
            crashes_only,
            env,
            members: Vec::new(),
            gossip: Gossip::new(),
            state: Arc::new(state),
            endpoints: BTreeMap::new(),
            port: 80,
            witnesses: 0,
            leadership: Leadership::new(START),
            history: VerdictHistory::default(),
            flapping: None,
            violated: None,
            stats: RunStats::default(),
        };
        cluster.apply_rules();
        let names: Vec<NodeName> = cluster.state.nodes.keys().cloned().collect();
        cluster.members =
            names.into_iter().map(|name| Member::new(name, &mut cluster.env)).collect();
        cluster
    }

    /// Applies the configuration for the current port and witness count.
    pub(super) fn apply_rules(&mut self) {
        let now = self.env.now;
        let rules = rule_set(self.port, self.witnesses, &self.state);
        let state = Arc::make_mut(&mut self.state);
        state
            .apply(&Command::Apply { base_revision: None, rules: rules.into() })
            .expect("no VIP is a node's address");
        let targets = self.state.rules.checked_targets();
        let endpoints: BTreeMap<Target, SocketAddr> =
            targets.map(|(target, service, server)| (target, service.endpoint(server))).collect();
        for (target, address) in &endpoints {
            self.env.servers.entry(*address).or_insert_with(Server::new);
            if self.endpoints.get(target) != Some(address) {
                self.history.forget(target);
            }
        }
        self.endpoints = endpoints;
        self.env.states.push((now, self.state.clone()));
    }

    /// Flips a server between up and down.
    pub(super) fn flip_server(&mut self, address: SocketAddr) {
        let now = self.env.now;
        if let Some(server) = self.env.servers.get_mut(&address) {
            server.set_up(!server.is_up, now);
        }
    }

    pub(super) fn member(&self, name: &NodeName) -> Option<&Member> {
        self.members.iter().find(|member| member.name == *name)
    }

    pub(super) fn server(&self, target: &Target) -> Option<&Server> {
        self.env.servers.get(self.endpoints.get(target)?)
    }

    pub(super) fn observers(&self, reports: &ObserverReports<'_>) -> TargetObservers {
        let witnesses = ObserverPool::from_reports(&self.state, reports);
        let known = self.leadership.known.get(&self.state, &witnesses);
        known.map_or_else(
            || observers_of_targets(&self.state, &witnesses),
            |known| TargetObservers::clone(&known),
        )
    }

    /// The weights that a director would compute from the leader's gossip view.
    pub(super) fn weights(&self, gossip: &GossipView) -> DynamicWeights {
        let reports = gossip.reports(self.env.now);
        let mut observers = self.observers(&reports);
        if !self.rules.observers_only {
            observers
                .values_mut()
                .for_each(|chosen| chosen.names.extend(self.state.nodes.keys().cloned()));
        }
        if !self.rules.median {
            for (target, chosen) in &mut observers {
                let finds_up = |observer: &&NodeName| {
                    let report = reports.get(*observer).filter(|report| report.live);
                    let observation = report.and_then(|report| report.observations.get(target));
                    observation.is_some_and(|observation| observation.state == HealthState::Up)
                };
                let one: BTreeSet<NodeName> =
                    chosen.names.iter().find(finds_up).cloned().into_iter().collect();
                chosen.names = one.into();
            }
        }
        dynamic_weights(&self.state, &reports, &observers)
    }

    pub(super) fn report_violation(&mut self, what: Violation, target: &Target) {
        let behaves = |(observer, _): (&NodeName, &Millis)| {
            let member = self.member(observer);
            format!("{observer} {:?}", member.map(|member| (member.behaviour, member.is_up())))
        };
        let observers =
            self.leadership.observers.get(target).into_iter().flatten().map(behaves).collect();
        let after = self.env.now - START;
        self.violated.get_or_insert(ViolationReport {
            kind: what,
            target: target.clone(),
            after,
            observers,
        });
    }
}

fn joined(kind: &str, number: u64, role: Role) -> Command {
    let first = if role == Role::Director { 10 } else { 20 };
    let last = first + number as u8;
    Command::NodeJoined(Joining {
        name: format!("{kind}{number}").parse().expect("valid name"),
        roles: Roles::new([role]).expect("not empty"),
        addr: SocketAddr::from(([10, 0, 0, last], 7400)),
        zone: None,
        key: PublicKey([last; 32]),
        keeps_id: false,
        token: None,
    })
}

/// Two services: `web` with the default floor, and `app` with a sorry server. `x1` is agentless.
fn rule_set(port: u16, witnesses: u8, state: &ClusterState) -> RuleSet {
    let server = |(name, last): (&str, u8)| {
        let agentless = state.node_at([10, 0, 0, last].into()).is_none();
        format!(
            "[[service.server]]\nname = \"{name}\"\naddress = \"10.0.0.{last}\"\nagentless = \
             {agentless}\n"
        )
    };
    let service = |name: &str, port: u16, check: &str, servers: &[(&str, u8)]| {
        let servers: String = servers.iter().copied().map(server).collect();
        format!(
            "[[service]]\nname = \"{name}\"\nvip = \"front\"\nport = {port}\n[service.check]\n\
             {check}\nwitnesses = {witnesses}\n{servers}"
        )
    };
    let text = [
        "[[vip]]\nname = \"front\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n"
            .to_owned(),
        service("web", port, "type = \"tcp\"", &[("r1", 21), ("r2", 22), ("x1", 31)]),
        service(
            "app",
            port + 1_000,
            "type = \"file\"\npath = \"/run/weight/{server}\"",
            &[("r2", 22), ("r3", 23)],
        ),
        "[service.sorry_server]\naddress = \"10.0.0.99\"\n".to_owned(),
    ];
    cluster::parse("the simulated rules", &text.concat()).expect("valid cluster file")
}
