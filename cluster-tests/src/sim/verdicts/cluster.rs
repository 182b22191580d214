//! The simulated cluster and its main loop.

use super::{
    Millis, RunStats, VerdictRules, ViolationReport,
    environment::{Environment, Server, Servers},
    gossip::{Arrival, Gossip, Message},
    history::VerdictHistory,
    leadership::Leadership,
    member::Member,
};
use crate::sim::rng::SimRng;
use lvs_model::{
    NodeName, PublicKey, Role, Roles,
    config::cluster,
    state::{ClusterState, Command, Joining, RuleSet, Target},
};
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

const STEP: Millis = 10;
/// The start time, offset so that earlier times can be computed.
pub(super) const START: Millis = 1_000_000;
/// The interval between invariant checks.
const CHECK_INTERVAL: Millis = 100;
/// The pools are computed at this interval.
const POOLS_EVERY: Millis = 500;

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

    /// Injects and heals faults for `duration`.
    ///
    /// # Errors
    /// The first violation.
    pub fn run(&mut self, duration: Millis) -> Result<RunStats, ViolationReport> {
        let end = self.env.now + duration;
        let pause = self.env.rng.pick(&[1_000, 4_000, 15_000]).unwrap_or(4_000);
        let mut next_fault = self.env.now + 2_000;
        while self.env.now < end {
            self.step();
            if let Some(violated) = self.violated.take() {
                return Err(violated);
            }
            if self.env.now >= next_fault {
                self.inject_fault();
                next_fault = self.env.now + 1 + self.env.rng.below(2 * pause);
            }
        }
        Ok(self.stats)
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

    fn step(&mut self) {
        self.env.now += STEP;
        self.stats.steps += 1;
        let now = self.env.now;
        if let Some((server, next, every, until)) =
            self.flapping.filter(|(_, next, ..)| *next <= now)
        {
            self.flip_server(server);
            self.flapping = (now < until).then_some((server, next + every, every, until));
        }
        for Arrival { to, from, message: word } in self.gossip.arrived(now) {
            let member = &mut self.members[to];
            if let Some(agent) = member.agent.as_mut().filter(|_| !member.is_cut_off) {
                agent.receive(&from, Message { received_at: now, ..word });
            }
        }
        for from in 0..self.members.len() {
            let update = self.members[from].step(&mut self.env);
            if let Some(word) = update.filter(|_| !self.members[from].is_cut_off) {
                self.broadcast(from, &word);
            }
        }
        self.lead();
        if now.is_multiple_of(CHECK_INTERVAL) {
            self.check();
        }
        if self.crashes_only && now.is_multiple_of(POOLS_EVERY) {
            self.check_pools();
        }
    }

    fn broadcast(&mut self, from: usize, word: &Message) {
        let name = &self.members[from].name;
        for to in (0..self.members.len()).filter(|to| *to != from) {
            let sent = Arrival { to, from: name.clone(), message: word.clone() };
            self.gossip.send(sent, self.env.now, &mut self.env.rng);
        }
    }

    /// Flips a server between up and down.
    pub(super) fn flip_server(&mut self, address: SocketAddr) {
        let now = self.env.now;
        if let Some(server) = self.env.servers.get_mut(&address) {
            server.set_up(!server.is_up, now);
        }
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
