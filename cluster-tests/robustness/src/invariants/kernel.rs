//! Convergence: every kernel has what the configuration needs, and nothing else.

use crate::{
    lab::system,
    plan::{
        config::{Config, Forward, Group, Mode, Spare},
        topology::Host,
    },
    run::{
        ledger::{Register, Values},
        state::Run,
    },
};
use anyhow::{Result, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// Everything that the agent changes, apart from tunnel devices, which stay.
const SETTINGS: &str = "\
ip -o address | awk '{ print $2, $4 }'; ip -o link | grep -o 'lvs-[^:]*'
for family in -4 -6; do ip $family rule; ip $family route show table all; done
nft list tables; ipvsadm -Sn; ipvsadm -L --daemon
cd /proc/sys/net/ipv4
grep -s . ip_forward vs/conn_reuse_mode vs/expire_* vs/conntrack vs/sync_* vs/sloppy_* \\
  vs/schedule_icmp conf/all/* conf/default/* conf/eth0/* conf/lo/arp_* \\
  ../ipv6/conf/all/forwarding ../ipv6/conf/eth0/accept_r[ae] ../ipv6/fwmark_reflect; true";

pub fn settings(node: Host) -> Result<BTreeSet<String>> {
    // The kernel adds link-local addresses and their routes at its own pace.
    let listing = system::shell(node, SETTINGS)?;
    Ok(listing.lines().filter(|line| !line.contains("fe80::")).map(str::to_owned).collect())
}

/// Fails with the first difference between a node's kernel and the configuration.
pub fn compare(run: &Run, node: Host, config: &Config, registers: &Values) -> Result<()> {
    let script = "ipvsadm -Sn; ipvsadm -L --daemon; ip -o address show dev lo; ip rule; ip -6 rule; \
                  nft list tables";
    let listing = system::shell(node, script)?;
    let is_director = run.topology.directors().contains(&node);
    let is_server = run.topology.servers().contains(&node);
    let served: BTreeMap<Group, Forward> = config
        .groups()
        .filter(|(_, wanted)| is_server && wanted.weight(node) > 0)
        .map(|(group, wanted)| (group, wanted.forward))
        .collect();
    let is_local = |group| served.get(&group).is_some_and(|method| method.needs_vip_on_server());
    let holds = |group| run.client.seen(group).holders.contains(&node);
    let has_return_path =
        served.iter().any(|(&group, &method)| method == Forward::Nat && !holds(group));
    let mut features = vec![
        ("lvs-agent-reply".to_owned(), has_return_path),
        ("\n7400:".into(), has_return_path),
        ("lvs-agent-mss".into(), served.values().any(|method| method.is_tunnel())),
    ];
    // A director that is also a server may have no connections to sync.
    if !(is_director && is_server) {
        features.push(("sync daemon (mcast=eth0".into(), config.sync && is_director));
    }
    if !config.has(Spare::Service) && config.groups().all(|(_, it)| it.forward != Forward::Snat) {
        features.push(("lvs-agent-nat".into(), false));
    }
    for group in Group::ALL {
        features.push((format!(" {}/", config.endpoint(group).ip()), is_local(group)));
    }
    for (text, is_needed) in features {
        let problem = if is_needed { "lacks" } else { "still has" };
        ensure!(listing.contains(&text) == is_needed, "the kernel of {node} {problem} {text:?}");
    }

    let mut wanted = BTreeSet::new();
    // A director that serves a VIP itself has rules for it only while it holds it.
    for (group, _) in config.groups().filter(|&(of, _)| is_director && (!is_local(of) || holds(of)))
    {
        if !group.is_floating(run.topology) {
            wanted.extend(rules(run, group, config, registers));
        }
    }
    let is_spare = |line: &&str| line.contains(Spare::SERVICE);
    let (spare, found): (Vec<&str>, _) =
        listing.lines().filter(|line| line.starts_with('-')).partition(is_spare);
    let found: BTreeSet<String> = found.into_iter().map(without_flags).collect();
    let difference: Vec<&String> = wanted.symmetric_difference(&found).collect();
    ensure!(difference.is_empty(), "IPVS on {node} differs in {difference:?}, and has {found:?}");
    let has_spare = is_director && config.has(Spare::Service);
    ensure!(spare.is_empty() != has_spare, "IPVS on {node} is wrong about the spare service");
    Ok(())
}

/// The lines of `ipvsadm -Sn` for a group whose servers are all healthy.
fn rules(run: &Run, group: Group, config: &Config, registers: &Values) -> Vec<String> {
    let wanted = config.group(group);
    let endpoint = config.endpoint(group);
    let persistence = if wanted.persistent { " -p 60" } else { "" };
    let mut lines = vec![format!("-A -t {endpoint} -s {}{persistence}", wanted.scheduler())];
    let method = match wanted.forward {
        Forward::Dr => "-g",
        Forward::Nat | Forward::Snat => "-m",
        Forward::Ipip | Forward::Gre | Forward::Gue => "-i",
    };
    for server in run.topology.servers().into_iter().filter(|&server| wanted.weight(server) > 0) {
        let value =
            |register| registers.get(&register).and_then(BTreeSet::last).map_or("", String::as_str);
        let weight =
            match (value(Register::Halt(group, server)), value(Register::Maintenance(server))) {
                ("disabled", _) => continue,
                ("", "") => {
                    value(Register::Weight(group, server)).parse().unwrap_or(wanted.weight(server))
                }
                _ => 0,
            };
        let address = std::net::SocketAddr::new(server.address(wanted.ipv6), wanted.port);
        lines.push(format!("-a -t {endpoint} -r {address} {method} -w {weight}"));
    }
    lines
}

/// Drops the scheduler's flags, the persistence mask and the tunnel's options.
fn without_flags(line: &str) -> String {
    let end = [" -b ", " -M ", " --tun"].iter().filter_map(|flag| line.find(flag)).min();
    line[..end.unwrap_or(line.len())].to_owned()
}

/// Fails unless each group on the LAN has one holder, and a removed one has none.
pub fn compare_holders(run: &Run, config: &Config) -> Result<()> {
    for group in Group::ALL.into_iter().filter(|&group| config.group(group).mode != Mode::Anycast) {
        let holders = run.client.seen(group).holders.clone();
        let is_right = holders.len() == usize::from(config.group(group).on);
        ensure!(is_right, "{holders:?} answer for {}", group.name());
    }
    let holders = system::run(&["holder", Spare::VIP]).unwrap_or_default();
    ensure!(
        holders.lines().count() == usize::from(config.has(Spare::Vip)),
        "{holders:?} hold spare"
    );
    Ok(())
}
