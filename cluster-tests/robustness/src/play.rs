//! Plays one plan inside the lab.

use crate::{
    invariants::{
        cluster, disks, edits, heal, holder, kernel, logs,
        planned::Period,
        quiet, service,
        survival::{self, Connections},
        tenure::{SETTLING, Tenures},
    },
    lab::{
        client::Client,
        http,
        receiver::Receiver,
        site::{RELEASED_LEVEL, Site},
        system::{self, now},
    },
    plan::{
        config::{Config, Group},
        dice::Dice,
        step::{DiskStep, Invariant, Lifecycle, Line, Manner, Plan, Step},
        topology::{Host, REAL_SERVER},
    },
    run::{
        absence, changes,
        cluster_file::ClusterFile,
        faults,
        job::Order,
        ledger::{Effect, Ledger, Outcome},
        lifecycle, operations,
        report::Report,
        state::Run,
        world::World,
    },
};
use anyhow::{Context, Result, ensure};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

/// Prints a host's kernel state and status after a failed check.
const DUMP: &str = "ip -br address; ip neigh; ip route; ipvsadm -Ln; lvs-agent status 2>&1; true";

const FORMATION: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

/// Returns true if every invariant has held.
pub fn play(file: &Path) -> Result<bool> {
    let text = std::fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    let plan = Plan::parse(&text)?;
    let start = now();
    let mut player = Player::set_up(&plan)?;
    for (text, line) in &plan.lines {
        player.run.sleep(line.pause)?;
        player.run.report.say(format!("> {text}"));
        if !player.step(line)? {
            break;
        }
    }
    player.tenures.judge(&mut player.run);
    player.dump()?;
    let mut run = player.run;
    logs::judge(&mut run);
    let requests = Group::ALL.map(|group| run.client.seen(group).requests.len());
    Ok(run.report.finish(now() - start, requests.iter().sum()))
}

struct Player {
    run: Run,
    /// Each node's kernel before its agent first ran, if the plan has `dismantle`.
    pristine: BTreeMap<Host, BTreeSet<String>>,
    period: Option<Period>,
    connections: Option<Connections>,
    tenures: Tenures,
    /// The number of violations at the last dump.
    dumped: usize,
}

impl Player {
    fn set_up(plan: &Plan) -> Result<Self> {
        let setup = &plan.setup;
        let topology = setup.topology;
        let config = Config::first(setup.topology).with(&setup.settings);
        let site = Site { topology, config: config.clone(), enrols: topology.has_files() };
        let mut world = World::default();
        site.prepare(!setup.old.is_empty())?;
        for host in Host::MACHINES {
            world[host].is_old = setup.old.contains(&host);
            site.boot(host, world[host].is_old)?;
        }
        let mut pristine = BTreeMap::new();
        if plan.lines.iter().any(|(_, line)| matches!(line.step, Step::Dismantle)) {
            for node in topology.nodes() {
                pristine.insert(node, kernel::settings(node)?);
            }
        }
        let mut run = Run {
            site,
            topology,
            delay: setup.delay,
            world,
            ledger: Ledger::new(&config),
            files: BTreeMap::new(),
            files_judged: 1,
            cluster_id: serde_json::Value::Null,
            report: Report::default(),
            client: Client::start(&config),
            receiver: Receiver::start()?,
            observer: holder::observer(topology.directors()),
            jobs: Vec::new(),
            timers: Vec::new(),
            aliases: BTreeMap::new(),
            is_planned: false,
            ends_connections: false,
        };
        form_cluster(&mut run, setup.stagger)?;
        let mut tenures = Tenures::default();
        tenures.begin(&run, Duration::ZERO);
        Ok(Self { run, pristine, period: None, connections: None, tenures, dumped: 0 })
    }

    /// Returns false if the plan cannot go on.
    fn step(&mut self, line: &Line) -> Result<bool> {
        let run = &mut self.run;
        self.tenures.judge(run);
        self.tenures.allow_for(run, &line.step);
        // These steps lose the record of the original settings, so `withdraw` cannot restore them.
        match &line.step {
            Step::Lifecycle(Lifecycle::Wipe { nodes, power_loss: false }) => {
                self.pristine.retain(|node, _| !nodes.contains(node));
            }
            Step::Disk(DiskStep::Reinstall { node, power_loss: false, .. }) => {
                self.pristine.remove(node);
            }
            _ => {}
        }
        let has_applied = match &line.step {
            Step::Fault(fault) => faults::inject(run, fault)?,
            Step::Change(change) => changes::start(run, change, line.manner)?,
            Step::Operation(operation) => operations::start(run, operation, line.manner)?,
            Step::Lifecycle(step) => lifecycle::start(run, step, line.manner)?,
            Step::File(step) => edits::play(run, step)?,
            Step::Disk(step) => disks::play(run, step)?,
            Step::Absent { kind, time, nodes } => absence::play(run, *kind, *time, nodes)?,
            Step::Noise { kind, size } => quiet::play(run, *kind, *size).map(|()| true)?,
            Step::Plant { host, words } => {
                system::shell(run.resolve(*host), &words.join(" ")).map(|_| true)?
            }
            check => {
                run.aliases.clear();
                let can_go_on = self.check(check)?;
                return self.dump().map(|()| can_go_on);
            }
        };
        if has_applied {
            run.report.count("steps");
        } else {
            run.report.say("  skipped");
        }
        if run.is_planned {
            run.finish_jobs()?;
            run.finish_timers()?;
        }
        // Without one cluster, further steps would prove nothing.
        Ok(run.report.violations.iter().all(|(broken, _)| *broken != Invariant::Cluster))
    }

    fn check(&mut self, step: &Step) -> Result<bool> {
        let run = &mut self.run;
        match *step {
            Step::Finish => run.finish_jobs()?,
            Step::Planned => {
                run.is_planned = true;
                self.period = Some(Period::begin(run)?);
            }
            Step::Calm => {
                if let Some(period) = self.period.take() {
                    period.judge(run)?;
                    self.period = Some(Period::begin(run)?);
                }
            }
            Step::Connect => self.connections = Some(Connections::open(run)?),
            Step::Reuse => {
                if let Some(connections) = self.connections.take() {
                    survival::judge(run, &connections)?;
                }
            }
            Step::Crash => survival::judge_crash(run)?,
            Step::Judge { dwell } => service::judge(run, dwell)?,
            Step::Heal | Step::Steady => {
                run.is_planned = false;
                self.period = None;
                if !heal::heal(run)? {
                    return Ok(false);
                }
                self.tenures.judge(run);
                self.tenures.begin(run, SETTLING);
                if matches!(step, Step::Steady) {
                    self.tenures.await_all(run)?;
                }
            }
            Step::Dismantle => self.dismantle()?,
            Step::Inspect => {
                logs::judge(run);
                if let Some((invariant, text)) = heal::inspect(run)? {
                    run.report.violation(invariant, text);
                }
            }
            Step::Expect { invariant } => {
                let violations = &mut run.report.violations;
                match violations.iter().position(|(broken, _)| *broken == invariant) {
                    Some(position) => drop(violations.remove(position)),
                    None => run.report.violation(invariant, "the planted fault went unnoticed"),
                }
            }
            Step::Fault(_)
            | Step::Change(_)
            | Step::Operation(_)
            | Step::Lifecycle(_)
            | Step::File(_)
            | Step::Disk(_)
            | Step::Absent { .. }
            | Step::Noise { .. }
            | Step::Plant { .. } => unreachable!("these are not checks"),
        }
        Ok(true)
    }

    fn dismantle(&mut self) -> Result<()> {
        let run = &mut self.run;
        // A shortened plan may come here with faults in place.
        if !run.ledger.is_settled() || self.pristine.keys().any(|&node| !run.is_running(node)) {
            return Ok(());
        }
        let first = run.ledger.entries.len();
        for &node in self.pristine.keys() {
            run.order(Order::new(node, "withdraw --yes", Effect::Other, Manner::default()))?;
        }
        run.finish_jobs()?;
        for &node in self.pristine.keys() {
            lifecycle::stop(run, node);
        }
        run.finish_timers()?;
        for ((&node, before), entry) in self.pristine.iter().zip(&run.ledger.entries[first..]) {
            let after = kernel::settings(node)?;
            let left: Vec<&String> = after.symmetric_difference(before).collect();
            if entry.outcome != Outcome::Done || !left.is_empty() {
                let text =
                    format!("`withdraw` on {node} was {:?}, and left {left:?}", entry.outcome);
                run.report.violation(Invariant::Convergence, text);
            }
        }
        Ok(())
    }

    /// Saves the state of all hosts if an invariant has failed since the last call.
    fn dump(&mut self) -> Result<()> {
        let count = self.run.report.violations.len();
        if std::mem::replace(&mut self.dumped, count) >= count {
            return Ok(());
        }
        let hosts = Host::MACHINES.into_iter().chain([Host::C]);
        let states = hosts
            .map(|host| format!("== {host}\n{}", system::shell(host, DUMP).unwrap_or_default()));
        let file = system::logs().join(format!("state-{}.txt", now().as_secs()));
        Ok(std::fs::write(file, states.collect::<String>())?)
    }
}

/// A node's timers count from its start and its join, so both are spread over about a second.
fn form_cluster(run: &mut Run, seed: u64) -> Result<()> {
    let nodes = run.topology.nodes();
    let mut dice = Dice::new(seed);
    let mut gap = || Duration::from_millis((dice.between(500, 1500) / nodes.len()) as u64);
    for &node in &nodes {
        run.sleep(gap())?;
        run.start_agent(node)?;
    }
    if run.topology.has_files() {
        let has_formed = run.wait(FORMATION, POLL, |_| Ok(cluster::is_whole_pair()))?;
        ensure!(has_formed, "the pair does not form from its files");
        for &node in &nodes {
            run.files.insert(node, ClusterFile::new(run.topology, &run.site.config));
        }
    } else {
        form_by_commands(run, gap)?;
    }
    run.cluster_id = http::api(Host::D1, "status")["cluster"]["id"].clone();
    run.watch_groups();
    let is_served = |run: &mut Run| {
        Ok(run.site.config.groups().all(|(group, _)| run.client.seen(group).is_served()))
    };
    ensure!(run.wait(FORMATION, POLL, is_served)?, "the new cluster does not serve");
    faults::add_delay(run)
}

fn form_by_commands(run: &mut Run, mut gap: impl FnMut() -> Duration) -> Result<()> {
    let nodes = run.topology.nodes();
    let succeeds = |run: &mut Run, node, line: &str| {
        let tries = |run: &mut Run| Ok(run.command(node, line, Effect::Other)?.0 == Outcome::Done);
        ensure!(
            run.wait(FORMATION, POLL, tries)?,
            "the cluster does not form: {line:.20} fails on {node}"
        );
        Ok(run.ledger.entries.last().expect("a command has run").reply.clone())
    };
    let is_mixed = !run.world[Host::D1].is_old && nodes.iter().any(|&node| run.world[node].is_old);
    let init = if is_mixed { format!("init --level {RELEASED_LEVEL}") } else { "init".to_owned() };
    succeeds(run, Host::D1, &init)?;
    for &node in &nodes[1..] {
        let roles = run.topology.roles(node).join(",");
        let label = if roles.contains(REAL_SERVER) { "--label role=web" } else { "" };
        let created = succeeds(run, Host::D1, &format!("token create --roles {roles} {label}"))?;
        let token = created["token"].as_str().unwrap_or_default();
        run.sleep(gap())?;
        succeeds(run, node, &format!("join {} --token {token}", Host::D1.address(false)))?;
    }
    let file = changes::write_file(run, &run.site.config)?;
    succeeds(run, Host::D1, &format!("apply {file}"))?;
    Ok(())
}
