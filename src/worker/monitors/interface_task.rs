//! Reports interface settings with which this director could not add or announce a VIP. The guard
//! would meet them only during a failover, so they also lower the director's fitness. So does a lost
//! default route.

use super::routing_task::{Routing, RoutingFault};
use crate::{condition_board::ConditionBoard, director::interfaces::look_up};
use lvs_base::tasks::send_if_changed;
use lvs_model::{
    Code, GroupMode, Penalties, Penalty, Problem, Severity, Subject, VipName, config::AgentConfig,
    state::ClusterState,
};
use std::{collections::BTreeSet, fs, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(2);
/// `IFF_BROADCAST | IFF_NOARP | IFF_MULTICAST` in netdevice(7). Dummy interfaces and tunnels need
/// no ARP, and lack one of the other two flags.
const LAN_WITHOUT_ARP: u32 = 0x2 | 0x80 | 0x1000;
/// The value of `arp_ignore` that answers no request (Documentation/networking/ip-sysctl.rst).
const IGNORE_ALL: &str = "8";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
enum Obstacle {
    #[error("IPv6 is disabled")]
    NoIpv6,
    #[error("ARP and neighbour discovery are off")]
    NoArp,
    #[error("`arp_ignore` is 8")]
    IgnoresArp,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
#[error("VIP {group} cannot be announced: {obstacle} on {interface}")]
struct Unusable {
    group: VipName,
    interface: String,
    obstacle: Obstacle,
}

impl Problem for Unusable {
    fn code(&self) -> Code {
        Code::InterfaceUnusable
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::Vip(self.group.clone())
    }

    fn fix(&self) -> String {
        let interface = &self.interface;
        match self.obstacle {
            Obstacle::NoIpv6 => format!("set net.ipv6.conf.{interface}.disable_ipv6 to 0"),
            Obstacle::NoArp => format!("run `ip link set {interface} arp on`"),
            Obstacle::IgnoresArp => format!("lower it for {interface} and for `all`"),
        }
    }
}

/// Finds what keeps VIPs of one family from working on an interface. `read` returns a file's text.
fn obstacle(
    interface: &str,
    is_ipv4: bool,
    read: impl Fn(String) -> Option<String>,
) -> Option<Obstacle> {
    let arp_ignore = |of: &str| read(format!("/proc/sys/net/ipv4/conf/{of}/arp_ignore"));
    // An interface that is missing, or named by an alternative name, has no settings.
    let own = arp_ignore(interface)?;
    let flags = read(format!("/sys/class/net/{interface}/flags"));
    let flags = flags.and_then(|text| u32::from_str_radix(text.strip_prefix("0x")?, 16).ok());
    if flags.is_some_and(|flags| flags & LAN_WITHOUT_ARP == LAN_WITHOUT_ARP) {
        Some(Obstacle::NoArp)
    } else if is_ipv4 {
        let values = [Some(own), arp_ignore("all")];
        values.iter().flatten().any(|of| of == IGNORE_ALL).then_some(Obstacle::IgnoresArp)
    } else {
        let disabled = read(format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6"));
        disabled.is_none_or(|value| value != "0").then_some(Obstacle::NoIpv6)
    }
}

fn problems(state: &ClusterState, config: &AgentConfig) -> BTreeSet<Unusable> {
    let (names, _) = look_up(state, config);
    let read = |path: String| Some(fs::read_to_string(path).ok()?.trim_end().to_owned());
    // A virtual MAC has an interface of its own, which the guard configures.
    let groups = || {
        let all = state.rules.vips.values();
        all.filter(|group| group.preference.allows(&config.node) && group.virtual_mac().is_none())
    };
    let used: BTreeSet<(&str, bool)> = groups()
        .flat_map(|group| group.placements().map(|(on, vip)| (on, vip.is_ipv4())))
        .collect();
    let mut found = BTreeSet::new();
    for (configured, is_ipv4) in used {
        let Some(interface) = names.get(configured) else { continue };
        let Some(obstacle) = obstacle(interface, is_ipv4, read) else { continue };
        let affected = groups()
            .filter(|group| group.addresses_on(configured).any(|of| of.is_ipv4() == is_ipv4));
        found.extend(affected.map(|group| Unusable {
            group: group.name.clone(),
            interface: interface.clone(),
            obstacle,
        }));
    }
    found
}

/// The director stays a last resort, since the group's other addresses may work.
fn fault(problem: &Unusable) -> (VipName, Penalty) {
    let (interface, obstacle) = (problem.interface.clone(), problem.obstacle.to_string());
    (problem.group.clone(), Penalty::Interface { interface, obstacle })
}

/// Runs until `shutdown`.
pub async fn run(
    config: Arc<AgentConfig>,
    state: watch::Receiver<Arc<ClusterState>>,
    board: ConditionBoard,
    faults: watch::Sender<Penalties>,
    shutdown: CancellationToken,
) {
    let mut routing = Routing::default();
    loop {
        let current = state.borrow().clone();
        let is_director = current.is_director(&config.node);
        let found = if is_director { problems(&current, &config) } else { BTreeSet::new() };
        let fails_over = |problem: &&Unusable| {
            current
                .rules
                .vips
                .get(&problem.group)
                .is_some_and(|group| group.mode == GroupMode::Failover)
        };
        let of_routing =
            if is_director { routing.faults(&current, &config).await } else { Vec::new() };
        let unrouted = of_routing.iter().filter_map(|fault| match fault {
            RoutingFault::NoDefaultRoute(vip) => Some((vip.clone(), Penalty::NoDefaultRoute)),
            RoutingFault::Filtered(_) => None,
        });
        let unusable = found.iter().filter(fails_over).map(fault);
        send_if_changed(&faults, unusable.chain(unrouted).collect());
        board.set("routing", of_routing);
        board.set("interfaces", found);
        if shutdown.run_until_cancelled(sleep(INTERVAL)).await.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_block_their_own_family() {
        use Obstacle::{IgnoresArp, NoArp, NoIpv6};
        for (file, value, expected) in [
            ("eth0/flags", Some("0x1003"), [None, None]),
            ("eth0/flags", Some("0x1083"), [Some(NoArp), Some(NoArp)]),
            ("eth0/flags", Some("0x83"), [None, None]),
            ("all/arp_ignore", Some("8"), [Some(IgnoresArp), None]),
            ("eth0/arp_ignore", Some("1"), [None, None]),
            ("eth0/arp_ignore", None, [None, None]),
            ("eth0/disable_ipv6", Some("1"), [None, Some(NoIpv6)]),
            ("eth0/disable_ipv6", None, [None, Some(NoIpv6)]),
        ] {
            let read = |path: String| {
                if path.ends_with(file) { value } else { Some("0") }.map(str::to_owned)
            };
            let found = [true, false].map(|is_ipv4| obstacle("eth0", is_ipv4, read));
            assert_eq!(found, expected, "{file} {value:?}");
        }
    }
}
