//! Decides what becomes of a machine's calls to a service of which it is a server. No I/O.

use super::{Desired, DesiredInput, service_keys};
use crate::{clients::ClientGroup, pool::judge};
use lvs_kernel::{Family, ServiceKey, sysctls::settings::Calls};
use lvs_model::{
    Protocol, RealServer, Role, Service,
    primary::{RoleOf, RoleRecord},
};
use std::net::SocketAddr;

pub(super) fn is_here(input: &DesiredInput<'_>, server: &RealServer) -> bool {
    input.state.is_server_at(server, input.address)
        || input.observed.interface_with(server.address).is_some()
}

/// True if a check selects whether this machine gets the service's clients.
fn follows_role(input: &DesiredInput<'_>, service: &Service) -> bool {
    service.servers.values().any(|server| service.selects_role(server) && is_here(input, server))
}

/// Returns true if new calls must go to the director, because this machine is out of rotation. They
/// stay while nobody could do better, unless they might then write to the wrong database.
pub(super) fn must_send_calls_away(
    input: &DesiredInput<'_>,
    service: &Service,
    family: Family,
) -> bool {
    let judgement = judge(&input.shared_evidence(), service);
    let all = service.servers.values().zip(&judgement.decisions);
    let usable = all.filter(|(server, _)| ClientGroup::Of(family).can_use(server));
    let (own, others): (Vec<_>, Vec<_>) = usable.partition(|(server, _)| is_here(input, server));
    let is_in_rotation = own.iter().any(|(_, decision)| decision.takes_new());
    if follows_role(input, service) {
        // After a boot, or while it is cut off, it may have missed a failover.
        let peers = || input.state.directors().filter(|node| node.addr.ip() != input.address);
        let is_informed = peers().next().is_none()
            || peers()
                .any(|node| input.directors.get(&node.name).is_some_and(|it| it.is_in_service))
            || input.ownership.get(&service.vip).is_some_and(|holding| holding.is_held());
        return !(is_in_rotation && is_informed);
    }
    let is_sorry = judgement.sorry_for.iter().any(|clients| clients.include(family));
    let sorry = service.when_down.sorry_server.as_ref().filter(|_| is_sorry);
    let has_alternative = sorry.is_some_and(|sorry| !is_here(input, sorry))
        || others.iter().any(|(_, decision)| decision.takes_new());
    !is_in_rotation
        && !own.iter().any(|(_, decision)| decision.is_awaited())
        && has_alternative
        && input.directors.values().any(|director| director.is_in_service)
}

/// Adds the VIPs and ports at which this machine's server competes for a role.
pub(super) fn add_role_ports(input: &DesiredInput<'_>, desired: &mut Desired) {
    let rules = &input.state.rules;
    for service in rules.services.values() {
        let competes = |server: &&RealServer| {
            service.selects_role(server) && server.forward.needs_vip() && is_here(input, server)
        };
        for own in service.servers.values().filter(competes) {
            let (role, name) = RoleOf::server(service, own);
            let record = input.primaries.get(&role);
            let primary = record.and_then(RoleRecord::primary);
            let mut names = service.servers.values().map(|other| RoleOf::server(service, other).1);
            let is_replaced = names.any(|other| other != name && primary == Some(&other));
            let is_stale_director = input.roles.has(Role::Director)
                && record.is_some_and(|record| record.is_stale(&name));
            let group = rules.vips.get(&service.vip).filter(|_| is_stale_director);
            for key in service_keys(&input.state, service) {
                if let ServiceKey::Address { protocol: Protocol::Tcp, address, port: port @ 1.. } =
                    key
                    && own.can_serve(&address)
                {
                    let to = SocketAddr::new(address, port);
                    desired.role_ports.insert(to, is_replaced);
                    let places = group.into_iter().flat_map(|group| group.placements());
                    let lans = places.filter(|(_, vip)| *vip == address);
                    desired.stray_clients.extend(lans.map(|(lan, _)| Calls::on(lan, to)));
                }
            }
        }
    }
}
