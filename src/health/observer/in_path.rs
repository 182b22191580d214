//! The in-path check: after a passing probe, verifies that the server also responds on the VIP, or
//! that its NAT responses return through the director.

use crate::path_probe::{PathReply, ProbeDestination, describe_path, probe_destinations};
use lvs_model::{
    Check, ForwardMethod, NodeName, RealServer, Service, VipName,
    check::steps::Transport,
    shared::Shared,
    state::ClusterState,
    verdict::{Cause, Reason, check_address},
};
use lvs_reconcile::VipsReady;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The probe took at least one round trip, so the server's kernel should respond on the VIP within
/// that time. Allow this multiple of it.
const TIMEOUT_FACTOR: u32 = 4;
/// Minimum timeout, since machines pause briefly now and then.
const MIN_TIMEOUT: Duration = Duration::from_millis(150);
/// A server's own address and its in-path check.
pub type ServerInPath = (IpAddr, Shared<InPath>);

/// The in-path check of a server. Most servers of a service share one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InPath {
    pub forward: ForwardMethod,
    /// One destination per VIP. With NAT, the destination is the server itself.
    pub vips: Vec<ProbeDestination>,
    /// True if the health check connects to the same port at the server's own address. A refused
    /// connection to the VIP is then a failure.
    pub must_listen: bool,
    /// The VIP group, and the member that reports whether the VIPs are configured on the server.
    /// `None` for an agentless server.
    pub reported_by: Option<(VipName, NodeName)>,
    /// With NAT, the VIP group and this node: responses return to the holder only. `None` if they
    /// return to any sender.
    pub returns_to: Option<(VipName, NodeName)>,
}

impl InPath {
    /// The in-path check that `me` runs. `None` if it is turned off or unnecessary, as with source
    /// NAT.
    pub fn for_server(
        me: &NodeName,
        state: &ClusterState,
        service: &Service,
        server: &RealServer,
        check: &Check,
    ) -> Option<Self> {
        let vips = probe_destinations(state, service, server);
        let port = match vips.first().filter(|_| !check.source.leaves_out_vip)? {
            ProbeDestination::Connection(to) => Some(to.port()),
            ProbeDestination::Echo(_) => None,
        };
        let is_checked =
            |port| check_address(service, server, check) == SocketAddr::new(server.address, port);
        let node = state.node_of(server).filter(|_| !server.agentless);
        Some(Self {
            forward: server.forward,
            must_listen: check.kind.transport() == Some(Transport::Tcp)
                && port.is_some_and(is_checked),
            vips,
            reported_by: node.map(|node| (service.vip.clone(), node.name.clone())),
            returns_to: (server.forward == ForwardMethod::Nat)
                .then(|| (service.vip.clone(), me.clone())),
        })
    }

    /// Returns true if the check can run now: the server's agent has configured the VIP, and
    /// responses would reach this node. A server that holds the VIP as a director is skipped, since
    /// it would forward the probe like a client's packet.
    pub fn can_run(
        &self,
        vips_ready: &BTreeMap<NodeName, VipsReady>,
        held: &BTreeSet<(VipName, NodeName)>,
    ) -> bool {
        let gets_responses = self.returns_to.as_ref().is_none_or(|own| held.contains(own));
        let is_served = |pair: &(VipName, NodeName)| {
            let (vip, node) = pair;
            vips_ready.get(node).and_then(|vips| vips.get(vip)).is_some_and(Result::is_ok)
                && !held.contains(pair)
        };
        gets_responses && self.reported_by.as_ref().is_none_or(is_served)
    }

    /// The response timeout after a probe that took `took` and has the given `timeout`.
    pub fn reply_timeout(took: Duration, timeout: Duration) -> Duration {
        (took * TIMEOUT_FACTOR).max(MIN_TIMEOUT).min(timeout)
    }

    /// All destinations to probe on `server`: [`InPath::vips`], plus a ping of its own address if
    /// any of those is a ping.
    pub fn destinations(&self, server: IpAddr) -> Vec<ProbeDestination> {
        let is_echo = |to: &ProbeDestination| matches!(to, ProbeDestination::Echo(_));
        let own = self.vips.iter().any(is_echo).then_some(ProbeDestination::Echo(server));
        self.vips.iter().copied().chain(own).collect()
    }

    /// Evaluates the replies to [`InPath::destinations`] and returns the failure, if any.
    ///
    /// A newly added VIP may not be configured on any agentless server yet. Until one server
    /// responds on it, servers that respond on another VIP stay in rotation.
    ///
    /// A port that refuses on every server may be unused, as the first of a range can be.
    ///
    /// Many firewalls drop pings. A missing ping reply therefore counts only if some server has
    /// replied for this VIP, and this server replies at its own address.
    pub fn fault(&self, replies: &[PathReply]) -> Option<Reason> {
        if self.returns_to.is_some() {
            return matches!(replies, [PathReply::Silence { .. }])
                .then(|| Cause::NoReturnPath.into());
        }
        let has_any_vip = replies
            .iter()
            .any(|reply| matches!(reply, PathReply::Open | PathReply::Refused { .. }));
        let replies_to_pings = replies.get(self.vips.len()) == Some(&PathReply::Open);
        let by = describe_path(self.forward);
        let unconnected =
            |vip: &SocketAddr, cause: Cause| Some(Cause::NotConnected(*vip, cause.into()).into());
        self.vips.iter().zip(replies).find_map(|(to, reply)| match (to, reply) {
            (ProbeDestination::Connection(vip), PathReply::Silence { others_replied })
                if *others_replied || !has_any_vip =>
            {
                let text = format!("no response on {vip} {by} (VIP missing? firewall?)");
                unconnected(vip, Cause::VipSilent(text))
            }
            (ProbeDestination::Connection(vip), PathReply::Refused { others_accepted })
                if self.must_listen || *others_accepted =>
            {
                let but = if self.must_listen {
                    "but accepted on the server's own address"
                } else {
                    "although the check passes"
                };
                unconnected(vip, Cause::VipRefused(format!("connection to {vip} refused, {but}")))
            }
            (ProbeDestination::Echo(vip), PathReply::Silence { others_replied: true })
                if replies_to_pings =>
            {
                let text = format!(
                    "no ping reply on {vip} {by}, but on the server's own address \
                     (VIP missing? firewall?)"
                );
                Some(Cause::VipSilent(text).into())
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        CheckKind, Listener, Ports, Protocol,
        state::fixture::{cluster, name, server_of, service},
    };

    const R1: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 21));

    fn for_server(state: &ClusterState, server: &str) -> Option<InPath> {
        let service = &state.rules.services[&name("http")];
        InPath::for_server(
            &name("d1"),
            state,
            service,
            &service.servers[&name(server)],
            service.check.as_ref()?,
        )
    }

    #[test]
    fn in_path_check_follows_forwarding_and_config() {
        let mut state = cluster();
        let in_path = for_server(&state, "r1").unwrap();
        let to = ProbeDestination::Connection("192.0.2.100:80".parse().unwrap());
        assert_eq!((in_path.vips.as_slice(), in_path.must_listen), (&[to][..], true));
        assert_eq!(in_path.destinations(R1), [to]);
        service(&mut state.rules).check.as_mut().unwrap().port = Some(8080);
        assert!(!for_server(&state, "r1").unwrap().must_listen, "the check uses another port");
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        assert_eq!(for_server(&state, "r2"), None);
        service(&mut state.rules).check.as_mut().unwrap().source.leaves_out_vip = true;
        assert_eq!(for_server(&state, "r1"), None);
    }

    #[test]
    fn silence_and_unexpected_refusal_fail() {
        let mut state = cluster();
        let of_tcp = for_server(&state, "r1").unwrap();
        service(&mut state.rules).check = Some(Check::new(CheckKind::Ping));
        let of_ping = for_server(&state, "r1").unwrap();
        let silence = "no response on 192.0.2.100:80 by direct routing (VIP missing? firewall?)";
        let refused =
            "connection to 192.0.2.100:80 refused, but accepted on the server's own address";
        let silent = |others_replied| PathReply::Silence { others_replied };
        let mut of_two = of_tcp.clone();
        of_two.vips.insert(0, ProbeDestination::Connection("192.0.2.99:80".parse().unwrap()));
        for (in_path, replies, fault) in [
            (&of_tcp, vec![PathReply::Open], None),
            (&of_tcp, vec![PathReply::Unknown], None),
            (&of_tcp, vec![silent(false)], Some(silence)),
            (&of_tcp, vec![PathReply::Refused { others_accepted: false }], Some(refused)),
            (&of_ping, vec![silent(true)], Some(silence)),
            (&of_ping, vec![PathReply::Refused { others_accepted: false }], None),
            (
                &of_ping,
                vec![PathReply::Refused { others_accepted: true }],
                Some("connection to 192.0.2.100:80 refused, although the check passes"),
            ),
            (&of_two, vec![PathReply::Open, silent(true)], Some(silence)),
            (&of_two, vec![PathReply::Open, silent(false)], None),
        ] {
            assert_eq!(
                in_path.fault(&replies).map(|fault| fault.to_string()).as_deref(),
                fault,
                "{replies:?}"
            );
        }
    }

    #[test]
    fn missing_ping_reply_fails_only_if_pings_work() {
        let mut state = cluster();
        service(&mut state.rules).listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        let in_path = for_server(&state, "r1").unwrap();
        let vip = ProbeDestination::Echo("192.0.2.100".parse().unwrap());
        let own = ProbeDestination::Echo("192.0.2.21".parse().unwrap());
        assert_eq!((in_path.destinations(R1), in_path.must_listen), (vec![vip, own], false));
        let silent = |others_replied| PathReply::Silence { others_replied };
        let silence = "no ping reply on 192.0.2.100 by direct routing, but on the server's own \
                       address (VIP missing? firewall?)";
        for (replies, fault) in [
            ([PathReply::Open, PathReply::Open], None),
            ([silent(true), PathReply::Open], Some(silence)),
            ([silent(true), silent(false)], None),
            ([silent(true), PathReply::Unknown], None),
            ([silent(false), PathReply::Open], None),
            ([PathReply::Unknown, PathReply::Open], None),
        ] {
            assert_eq!(
                in_path.fault(&replies).map(|fault| fault.to_string()).as_deref(),
                fault,
                "{replies:?}"
            );
        }
        service(&mut state.rules).listener = Listener::Mark(7);
        assert_eq!(for_server(&state, "r1").unwrap().vips, [vip]);
    }

    #[test]
    fn check_waits_for_the_vip_and_skips_the_holder() {
        let mut state = cluster();
        let vip = name::<VipName>("front");
        let r1 = name::<NodeName>("r1");
        let report = |readiness: Result<(), String>| {
            BTreeMap::from([(r1.clone(), VipsReady::from([(vip.clone(), readiness)]))])
        };
        let ready = report(Ok(()));
        let leaving = report(Err("it leaves".to_owned()));
        let held = BTreeSet::from([(vip.clone(), r1.clone())]);
        let in_path = for_server(&state, "r1").unwrap();
        assert!(in_path.can_run(&ready, &BTreeSet::new()));
        assert!(!in_path.can_run(&ready, &held) && !in_path.can_run(&leaving, &BTreeSet::new()));
        assert!(
            !in_path.can_run(&BTreeMap::new(), &BTreeSet::new()),
            "its agent has not reported yet"
        );
        server_of(&mut state.rules, "r1").agentless = true;
        assert!(for_server(&state, "r1").unwrap().can_run(&BTreeMap::new(), &BTreeSet::new()));
    }

    #[test]
    fn holder_checks_nat_return_path() {
        let mut state = cluster();
        let r1 = server_of(&mut state.rules, "r1");
        r1.forward = ForwardMethod::Nat;
        r1.port = Some(8080);
        r1.agentless = true;
        let in_path = for_server(&state, "r1").unwrap();
        assert_eq!(
            in_path.destinations(R1),
            [ProbeDestination::Connection("192.0.2.21:8080".parse().unwrap())]
        );
        let held_by =
            |node: &str| BTreeSet::from([(name::<VipName>("front"), name::<NodeName>(node))]);
        assert!(
            in_path.can_run(&BTreeMap::new(), &held_by("d1"))
                && !in_path.can_run(&BTreeMap::new(), &held_by("d2"))
        );
        let fault = |replies| in_path.fault(&[replies]);
        assert_eq!(
            fault(PathReply::Silence { others_replied: false }),
            Some(Cause::NoReturnPath.into())
        );
        assert_eq!(
            [
                fault(PathReply::Open),
                fault(PathReply::Refused { others_accepted: false }),
                fault(PathReply::Unknown)
            ],
            [None, None, None]
        );
        service(&mut state.rules).listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        assert_eq!(
            for_server(&state, "r1"),
            None,
            "a ping reply does not follow the service's return path"
        );
    }

    #[test]
    fn timeout_scales_with_probe_time_within_bounds() {
        let reply_timeout = |took, timeout| {
            InPath::reply_timeout(Duration::from_millis(took), Duration::from_millis(timeout))
                .as_millis()
        };
        assert_eq!(
            [
                reply_timeout(1, 500),
                reply_timeout(60, 500),
                reply_timeout(400, 500),
                reply_timeout(1, 100)
            ],
            [150, 240, 500, 100]
        );
    }
}
