//! Turns the facts about a machine into findings. No I/O.

use super::facts::{AgentPort, DoctorFacts, IpvsSupport};
use crate::render::{DoctorFinding, DoctorTopic, Grade};
use lvs_host::peer_on_other_interface;
use lvs_kernel::{
    io::{changes::LinkState, process_control::ListedProcess},
    release::KernelRelease,
    table_size::TableProblem,
};
use lvs_model::{PersistenceEngine, Role, Scheduler, state::RuleSet};
use std::collections::{BTreeMap, BTreeSet};

/// RHEL 8's kernel.
const OLDEST_KERNEL: KernelRelease = KernelRelease(4, 18);
const OLDEST_TESTED_KERNEL: KernelRelease = KernelRelease(5, 10);
/// The first kernel with owned nftables tables, which planned moves use.
const HANDOVER_KERNEL: KernelRelease = KernelRelease(5, 12);
const MIN_MTU: u32 = 1280;
/// 1 January 2025, before any release. An earlier clock was never set.
const EARLIEST_UNIX_S: u64 = 1_735_689_600;

const STOP_IT: &str = "stop and disable it, or keep its addresses out of the cluster file";
/// Programs that manage IPVS or floating addresses, by process name, each with a fix.
const RIVALS: [(&str, &str); 9] = [
    ("keepalived", "run `lvs-agent takeover`, which replaces it without an outage"),
    ("ldirectord", "convert its file with `lvs-agent import ldirectord`, then stop and disable it"),
    ("heartbeat", "convert its files with `lvs-agent import heartbeat`, then stop and disable it"),
    ("pacemakerd", "remove its IPaddr2 and ldirectord resources for the cluster's VIPs"),
    ("kube-proxy", "if it runs in IPVS mode, add the VIPs to its `--ipvs-exclude-cidrs`"),
    ("seesaw_engine", STOP_IT),
    ("lvsd", STOP_IT),
    ("ucarp", STOP_IT),
    ("vrrpd", STOP_IT),
];

/// The programs and units that move no addresses, and so can run beside groups without services.
const IPVS_ONLY: [&str; 3] = ["ldirectord", "kube-proxy", "ipvsadm"];

/// A problem's severity, description and fix.
type GradedProblem = (Grade, String, String);

fn error(what: impl Into<String>, fix: impl Into<String>) -> GradedProblem {
    (Grade::Error, what.into(), fix.into())
}

fn warning(what: impl Into<String>, fix: impl Into<String>) -> GradedProblem {
    (Grade::Warning, what.into(), fix.into())
}

/// A feature that the kernel lacks, although the agent works without it.
fn advice(what: impl Into<String>, fix: impl Into<String>) -> GradedProblem {
    (Grade::Ok, what.into(), fix.into())
}

/// A check that could not run.
fn skipped(what: &str) -> GradedProblem {
    (Grade::Skipped, format!("not checked: {what}"), String::new())
}

/// Returns the problems of each topic, or one finding that says why it has none.
pub(in crate::commands) fn diagnose(facts: &DoctorFacts) -> Vec<DoctorFinding> {
    let is_director = facts.intent.roles.has(Role::Director);
    let forwards = is_director && facts.intent.uses_ipvs;
    let topics = [
        Some((DoctorTopic::Kernel, kernel(facts, forwards))),
        forwards.then(|| (DoctorTopic::Modules, modules(facts))),
        forwards.then(|| (DoctorTopic::ConnectionTable, connection_table(facts))),
        Some((DoctorTopic::Interfaces, interfaces(facts, forwards))),
        Some((DoctorTopic::Clock, clock(facts))),
        facts
            .is_disk_unwritable
            .then(|| (DoctorTopic::Disk, (String::new(), vec![full_disk(facts)]))),
        Some((DoctorTopic::Firewall, firewall(facts, is_director))),
        Some((DoctorTopic::Ports, ports(facts))),
        Some((DoctorTopic::Programs, programs(facts))),
    ];
    let mut findings = Vec::new();
    for (topic, (summary, faults)) in topics.into_iter().flatten() {
        if faults.is_empty() {
            findings.push(DoctorFinding { topic, severity: Grade::Ok, what: summary, fix: None });
        }
        let finding = |(severity, what, fix)| DoctorFinding {
            topic,
            severity,
            what,
            fix: (severity != Grade::Skipped).then_some(fix),
        };
        findings.extend(faults.into_iter().map(finding));
    }
    findings
}

fn kernel(facts: &DoctorFacts, forwards: bool) -> (String, Vec<GradedProblem>) {
    let name = format!("Linux {}", facts.kernel);
    let is_before =
        |first| KernelRelease::parse(&facts.kernel).is_some_and(|release| release < first);
    let mut faults = Vec::new();
    if is_before(OLDEST_KERNEL) {
        faults.push(error(format!("{name} is too old"), "install Linux 5.10 or later"));
    } else if is_before(OLDEST_TESTED_KERNEL) {
        faults.push(warning(format!("{name} is untested"), "install Linux 5.10 or later"));
    } else if forwards && is_before(HANDOVER_KERNEL) {
        let what =
            format!("{name} works, but may reset connections that open during a planned move");
        faults.push(advice(what, "to avoid that, install Linux 5.12 or later"));
    }
    if !facts.is_root {
        let what = "without root, the firewall and other users' sockets cannot be read";
        faults.push(warning(what, "run `lvs-agent doctor` as root"));
    }
    (name, faults)
}

fn modules(facts: &DoctorFacts) -> (String, Vec<GradedProblem>) {
    const FIX: &str = "install all modules of the running kernel (linux-modules-extra on Ubuntu, \
        kernel-modules and kernel-modules-extra on RHEL), or reboot into the installed kernel";
    let needed = needed_modules(facts.intent.deployment.rules.as_ref());
    let missing: Vec<&str> =
        facts.missing_modules.intersection(&needed).map(String::as_str).collect();
    let fault = if facts.ipvs == IpvsSupport::Missing {
        Some(error("the kernel has no IPVS, and `modprobe ip_vs` cannot load it", FIX))
    } else if facts.ipvs == IpvsSupport::Refused && facts.is_root && !facts.is_network_hidden {
        Some(error(
            "this director cannot forward: the kernel refuses IPVS to a user namespace",
            "run it on the host, in a virtual machine or in a privileged container",
        ))
    } else {
        let what = format!("services need these missing modules: {}", missing.join(", "));
        (!missing.is_empty()).then(|| warning(what, format!("{FIX}, or change the services")))
    };
    let state = if facts.ipvs == IpvsSupport::Loadable { "can be loaded" } else { "is loaded" };
    (format!("ip_vs {state}"), fault.into_iter().collect())
}

/// The modules of a director's services, or of the default scheduler if those are unknown.
fn needed_modules(rules: Option<&RuleSet>) -> BTreeSet<String> {
    let Some(rules) = rules else { return [Scheduler::Wlc.module()].into() };
    let services = || rules.services.values();
    let engines = services().filter_map(|service| service.persistence.as_ref()?.engine.as_ref());
    let schedulers = services().map(|service| service.scheduler.module());
    schedulers.chain(engines.map(PersistenceEngine::module)).collect()
}

fn connection_table(facts: &DoctorFacts) -> (String, Vec<GradedProblem>) {
    let wanted = 1_u64 << facts.wanted_bits;
    let mut faults = Vec::new();
    let summary = match facts.table {
        None => format!("not allocated yet; `lvs-agent configure` asks for {wanted} buckets"),
        Some(table) => {
            let buckets = 1_u64 << table.bits;
            if buckets < wanted {
                let what = format!(
                    "IPVS has {buckets} buckets, so it slows down from about {} connections; \
                     {wanted} suit this machine",
                    4 * buckets
                );
                let problem =
                    TableProblem::IpvsOverloaded { table, better_bits: facts.wanted_bits };
                faults.push(warning(what, lvs_model::Fault::from(problem).fix));
            }
            format!("{buckets} buckets")
        }
    };
    let conntrack = facts.conntrack;
    let full = conntrack.and_then(|(used, limit)| TableProblem::check_conntrack(used, limit, None));
    faults.extend(full.map(lvs_model::Fault::from).map(|fault| warning(fault.message, fault.fix)));
    (summary, faults)
}

fn interfaces(facts: &DoctorFacts, forwards: bool) -> (String, Vec<GradedProblem>) {
    const CHOOSE: &str = "pass a permanent address of this machine as `--address`, here and to \
        `lvs-agent configure`";
    let mut names = facts.intent.interfaces.clone();
    let mut faults = Vec::new();
    let mut summary = String::new();
    match &facts.address {
        Err(reason) => faults.push(error(reason, CHOOSE)),
        Ok(chosen) => match &chosen.interface {
            None => {
                let what = format!("{} is not an address of this machine", chosen.address);
                faults.push(error(what, CHOOSE));
            }
            Some(interface) => {
                summary = format!("address {} on {interface}", chosen.address);
                names.insert(interface.clone());
                faults.extend(chosen.warnings.iter().map(|what| warning(what, CHOOSE)));
                faults.extend(facts.mtu.filter(|mtu| *mtu < MIN_MTU).map(|mtu| {
                    error(
                        format!("{interface} has an MTU of {mtu}, and agents need {MIN_MTU}"),
                        format!("run `ip link set {interface} mtu 1500`, or use another interface"),
                    )
                }));
            }
        },
    }
    faults.extend(names.iter().filter_map(|name| link_fault(name, &facts.links)));
    faults.extend(facts.proxies_arp.iter().map(|name| {
        warning(
            format!(
                "a standby may attract the VIP's clients: {name} has proxy ARP for its network"
            ),
            format!("set net.ipv4.conf.{name}.proxy_arp_pvlan to 0"),
        )
    }));
    faults.extend(facts.cards_with_lro.iter().filter(|_| forwards).map(|name| {
        warning(
            format!("clients' uploads may crawl: {name} merges packets (LRO), which IPVS may drop"),
            format!("run `ethtool -K {name} lro off`, also at every boot"),
        )
    }));
    faults.extend(unreachable_peers(facts));
    let tracked = &facts.intent.deployment.tracked;
    let untracked =
        facts.bridges.iter().filter(|(_, ports)| ports.len() > 1 && ports.is_disjoint(tracked));
    faults.extend(untracked.map(|(name, _)| {
        warning(
            format!("VIPs on {name} would not move if its uplink failed: other ports keep it up"),
            "add a [[track]] of type \"interface\" for the uplink to agent.toml",
        )
    }));
    (summary, faults)
}

fn unreachable_peers(facts: &DoctorFacts) -> Vec<GradedProblem> {
    let deployment = &facts.intent.deployment;
    let mut faults = Vec::new();
    for group in deployment.rules.iter().flat_map(|rules| rules.vips.values()) {
        if let Some(interface) = deployment.local_names.get(&group.interface)
            && let Some(fault) = peer_on_other_interface(group, interface, &facts.networks)
        {
            faults.push(warning(fault.message, fault.fix));
        }
    }
    faults
}

fn link_fault(name: &str, links: &BTreeMap<String, LinkState>) -> Option<GradedProblem> {
    Some(match links.get(name) {
        Some(LinkState::Up) => return None,
        Some(LinkState::SetDown) => {
            error(format!("{name} is down"), format!("run `ip link set {name} up`"))
        }
        Some(LinkState::NoCarrier | LinkState::NotOperational) => {
            error(format!("{name} has no link"), "check its cable and its switch port")
        }
        None => error(
            format!("interface {name} does not exist"),
            "create it, or use a name that `ip link` lists",
        ),
    })
}

fn clock(facts: &DoctorFacts) -> (String, Vec<GradedProblem>) {
    const FIX: &str = "run `timedatectl set-ntp true`, or install chrony";
    let fault = if facts.unix_s < EARLIEST_UNIX_S {
        Some(error("the clock is years behind, so certificates and tokens are not yet valid", FIX))
    } else {
        let what = "the clock is not synchronised; certificates and join tokens depend on it";
        (facts.is_clock_synchronised == Some(false)).then(|| warning(what, FIX))
    };
    let summary = if facts.is_clock_synchronised.is_some() { "synchronised" } else { "set" };
    (summary.to_owned(), fault.into_iter().collect())
}

fn firewall(facts: &DoctorFacts, is_director: bool) -> (String, Vec<GradedProblem>) {
    let (firewall, rules) = match &facts.firewall {
        Ok((summary, _)) if summary.is_partial => {
            return (String::new(), vec![skipped("it changes faster than it can be read")]);
        }
        Ok(read) => read,
        Err(_) if !facts.is_root => return (String::new(), vec![skipped("reading it needs root")]),
        Err(_) if facts.is_network_hidden => {
            return (String::new(), vec![skipped("reading it needs CAP_NET_ADMIN")]);
        }
        Err(reason) if !is_director => return (String::new(), vec![skipped(reason)]),
        Err(reason) => {
            let what = format!("the kernel fence needs nftables, which is unavailable: {reason}");
            return (String::new(), vec![advice(what, "run `modprobe nf_tables`")]);
        }
    };
    let faults = super::firewall::faults(facts, firewall, rules).into_iter();
    let mut faults: Vec<GradedProblem> = faults.map(|(what, fix)| warning(what, fix)).collect();
    if firewall.legacy_tables.contains("filter") {
        faults.push(warning(
            "iptables-legacy is in use, and its rules were not read",
            "check that `iptables-legacy -S` allows the agent's ports",
        ));
    }
    // Otherwise the summary says so.
    if !faults.is_empty() && facts.intent.deployment.rules.is_none() {
        faults.push(skipped(
            "the ports of services, and VRRP; run this again once the cluster has its services",
        ));
    }
    let summary = match facts.intent.deployment.rules {
        Some(_) => "no rule blocks the agent's ports or the cluster's traffic",
        None => "no rule blocks the agent's ports; check again once the cluster has its services",
    };
    (summary.to_owned(), faults)
}

fn describe(port: AgentPort) -> String {
    format!("{} port {}", if port.is_tcp { "TCP" } else { "UDP" }, port.number)
}

fn full_disk(facts: &DoctorFacts) -> GradedProblem {
    let directory = facts.intent.data_dir.display();
    warning(
        format!("changes cannot be stored: the disk of {directory} is full or read-only"),
        "free some space, or repair the file system",
    )
}

fn ports(facts: &DoctorFacts) -> (String, Vec<GradedProblem>) {
    let [first, _, last] = facts.intent.ports().map(|port| port.number);
    if facts.is_agent_running {
        return (format!("{first} and {last} belong to the running agent"), Vec::new());
    }
    let is_agent = |process: &ListedProcess| process.name == "lvs-agent";
    let has_agent = facts.processes.iter().any(is_agent);
    if !facts.is_root && !facts.busy_ports.is_empty() && has_agent {
        return (String::new(), vec![skipped("only root can tell whether the agent has them")]);
    }
    if has_agent && facts.busy_ports == facts.intent.ports() {
        let fault = error(
            format!(
                "{first} and {last} are in use, probably by an agent that does not have its data \
                 in {}",
                facts.intent.data_dir.display()
            ),
            "if that directory was deleted, see `lvs-agent status`; otherwise pass that agent's \
             --config",
        );
        return (String::new(), vec![fault]);
    }
    let fault = |port: &AgentPort| {
        error(
            format!("{} is in use", describe(*port)),
            format!(
                "stop the program that `ss -lntup sport = :{}` shows, or choose another port with \
                 `--address ADDRESS:PORT`",
                port.number
            ),
        )
    };
    (format!("{first} and {last} are free"), facts.busy_ports.iter().map(fault).collect())
}

fn programs(facts: &DoctorFacts) -> (String, Vec<GradedProblem>) {
    let runs = |name: &str| facts.processes.iter().find(|process| process.name == name);
    let uses_ipvs = facts.intent.uses_ipvs;
    let is_rival = |name: &str| uses_ipvs || !IPVS_ONLY.contains(&name);
    let running = RIVALS.iter().filter(|(name, _)| is_rival(name)).filter_map(|(name, fix)| {
        Some(warning(format!("{name} is running (process {})", runs(name)?.pid), *fix))
    });
    let mut faults: Vec<GradedProblem> = running.collect();
    if uses_ipvs && faults.is_empty() && facts.ipvs_services > 0 && !facts.is_agent_running {
        faults.push(warning(
            format!("IPVS already has services ({}) from another program", facts.ipvs_services),
            "convert them with `ipvsadm -Sn | lvs-agent import ipvsadm -`; the agent leaves \
             services on other addresses alone",
        ));
    }
    let is_unknown_router = |process: &&ListedProcess| {
        facts.vrrp_pids.contains(&process.pid)
            && process.name != "lvs-agent"
            && !RIVALS.iter().any(|(name, _)| *name == process.name)
    };
    faults.extend(facts.processes.iter().filter(is_unknown_router).map(|process| {
        warning(format!("{} (process {}) uses VRRP", process.name, process.pid), STOP_IT)
    }));
    faults.extend(
        facts.enabled_units.iter().filter(|unit| is_rival(unit) && runs(unit).is_none()).map(
            |unit| {
                warning(
                    format!("{unit}.service starts at boot"),
                    format!("run `systemctl disable {unit}`"),
                )
            },
        ),
    );
    if !facts.is_root {
        faults.push(skipped("only root sees the IPVS table and other users' VRRP sockets"));
    } else if uses_ipvs && facts.is_network_hidden {
        faults.push(skipped("reading the IPVS table needs CAP_NET_ADMIN"));
    }
    let shared = if uses_ipvs { "IPVS or VRRP" } else { "VRRP" };
    (format!("no other program uses {shared}"), faults)
}

#[cfg(test)]
mod tests;
