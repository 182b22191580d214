//! Chooses the address and interface that a probe leaves from. Pure.

use super::plan::Endpoint;
use lvs_kernel::io::address::InstalledAddress;
use lvs_model::{Caveat, ForwardMethod, ProbeAddress, ProbeObstacle, ProbeSource, host_prefix};
use std::net::IpAddr;

/// The source address and interface for the probes of one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndpointRoute {
    pub source: IpAddr,
    /// Set where the routing table would not choose the VIP's network, as with a VRF.
    pub interface: Option<String>,
    pub caveat: Option<Caveat>,
}

impl EndpointRoute {
    /// `own`: this node's addresses without VIPs, because responses to those would go astray.
    /// `routed`: the source address that the kernel picks for the VIP, if it has a route.
    pub fn choose(
        endpoint: &Endpoint,
        own: &[InstalledAddress],
        routed: Option<IpAddr>,
    ) -> Result<Self, ProbeObstacle> {
        let vip = endpoint.address.ip();
        if routed == Some(vip) {
            return Err(ProbeObstacle::HasVip);
        }
        let preferred = own.iter().find(|own| Some(own.address) == routed);
        let candidates = || {
            preferred.into_iter().chain(own).filter(|own| own.address.is_ipv4() == vip.is_ipv4())
        };
        let on_link = candidates().find(|own| own.is_in_network(vip));
        let source =
            on_link.or_else(|| routed.and(candidates().next())).ok_or(ProbeObstacle::NoRoute)?;
        let mut servers = endpoint.service.servers.values();
        if servers.any(|server| {
            server.agentless
                && server.forward == ForwardMethod::Nat
                && source.is_in_network(server.address)
        }) {
            return Err(ProbeObstacle::BesideServers);
        }
        let is_remote = endpoint
            .sample()
            .all(|server| server.forward.needs_vip() && !source.is_in_network(server.address));
        let caveat = if on_link.is_none() || is_remote {
            Some(Caveat::Route)
        } else {
            endpoint.is_guess.then_some(Caveat::Port)
        };
        let is_routed_there =
            preferred.is_some_and(|preferred| preferred.interface == source.interface);
        let interface = on_link.filter(|_| !is_routed_there).map(|own| own.interface.clone());
        Ok(Self { source: source.address, interface, caveat })
    }

    /// The socket options for it.
    pub fn options(&self, mark: Option<u32>) -> ProbeSource {
        let bind = Some(ProbeAddress { address: self.source, prefix: host_prefix(&self.source) });
        ProbeSource { bind, interface: self.interface.clone(), mark, ..ProbeSource::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::endpoint;
    use lvs_model::state::fixture::host;

    fn on(interface: &str, address: IpAddr) -> InstalledAddress {
        InstalledAddress {
            interface: interface.to_owned(),
            index: 2,
            address,
            prefix: 24,
            proto: None,
            valid_lft: None,
        }
    }

    #[test]
    fn probes_leave_by_the_network_of_the_vip() {
        let management = IpAddr::from([10, 0, 0, 12]);
        let own = [on("eth0", management), on("eth1", host(12))];
        let route = |own, routed| EndpointRoute::choose(&endpoint(|_| ()), own, routed);
        assert_eq!(
            route(&own, Some(host(12))),
            Ok(EndpointRoute { source: host(12), interface: None, caveat: None })
        );
        let in_vrf =
            EndpointRoute { source: host(12), interface: Some("eth1".to_owned()), caveat: None };
        assert_eq!(route(&own, Some(management)), Ok(in_vrf));
        assert_eq!(route(&own[..1], Some(management)).unwrap().caveat, Some(Caveat::Route));
        assert_eq!(route(&own[..1], None), Err(ProbeObstacle::NoRoute));
        assert_eq!(route(&own, Some(host(100))), Err(ProbeObstacle::HasVip));
        assert_eq!(
            route(&own, Some(host(101))).unwrap().source,
            host(12),
            "another VIP is no source"
        );
    }

    #[test]
    fn neighbour_of_agentless_nat_servers_cannot_probe() {
        let endpoint = endpoint(|service| {
            service
                .servers
                .values_mut()
                .for_each(|server| (server.agentless, server.forward) = (true, ForwardMethod::Nat));
        });
        assert_eq!(
            EndpointRoute::choose(&endpoint, &[on("eth0", host(12))], Some(host(12))),
            Err(ProbeObstacle::BesideServers)
        );
    }
}
