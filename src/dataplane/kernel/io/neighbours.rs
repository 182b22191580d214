//! Finds this machine's gateways in the routing table, and its neighbours in the ARP table.

use super::ipv6_routes;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read},
    net::{IpAddr, Ipv4Addr},
};

/// The main IPv4 routing table (proc_pid_net(5)). The default route comes first.
const ROUTES: &str = "/proc/self/net/route";
/// The ARP table (proc_pid_net(5)).
const ARP_TABLE: &str = "/proc/self/net/arp";
/// Read limit: a router may have a million routes, but has few gateways.
const MAX_BYTES: u64 = 64 << 10;
/// Maximum gateways per interface and address family.
const MAX_GATEWAYS: usize = 4;
/// `RTF_UP` and `RTF_GATEWAY` (route(8)).
const BY_GATEWAY: u32 = 0x1 | 0x2;

/// The gateways on an interface, for the address families in `from`.
pub fn gateways(interface: &str, from: &BTreeSet<IpAddr>) -> io::Result<BTreeSet<IpAddr>> {
    let mut found = BTreeSet::new();
    if from.iter().any(IpAddr::is_ipv4) {
        let mut text = String::new();
        File::open(ROUTES)?.take(MAX_BYTES).read_to_string(&mut text)?;
        found.extend(parse_gateways(&text, interface).into_iter().map(IpAddr::V4));
    }
    if from.iter().any(IpAddr::is_ipv6) {
        let mut routes = ipv6_routes()?;
        // Put the default route first; the kernel lists it last.
        routes.sort_by_key(|route| route.to.length);
        let gateways = routes
            .iter()
            .filter(|route| route.interface == interface)
            .filter_map(|route| route.gateway);
        found.extend(gateways.take(MAX_GATEWAYS).map(IpAddr::V6));
    }
    Ok(found)
}

/// The hosts that this machine has resolved on an interface, or has tried to.
pub fn arp_entries(interface: &str) -> io::Result<Vec<Ipv4Addr>> {
    let mut text = String::new();
    File::open(ARP_TABLE)?.take(MAX_BYTES).read_to_string(&mut text)?;
    let entry = |line: &str| {
        let mut fields = line.split_ascii_whitespace();
        let address = fields.next()?.parse().ok()?;
        (fields.next_back()? == interface).then_some(address)
    };
    Ok(text.lines().filter_map(entry).collect())
}

fn parse_gateways(text: &str, interface: &str) -> BTreeSet<Ipv4Addr> {
    let gateways = text.lines().skip(1).filter_map(|line| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [name, _destination, gateway, flags, ..] = fields[..] else { return None };
        let flags = u32::from_str_radix(flags, 16).ok()?;
        // The address is printed as a native-endian number (`fib_route_seq_show` in
        // net/ipv4/fib_trie.c).
        let gateway = u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes();
        (name == interface && flags & BY_GATEWAY == BY_GATEWAY).then_some(Ipv4Addr::from(gateway))
    });
    gateways.take(MAX_GATEWAYS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_gateways_of_an_interface() {
        let number = |of: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(of));
        let line = |interface: &str, gateway, flags| {
            format!(
                "{interface}\t00000000\t{}\t{flags}\t0\t0\t0\t00000000\t0\t0\t0\n",
                number(gateway)
            )
        };
        let text = "Iface\tDestination\tGateway \tFlags\n".to_owned()
            + &line("eth0", [10, 0, 0, 1], "0003")
            + &line("eth0", [10, 0, 0, 1], "0003")
            + &line("eth0", [10, 0, 0, 2], "0007")
            + &line("eth0", [0, 0, 0, 0], "0001")
            + &line("eth1", [10, 0, 1, 1], "0003");
        assert_eq!(
            parse_gateways(&text, "eth0"),
            [[10, 0, 0, 1].into(), [10, 0, 0, 2].into()].into()
        );
        assert_eq!(parse_gateways(&text, "eth2"), BTreeSet::new());
        let of_both =
            ["10.0.0.100", "2001:db8::100"].map(|address| address.parse().unwrap()).into();
        assert!(gateways("no-such-if", &of_both).unwrap().is_empty());
    }
}
