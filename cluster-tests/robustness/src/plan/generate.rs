//! Makes a plan from a seed.

use super::{
    dice::Dice,
    topology::{Host, REAL_SERVER, Topology},
};
use clap::ValueEnum;

/// Seconds between overlapping steps: within a commit, a lease, an election or a health check.
const PAUSES: &str = "0 0.005 0.02 0.02 0.05 0.1 0.1 0.3 0.3 0.5 1 2";

/// The ways to hold a group that is not anycast.
const MODES: &str = "lease lease lease release vrrp vrrp";

/// The program behind a floating address fails on one node, and then on both.
const TRACK_OUTAGE: [&str; 5] =
    ["0 crash-web d1", "0 judge 8", "0 crash-web d2", "0 judge 2", "0 heal"];

/// Steps that belong together. The first does something, and any others end or follow it.
type Steps = Vec<String>;

macro_rules! steps {
    ($($text:literal),+) => { vec![$(format!($text)),+] };
}

mod files;
mod noise;

pub use noise::generate_noise;

/// Returns the text of a plan. Each round ends with `heal`. Extra rounds have passing faults of
/// servers, interrupted work, reloads, absent nodes, and starved, crashed and wiped directors. A
/// pair from files begins and ends with work on its files and disks.
pub fn generate(seed: u64, rounds: usize, is_pair: bool) -> String {
    let mut generator = Generator::new(seed, is_pair);
    let mut lines = vec![format!("# seed {seed}"), generator.setup(seed)];
    let has_files = generator.topology.has_files();
    if has_files {
        lines.extend(generator.work_with_kept_data());
    }
    for _ in 0..rounds {
        match generator.dice.below(20) {
            0 => lines.extend(["0 heal".into(), generator.recovery()]),
            1..7 => lines.extend(generator.planned_work()),
            _ => lines.extend(generator.burst()),
        }
        lines.push("0 heal".into());
    }
    let dismantle = generator.dice.chance(35).then(|| "0 dismantle".into());
    lines.extend(generator.interrupted_work());
    lines.push("0 heal".into());
    lines.extend(generator.passing_faults());
    lines.push("0 steady".into());
    lines.extend(generator.topology.nodes().iter().map(|node| format!("0 reload {node}")));
    lines.push("0 finish".into());
    lines.extend(generator.absences());
    lines.push("3 heal".into());
    lines.extend(generator.starvation(seed));
    lines.extend(["0 apply sync=false", "0 steady", "0 crash", "0 heal"].map(str::to_owned));
    if generator.topology == Topology::Floating {
        lines.extend(TRACK_OUTAGE.map(str::to_owned));
    }
    lines.extend(if has_files { generator.work_with_lost_data() } else { generator.wipe() });
    lines.extend(dismantle);
    lines.join("\n") + "\n"
}

/// A key of the configuration, with the values that suit the topology.
#[derive(Clone)]
struct Key {
    name: String,
    values: &'static str,
    /// True if clients must not notice a change.
    is_seamless: bool,
}

struct Generator {
    dice: Dice,
    topology: Topology,
    topology_name: &'static str,
    is_mixed: bool,
    /// Milliseconds of delay on the directors' links.
    delay: usize,
    /// The groups that commands name, weighted by whether they exist at first.
    groups: &'static str,
    /// Settings that never change, because they determine a VIP's address or port.
    fixed: Vec<String>,
    keys: Vec<Key>,
}

impl Generator {
    fn new(seed: u64, is_pair: bool) -> Self {
        let mut dice = Dice::new(seed);
        // Every agent costs CPU time, so small clusters are more likely.
        let topology_name =
            dice.word("full mixed mixed witness witness witness pair pair trio trio three local");
        let topology_name = if is_pair { "pair" } else { topology_name };
        if topology_name == "pair" && seed.is_multiple_of(2) {
            return Self::with_files(dice);
        }
        let modes = if is_pair { "lease release vrrp vrrp vrrp" } else { MODES };
        let topology = Topology::from_str(topology_name, false).expect("a listed topology");
        let mut fixed = vec![format!("aux.port={}", dice.word("7 80"))];
        let mut keys = Vec::new();
        let mut key = |name, values, is_seamless| keys.push(Key { name, values, is_seamless });
        key("sync".into(), "false true", true);
        key("aux.on".into(), "false false true", false);
        for group in ["web", "aux"] {
            let ipv6 = dice.chance(25);
            let anycast = dice.chance(20);
            fixed.extend(ipv6.then(|| format!("{group}.ipv6=true")));
            fixed.extend(anycast.then(|| format!("{group}.mode=anycast")));
            if !anycast {
                key(format!("{group}.mode"), modes, false);
                key(format!("{group}.prefer"), "none none d1 d2", true);
                key(format!("{group}.scheduler"), "rr wrr wlc", true);
            }
            // Linux 6.1 in the lab has no GRE or GUE over IPv6.
            let methods = match (topology.has_agentless_servers(), anycast, ipv6) {
                (true, _, _) => "dr dr snat",
                (false, true, _) => "dr ipip snat",
                (false, false, true) => "dr nat snat ipip",
                (false, false, false) => "dr dr nat nat nat snat ipip gre gue",
            };
            key(format!("{group}.forward"), methods, false);
            key(format!("{group}.extra"), "none none inhibit drain no-floor", true);
            key(format!("{group}.persistent"), "false false true", !anycast);
            if !topology.has_agentless_servers() && !ipv6 {
                key(format!("{group}.pool"), "false true", true);
            }
        }
        let is_mixed = dice.chance(15);
        Self { dice, topology, topology_name, is_mixed, delay: 0, groups: "web", fixed, keys }
    }

    fn setup(&mut self, seed: u64) -> String {
        let mut words = vec![format!("setup {} --stagger={seed}", self.topology_name)];
        self.delay = self.dice.pick(&[0, 1, 3]);
        words.push(format!("--delay={}", self.delay));
        if self.is_mixed {
            let first = self.dice.pick(&self.topology.nodes());
            let mut old = self.topology.nodes();
            old.retain(|&node| node == first || self.dice.chance(40));
            let old: Vec<&str> = old.into_iter().map(Host::name).collect();
            words.push(format!("--old={}", old.join(",")));
        }
        words.extend(self.fixed.clone());
        for Key { name, values, .. } in &self.keys {
            words.push(format!("{name}={}", self.dice.word(values)));
        }
        let has_aux = words.iter().any(|word| word == "aux.on=true");
        self.groups = if has_aux { "web aux" } else { "web web web web web aux" };
        words.join(" ")
    }

    /// Faults and commands that overlap. Some faults are still in place when they are judged.
    fn burst(&mut self) -> Vec<String> {
        let mut steps: Vec<String> = Vec::new();
        for _ in 0..self.dice.between(6, 11) {
            let mut drawn = if self.dice.chance(50) { self.fault() } else { self.command(false) };
            if self.dice.chance(35) {
                drawn.truncate(1);
            }
            let mut earliest = 0;
            for step in drawn {
                let at = self.dice.between(earliest, steps.len());
                steps.insert(at, step);
                earliest = at + 1;
            }
        }
        if self.topology.has_files() {
            self.add_edit(&mut steps);
        }
        let mut lines: Vec<String> =
            steps.iter().map(|step| format!("{} {step}", self.dice.word(PAUSES))).collect();
        lines.push(format!("0 judge {}", self.dice.word("1 1 2 2 2 2 4 12")));
        lines
    }

    fn planned_work(&mut self) -> Vec<String> {
        let mut lines = vec!["0 heal".to_owned(), "0 planned".into()];
        if self.topology.has_files() {
            lines.extend(self.planned_edit());
        }
        for _ in 0..self.dice.between(3, 5) {
            for step in self.command(true) {
                lines.push(format!("{} {step}", self.dice.word("0 0 0.1 0.5")));
            }
            lines.push("0 calm".into());
        }
        lines
    }

    /// In two of three seeds, the holder or all directors are short of CPU time.
    fn starvation(&self, seed: u64) -> Vec<String> {
        let starved: Vec<String> = match seed % 3 {
            0 => vec!["holder".into()],
            1 => self.topology.directors().iter().map(ToString::to_string).collect(),
            _ => return Vec::new(),
        };
        let mut lines = Vec::new();
        for director in starved {
            // `tenure` is judged from 3 s after a `heal`.
            let pause = if lines.is_empty() { 3.1 } else { 0.2 };
            lines.push(format!("{pause} starve {director} 6"));
        }
        lines.push("7 heal".into());
        lines
    }

    /// Overlapping faults that one or two servers survive, with connections open.
    fn passing_faults(&mut self) -> Vec<String> {
        let mut servers = self.topology.servers();
        servers.retain(|server| !self.topology.directors().contains(server));
        if servers.is_empty() {
            let stall = format!("0 freeze-web {} 3", self.dice.pick(&Host::PAIR));
            return steps!["0 connect", "{stall}", "0 reuse"];
        }
        let mut starts = vec!["0 connect".to_owned()];
        let mut ends = Vec::new();
        for _ in 0..self.dice.between(1, 2) {
            let server = self.dice.pick(&servers);
            let time = self.dice.word("2 3 10");
            let steps = self.dice.weighted(vec![
                (4, steps!["freeze-web {server} {time}"]),
                (2, steps!["link-down {server}", "link-up {server}"]),
                (2, steps!["cut {server}", "uncut"]),
                (1, steps!["loss {server} 60 3"]),
                (1, steps!["freeze {server} both {time}"]),
                (1, steps!["kill {server} both"]),
            ]);
            starts.push(format!("{} {}", self.dice.word("0 0.1 1"), steps[0]));
            ends.extend(steps.get(1).map(|step| format!("{} {step}", self.dice.word("1 2 2.5"))));
        }
        [starts, ends, vec!["0 reuse".into()]].concat()
    }

    /// Nodes other than the holder go away together, once or twice.
    fn absences(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut pause = "0";
        for _ in 0..self.dice.between(1, 2) {
            let mut nodes: Vec<&str> = self.topology.nodes().into_iter().map(Host::name).collect();
            // At least two remain, since the step spares the holder.
            for _ in 0..self.dice.below(nodes.len() - 1) {
                nodes.remove(self.dice.below(nodes.len()));
            }
            let kind = self.dice.word("pause pause pause restart reboot power-loss");
            let time = self.dice.word("0.2 0.25 0.3 0.4 0.5 0.7 1 1.5 2 3");
            lines.push(format!("{pause} absent {kind} {time} {}", nodes.join(",")));
            pause = self.dice.word("0.1 0.5 1");
        }
        lines
    }

    /// Commands on a healthy cluster, each killed at a random moment and run again.
    fn interrupted_work(&mut self) -> Vec<String> {
        let mut steps = self.revision_steps();
        steps.extend(self.small_steps());
        steps.extend(self.revision_steps());
        let mut lines = Vec::new();
        for step in steps {
            // Without a pause, the director may not know of the previous step yet. The long one lets
            // a deadline of one second pass.
            let (pause, step) = match step.strip_prefix("late ") {
                Some(step) => ("2", step),
                None => (self.dice.word("0 0.05 0.05"), &*step),
            };
            let via = self.dice.pick(&self.topology.directors());
            let moment = self.moment(step);
            lines.push(format!("{pause} {step} --via={via} --interrupt={moment}"));
            lines.push("0 finish".into());
        }
        lines
    }

    /// Seconds after its start at which the command of a step is probably still running.
    fn moment(&mut self, step: &str) -> f64 {
        // In virtual time, a command waits for little else than the network.
        let commit_us = 300 + 1500 * self.delay;
        let waits = step.contains("--verify") || step.contains("--wait");
        let limit_us =
            if waits { self.dice.pick(&[commit_us, 100_000, 2_000_000]) } else { commit_us };
        self.dice.between(20, limit_us) as f64 / 1e6
    }

    /// A new file, and what an operator or a script does next.
    fn revision_steps(&mut self) -> Steps {
        let server = self.dice.pick(&self.topology.servers());
        let weight = self.dice.between(6, 99);
        let key = if self.topology == Topology::Floating {
            "mark".into()
        } else {
            format!("web.{server}")
        };
        let apply = format!("apply {key}={weight} {}", self.settings(true));
        self.dice.weighted(vec![
            (2, steps!["{apply}"]),
            (2, steps!["{apply} --wait"]),
            (3, steps!["{apply}", "rollback"]),
            (2, steps!["{apply} --verify"]),
            (2, steps!["{apply} --verify", "rollback"]),
            (1, steps!["{apply} --verify", "{apply}"]),
            (2, steps!["{apply} --confirm-within=2", "confirm"]),
            (2, steps!["{apply} --confirm-within=2", "confirm --plain"]),
            (2, steps!["{apply} --confirm-within=2", "rollback"]),
            (2, steps!["{apply} --confirm-within=2", "{apply}"]),
            (1, steps!["{apply} --confirm-within=1", "late confirm --plain"]),
            (1, steps!["{apply} --confirm-within=1", "late rollback"]),
        ])
    }

    /// An edit or an override, which stays or is undone.
    fn small_steps(&mut self) -> Steps {
        let group = Self::with_service(self.topology, "web");
        let dice = &mut self.dice;
        let topology = self.topology;
        let member = dice.pick(&topology.nodes());
        let server = dice.pick(&topology.servers());
        let number = dice.between(2, 5);
        let scheduler = dice.word("rr wrr wlc");
        let mut steps = dice.weighted(vec![
            (2, steps!["server {group} {server} {number}", "rollback"]),
            (2, steps!["server {group} {server} 0", "server {group} {server} 1"]),
            (1, steps!["scheduler {group} {scheduler}"]),
            (1, steps!["add pool", "remove pool"]),
            (3, steps!["drain {group} {server}", "enable {group} {server}"]),
            (1, steps!["disable {group} {server}", "enable {group} {server}"]),
            (2, steps!["weight {group} {server} {number}", "weight {group} {server}"]),
            (1, steps!["maintenance-on {member}", "maintenance-off {member}"]),
            (1, steps!["label {member} {number}", "label {member}"]),
        ]);
        steps.truncate(dice.between(1, 2));
        steps
    }

    /// Some directors lose their data, and a fault may hit their return. Only some seeds do this,
    /// because the replacement of the CA takes a minute.
    fn wipe(&mut self) -> Vec<String> {
        if !self.dice.chance(50) {
            return Vec::new();
        }
        let mut nodes: Vec<&str> = self.topology.directors().into_iter().map(Host::name).collect();
        for _ in 0..self.dice.between(1, nodes.len() - 1) {
            nodes.remove(self.dice.below(nodes.len()));
        }
        let how = self.dice.pick(&["", " --power-loss"]);
        let mut lines = vec![format!("0 wipe {}{how}", nodes.join(","))];
        if self.dice.chance(60) {
            for step in self.fault() {
                lines.push(format!("{} {step}", self.dice.word(PAUSES)));
            }
        }
        lines.push("0 heal".into());
        lines
    }

    fn recovery(&mut self) -> String {
        let node = self.dice.pick(&self.topology.directors());
        let source = if self.dice.chance(40) { " --from-backup" } else { "" };
        format!("0 recover {node}{source}{}\n0 judge 2", self.repetition())
    }

    fn node(&mut self) -> &'static str {
        let named = self.dice.pick(&self.topology.nodes()).name();
        self.dice.pick(&["holder", "holder", "standby", "leader", named, named, named])
    }

    fn host(&mut self) -> &'static str {
        if self.dice.chance(70) { self.node() } else { self.dice.pick(&Host::MACHINES).name() }
    }

    fn fault(&mut self) -> Steps {
        let node = self.node();
        let host = self.host();
        let other = self.host();
        let web_servers = if self.topology.has_files() {
            self.topology.directors()
        } else {
            self.topology.servers()
        };
        let server = self.dice.pick(&web_servers);
        let dice = &mut self.dice;
        let process = dice.word("worker worker guard both");
        let time = dice.word("0.2 0.5 0.5 2 6");
        let percent = dice.word("10 30 60");
        let lossy = dice.word("1 3");
        let way = dice.word("--deaf --mute");
        let tampered = dice.word("nft ipvs address");
        let jump = dice.word("-20 90 7200 259200 259200 3456000");
        dice.weighted(vec![
            (12, steps!["power-off {host}", "power-on {host}"]),
            (7, steps!["kill {node} {process}"]),
            (2, steps!["kill {node} both --for-good", "start {node}"]),
            (6, steps!["freeze {node} {process} {time}"]),
            (3, steps!["cut {host}", "uncut"]),
            (1, steps!["cut {host} --from=d1,d2,r1,r2,r3", "uncut"]),
            (4, steps!["cut {host} --from={other}", "uncut"]),
            (2, steps!["cut {host} {way}", "uncut"]),
            (1, steps!["cut {host} --from={other} {way}", "uncut"]),
            (4, steps!["loss {host} {percent} {lossy}"]),
            (4, steps!["link-down {host}", "link-up {host}"]),
            (8, steps!["crash-web {server}", "start-web {server}"]),
            (6, steps!["tamper {node} {tampered}"]),
            (3, steps!["fill-disk {node}", "free-disk {node}"]),
            (2, steps!["clock {jump}"]),
        ])
    }

    fn settings(&mut self, only_seamless: bool) -> String {
        let mut keys = self.keys.clone();
        keys.retain(|key| key.is_seamless || !only_seamless);
        let settings = (0..self.dice.between(1, 3)).map(|_| {
            let Key { name, values, .. } = self.dice.pick(&keys);
            format!("{name}={}", self.dice.word(values))
        });
        settings.collect::<Vec<_>>().join(" ")
    }

    /// Returns this group, or the other one if it has no service.
    fn with_service(topology: Topology, group: &str) -> &str {
        if topology == Topology::Floating { "aux" } else { group }
    }

    fn repetition(&mut self) -> String {
        match self.dice.below(10) {
            0 | 1 => format!(" --interrupt={}", self.dice.word("0.001 0.004 0.01 0.03 0.1 0.5")),
            2 => " --twice".into(),
            _ => String::new(),
        }
    }

    fn command(&mut self, is_planned: bool) -> Steps {
        let node = self.node();
        let settings = self.settings(is_planned);
        let dice = &mut self.dice;
        let topology = self.topology;
        let member = dice.pick(&topology.nodes());
        let director = dice.pick(&topology.directors());
        let moved = dice.word(self.groups);
        let server = dice.pick(&topology.servers());
        let group = Self::with_service(topology, moved);
        let number = dice.between(2, 5);
        let scheduler = dice.word("rr wrr wlc");
        let unplanned = usize::from(!is_planned);
        let mixed = usize::from(self.is_mixed);
        let has_real_server = usize::from(topology.roles(server).contains(&REAL_SERVER));
        let drawn = dice.weighted(vec![
            (7, steps!["apply {settings}"]),
            (2, steps!["apply {settings} --wait"]),
            (1, steps!["apply {settings} --verify"]),
            (2, steps!["apply {settings} --confirm-within={number}"]),
            (2, steps!["apply {settings} --confirm-within={number}", "confirm"]),
            (2, steps!["server {group} {server} {number}"]),
            (3, steps!["server {group} {server} 0", "server {group} {server} 1"]),
            (1, steps!["scheduler {group} {scheduler}"]),
            (1, steps!["add pool", "remove pool"]),
            (2, steps!["add vip", "add service", "remove service", "remove vip"]),
            (2, steps!["apply {settings}", "rollback"]),
            (2 * unplanned, steps!["rollback 1"]),
            (3, steps!["drain {group} {server}", "enable {group} {server}"]),
            (2, steps!["disable {group} {server}", "enable {group} {server}"]),
            (2, steps!["weight {group} {server} {number}", "weight {group} {server}"]),
            (6, steps!["maintenance-on {node}", "maintenance-off {node}"]),
            (4, steps!["switchover {moved}"]),
            (3, steps!["switchover {moved} {director}"]),
            (1, steps!["label {member} {number}", "label {member}"]),
            (1, steps!["create-identity", "revoke-identity"]),
            (1, steps!["create-token", "revoke-token"]),
            (2, steps!["rotate-keys"]),
            (2, steps!["rotate-ca"]),
            (1, steps!["backup", "zero"]),
            (1, steps!["init", "allow {member}"]),
            (1 + 3 * mixed, steps!["finish-upgrade"]),
            (4, steps!["reload {node}"]),
            (4, steps!["restart {node}"]),
            (5, steps!["stop {node}", "start {node}"]),
            (3, steps!["withdraw {node}", "start {node}"]),
            (20 * mixed, steps!["upgrade {member}"]),
            (8 * mixed, steps!["downgrade {node}"]),
            (4, steps!["leave {node}", "join {node}"]),
            (2 * unplanned, steps!["remove-node {node}", "join {node}"]),
            (2 * has_real_server, steps!["set-roles {server}"]),
        ]);
        let with_manner = |step: String| {
            format!("{step} --via={}{}", self.dice.pick(&topology.directors()), self.repetition())
        };
        drawn.into_iter().map(with_manner).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::step::{Line, Plan};
    use clap::CommandFactory;

    #[test]
    fn seed_determines_the_plan() {
        assert_eq!(generate(7, 2, false), generate(7, 2, false));
        assert!(generate(7, 2, false).lines().skip(2).ne(generate(8, 2, false).lines().skip(2)));
        assert_eq!(Plan::parse(&generate(7, 2, false)).unwrap().setup.stagger, 7);
    }

    #[test]
    fn every_plan_interrupts_an_apply() {
        for plan in (0..100).map(|seed| generate(seed, 1, false)) {
            let is_interrupted =
                |line: &str| line.contains(" apply ") && line.contains("--interrupt");
            assert!(plan.lines().any(is_interrupted), "{plan}");
        }
    }

    #[test]
    fn plans_parse_and_use_every_step() {
        let mut plans: Vec<String> = (0..150).map(|seed| generate(seed, 2, seed >= 100)).collect();
        plans.extend((0..20).map(generate_noise));
        let mut used = vec!["plant".to_owned(), "inspect".into(), "expect".into()];
        for plan in &plans {
            let lines = Plan::parse(plan).unwrap().lines;
            used.extend(lines.iter().map(|(text, _)| text.split(' ').nth(1).unwrap().to_owned()));
        }
        for step in Line::command().get_subcommands() {
            assert!(used.iter().any(|name| name == step.get_name()), "no seed uses {step}");
        }
    }
}
