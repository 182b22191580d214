//! Selects the real servers that a director probes for a VIP, and interprets the results.

use lvs_api::verification::Finding;
use lvs_cluster::gossip::ClusterView;
use lvs_health::path_probe::{ProbeDestination, describe_path, probe_destinations};
use lvs_model::{ForwardMethod, NodeName, RETURN_PATH_SOURCE, state::ClusterState};
use lvs_reconcile::{OutReason, Presence, ReconcileReport};
use std::{collections::BTreeMap, net::IpAddr};

/// Maximum servers probed across all services, so that the replies arrive within a second.
pub const MAX_PATHS: usize = 512;

/// A forwarding path from this director to a real server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForwardingPath {
    /// The server's name for messages.
    pub on: String,
    pub server: IpAddr,
    pub method: ForwardMethod,
    /// The probe's destination: the VIP, with the service's first port for TCP. Under NAT, the
    /// server's own address and port.
    pub to: ProbeDestination,
    /// No agent maintains its return path.
    pub is_agentless: bool,
    /// The server is down. The only question is whether a missing VIP is the cause.
    pub is_down: bool,
}

/// The result of a path probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathResult {
    /// The server accepts connections.
    Accepted,
    Refused,
    /// No reply arrived.
    NoReply,
    /// The server replies to short packets, but not to packets of this size.
    TooLong(usize),
    /// The server's address does not resolve on its network.
    NoNeighbour,
    /// This node could not send the probe, for this reason.
    NotSent(String),
}

/// The paths to all servers that get traffic, or would if they were up, and the number of servers
/// skipped. NAT paths are probed only where this node holds the VIP, since responses return only to
/// the holder. A server that is the active director is left to itself, since it would forward the
/// probe like a client's packet.
pub fn paths(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
    report: &ReconcileReport,
) -> (Vec<ForwardingPath>, usize) {
    let present: BTreeMap<_, _> =
        report.decisions.iter().map(|decision| (&decision.target, &decision.presence)).collect();
    let mut paths = Vec::<ForwardingPath>::new();
    let mut skipped = 0;
    for (target, service, server) in state.rules.targets() {
        let is_down = match present.get(&target) {
            Some(
                Presence::In { .. }
                | Presence::Kept { .. }
                | Presence::Floor { .. }
                | Presence::FailOpen { .. }
                | Presence::Out(OutReason::Reserve),
            ) => false,
            Some(Presence::Out(OutReason::Down(_) | OutReason::PathFault(_)))
                if server.forward.needs_vip() && !state.is_standby(&target) =>
            {
                true
            }
            Some(Presence::Out(_)) | None => continue,
        };
        let mut to = probe_destinations(state, service, server);
        // An agent routes back only the service's own responses, and reports failures itself.
        if to.is_empty() && server.forward == ForwardMethod::Nat && server.agentless {
            to.push(ProbeDestination::Echo(server.address));
        }
        let node = state.node_of(server).map(|node| &node.name);
        let can_probe = match server.forward {
            ForwardMethod::Nat => view.holds(me, &service.vip),
            _ => node.is_none_or(|node| node == me || !view.is_active(node, &service.vip)),
        };
        if to.is_empty() || !can_probe {
            continue;
        }
        if paths.len() >= MAX_PATHS {
            skipped += 1;
            continue;
        }
        let on = node
            .map_or_else(|| format!("{} ({})", server.name, server.address), ToString::to_string);
        let path = |to| ForwardingPath {
            on: on.clone(),
            server: server.address,
            method: server.forward,
            to,
            is_agentless: server.agentless,
            is_down,
        };
        // Services may share a path. A server answers two different SYNs of one port with a reset.
        for path in to.into_iter().map(path) {
            let key = |of: &ForwardingPath| (of.server, of.method, of.to);
            match paths.iter_mut().find(|known| key(known) == key(&path)) {
                Some(known) => known.is_down &= is_down,
                None => paths.push(path),
            }
        }
    }
    (paths, skipped)
}

/// The finding for a result, if it is a problem.
pub fn evaluate(me: &NodeName, path: &ForwardingPath, result: &PathResult) -> Option<Finding> {
    let ForwardingPath { on, server, method, to, is_agentless, is_down } = path;
    if *is_down && *result != PathResult::NoReply {
        return None;
    }
    let by = describe_path(*method);
    let vip = to.address();
    let (what, fix) = match result {
        PathResult::Accepted => return None,
        PathResult::Refused => (
            format!("refuses connections to {to}"),
            format!(
                "make the server listen on all addresses, or also on {vip}: check `ss -ltn` on {on}"
            ),
        ),
        PathResult::NoReply if *method == ForwardMethod::Nat => {
            let route = if *is_agentless {
                "the default route must point to the VIP group's address on that network \
                     (`lvs-agent realserver-script --forward nat`)"
            } else {
                "the agent must be running, no `ip rule` before 7400 may capture the \
                     responses, `nft -t list ruleset` must show lvs-agent-reply"
            };
            let (v4, v6) = RETURN_PATH_SOURCE;
            let source = if to.address().is_ipv4() { v4.to_string() } else { v6.to_string() };
            let dropped = if matches!(to, ProbeDestination::Echo(_)) {
                "echo requests"
            } else {
                "the responses"
            };
            (
                format!(
                    "responses from {to} to clients in other networks do not return through the \
                     director (probed from {source})"
                ),
                format!("on {on}: {route}, and no firewall may drop {dropped}"),
            )
        }
        PathResult::NoReply if matches!(to, ProbeDestination::Echo(_)) => (
            format!("does not answer an echo request to {vip} sent {by}"),
            format!(
                "on {on}: `ip address | grep {vip}` must show a host address (`lvs-agent \
                 realserver-script` adds it), and echo requests must be allowed (`sysctl \
                 net.ipv4.icmp_echo_ignore_all`, firewall)"
            ),
        ),
        PathResult::NoReply => (
            format!("does not answer packets for {to} forwarded {by}"),
            format!(
                "on {on}: `ip address | grep {vip}` must show a host address (`lvs-agent \
                 realserver-script` adds it), and no firewall or anti-spoofing filter may drop \
                 packets to or from it"
            ),
        ),
        PathResult::TooLong(bytes) => (
            format!("answers short packets for {to} {by}, but not packets of {bytes} bytes"),
            format!(
                "give every link between directors and {on} the same MTU (`ip link`), or the \
                 servers' interfaces a smaller one than the directors'"
            ),
        ),
        PathResult::NoNeighbour => (
            format!(
                "{server} does not resolve on the network of {me}: direct routing cannot cross \
                 routers"
            ),
            "connect it to the directors' network, or use forward = \"tun\"".to_owned(),
        ),
        PathResult::NotSent(why) => {
            return Some(Finding::new(
                me,
                format!("cannot probe {on} for {to}: {why}"),
                format!("see `journalctl -u lvs-agent` on {me}"),
            ));
        }
    };
    Some(Finding::new(on, what, fix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Listener, Ports, Protocol, RealServer, ServiceName, Weight,
        state::fixture::{host, name, target},
    };
    use lvs_probes::vip_probe::fixture::{healthy, node};
    use lvs_reconcile::{Class, Decision};

    fn all_in<'a>(servers: impl IntoIterator<Item = &'a str>) -> ReconcileReport {
        let decision = |server| {
            Decision::new(
                target("http", server),
                Class::Healthy,
                Presence::In { weight: Weight(1) },
            )
        };
        let decisions = servers.into_iter().map(decision).collect();
        ReconcileReport { decisions, ..ReconcileReport::default() }
    }

    #[test]
    fn servers_in_rotation_are_probed_and_silence_reported() {
        let (state, view) = healthy();
        let decision = |server: &str, presence| {
            Decision::new(target("http", server), Class::Healthy, presence)
        };
        let decisions = [
            decision("r1", Presence::In { weight: Weight(1) }),
            decision("r2", Presence::Out(OutReason::NoVerdict)),
        ];
        let report = ReconcileReport {
            decisions: decisions.into_iter().collect(),
            ..ReconcileReport::default()
        };
        let (paths, skipped) = paths(&name("d1"), &state, &view, &report);
        assert_eq!(skipped, 0);
        let listed: Vec<String> =
            paths.iter().map(|path| format!("{} {} {}", path.on, path.server, path.to)).collect();
        assert_eq!(listed, ["r1 192.0.2.21 192.0.2.100:80"]);
        let me = name("d1");
        assert_eq!(evaluate(&me, &paths[0], &PathResult::Accepted), None);
        let found = evaluate(&me, &paths[0], &PathResult::NoReply).unwrap();
        assert_eq!(
            found.what,
            "does not answer packets for 192.0.2.100:80 forwarded by direct routing"
        );
        assert_eq!(
            evaluate(&me, &paths[0], &PathResult::NotSent("x".to_owned())).unwrap().on,
            "d1"
        );
        let down = ForwardingPath { is_down: true, ..paths[0].clone() };
        assert!(
            evaluate(&me, &down, &PathResult::NoReply).is_some(),
            "the missing VIP is why it is down"
        );
        assert_eq!(
            (
                evaluate(&me, &down, &PathResult::Refused),
                evaluate(&me, &down, &PathResult::NoNeighbour)
            ),
            (None, None)
        );
    }

    #[test]
    fn server_that_holds_the_vip_is_left_to_itself() {
        let (state, mut view) = healthy();
        node(&mut view, "r1").holding = std::mem::take(&mut node(&mut view, "d1").holding);
        let report = all_in(["r1", "r2"]);
        let probed_by = |me| {
            let (found, _) = paths(&name(me), &state, &view, &report);
            found.into_iter().map(|path| path.on).collect::<Vec<_>>()
        };
        assert_eq!(probed_by("d1"), ["r2"]);
        assert_eq!(probed_by("r1"), ["r1", "r2"]);
    }

    #[test]
    fn agentless_udp_nat_server_is_probed_by_echo() {
        let (mut state, view) = healthy();
        let service = state.rules.services.get_mut(&name::<ServiceName>("http")).unwrap();
        service.listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        for server in service.servers.values_mut() {
            server.forward = ForwardMethod::Nat;
            server.agentless = server.address == host(22);
        }
        let report = all_in(["r1", "r2"]);
        let (found, _) = paths(&name("d1"), &state, &view, &report);
        assert_eq!(
            found.iter().map(|path| path.to).collect::<Vec<_>>(),
            [ProbeDestination::Echo(host(22))],
            "r1's agent routes back only UDP"
        );
        let silent = evaluate(&name("d1"), &found[0], &PathResult::NoReply).unwrap();
        assert!(
            silent.what.contains("do not return through the director")
                && silent.fix.ends_with("echo requests"),
            "{silent:?}"
        );
        assert_eq!(
            paths(&name("d2"), &state, &view, &report).0,
            [],
            "only the holder sees the responses"
        );
    }

    #[test]
    fn non_tcp_service_uses_echo_and_excess_is_counted() {
        let (mut state, view) = healthy();
        let service = state.rules.services.get_mut(&name::<ServiceName>("http")).unwrap();
        service.listener = Listener::Mark(8);
        let server = service.servers.values().next().unwrap().clone();
        for nth in 0..MAX_PATHS {
            let address = format!("198.18.{}.{}", nth / 256, nth % 256).parse().unwrap();
            let more = RealServer { name: name(&format!("more{nth}")), address, ..server.clone() };
            service.servers.insert(more.name.clone(), more);
        }
        let servers: Vec<String> = service.servers.keys().map(ToString::to_string).collect();
        let report = all_in(servers.iter().map(String::as_str));
        let (paths, skipped) = paths(&name("d1"), &state, &view, &report);
        assert_eq!((paths.len(), skipped), (MAX_PATHS, servers.len() - MAX_PATHS));
        assert_eq!(paths[0].to.to_string(), "192.0.2.100");
        let found = evaluate(&name("d1"), &paths[0], &PathResult::NoReply).unwrap();
        assert_eq!(
            found.what,
            "does not answer an echo request to 192.0.2.100 sent by direct routing"
        );
    }
}
