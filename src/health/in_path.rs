//! The in-path check: after a passing probe, verifies that the server also responds on the VIP, or
//! that its NAT responses return through the director.

use lvs_model::{shared::Shared, Check, ForwardMethod, NodeName, RealServer, Service, VipName, check::steps::Transport, state::ClusterState, verdict::{Cause, Reason, check_address}};
use crate::path_probe::{Heard, asked_for, by, packets::AskedFor};
use lvs_dataplane::reconcile::VipsReady;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The probe took at least one round trip, so the server's kernel should respond on the VIP within
/// that time. Allow this multiple of it.
const TIMES: u32 = 4;
/// Minimum timeout, since machines pause briefly now and then.
const SHORTEST: Duration = Duration::from_millis(150);
/// A server's own address and its in-path check.
pub type ServerInPath = (IpAddr, Shared<InPath>);

/// The in-path check of a server. Most servers of a service share one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InPath {
    pub forward: ForwardMethod,
    /// One destination per VIP. With NAT, the destination is the server itself.
    pub vips: Vec<AskedFor>,
    /// True if the health check connects to the same port at the server's own address. A refused
    /// connection to the VIP is then a failure.
    pub must_listen: bool,
    /// The VIP group, and the member that reports whether the VIPs are configured on the server.
    /// `None` for an agentless server.
    pub word: Option<(VipName, NodeName)>,
    /// With NAT, the VIP group and this node: responses return to the holder only. `None` if they
    /// return to any sender.
    pub returns_to: Option<(VipName, NodeName)>,
}

impl InPath {
    /// The in-path check that `me` runs. `None` if it is turned off or unnecessary, as with source
    /// NAT.
    pub fn of(me: &NodeName, state: &ClusterState, service: &Service, server: &RealServer, check: &Check) -> Option<Self> {
        let vips = asked_for(state, service, server);
        let port = match vips.first().filter(|_| !check.source.leaves_out_vip)? {
            AskedFor::Connection(to) => Some(to.port()),
            AskedFor::Echo(_) => None,
        };
        let is_checked = |port| check_address(service, server, check) == SocketAddr::new(server.address, port);
        let node = state.node_of(server).filter(|_| !server.agentless);
        Some(Self {
            forward: server.forward,
            must_listen: check.kind.transport() == Some(Transport::Tcp) && port.is_some_and(is_checked),
            vips,
            word: node.map(|node| (service.vip.clone(), node.name.clone())),
            returns_to: (server.forward == ForwardMethod::Nat).then(|| (service.vip.clone(), me.clone())),
        })
    }

    /// Returns true if the check can run now: the server's agent has configured the VIP, and
    /// responses would reach this node. A server that holds the VIP as a director is skipped, since
    /// it would forward the probe like a client's packet.
    pub fn is_open(&self, in_place: &BTreeMap<NodeName, VipsReady>, held: &BTreeSet<(VipName, NodeName)>) -> bool {
        let is_heard = self.returns_to.as_ref().is_none_or(|own| held.contains(own));
        let is_served = |word: &(VipName, NodeName)| {
            let (vip, node) = word;
            in_place.get(node).and_then(|vips| vips.get(vip)).is_some_and(Result::is_ok) && !held.contains(word)
        };
        is_heard && self.word.as_ref().is_none_or(is_served)
    }

    /// The response timeout after a probe that took `took` and has the given `timeout`.
    pub fn patience(took: Duration, timeout: Duration) -> Duration {
        (took * TIMES).max(SHORTEST).min(timeout)
    }

    /// All destinations to probe on `server`: [`InPath::vips`], plus a ping of its own address if
    /// any of those is a ping.
    pub fn questions(&self, server: IpAddr) -> Vec<AskedFor> {
        let is_echo = |asked: &AskedFor| matches!(asked, AskedFor::Echo(_));
        let own = self.vips.iter().any(is_echo).then_some(AskedFor::Echo(server));
        self.vips.iter().copied().chain(own).collect()
    }

    /// Evaluates the replies to [`InPath::destinations`] and returns the failure, if any.
    ///
    /// A newly added VIP may not be configured on any agentless server yet. Until one server
    /// responds on it, servers that respond on another VIP stay in rotation.
    ///
    /// Many firewalls drop pings. A missing ping reply therefore counts only if some server has
    /// replied for this VIP, and this server replies at its own address.
    pub fn fault(&self, heard: &[Heard]) -> Option<Reason> {
        if self.returns_to.is_some() {
            return matches!(heard, [Heard::Silence { .. }]).then(|| Cause::NoReturnPath.into());
        }
        let answers = heard.iter().any(|heard| matches!(heard, Heard::Open | Heard::Refused));
        let answers_pings = heard.get(self.vips.len()) == Some(&Heard::Open);
        let by = by(self.forward);
        let fault = self.vips.iter().zip(heard).find_map(|(asked, heard)| match (asked, heard) {
            (AskedFor::Connection(vip), Heard::Silence { others_answer }) if *others_answer || !answers => {
                Some(format!("no response on {vip} {by} (VIP missing? firewall?)"))
            }
            (AskedFor::Connection(vip), Heard::Refused) if self.must_listen => {
                Some(format!("connection to {vip} refused, but accepted on the server's own address"))
            }
            (AskedFor::Echo(vip), Heard::Silence { others_answer: true }) if answers_pings => {
                Some(format!("no ping reply on {vip} {by}, but on the server's own address (VIP missing? firewall?)"))
            }
            (
                AskedFor::Connection(_) | AskedFor::Echo(_),
                Heard::Silence { .. } | Heard::Open | Heard::Refused | Heard::Unknown,
            ) => None,
        });
        fault.map(|fault| Cause::BadResponse(fault).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{CheckKind, Listener, Ports, Protocol, state::fixture::{cluster, name, server_of, service}};

    const R1: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 21));

    fn of(state: &ClusterState, server: &str) -> Option<InPath> {
        let service = &state.rules.services[&name("http")];
        InPath::of(&name("d1"), state, service, &service.servers[&name(server)], service.check.as_ref()?)
    }

    #[test]
    fn in_path_check_follows_forwarding_and_config() {
        let mut state = cluster();
        let asked = of(&state, "r1").unwrap();
        let to = AskedFor::Connection("192.0.2.100:80".parse().unwrap());
        assert_eq!((asked.vips.as_slice(), asked.must_listen), (&[to][..], true));
        assert_eq!(asked.questions(R1), [to]);
        service(&mut state.rules).check.as_mut().unwrap().port = Some(8080);
        assert!(!of(&state, "r1").unwrap().must_listen, "the check uses another port");
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        assert_eq!(of(&state, "r2"), None);
        service(&mut state.rules).check.as_mut().unwrap().source.leaves_out_vip = true;
        assert_eq!(of(&state, "r1"), None);
    }

    #[test]
    fn silence_and_unexpected_refusal_fail() {
        let mut state = cluster();
        let of_tcp = of(&state, "r1").unwrap();
        service(&mut state.rules).check = Some(Check::of(CheckKind::Ping));
        let of_ping = of(&state, "r1").unwrap();
        let silence = "no response on 192.0.2.100:80 by direct routing (VIP missing? firewall?)";
        let refused = "connection to 192.0.2.100:80 refused, but accepted on the server's own address";
        let silent = |others_answer| Heard::Silence { others_answer };
        let mut of_two = of_tcp.clone();
        of_two.vips.insert(0, AskedFor::Connection("192.0.2.99:80".parse().unwrap()));
        for (asked, heard, fault) in [
            (&of_tcp, vec![Heard::Open], None),
            (&of_tcp, vec![Heard::Unknown], None),
            (&of_tcp, vec![silent(false)], Some(silence)),
            (&of_tcp, vec![Heard::Refused], Some(refused)),
            (&of_ping, vec![silent(true)], Some(silence)),
            (&of_ping, vec![Heard::Refused], None),
            (&of_two, vec![Heard::Open, silent(true)], Some(silence)),
            (&of_two, vec![Heard::Open, silent(false)], None),
        ] {
            assert_eq!(asked.fault(&heard).map(|fault| fault.to_string()).as_deref(), fault, "{heard:?}");
        }
    }

    #[test]
    fn missing_ping_reply_fails_only_if_pings_work() {
        let mut state = cluster();
        service(&mut state.rules).listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        let asked = of(&state, "r1").unwrap();
        let (vip, own) = (AskedFor::Echo("192.0.2.100".parse().unwrap()), AskedFor::Echo("192.0.2.21".parse().unwrap()));
        assert_eq!((asked.questions(R1), asked.must_listen), (vec![vip, own], false));
        let silent = |others_answer| Heard::Silence { others_answer };
        let silence = "no ping reply on 192.0.2.100 by direct routing, but on the server's own address (VIP missing? firewall?)";
        for (heard, fault) in [
            ([Heard::Open, Heard::Open], None),
            ([silent(true), Heard::Open], Some(silence)),
            ([silent(true), silent(false)], None),
            ([silent(true), Heard::Unknown], None),
            ([silent(false), Heard::Open], None),
            ([Heard::Unknown, Heard::Open], None),
        ] {
            assert_eq!(asked.fault(&heard).map(|fault| fault.to_string()).as_deref(), fault, "{heard:?}");
        }
        service(&mut state.rules).listener = Listener::Mark(7);
        assert_eq!(of(&state, "r1").unwrap().vips, [vip]);
    }

    #[test]
    fn check_waits_for_the_vip_and_skips_the_holder() {
        let mut state = cluster();
        let (vip, r1) = (name::<VipName>("front"), name::<NodeName>("r1"));
        let says = |word: Result<(), String>| BTreeMap::from([(r1.clone(), VipsReady::from([(vip.clone(), word)]))]);
        let (ready, leaving) = (says(Ok(())), says(Err("it leaves".to_owned())));
        let held = BTreeSet::from([(vip.clone(), r1.clone())]);
        let asked = of(&state, "r1").unwrap();
        assert!(asked.is_open(&ready, &BTreeSet::new()));
        assert!(!asked.is_open(&ready, &held) && !asked.is_open(&leaving, &BTreeSet::new()));
        assert!(!asked.is_open(&BTreeMap::new(), &BTreeSet::new()), "its agent has not reported yet");
        server_of(&mut state.rules, "r1").agentless = true;
        assert!(of(&state, "r1").unwrap().is_open(&BTreeMap::new(), &BTreeSet::new()));
    }

    #[test]
    fn holder_checks_nat_return_path() {
        let mut state = cluster();
        let r1 = server_of(&mut state.rules, "r1");
        (r1.forward, r1.port, r1.agentless) = (ForwardMethod::Nat, Some(8080), true);
        let asked = of(&state, "r1").unwrap();
        assert_eq!(asked.questions(R1), [AskedFor::Connection("192.0.2.21:8080".parse().unwrap())]);
        let held_by = |node: &str| BTreeSet::from([(name::<VipName>("front"), name::<NodeName>(node))]);
        assert!(asked.is_open(&BTreeMap::new(), &held_by("d1")) && !asked.is_open(&BTreeMap::new(), &held_by("d2")));
        let fault = |heard| asked.fault(&[heard]);
        assert_eq!(fault(Heard::Silence { others_answer: false }), Some(Cause::NoReturnPath.into()));
        assert_eq!([fault(Heard::Open), fault(Heard::Refused), fault(Heard::Unknown)], [None, None, None]);
        service(&mut state.rules).listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        assert_eq!(of(&state, "r1"), None, "a ping reply does not follow the service's return path");
    }

    #[test]
    fn timeout_scales_with_probe_time_within_bounds() {
        let patience = |took, timeout| InPath::patience(Duration::from_millis(took), Duration::from_millis(timeout)).as_millis();
        assert_eq!([patience(1, 500), patience(60, 500), patience(400, 500), patience(1, 100)], [150, 240, 500, 100]);
    }
}
