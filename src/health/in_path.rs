//! Whether a server answers for the VIP, beside what the check asks at the server's own address, or whether its answers come back where the director translates them. Pure.

use crate::{
    base::shared::Shared,
    in_path::{Heard, asked_for, by, packets::AskedFor},
    model::{Check, ForwardMethod, NodeName, RealServer, Service, VipName, check::steps::Transport},
    reconcile::VipsReady,
    rules::ClusterState,
    verdict::{Cause, Reason, check_address},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The kernel answers for the VIP in no more time than the check took, which was one exchange at least. Four times that are allowed.
const TIMES: u32 = 4;
/// Shorter than this no answer is waited for: machines stand still for a moment now and then.
const SHORTEST: Duration = Duration::from_millis(150);
/// A server's own address, and what it is asked for besides.
pub type ServerInPath = (IpAddr, Shared<InPath>);

/// What a server is asked for besides. It is the same for most servers of a service, which share it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InPath {
    /// How its packets reach it.
    pub forward: ForwardMethod,
    /// What it is asked for, of each VIP. Where packets are translated, it is asked for itself.
    pub vips: Vec<AskedFor>,
    /// The check finds a process that listens at the same port of the server's own address: one that refuses connections to the VIP is a fault.
    pub must_listen: bool,
    /// The group of the VIPs, and the member whose agent says whether they are in place there; `None`: the server has no agent.
    pub word: Option<(VipName, NodeName)>,
    /// The group of the VIPs and this node, where answers come back to whoever holds it; `None`: they come to whoever asks.
    pub returns_to: Option<(VipName, NodeName)>,
}

impl InPath {
    /// As `me` asks it. `None` where the check alone says all: answers find back by themselves, or the cluster file has it so.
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

    /// Whether clients' packets are on their way to the server, and this node would hear its answer. Before its agent has put the VIP in place they are not, nor when it has
    /// taken it away. A director that holds the VIP and is a server too would pass the question on like one of a client.
    pub fn is_open(&self, in_place: &BTreeMap<NodeName, VipsReady>, held: &BTreeSet<(VipName, NodeName)>) -> bool {
        let is_heard = self.returns_to.as_ref().is_none_or(|own| held.contains(own));
        let is_served = |word: &(VipName, NodeName)| {
            let (vip, node) = word;
            in_place.get(node).and_then(|vips| vips.get(vip)).is_some_and(Result::is_ok) && !held.contains(word)
        };
        is_heard && self.word.as_ref().is_none_or(is_served)
    }

    /// How long an answer is waited for after a check that took so long, and was given `timeout`.
    pub fn patience(took: Duration, timeout: Duration) -> Duration {
        (took * TIMES).max(SHORTEST).min(timeout)
    }

    /// All questions to `server`: those of [`InPath::vips`], and where one is for an echo, another one for an echo from its own address.
    pub fn questions(&self, server: IpAddr) -> Vec<AskedFor> {
        let is_echo = |asked: &AskedFor| matches!(asked, AskedFor::Echo(_));
        let own = self.vips.iter().any(is_echo).then_some(AskedFor::Echo(server));
        self.vips.iter().copied().chain(own).collect()
    }

    /// What is wrong, by what was heard of each of the [`InPath::questions`] after a check that has passed.
    ///
    /// A VIP that is new in its group is on no server yet where people put it there: before the first one has it, those that answer for another one stay in.
    ///
    /// Many firewalls drop pings. So their silence counts only where some server has answered one for this VIP, and where this one answers them at its own address.
    pub fn fault(&self, heard: &[Heard]) -> Option<Reason> {
        if self.returns_to.is_some() {
            return matches!(heard, [Heard::Silence { .. }]).then(|| Cause::NoReturnPath.into());
        }
        let answers = heard.iter().any(|heard| matches!(heard, Heard::Open | Heard::Refused));
        let answers_pings = heard.get(self.vips.len()) == Some(&Heard::Open);
        let by = by(self.forward);
        let fault = self.vips.iter().zip(heard).find_map(|(asked, heard)| match (asked, heard) {
            (AskedFor::Connection(vip), Heard::Silence { others_answer }) if *others_answer || !answers => {
                Some(format!("no answer for {vip} {by} (no VIP? firewall?)"))
            }
            (AskedFor::Connection(vip), Heard::Refused) if self.must_listen => {
                Some(format!("connection to {vip} refused, though not at its own address"))
            }
            (AskedFor::Echo(vip), Heard::Silence { others_answer: true }) if answers_pings => {
                Some(format!("no answer to pings of {vip} {by}, though at its own address (no VIP? firewall?)"))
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
    use crate::{
        model::{CheckKind, Listener, Ports, Protocol},
        rules::fixture::{cluster, name, server_of, service},
    };

    const R1: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 21));

    fn of(state: &ClusterState, server: &str) -> Option<InPath> {
        let service = &state.rules.services[&name("http")];
        InPath::of(&name("d1"), state, service, &service.servers[&name(server)], service.check.as_ref()?)
    }

    #[test]
    fn a_server_is_asked_for_the_vip_where_it_has_it_and_the_cluster_file_says_nothing_else() {
        let mut state = cluster();
        let asked = of(&state, "r1").unwrap();
        let to = AskedFor::Connection("192.0.2.100:80".parse().unwrap());
        assert_eq!((asked.vips.as_slice(), asked.must_listen), (&[to][..], true));
        assert_eq!(asked.questions(R1), [to]);
        service(&mut state.rules).check.as_mut().unwrap().port = Some(8080);
        assert!(!of(&state, "r1").unwrap().must_listen, "another port says nothing of this one");
        server_of(&mut state.rules, "r2").forward = ForwardMethod::SourceNat;
        assert_eq!(of(&state, "r2"), None);
        service(&mut state.rules).check.as_mut().unwrap().source.leaves_out_vip = true;
        assert_eq!(of(&state, "r1"), None);
    }

    #[test]
    fn silence_is_a_fault_and_a_refusal_where_the_check_finds_a_process() {
        let mut state = cluster();
        let of_tcp = of(&state, "r1").unwrap();
        service(&mut state.rules).check = Some(Check::of(CheckKind::Ping));
        let of_ping = of(&state, "r1").unwrap();
        let silence = "no answer for 192.0.2.100:80 by direct routing (no VIP? firewall?)";
        let refused = "connection to 192.0.2.100:80 refused, though not at its own address";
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
    fn where_there_is_no_tcp_the_silence_of_a_server_that_answers_pings_is_a_fault() {
        let mut state = cluster();
        service(&mut state.rules).listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        let asked = of(&state, "r1").unwrap();
        let (vip, own) = (AskedFor::Echo("192.0.2.100".parse().unwrap()), AskedFor::Echo("192.0.2.21".parse().unwrap()));
        assert_eq!((asked.questions(R1), asked.must_listen), (vec![vip, own], false));
        let silent = |others_answer| Heard::Silence { others_answer };
        let silence = "no answer to pings of 192.0.2.100 by direct routing, though at its own address (no VIP? firewall?)";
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
    fn a_server_with_an_agent_is_asked_while_its_vip_is_in_place_and_not_held_there() {
        let mut state = cluster();
        let (vip, r1) = (name::<VipName>("front"), name::<NodeName>("r1"));
        let says = |word: Result<(), String>| BTreeMap::from([(r1.clone(), VipsReady::from([(vip.clone(), word)]))]);
        let (ready, leaving) = (says(Ok(())), says(Err("it leaves".to_owned())));
        let held = BTreeSet::from([(vip.clone(), r1.clone())]);
        let asked = of(&state, "r1").unwrap();
        assert!(asked.is_open(&ready, &BTreeSet::new()));
        assert!(!asked.is_open(&ready, &held) && !asked.is_open(&leaving, &BTreeSet::new()));
        assert!(!asked.is_open(&BTreeMap::new(), &BTreeSet::new()), "its agent has not said anything yet");
        server_of(&mut state.rules, "r1").agentless = true;
        assert!(of(&state, "r1").unwrap().is_open(&BTreeMap::new(), &BTreeSet::new()));
    }

    #[test]
    fn the_holder_asks_a_translated_server_at_its_own_port_whether_its_answers_come_back() {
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
        assert_eq!(of(&state, "r1"), None, "an echo does not take the way of the service's answers");
    }

    #[test]
    fn patience_grows_with_the_distance_and_never_exceeds_the_timeout() {
        let patience = |took, timeout| InPath::patience(Duration::from_millis(took), Duration::from_millis(timeout)).as_millis();
        assert_eq!([patience(1, 500), patience(60, 500), patience(400, 500), patience(1, 100)], [150, 240, 500, 100]);
    }
}
