//! Notices routes and reverse path filters with which a director loses distant clients only. Probes
//! come from the cluster's own networks, so they keep passing.

use crate::director::interfaces::look_up;
use lvs_dataplane::kernel::io::address::Addresses;
use lvs_health::path_probe::address_towards;
use lvs_model::{
    Code, Problem, Severity, Subject, VipName, config::AgentConfig, state::ClusterState,
};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead, BufReader},
    net::IpAddr,
};

/// The filter must drop packets in this many polls in a row, which stray ones do not cause.
const DROPPING_POLLS: u32 = 3;

#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum RoutingFault {
    #[error(
        "NAT responses of VIP {0} cannot reach other networks through this director: its default \
         route is gone"
    )]
    NoDefaultRoute(VipName),
    #[error(
        "clients that arrive on {0} are dropped: rp_filter is strict, and the default route uses \
         another interface"
    )]
    Filtered(String),
}

impl Problem for RoutingFault {
    fn code(&self) -> Code {
        match self {
            Self::NoDefaultRoute(_) => Code::DefaultRouteLost,
            Self::Filtered(_) => Code::ClientsFiltered,
        }
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        match self {
            Self::NoDefaultRoute(vip) => Subject::Vip(vip.clone()),
            Self::Filtered(_) => Subject::ThisNode,
        }
    }

    fn fix(&self) -> String {
        match self {
            Self::NoDefaultRoute(_) => {
                "restore it; if it is not needed, run `lvs-agent restart` there".to_owned()
            }
            Self::Filtered(name) => format!("set net.ipv4.conf.{name}.rp_filter to 2"),
        }
    }
}

/// The findings of earlier polls.
#[derive(Default)]
pub(super) struct Routing {
    /// Many directors never have a default route, and need none.
    had_route: bool,
    drops: Option<u64>,
    dropping_polls: u32,
}

impl Routing {
    /// Polls a director.
    pub(super) async fn faults(
        &mut self,
        state: &ClusterState,
        config: &AgentConfig,
    ) -> Vec<RoutingFault> {
        if state.rules.services.is_empty() {
            return Vec::new();
        }
        let mut faults = self.lost_routes(state);
        let netstat = fs::read_to_string("/proc/net/netstat").unwrap_or_default();
        let (before, now) = (self.drops, counter(&netstat, "IPReversePathFilter"));
        let has_risen = before.is_some() && now > before;
        (self.drops, self.dropping_polls) =
            (now, if has_risen { self.dropping_polls.saturating_add(1) } else { 0 });
        if self.dropping_polls >= DROPPING_POLLS {
            let entrances = entrances(state, config).await.into_iter();
            faults.extend(entrances.filter(|name| is_filtered(name)).map(RoutingFault::Filtered));
        }
        faults
    }

    fn lost_routes(&mut self, state: &ClusterState) -> Vec<RoutingFault> {
        let services = state.rules.services.values();
        let translated =
            services.filter(|service| service.servers.values().any(|it| it.forward.is_nat()));
        let groups: BTreeSet<&VipName> = translated.map(|service| &service.vip).collect();
        // A route of a group itself exists only while the group is held.
        let has_own = state.rules.vips.values().any(|group| !group.routing.routes.is_empty());
        if groups.is_empty() || has_own {
            self.had_route = false;
            return Vec::new();
        }
        let Some(interfaces) = default_interfaces() else { return Vec::new() };
        self.had_route |= !interfaces.is_empty();
        let is_lost = self.had_route && interfaces.is_empty();
        let has_ipv4 = |name: &&VipName| {
            state.rules.vips.get(*name).is_some_and(|it| it.addresses.iter().any(IpAddr::is_ipv4))
        };
        let affected = groups.into_iter().filter(|_| is_lost).filter(has_ipv4);
        affected.cloned().map(RoutingFault::NoDefaultRoute).collect()
    }
}

/// The interfaces of the main table's IPv4 default routes. Other tables have the agent's own.
fn default_interfaces() -> Option<Vec<String>> {
    // Default routes come first, and a full BGP table may follow.
    let lines = BufReader::new(File::open("/proc/net/route").ok()?).lines();
    let interface = |line: io::Result<String>| {
        let line = line.ok()?;
        let (name, rest) = line.split_once('\t')?;
        rest.starts_with("00000000").then(|| name.to_owned())
    };
    Some(lines.skip(1).map_while(interface).collect())
}

/// Reads a counter from /proc/net/netstat, which has a line of names before each line of values.
fn counter(netstat: &str, name: &str) -> Option<u64> {
    netstat.lines().zip(netstat.lines().skip(1)).step_by(2).find_map(|(names, values)| {
        names.split(' ').zip(values.split(' ')).find(|(found, _)| *found == name)?.1.parse().ok()
    })
}

/// The interfaces on which clients arrive.
async fn entrances(state: &ClusterState, config: &AgentConfig) -> BTreeSet<String> {
    let (names, _) = look_up(state, config);
    let placements = state.rules.vips.values().flat_map(|group| group.placements());
    let mut found: BTreeSet<String> =
        placements.filter_map(|(configured, _)| names.get(configured).cloned()).collect();
    if state.rules.vips.values().any(|group| group.mode.uses_bgp())
        && let Ok(addresses) = Addresses::open()
        && let Ok(own) = addresses.list().await
    {
        let routers = config.bgp.iter().flat_map(|bgp| &bgp.neighbors).map(|router| router.address);
        let towards = routers.chain(config.bgp.is_none().then_some(config.address.ip()));
        found.extend(towards.filter_map(|to| Some(address_towards(&own, to)?.interface.clone())));
    }
    found
}

/// True if the interface is strict, and no default route uses it. On one that has that route, the
/// filter drops only forged packets.
fn is_filtered(interface: &str) -> bool {
    let mode = |of: &str| {
        let text = fs::read_to_string(format!("/proc/sys/net/ipv4/conf/{of}/rp_filter")).ok()?;
        text.trim().parse::<u8>().ok()
    };
    mode("all").max(mode(interface)) == Some(1)
        && default_interfaces().is_some_and(|all| all.iter().all(|name| name != interface))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_is_found_by_its_name() {
        let netstat = "TcpExt: A B\nTcpExt: 1 2\nIpExt: C\nIpExt: 3\n";
        assert_eq!(["B", "C", "2"].map(|name| counter(netstat, name)), [Some(2), Some(3), None]);
    }
}
