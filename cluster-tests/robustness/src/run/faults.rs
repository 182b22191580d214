//! Injects and ends faults.

use super::{
    state::{Run, Timer},
    world::Cause,
};
use crate::{
    lab::{
        site,
        system::{self, now},
    },
    plan::{
        config::Group,
        step::{Fault, Process, Tampered},
        topology::Host,
    },
};
use anyhow::{Result, ensure};
use rustix::{
    process::{Pid, Signal},
    time::{ClockId, clock_gettime, clock_settime},
};
use std::{fs, time::Duration};

/// Two partitions need this long to notice each other.
const MERGE_TIME: Duration = Duration::from_secs(1);
/// Without its fence, a stalled director answers until its addresses expire.
const UNFENCED_TIME: Duration = Duration::from_secs(4);

/// Returns false if the fault does not apply.
pub fn inject(run: &mut Run, fault: &Fault) -> Result<bool> {
    let host = match *fault {
        Fault::Uncut => return uncut(run),
        Fault::Clock { seconds } => return step_clock(run, seconds),
        Fault::CrashWeb { host } | Fault::StartWeb { host } | Fault::FreezeWeb { host, .. } => host,
        Fault::PowerOff { host }
        | Fault::PowerOn { host }
        | Fault::Kill { host, .. }
        | Fault::Freeze { host, .. }
        | Fault::Starve { host, .. }
        | Fault::Cut { host, .. }
        | Fault::Loss { host, .. }
        | Fault::LinkDown { host }
        | Fault::LinkUp { host }
        | Fault::Tamper { host, .. }
        | Fault::FillDisk { host }
        | Fault::FreeDisk { host } => run.resolve(host),
    };
    match *fault {
        Fault::PowerOff { .. } => power_off(run, host),
        Fault::PowerOn { .. } => power_on(run, host),
        Fault::Kill { process, for_good, .. } => Ok(kill(run, host, process, for_good)),
        Fault::Freeze { process, time, .. } => Ok(freeze(run, host, process, time)),
        Fault::Starve { time, .. } => Ok(starve(run, host, time)),
        Fault::Cut { ref from, deaf: false, mute: false, .. } if from.is_empty() => {
            isolate(run, host)
        }
        Fault::Cut { ref from, deaf, mute, .. } => {
            let mut others: Vec<Host> = from.iter().map(|&other| run.resolve(other)).collect();
            if others.is_empty() {
                others.extend(Host::MACHINES.into_iter().chain([Host::C]));
            }
            others.retain(|&other| other != host);
            let sent = others.iter().filter(|_| !deaf).map(|&other| (host, other));
            let received = others.iter().filter(|_| !mute).map(|&other| (other, host));
            cut(run, sent.chain(received).collect())
        }
        Fault::Loss { percent, time, .. } => {
            system::run(&["loss", host.name(), &percent.to_string()])?;
            run.world.unreliable_until = run.world.unreliable_until.max(now() + time + MERGE_TIME);
            run.timers.push((now() + time, Timer::EndLoss(host)));
            Ok(true)
        }
        Fault::LinkDown { .. } => set_link(run, host, false),
        Fault::LinkUp { .. } => set_link(run, host, true),
        Fault::CrashWeb { .. } => set_web(run, host, false),
        Fault::StartWeb { .. } => set_web(run, host, true),
        Fault::FreezeWeb { time, .. } => freeze_web(run, host, time),
        Fault::Tamper { what, .. } => tamper(run, host, what),
        Fault::FillDisk { .. } => set_disk_full(run, host, true),
        Fault::FreeDisk { .. } => set_disk_full(run, host, false),
        Fault::Uncut | Fault::Clock { .. } => unreachable!("these name no host"),
    }
}

/// Ends every fault but a stopped agent.
pub fn end_all(run: &mut Run) -> Result<()> {
    run.finish_timers()?;
    uncut(run)?;
    for host in Host::MACHINES {
        set_disk_full(run, host, false)?;
        power_on(run, host)?;
        set_link(run, host, true)?;
        set_web(run, host, true)?;
    }
    Ok(())
}

pub fn power_off(run: &mut Run, host: Host) -> Result<bool> {
    let machine = &mut run.world[host];
    if machine.is_off {
        return Ok(false);
    }
    machine.is_off = true;
    machine.guard = None;
    let log = system::logs().join(format!("{host}.agent.log"));
    let logged = || fs::metadata(&log).map_or(0, |file| file.len() as usize);
    let before = logged();
    system::run(&["power-off", host.name()])?;
    machine.log_while_dying.push(before..logged());
    // Otherwise the lab would start the agent before the machine is set up.
    let _ = fs::remove_file(system::disk(host).join("agent-enabled"));
    Ok(true)
}

pub fn power_on(run: &mut Run, host: Host) -> Result<bool> {
    let machine = &mut run.world[host];
    if !machine.is_off {
        return Ok(false);
    }
    machine.is_off = false;
    machine.is_unplugged = false;
    machine.is_web_down = false;
    system::run(&["power-on", host.name()])?;
    run.site.boot(host, machine.is_old)?;
    if run.topology.has_agent(host) {
        run.start_agent(host)?;
    }
    Ok(true)
}

fn pids(host: Host, process: Process) -> Vec<Pid> {
    let names: &[&str] = match process {
        Process::Worker => &["worker"],
        Process::Guard => &["guard"],
        Process::Both => &["guard", "worker"],
    };
    names.iter().filter_map(|name| system::agent_pid(host, name)).collect()
}

fn kill(run: &mut Run, host: Host, process: Process, for_good: bool) -> bool {
    if !run.is_running(host) {
        return false;
    }
    let machine = &mut run.world[host];
    // A worker dies with its guard.
    machine.killed = pids(host, if process == Process::Worker { process } else { Process::Both });
    pids(host, process).into_iter().for_each(|pid| system::signal(pid, Signal::KILL));
    machine.causes.extend((process != Process::Worker).then_some(Cause::KilledGuard));
    machine.guard = machine.guard.filter(|_| !for_good);
    true
}

fn freeze(run: &mut Run, host: Host, process: Process, time: Duration) -> bool {
    if !run.is_running(host) {
        return false;
    }
    let pids = pids(host, process);
    pids.iter().for_each(|&pid| system::signal(pid, Signal::STOP));
    run.world[host].causes.insert(Cause::Frozen);
    run.timers.push((now() + time, Timer::Thaw(pids)));
    true
}

/// A worker of the former release blames its servers when it is starved, so it is spared.
fn starve(run: &mut Run, host: Host, time: Duration) -> bool {
    if !run.is_running(host) || run.world[host].is_old {
        return false;
    }
    run.world[host].causes.insert(Cause::Frozen);
    run.timers.push((now(), Timer::Starve(pids(host, Process::Worker), now() + time)));
    true
}

fn freeze_web(run: &mut Run, host: Host, time: Duration) -> Result<bool> {
    if run.world[host].is_off || run.world[host].is_web_down {
        return Ok(false);
    }
    let listed = system::shell(host, "ss -Hltnp sport = :80 | grep -o 'pid=[0-9]*' | cut -c5-")?;
    let pids = system::parse_pids(&listed);
    ensure!(!pids.is_empty(), "{host} has no web server");
    pids.iter().for_each(|&pid| system::signal(pid, Signal::STOP));
    run.timers.push((now() + time, Timer::Thaw(pids)));
    Ok(true)
}

pub fn cut(run: &mut Run, pairs: Vec<(Host, Host)>) -> Result<bool> {
    for (from, to) in &pairs {
        system::run(&["cut", "--one-way", from.name(), to.name()])?;
    }
    run.world.cuts.extend(&pairs);
    Ok(!pairs.is_empty())
}

/// Cuts a host off from all others, in both directions.
pub fn isolate(run: &mut Run, host: Host) -> Result<bool> {
    system::run(&["cut", host.name()])?;
    for other in Host::MACHINES.into_iter().chain([Host::C]).filter(|&other| other != host) {
        run.world.cuts.extend([(host, other), (other, host)]);
    }
    Ok(true)
}

pub fn uncut(run: &mut Run) -> Result<bool> {
    if run.world.cuts.is_empty() {
        return Ok(false);
    }
    run.world.cuts.clear();
    run.world.unreliable_until = run.world.unreliable_until.max(now() + MERGE_TIME);
    system::run(&["heal"])?;
    add_delay(run)?;
    Ok(true)
}

pub fn add_delay(run: &Run) -> Result<()> {
    for director in run.topology.directors().into_iter().filter(|_| run.delay > 0) {
        system::run(&["delay", director.name(), &run.delay.to_string()])?;
    }
    Ok(())
}

fn set_link(run: &mut Run, host: Host, up: bool) -> Result<bool> {
    let machine = &mut run.world[host];
    if machine.is_off || machine.is_unplugged != up {
        return Ok(false);
    }
    machine.is_unplugged = !up;
    system::run(&["ip", "-n", host.name(), "link", "set", "eth0", if up { "up" } else { "down" }])?;
    if up {
        run.site.add_ipv6(host)?;
    }
    Ok(true)
}

fn set_web(run: &mut Run, host: Host, up: bool) -> Result<bool> {
    let machine = &mut run.world[host];
    if machine.is_off || machine.is_web_down != up {
        return Ok(false);
    }
    machine.is_web_down = !up;
    if up {
        site::start_web(host)?;
    } else {
        system::run(&["crash-web", host.name()])?;
    }
    Ok(true)
}

fn tamper(run: &mut Run, host: Host, what: Tampered) -> Result<bool> {
    if run.world[host].is_off {
        return Ok(false);
    }
    let [web, aux] = Group::ALL.map(|group| run.site.config.endpoint(group).ip());
    let script = match what {
        Tampered::Nft => "nft flush ruleset".into(),
        Tampered::Ipvs => "ipvsadm -C".into(),
        Tampered::Address => format!("ip address flush to {web}; ip address flush to {aux}; true"),
    };
    system::shell(host, &script)?;
    run.world[host].is_damaged |= !run.is_running(host);
    run.world.was_tampered_with = true;
    if what == Tampered::Nft {
        run.world.unfenced_until = now() + UNFENCED_TIME;
    }
    Ok(true)
}

fn set_disk_full(run: &mut Run, host: Host, full: bool) -> Result<bool> {
    let machine = &mut run.world[host];
    if machine.is_disk_full == full {
        return Ok(false);
    }
    machine.is_disk_full = full;
    machine.causes.insert(Cause::FullDisk);
    let ballast = system::disk(host).join("ballast");
    if full {
        let disk = rustix::fs::statvfs(system::disk(host))?;
        let size = (disk.f_bavail * disk.f_frsize).to_string();
        system::run(&["fallocate", "-l", &size, &ballast.to_string_lossy()])?;
    } else {
        fs::remove_file(ballast)?;
    }
    Ok(true)
}

fn step_clock(run: &mut Run, seconds: i64) -> Result<bool> {
    const CERTIFICATE_LIFETIME_S: i64 = 30 * 86_400;
    let is_guest = std::env::var("LVS_LAB_GUEST").is_ok_and(|guest| guest == "yes");
    ensure!(is_guest, "the clock can be stepped only in a guest kernel");
    let mut time = clock_gettime(ClockId::Realtime);
    time.tv_sec += seconds;
    clock_settime(ClockId::Realtime, time)?;
    run.world.blame_all(Cause::ClockStep);
    if seconds >= CERTIFICATE_LIFETIME_S {
        run.world.blame_all(Cause::ExpiredCertificates);
    }
    Ok(true)
}
