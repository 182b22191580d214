//! Decides whether a VIP that another program added answers on the network. Only then may the agent
//! remove it. No I/O.

use lvs_model::is_same_network;
use std::net::IpAddr;

/// The values of `arp_ignore` with which an interface does not answer for the addresses of others
/// (Documentation/networking/ip-sysctl.rst).
const SILENT: [u8; 3] = [1, 2, 8];

/// A copy of a VIP that the agent did not add.
#[derive(Clone, Copy, Debug)]
pub struct ForeignVip {
    pub address: IpAddr,
    /// False on `lo`, dummy interfaces and tunnels.
    pub has_neighbours: bool,
}

impl ForeignVip {
    /// `networks` has this machine's addresses, each with its prefix length and interface.
    /// `arp_ignore` returns that sysctl of an interface, or of `all`.
    pub fn answers<'a>(
        self,
        networks: impl IntoIterator<Item = (IpAddr, u8, &'a str)>,
        arp_ignore: impl Fn(&str) -> u8,
    ) -> bool {
        if self.has_neighbours {
            return true;
        }
        // Neighbour discovery answers only on the interface that has the address.
        if self.address.is_ipv6() {
            return false;
        }
        let mut asked = Vec::new();
        let mut others = Vec::new();
        for (own, prefix, interface) in networks {
            if own == self.address || own.is_ipv6() || own.is_loopback() || prefix == 32 {
                continue;
            }
            if is_same_network(own, self.address, prefix) {
                asked.push(interface);
            } else {
                others.push(interface);
            }
        }
        // Requests for a VIP outside this machine's networks may arrive on any of them.
        if asked.is_empty() {
            asked = others;
        }
        let of_all = arp_ignore("all");
        if asked.is_empty() {
            return !SILENT.contains(&of_all);
        }
        asked.into_iter().any(|interface| !SILENT.contains(&arp_ignore(interface).max(of_all)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vip_answers_unless_its_network_ignores_arp() {
        let networks = [([10, 0, 0, 1].into(), 24, "eth0"), ([10, 1, 0, 1].into(), 24, "eth1")];
        for (vip, has_neighbours, (configured, value), answers) in [
            ("10.0.0.9", true, ("all", 1), true),
            ("10.0.0.9", false, ("all", 0), true),
            ("10.0.0.9", false, ("all", 1), false),
            ("10.0.0.9", false, ("all", 3), true),
            ("10.0.0.9", false, ("eth0", 2), false),
            ("10.0.0.9", false, ("eth1", 1), true),
            ("192.0.2.9", false, ("eth0", 1), true),
            ("2001:db8::9", false, ("all", 0), false),
        ] {
            let copy = ForeignVip { address: vip.parse().unwrap(), has_neighbours };
            let arp_ignore = |interface: &str| if interface == configured { value } else { 0 };
            assert_eq!(copy.answers(networks, arp_ignore), answers, "{vip} {configured} {value}");
        }
    }
}
