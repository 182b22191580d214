//! The state of a run, and the work that goes on whenever it waits: commands, the ends of timed
//! faults, and the service manager.

use super::{
    cluster_file::ClusterFile,
    job::{Ended, Job, Order},
    ledger::{Effect, Ledger, Outcome, Register},
    report::Report,
    world::{Cause, World},
};
use crate::{
    lab::{
        client::Client,
        http,
        receiver::Receiver,
        site::Site,
        system::{self, now},
    },
    plan::{
        config::{Config, Group},
        step::{Invariant, Manner, Who},
        topology::{Host, Topology},
    },
};
use anyhow::{Context, Result};
use rustix::process::{Pid, Signal};
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// `RestartSec` of the systemd unit.
const RESTART_DELAY: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(100);
/// A starved process runs for the first time after each wait of the second.
const STARVED_TURN: Duration = Duration::from_millis(10);
const STARVED_WAIT: Duration = Duration::from_millis(600);
/// A change may still be committed for this long after its command has ended (`CHANGE_DEADLINE`),
/// but in a healed cluster it is committed at once.
pub const LATE_COMMIT: Duration = Duration::from_secs(1);

/// Something that must happen at a given time.
pub enum Timer {
    Thaw(Vec<Pid>),
    /// The processes get their next turn, and run freely from the given time on.
    Starve(Vec<Pid>, Duration),
    EndLoss(Host),
    /// A guard that was asked to stop must have exited.
    Stopped(Host, Pid),
}

/// Judges what the client has seen, while the world is still as it was then.
pub type Observer = Box<dyn FnMut(&Client, &World, &Ledger, &mut Report)>;

pub struct Run {
    pub site: Site,
    pub topology: Topology,
    /// Milliseconds of delay on the directors' links.
    pub delay: u8,
    pub world: World,
    pub ledger: Ledger,
    /// Empty unless the cluster was formed from files.
    pub files: BTreeMap<Host, ClusterFile>,
    /// The last revision that was compared with those files.
    pub files_judged: u64,
    /// The ID with which the cluster was founded.
    pub cluster_id: Value,
    pub report: Report,
    pub client: Client,
    pub receiver: Receiver,
    pub observer: Observer,
    pub jobs: Vec<Job>,
    pub timers: Vec<(Duration, Timer)>,
    pub aliases: BTreeMap<Who, Host>,
    pub is_planned: bool,
    /// True if a step since the last `calm` is documented to end connections.
    pub ends_connections: bool,
}

impl Run {
    pub fn sleep(&mut self, time: Duration) -> Result<()> {
        self.wait(time, time, |_| Ok(false)).map(drop)
    }

    /// Tests a condition at an interval until it holds. Returns false after `limit`.
    pub fn wait(
        &mut self,
        limit: Duration,
        every: Duration,
        mut holds: impl FnMut(&mut Self) -> Result<bool>,
    ) -> Result<bool> {
        let end = now() + limit;
        while !holds(self)? {
            if now() >= end {
                return Ok(false);
            }
            let next = end.min(now() + every);
            while now() < next {
                self.tick(next - now())?;
            }
        }
        Ok(true)
    }

    pub fn finish_jobs(&mut self) -> Result<()> {
        while !self.jobs.is_empty() {
            self.tick(TICK)?;
        }
        Ok(())
    }

    pub fn finish_timers(&mut self) -> Result<()> {
        while !self.timers.is_empty() {
            self.tick(TICK)?;
        }
        Ok(())
    }

    /// Sleeps for at most `limit`, then does what is due.
    fn tick(&mut self, limit: Duration) -> Result<()> {
        // Most commands take milliseconds, so a young one is polled more often.
        let youngest = self.jobs.iter().map(|job| now() - job.start).min();
        let pause = youngest.map_or(TICK, |age| (age / 2).clamp(Duration::from_millis(1), TICK));
        let interrupts = self.jobs.iter().filter_map(Job::until_interrupt);
        std::thread::sleep(interrupts.fold(pause.min(limit), Duration::min));
        (self.observer)(&self.client, &self.world, &self.ledger, &mut self.report);
        for mut job in std::mem::take(&mut self.jobs) {
            match job.poll()? {
                Some(ended) => self.end_job(job, ended)?,
                None => self.jobs.push(job),
            }
        }
        self.fire_timers()?;
        self.restart_guards()
    }

    fn fire_timers(&mut self) -> Result<()> {
        for (due, timer) in std::mem::take(&mut self.timers) {
            match timer {
                Timer::Stopped(_, guard) if !system::is_alive(guard) => {}
                _ if now() < due => self.timers.push((due, timer)),
                Timer::Thaw(pids) => {
                    pids.into_iter().for_each(|pid| system::signal(pid, Signal::CONT))
                }
                Timer::Starve(pids, until) => {
                    pids.iter().for_each(|&pid| system::signal(pid, Signal::CONT));
                    if now() < until {
                        std::thread::sleep(STARVED_TURN);
                        pids.iter().for_each(|&pid| system::signal(pid, Signal::STOP));
                        self.timers.push((now() + STARVED_WAIT, Timer::Starve(pids, until)));
                    }
                }
                Timer::EndLoss(host) => drop(system::run(&["loss", host.name(), "0"])?),
                Timer::Stopped(host, guard) => {
                    self.report.violation(Invariant::Process, format!("{host} does not stop"));
                    system::signal(guard, Signal::KILL);
                }
            }
        }
        Ok(())
    }

    /// Acts like systemd with `Restart=always`.
    fn restart_guards(&mut self) -> Result<()> {
        for host in Host::MACHINES {
            let machine = &mut self.world[host];
            if machine.guard.is_none_or(system::is_alive)
                || now() < *machine.restart_at.get_or_insert(now() + RESTART_DELAY)
            {
                continue;
            }
            if !machine.causes.contains(&Cause::KilledGuard) {
                self.report.violation(Invariant::Process, format!("the guard of {host} exited"));
            }
            self.report.say(format!("  restarting the agent of {host}"));
            self.start_agent(host)?;
        }
        Ok(())
    }

    pub fn start_agent(&mut self, host: Host) -> Result<()> {
        self.files.entry(host).and_modify(|file| file.is_from_start = true);
        system::run(&["start-agent", host.name()])?;
        let machine = &mut self.world[host];
        // A guard that has exited already is restarted like any other.
        machine.guard = system::agent_pid(host, "guard").or(Pid::from_raw(i32::MAX));
        machine.restart_at = None;
        machine.may_be_withdrawn = false;
        machine.is_damaged = false;
        Ok(())
    }

    /// Starts a command. Returns false if its host has no running agent.
    pub fn order(&mut self, order: Order) -> Result<bool> {
        if !self.is_running(order.host) {
            return Ok(false);
        }
        let position = self.ledger.begin(order.effect.clone());
        self.watch_groups();
        self.jobs.push(Job::start(order, position)?);
        Ok(true)
    }

    /// Runs a command to its end, and returns its outcome and output.
    pub fn command(&mut self, host: Host, line: &str, effect: Effect) -> Result<(Outcome, Value)> {
        let position = self.ledger.entries.len();
        if !self.order(Order::new(host, line, effect, Manner::default()))? {
            return Ok((Outcome::Refused, Value::Null));
        }
        while self.jobs.iter().any(|job| job.position == position) {
            self.tick(TICK)?;
        }
        let entry = &self.ledger.entries[position];
        Ok((entry.outcome, entry.reply.clone()))
    }

    fn end_job(&mut self, job: Job, ended: Ended) -> Result<()> {
        let Job { order, position, .. } = job;
        let outcome = ended.outcome();
        let title = order.title();
        let code = ended.code.map_or("killed".into(), |code| code.to_string());
        let errors = if outcome == Outcome::Done { "" } else { ended.errors.trim() };
        self.report.say(format!("  #{position} {title} = {code} {errors:.400}"));
        if ended.has_hung || ended.errors.contains("panicked") {
            self.report.violation(Invariant::Process, format!("{title} hung or panicked"));
        }
        let is_idempotent = matches!(order.effect, Effect::Revise { .. } | Effect::Write(..))
            && !["rollback", "identity"].contains(&order.words[0].as_str());
        let follows_success =
            order.repeats.is_some_and(|first| self.ledger.entries[first].outcome == Outcome::Done);
        if self.is_planned && is_idempotent && follows_success && ended.reply["changed"] == true {
            let text = format!("{title} changed something again when it was repeated");
            self.report.violation(Invariant::Durability, text);
        }
        if ended.code.is_none() && order.manner.interrupt.is_some() {
            self.report.count("interrupted");
        }
        self.ledger.end(position, outcome, ended.reply);
        self.ledger.entries[position].errors = ended.errors;
        if order.manner.twice || order.manner.interrupt.is_some() {
            self.report.count("repeated");
            self.order(Order { manner: Manner::default(), repeats: Some(position), ..order })?;
        }
        Ok(())
    }

    /// Makes the client use every group that may exist.
    pub fn watch_groups(&self) {
        for group in Group::ALL {
            self.client.seen(group).is_watched = self.ledger.may(group, |config| config.on);
        }
    }

    pub fn file(&mut self, node: Host) -> Result<&mut ClusterFile> {
        self.files.get_mut(&node).with_context(|| format!("{node} has no cluster file"))
    }

    pub fn is_running(&self, host: Host) -> bool {
        self.world[host].guard.is_some_and(system::is_alive)
    }

    /// A director on which commands can run, if possible the wished one.
    pub fn director(&self, wish: Option<Host>) -> Option<Host> {
        let mut directors = wish.into_iter().chain(self.topology.directors());
        directors.find(|&host| self.is_running(host) && !self.world[host].may_have_left)
    }

    pub fn resolve(&mut self, who: Who) -> Host {
        let holder = self.client.seen(Group::Web).holders.first().copied().unwrap_or(Host::D1);
        let host = match (who, self.aliases.get(&who)) {
            (Who::Host(host), _) | (_, Some(&host)) => return host,
            (Who::Holder, None) => holder,
            (Who::Standby, None) => holder.partner(),
            (Who::Leader, None) => self.leader().unwrap_or(Host::D1),
        };
        self.report.say(format!("  {who:?} is {host}"));
        self.aliases.insert(who, host);
        host
    }

    fn leader(&self) -> Option<Host> {
        // A frozen agent would keep the request waiting.
        let mut nodes = self.topology.nodes().into_iter();
        let node = nodes.find(|&node| {
            self.is_running(node) && !self.world[node].causes.contains(&Cause::Frozen)
        })?;
        Host::named(http::api(node, "status")["cluster"]["leader"].as_str()?)
    }

    /// True if an administrator may have taken the host out of service.
    pub fn may_be_set_aside(&self, host: Host) -> bool {
        self.world[host].may_have_left
            || self.world[host].may_be_withdrawn
            || self.ledger.may_be_set(&Register::Maintenance(host))
    }

    /// True if another director may take the group from this holder under this configuration.
    pub fn may_be_preempted(&self, config: &Config, group: Group, holder: Host) -> bool {
        let may_work = |director: &Host| {
            self.ledger.final_values(&Register::Maintenance(*director)).contains("")
        };
        let first = config.preemptors(group, self.topology).into_iter().find(may_work);
        first.is_some_and(|director| director != holder)
    }

    /// True if every node takes the host for an enabled server of the group.
    pub fn is_in_service(&self, group: Group, server: Host) -> bool {
        !self.ledger.may(group, |config| config.on && config.weight(server) == 0)
            && !self.ledger.may_be_set(&Register::Halt(group, server))
            && !self.may_be_set_aside(server)
    }

    pub fn has_other_server(&self, group: Group, server: Host) -> bool {
        let mut servers = self.topology.servers().into_iter();
        servers.any(|other| other != server && self.is_in_service(group, other))
    }

    /// An administrator never sets the last director or the last server aside.
    pub fn can_spare(&self, host: Host) -> bool {
        let mut directors = self.topology.directors().into_iter();
        directors.any(|other| other != host && !self.may_be_set_aside(other))
            && Group::ALL.into_iter().all(|group| self.has_other_server(group, host))
    }
}
