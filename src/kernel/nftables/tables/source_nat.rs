//! The table `lvs-agent-nat`: masquerades connections to `source_nat` servers, and no others.
//!
//! With one service it is just this, in `ip` or `ip6`:
//! ```text
//! chain translate {
//!     type nat hook postrouting priority srcnat;
//!     tcp dport != 0 ct original ip daddr . ct original proto-dst @masqueraded accept
//!     (the same for UDP and SCTP)
//!     ip daddr . th dport @masqueraded masquerade
//! }
//! ```
//! A rule exists only while its set has elements, and a chain only while it has rules.
//!
//! Masquerading turns conntrack on for all packets, and a full table drops them. Where nothing else
//! uses conntrack, two more chains keep all other traffic out of it:
//! ```text
//! chain exempt-in {    # the same as exempt-out on output
//!     type filter hook prerouting priority raw;
//!     ip daddr . meta l4proto . th dport @tracked-ports accept
//!     ip saddr . meta l4proto . th sport @tracked-ports accept
//!     icmp type != echo-request icmp type != echo-reply accept
//!     notrack
//! }
//! ```

use crate::{
    Family, ServiceKey,
    nftables::{
        expr::{
            Expr,
            Expr::{Accept, Masquerade, NoTrack},
            Field::{CtDaddr, CtDport, Daddr, Dport, IcmpType, L4Proto, Mark, Saddr, Sport},
            ICMP, ICMPV6, Rule, SetKey, is_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Element, Table},
    },
};
use lvs_model::Protocol;
use std::net::SocketAddr;

const SERVERS: &str = "masqueraded";
const SETS: [(&str, SetKey); 10] = [
    (SERVERS, &[Daddr, Dport]),
    ("plain-marks", &[Mark, Daddr, Dport]),
    ("plain-ports", &[CtDaddr, L4Proto, CtDport, Daddr, Dport]),
    ("plain-vips", &[CtDaddr, L4Proto, Daddr, Dport]),
    ("translated-marks", &[Mark]),
    ("translated-ports", &[CtDaddr, L4Proto, CtDport]),
    ("untracked-ports", &[Daddr, L4Proto, Dport]),
    ("untracked-vips", &[Daddr, L4Proto]),
    ("tracked-ports", &[Daddr, L4Proto, Dport]),
    ("tracked-vips", &[Daddr, L4Proto]),
];
pub(super) const SOURCE_NAT: ChainHook = ChainHook {
    kind: "nat",
    number: libc::NF_INET_POST_ROUTING,
    priority: libc::NF_IP_PRI_NAT_SRC,
};
const RAW_PREROUTING: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, libc::NF_IP_PRI_RAW);
const RAW_OUTPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, libc::NF_IP_PRI_RAW);
/// This chain exists while other traffic is exempt from conntrack.
pub const EXEMPT_IN: &str = "exempt-in";
/// The protocol, and the types of echo request and reply.
const PING: [u8; 3] = [ICMP, 8, 0];
const PING6: [u8; 3] = [ICMPV6, 128, 129];

/// One element of the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SourceNatEntry {
    /// A server that some service reaches with source NAT.
    Server(SocketAddr),
    /// This service reaches such a server without source NAT.
    Plain(ServiceKey, SocketAddr),
    /// A service with source NAT, which IPVS prefers to a less specific one in
    /// [`SourceNatEntry::Plain`].
    Translated(ServiceKey),
    /// Packets for this service bypass conntrack.
    Untracked(ServiceKey),
    /// Packets from and to this service or server need conntrack. With any such entry, all other
    /// packets of its family bypass it.
    Tracked(ServiceKey),
}

impl SourceNatEntry {
    /// The set and the element, if the entry is of this family.
    fn element(&self, family: Family) -> Option<(String, Element)> {
        let (prefix, key, server) = match self {
            SourceNatEntry::Server(server) => {
                let is_own = Family::from_address(&server.ip()) == family;
                return is_own.then(|| (SERVERS.to_owned(), endpoint(server)));
            }
            SourceNatEntry::Plain(key, server) => ("plain", key, endpoint(server)),
            SourceNatEntry::Translated(key) => ("translated", key, Vec::new()),
            SourceNatEntry::Untracked(key) => ("untracked", key, Vec::new()),
            SourceNatEntry::Tracked(key) => ("tracked", key, Vec::new()),
        };
        let (kind, service) = service(key);
        (key.family() == family).then(|| (format!("{prefix}-{kind}"), [service, server].concat()))
    }
}

pub fn table(family: Family, entries: &[SourceNatEntry]) -> (TableId, Table) {
    let id = TableId(TablePurpose::SourceNat, family);
    let mut table = id.empty_table();
    table.fill_sets(
        &SETS,
        &Vec::from_iter(entries.iter().filter_map(|entry| entry.element(family))),
    );
    let [to_server, plain_mark, plain_port, plain_vip, mark, port, ..] =
        SETS.map(|(set, key)| is_in(key, set));
    // Addressed to the server itself, as health checks are.
    let mut rules = for_each_protocol(&[is_in(&[CtDaddr, CtDport], SERVERS), Accept]);
    // Services are tried in IPVS's order: by mark, by port, then those on all ports.
    rules.push(vec![plain_mark, Accept]);
    rules.push(vec![mark, to_server.clone(), Masquerade]);
    rules.extend(for_each_protocol(&[plain_port, Accept]));
    rules.extend(for_each_protocol(&[port, to_server.clone(), Masquerade]));
    rules.push(vec![plain_vip, Accept]);
    rules.push(vec![to_server, Masquerade]);
    table.chain("translate", SOURCE_NAT, rules);
    let untracked = vec![
        vec![is_in(&[Daddr, L4Proto, Dport], "untracked-ports"), NoTrack],
        vec![is_in(&[Daddr, L4Proto], "untracked-vips"), NoTrack],
    ];
    table.chain("untracked", RAW_PREROUTING, untracked);
    if entries
        .iter()
        .any(|entry| matches!(entry, SourceNatEntry::Tracked(key) if key.family() == family))
    {
        table.chain(EXEMPT_IN, RAW_PREROUTING, exempt_the_rest(family));
        table.chain("exempt-out", RAW_OUTPUT, exempt_the_rest(family));
    }
    (id, table.pruned())
}

fn exempt_the_rest(family: Family) -> Vec<Rule> {
    let [icmp, request, reply] = if family == Family::V4 { PING } else { PING6 };
    vec![
        vec![is_in(&[Daddr, L4Proto, Dport], "tracked-ports"), Accept],
        vec![is_in(&[Saddr, L4Proto, Sport], "tracked-ports"), Accept],
        vec![is_in(&[Daddr, L4Proto], "tracked-vips"), Accept],
        vec![is_in(&[Saddr, L4Proto], "tracked-vips"), Accept],
        // An error may be about a translated connection, and needs no entry of its own.
        vec![L4Proto.is(icmp), IcmpType.is_not(request), IcmpType.is_not(reply), Accept],
        vec![NoTrack],
    ]
}

/// nft can load its listing of the original port only after a match on the ports of one protocol.
fn for_each_protocol(rule: &[Expr]) -> Vec<Rule> {
    Protocol::ALL
        .map(|protocol| [&[L4Proto.is(protocol), Dport.is_not(0_u16)], rule].concat())
        .into()
}

/// A service as an element of the set `marks`, `vips` or `ports`.
pub(super) fn service(key: &ServiceKey) -> (&'static str, Element) {
    match *key {
        ServiceKey::Mark { mark, .. } => ("marks", vec![mark.into()]),
        ServiceKey::Address { protocol, address, port: 0 } => {
            ("vips", vec![address.into(), protocol.into()])
        }
        ServiceKey::Address { protocol, address, port } => {
            ("ports", vec![address.into(), protocol.into(), port.into()])
        }
    }
}

pub(super) fn endpoint(address: &SocketAddr) -> Element {
    vec![address.ip().into(), address.port().into()]
}
