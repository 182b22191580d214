//! Decides at which ports a real server withholds "connection refused". No I/O.

use super::{Class, ClientGroup, Decision, OutReason, Presence, ReconcileInputs, judge};
use lvs_kernel::{Family, nftables::tables::refusals::Refusals};
use lvs_model::{
    ForwardMethod, Listener, Protocol, RealServer, Role, Service, state::ClusterState,
};
use std::net::{IpAddr, SocketAddr};

/// The connections that directors keep in conntrack, by `net.ipv4.vs.conntrack`.
///
/// IPVS drops the repeated SYN of such a connection, and schedules only the third (`ip_vs_in_hook`
/// in net/netfilter/ipvs/ip_vs_core.c). A withheld refusal would cost its client three seconds.
#[derive(Clone, Copy)]
enum Tracked {
    Nothing,
    /// The agent has set the sysctl for IPv6 source NAT, and exempts direct routing and tunnels.
    Nat,
    All,
}

impl Tracked {
    fn new(state: &ClusterState, director_uses_conntrack: bool) -> Self {
        let settings = &state.rules.ipvs;
        let mut configured = settings.nodes.values().chain([&settings.all]);
        let mut servers =
            state.rules.services.values().flat_map(|service| state.destinations(service));
        let needs_sysctl = |server: &RealServer| {
            server.forward == ForwardMethod::SourceNat && server.address.is_ipv6()
        };
        if configured.any(|values| values.get("conntrack").is_some_and(|value| value != "0")) {
            Self::All
        } else if !director_uses_conntrack {
            Self::Nothing
        } else if servers.any(needs_sysctl) {
            Self::Nat
        } else {
            Self::All
        }
    }

    fn covers(self, server: &RealServer) -> bool {
        match self {
            Self::Nothing => false,
            Self::Nat => server.forward.is_nat(),
            Self::All => true,
        }
    }
}

/// The addresses and ports of this node's servers. The caller adds those of the members.
pub fn withheld_refusals(inputs: &ReconcileInputs, director_uses_conntrack: bool) -> Refusals {
    let mut refusals = Refusals::default();
    if !inputs.may_act() || !inputs.roles.has(Role::RealServer) {
        return refusals;
    }
    let state = &inputs.state;
    let tracked = Tracked::new(state, director_uses_conntrack);
    let evidence = inputs.shared_evidence();
    for service in state.rules.services.values().filter(|service| service.servers.len() > 1) {
        let mut judgement = None;
        for (index, own) in service.servers.values().enumerate() {
            // An unchecked server never leaves the pool.
            if own.agentless || !state.is_server_at(own, inputs.address) || !service.is_checked(own)
            {
                continue;
            }
            let decisions = &judgement.get_or_insert_with(|| judge(&evidence, service)).decisions;
            let ports = served_ports(state, service, own);
            for address in served_addresses(state, service, own).filter(|_| !ports.is_empty()) {
                refusals.addresses.insert(address);
                let family = Family::from_address(&address);
                if tracked.covers(own) || !can_be_replaced(service, decisions, index, family) {
                    continue;
                }
                let endpoints = ports.iter().map(|port| SocketAddr::new(address, *port));
                if own.forward.is_nat() {
                    let group = state.rules.vips.get(&service.vip);
                    refusals.cluster.extend(group.into_iter().flat_map(|group| &group.addresses));
                    refusals.nat_ports.extend(endpoints);
                } else {
                    refusals.ports.extend(endpoints);
                }
            }
        }
    }
    refusals
}

/// Returns true if a client of the server at `own` would get a working one at its next attempt.
fn can_be_replaced(service: &Service, decisions: &[Decision], own: usize, family: Family) -> bool {
    let stays_although_failed =
        matches!(decisions[own].presence, Presence::Floor { .. } | Presence::FailOpen { .. });
    let takes_over = |server: &RealServer, decision: &Decision| {
        let is_reserve = decision.presence == Presence::Out(OutReason::Reserve);
        decision.class == Class::Healthy
            && (decision.takes_new() || is_reserve)
            && ClientGroup::Of(family).can_use(server)
    };
    let mut all = service.servers.values().zip(decisions).enumerate();
    !stays_although_failed
        && all.any(|(index, (server, decision))| index != own && takes_over(server, decision))
}

/// The addresses from which the server responds to clients.
fn served_addresses(
    state: &ClusterState,
    service: &Service,
    own: &RealServer,
) -> impl Iterator<Item = IpAddr> {
    let addresses = match own.forward {
        ForwardMethod::Dr | ForwardMethod::Tun(_) => state.rules.addresses_of(service),
        ForwardMethod::Nat => [own.address].into(),
        // Clients have the director's address there, like its health checks.
        ForwardMethod::SourceNat => [].into(),
    };
    addresses.into_iter().filter(|address| own.can_serve(address))
}

/// The server's TCP ports, with 0 for all. All ports count only on a VIP that has no other service,
/// and never on the server's own address.
fn served_ports(state: &ClusterState, service: &Service, own: &RealServer) -> Vec<u16> {
    let is_translated = own.forward.is_nat();
    let on_its_vip = state.rules.services.values().filter(|other| other.vip == service.vip);
    match (&service.listener, own.port.filter(|_| is_translated)) {
        (Listener::Ports(Protocol::Udp | Protocol::Sctp, _), _) => Vec::new(),
        (_, Some(port)) => vec![port],
        (Listener::Ports(_, ports), None) if !ports.is_all() => ports.iter().collect(),
        (_, None) if is_translated || on_its_vip.count() > 1 => Vec::new(),
        (_, None) => vec![0],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{all_vips_ready, down, real_server, target};
    use lvs_model::{
        Floor, Ports,
        state::fixture::{name, server_of, service},
    };
    use std::sync::Arc;

    fn withheld_after(change: impl FnOnce(&mut ClusterState)) -> Vec<String> {
        withheld(false, change)
    }

    fn withheld(uses_conntrack: bool, change: impl FnOnce(&mut ClusterState)) -> Vec<String> {
        let inputs = ReconcileInputs { vips_ready: Arc::new(all_vips_ready()), ..real_server() };
        let mut state = (*inputs.state).clone();
        change(&mut state);
        let inputs = ReconcileInputs { state: Arc::new(state), ..inputs };
        let refusals = withheld_refusals(&inputs, uses_conntrack);
        refusals.ports.union(&refusals.nat_ports).map(ToString::to_string).collect()
    }

    fn fail(state: &mut ClusterState, servers: &[&str]) {
        for server in servers {
            state.verdicts.insert(target(server), down());
        }
    }

    #[test]
    fn withheld_only_while_another_server_works() {
        assert_eq!(withheld_after(|state| fail(state, &["r2"])), ["192.0.2.100:80"]);
        assert_eq!(withheld_after(|state| fail(state, &["r1", "r2"])), ["192.0.2.100:80"]);
        assert_eq!(withheld_after(|state| fail(state, &["r2", "r3"])), [""; 0]);
    }

    #[test]
    fn server_that_cannot_leave_refuses() {
        assert_eq!(withheld_after(|state| service(&mut state.rules).check = None), [""; 0]);
        let kept_by_floor = |state: &mut ClusterState| {
            service(&mut state.rules).when_down.floor = Some(Floor::Servers(3));
            fail(state, &["r1"]);
        };
        assert_eq!(withheld_after(kept_by_floor), [""; 0]);
    }

    #[test]
    fn mark_beside_another_service_withholds_nothing() {
        let withheld = withheld_after(|state| {
            let mut other = service(&mut state.rules).clone();
            other.name = name("other");
            other.check = None;
            service(&mut state.rules).listener = Listener::Mark(1);
            state.rules.services.insert(other.name.clone(), other.into());
        });
        assert_eq!(withheld, [""; 0]);
    }

    #[test]
    fn ports_follow_the_method_and_the_listener() {
        let tcp = Listener::Ports(Protocol::Tcp, Ports::one(80));
        let udp = Listener::Ports(Protocol::Udp, Ports::one(80));
        for (forward, listener, port, expected) in [
            (ForwardMethod::Nat, &tcp, None, "192.0.2.21:80"),
            (ForwardMethod::Nat, &tcp, Some(8080), "192.0.2.21:8080"),
            (ForwardMethod::Nat, &Listener::Mark(1), None, ""),
            (ForwardMethod::Dr, &Listener::Mark(1), None, "192.0.2.100:0"),
            (ForwardMethod::Dr, &udp, None, ""),
            (ForwardMethod::SourceNat, &tcp, None, ""),
        ] {
            let withheld = withheld_after(|state| {
                service(&mut state.rules).listener = listener.clone();
                let own = server_of(&mut state.rules, "r1");
                own.forward = forward;
                own.port = port;
            });
            assert_eq!(withheld.concat(), expected, "{forward:?}, {listener}");
        }
    }

    #[test]
    fn conntrack_on_a_director_withholds_nothing() {
        let conntrack = |value: &str| [("conntrack".to_owned(), value.to_owned())].into();
        assert_eq!(withheld(true, |_| {}), [""; 0]);
        assert_eq!(withheld_after(|state| state.rules.ipvs.all = conntrack("1")), [""; 0]);
        let on_d2 = |state: &mut ClusterState| {
            state.rules.ipvs.nodes.insert(name("d2"), conntrack("1"));
        };
        assert_eq!(withheld_after(on_d2), [""; 0]);
        assert_eq!(withheld_after(|state| state.rules.ipvs.all = conntrack("0")).len(), 1);
    }

    #[test]
    fn conntrack_for_source_nat_spares_direct_routing() {
        for (forward, expected) in [(ForwardMethod::Dr, "192.0.2.100:80"), (ForwardMethod::Nat, "")]
        {
            let withheld = withheld(true, |state| {
                server_of(&mut state.rules, "r1").forward = forward;
                let masqueraded = server_of(&mut state.rules, "r3");
                masqueraded.forward = ForwardMethod::SourceNat;
                masqueraded.address = "2001:db8::23".parse().unwrap();
            });
            assert_eq!(withheld.concat(), expected, "{forward:?}");
        }
    }
}
