//! Warns about settings that IPVS cannot implement as written.

use super::WarningInput;
use lvs_model::{
    RealServer, Service,
    state::{MAX_EXAMINED, RuleSet, Warning},
};

impl WarningInput<'_> {
    /// At most one warning of each kind for a service.
    pub(super) fn kernel_limits(&self, rules: &RuleSet) -> Vec<Warning> {
        let of_service = |service: &Service| {
            one_packet(service).into_iter().chain(self.outside_vrf(rules, service))
        };
        rules.services.values().flat_map(|service| of_service(service)).take(MAX_EXAMINED).collect()
    }

    /// The agent routes IPVS traffic into a VRF only for servers on the director's own networks.
    fn outside_vrf(&self, rules: &RuleSet, service: &Service) -> Option<Warning> {
        let group = rules.vips.get(&service.vip)?;
        self.directors().filter(|name| group.preference.allows(name)).find_map(|name| {
            let (network, lans) = (self.network(name)?, &self.peer(name)?.neighbours.lans);
            let mut interfaces = group
                .interfaces()
                .into_iter()
                .map(|configured| network.local_interface(configured, self.one_interface));
            let interface = interfaces.find(|interface| {
                network.in_vrf.contains(*interface) && lans.contains_key(*interface)
            })?;
            let is_near = |server: &RealServer| {
                server.address.is_loopback()
                    || lans
                        .values()
                        .flat_map(|lan| &lan.networks)
                        .any(|lan| lan.contains(server.address))
            };
            let server = servers(service).find(|server| !is_near(server))?.address;
            Some(Warning::ServerIsBeyondVrf {
                service: service.name.clone(),
                server,
                node: name.clone(),
                interface: interface.to_owned(),
            })
        })
    }
}

/// IPVS keeps no entry for such a datagram, so it cannot translate a response. Its SIP persistence
/// engine is the exception (`ip_vs_sip_conn_out` in net/netfilter/ipvs/ip_vs_pe_sip.c).
fn one_packet(service: &Service) -> Option<Warning> {
    let has_engine =
        service.persistence.as_ref().is_some_and(|persistence| persistence.engine.is_some());
    let is_affected =
        service.one_packet && !has_engine && servers(service).any(|server| server.forward.is_nat());
    is_affected.then(|| Warning::OnePacketWithNat { service: service.name.clone() })
}

fn servers(service: &Service) -> impl Iterator<Item = &RealServer> {
    service.servers.values().chain(&service.when_down.sorry_server)
}

#[cfg(test)]
mod tests {
    use crate::status::warnings::tests::{healthy, messages, network};
    use lvs_model::{
        ForwardMethod, Lan, Mac,
        state::fixture::{name, web},
    };

    #[test]
    fn one_packet_warns_with_nat_only() {
        let ((state, view), mut rules) = (healthy(), web());
        for (forward, warnings) in
            [(ForwardMethod::Dr, 0), (ForwardMethod::Nat, 1), (ForwardMethod::SourceNat, 1)]
        {
            let service = rules.services.values_mut().next().unwrap();
            service.one_packet = true;
            service.servers.values_mut().for_each(|server| server.forward = forward);
            assert_eq!(
                messages(&rules, &state, &view)
                    .iter()
                    .filter(|text| text.contains("`one_packet`"))
                    .count(),
                warnings
            );
        }
    }

    #[test]
    fn vrf_warns_of_servers_behind_a_router() {
        let (state, mut view) = healthy();
        network(&mut view, "d1").in_vrf = ["eth0".to_owned()].into();
        for (lan, warns) in [("0.0.0.0/0", false), ("203.0.113.0/24", true)] {
            let lan = Lan { mac: Mac([2; 6]), networks: [lan.parse().unwrap()].into() };
            view.nodes.get_mut(&name("d1")).unwrap().neighbours.lans.insert("eth0".to_owned(), lan);
            assert_eq!(
                messages(&web(), &state, &view)
                    .iter()
                    .any(|text| text.contains("eth0 of d1 is in a VRF")),
                warns
            );
        }
    }
}
