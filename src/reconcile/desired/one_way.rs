//! Chooses the services whose packets a director's firewall must not see as invalid. No I/O.

use super::{DesiredInput, service_keys};
use lvs_kernel::{
    Family, ServiceKey,
    nftables::{
        state::{ConntrackUse, TableId},
        table::Table,
        tables::one_way,
    },
};
use lvs_model::{ForwardMethod, Protocol, Service};
use std::collections::BTreeSet;

/// Above this many VIP and port pairs, ports are left out: the table is compared twice a second.
const MAX_PORTS: usize = 1024;
/// IPVS gives a persistent service on this port the data connections too (`ip_vs_service_find`).
pub(super) const FTP: u16 = 21;

/// Empty unless the firewall drops invalid packets. Does not depend on which VIPs the director
/// holds, so that a failover needs no transaction.
pub(super) fn tables(input: &DesiredInput<'_>) -> Vec<(TableId, Table)> {
    if input.observed.nftables.firewall != ConntrackUse::DropsInvalid {
        return Vec::new();
    }
    let mut keys = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for service in input.state.rules.services.values().filter(|one| is_one_way(input, one)) {
        addresses.extend(input.state.rules.addresses_of(service));
        let is_ftp = |key: &ServiceKey| key.port() == FTP && service.persistence.is_some();
        let own = service_keys(&input.state, service).into_iter();
        // Conntrack calls a datagram invalid only if it is damaged.
        let own =
            own.filter(|key| !matches!(key, ServiceKey::Address { protocol: Protocol::Udp, .. }));
        keys.extend(own.map(|key| if is_ftp(&key) { on_all_ports(key) } else { key }));
    }
    if keys.len() > MAX_PORTS {
        keys = keys.into_iter().map(on_all_ports).collect();
    }
    Family::ALL.map(|family| one_way::table(family, &keys, &addresses)).into()
}

/// IPVS keeps conntrack entries only for source NAT.
fn is_one_way(input: &DesiredInput<'_>, service: &Service) -> bool {
    input.state.destinations(service).any(|server| server.forward != ForwardMethod::SourceNat)
}

pub(super) fn on_all_ports(key: ServiceKey) -> ServiceKey {
    match key {
        ServiceKey::Address { protocol, address, .. } => {
            ServiceKey::Address { protocol, address, port: 0 }
        }
        ServiceKey::Mark { .. } => key,
    }
}
