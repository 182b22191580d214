//! The table `lvs-agent-one-way`: keeps a firewall from dropping clients' packets as invalid.
//!
//! Conntrack on a director sees no responses, and so calls every FIN, RST and ICMP error invalid.
//! `notrack` changes that state to `untracked`, and the firewall's other rules decide.
//! ```text
//! chain by-address {
//!     type filter hook prerouting priority -190;
//!     ct state != invalid accept
//!     tcp flags syn accept
//!     tcp flags ! rst,ack accept
//!     ip daddr . meta l4proto . th dport @ports notrack
//!     ip daddr . meta l4proto @vips notrack
//!     icmp type destination-unreachable ip daddr @addresses notrack
//! }
//! ```
//! A second chain matches marks, which are set later. A rule exists only while its set has
//! elements.

use super::source_nat::service;
use crate::{
    Family, ServiceKey,
    nftables::{
        expr::{
            ACK,
            Expr::{Accept, NoTrack},
            Field::{CtState, Daddr, Dport, IcmpType, L4Proto, Mark, TcpFlags},
            ICMP, ICMPV6, RST, SYN, SetKey, is_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Table, addresses},
    },
};
use lvs_model::Protocol::Tcp;
use std::{collections::BTreeSet, net::IpAddr};

const SETS: [(&str, SetKey); 4] = [
    ("ports", &[Daddr, L4Proto, Dport]),
    ("vips", &[Daddr, L4Proto]),
    ("addresses", &[Daddr]),
    ("marks", &[Mark]),
];
const AFTER_CONNTRACK: ChainHook =
    ChainHook::filter(libc::NF_INET_PRE_ROUTING, libc::NF_IP_PRI_CONNTRACK + 10);
const AFTER_MANGLE: ChainHook =
    ChainHook::filter(libc::NF_INET_LOCAL_IN, libc::NF_IP_PRI_MANGLE + 10);
const INVALID: u32 = 1;
/// Path MTU discovery needs these types.
const UNREACHABLE: (u8, u8) = (ICMP, 3);
const TOO_BIG: (u8, u8) = (ICMPV6, 2);

/// Packets for these services, and ICMP errors for these VIPs, do not count as invalid.
pub fn table(
    family: Family,
    keys: &BTreeSet<ServiceKey>,
    vips: &BTreeSet<IpAddr>,
) -> (TableId, Table) {
    let id = TableId(TablePurpose::OneWay, family);
    let mut table = id.empty_table();
    let mut elements =
        Vec::from_iter(keys.iter().filter(|key| key.family() == family).map(service));
    elements.extend(addresses(family, vips).into_iter().map(|vip| ("addresses", vip)));
    table.fill_sets(&SETS, &elements);
    let [to_port, to_vip, to_address, has_mark] = SETS.map(|(set, key)| is_in(key, set));
    let (icmp, error) = if family == Family::V4 { UNREACHABLE } else { TOO_BIG };
    let by_address = vec![
        vec![to_port, NoTrack],
        vec![to_vip, NoTrack],
        vec![L4Proto.is(icmp), IcmpType.is(error), to_address, NoTrack],
    ];
    table.chain("by-address", AFTER_CONNTRACK, by_address);
    table.chain("by-mark", AFTER_MANGLE, vec![vec![has_mark, NoTrack]]);
    let mut table = table.pruned();
    for chain in &mut table.chains {
        // Ordinary packets leave at the first rule. A segment that could open a connection, or
        // belongs to none, stays invalid.
        let left_alone = [
            vec![CtState.is_not(INVALID), Accept],
            vec![L4Proto.is(Tcp), TcpFlags.masked_is_not(SYN, 0), Accept],
            vec![L4Proto.is(Tcp), TcpFlags.masked_is(RST | ACK, 0), Accept],
        ];
        chain.rules.splice(..0, left_alone);
    }
    (id, table)
}
