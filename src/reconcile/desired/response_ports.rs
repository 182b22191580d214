//! The source ports that identify a NAT server's responses. No I/O.

use super::DesiredInput;
use lvs_kernel::sysctls::settings::LOCAL_PORTS;
use lvs_model::{Listener, PortRange, Protocol, RealServer, Service};

/// Policy rules reject a range that ends at 65535 (`fib_rule_port_range_valid` in
/// include/net/fib_rules.h).
const ALL_PORTS: PortRange = PortRange { first: 1, last: 65534 };
const SSH: u16 = 22;
/// The kernel's default for [`LOCAL_PORTS`].
const DEFAULT_LOCAL_PORTS: PortRange = PortRange { first: 32768, last: 60999 };

/// Returns true if neither the service nor the server names a port.
pub(super) fn uses_all_ports(service: &Service, own: &RealServer) -> bool {
    own.port.is_none() && service.listener.first_port().is_none()
}

/// The protocols and ports that the server responds from.
///
/// If none is named, these are all ports except the ephemeral range, the agent's and SSH. The node
/// must stay reachable and able to vote while no director holds the VIP.
pub(super) fn response_ports(
    input: &DesiredInput<'_>,
    service: &Service,
    own: &RealServer,
) -> Vec<(Protocol, PortRange)> {
    let ranges = match (own.port, &service.listener) {
        (Some(port), _) => vec![PortRange { first: port, last: port }],
        (None, Listener::Ports(_, ports)) if !ports.is_all() => ports.ranges().to_vec(),
        (None, Listener::Ports(..) | Listener::Mark(_)) => {
            let agent = input.state.node_at(input.address).map(|node| node.addr.port());
            let agent = agent.map(|port| PortRange { first: port, last: port.saturating_add(1) });
            let excluded =
                [PortRange { first: SSH, last: SSH }, local_ports(input)].into_iter().chain(agent);
            excluded.fold(vec![ALL_PORTS], |ranges, excluded| {
                ranges.into_iter().flat_map(|range| without(range, excluded)).collect()
            })
        }
    };
    let protocols = match &service.listener {
        Listener::Ports(protocol, _) => vec![*protocol],
        Listener::Mark(_) => Protocol::ALL.to_vec(),
    };
    protocols
        .into_iter()
        .flat_map(|protocol| ranges.iter().map(move |ports| (protocol, *ports)))
        .collect()
}

/// The ephemeral port range.
fn local_ports(input: &DesiredInput<'_>) -> PortRange {
    let range = input.observed.settings.get(LOCAL_PORTS).and_then(|value| value.split_once(' '));
    let range = range.and_then(|(first, last)| {
        Some(PortRange { first: first.parse().ok()?, last: last.parse().ok()? })
    });
    range.unwrap_or(DEFAULT_LOCAL_PORTS)
}

/// Subtracts `excluded` from `range`.
fn without(range: PortRange, excluded: PortRange) -> impl Iterator<Item = PortRange> {
    let below = PortRange { last: range.last.min(excluded.first.saturating_sub(1)), ..range };
    let above = PortRange { first: range.first.max(excluded.last.saturating_add(1)), ..range };
    [below, above].into_iter().filter(|left| left.first <= left.last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtraction_keeps_ports_below_and_above() {
        let range = |first, last| PortRange { first, last };
        let left = |excluded| without(range(10, 20), excluded).collect::<Vec<_>>();
        assert_eq!(left(range(12, 13)), [range(10, 11), range(14, 20)]);
        assert_eq!(left(range(10, 13)), [range(14, 20)]);
        assert_eq!(left(range(18, 65535)), [range(10, 17)]);
        assert_eq!(left(range(1, 99)).len(), 0);
        assert_eq!(left(range(30, 99)), [range(10, 20)]);
    }
}
