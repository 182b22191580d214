//! The sets and chains of the fence's tables.
//!
//! ```text
//! table ip lvs-agent {
//!     set guarded { type ipv4_addr; }
//!     set closed { type ipv4_addr; }
//!     set renewed { type ether_type; flags dynamic,timeout; }
//!     set armed { type ether_type; flags dynamic,timeout; }
//!     set tickets { type inet_service; flags dynamic,timeout; }
//!     chain fence {
//!         type filter hook input priority raw;
//!         meta protocol != @renewed ip daddr @guarded meta protocol @armed drop
//!         ip daddr @closed meta protocol @armed drop
//!     }
//!     chain control {
//!         type filter hook input priority 101;    # or output, priority -2147483647
//!         meta mark 0x6c760000 @th,64,64 SECRET goto renew
//!     }
//!     chain renew {
//!         @th,32,32 0 update @armed { meta protocol timeout 6s }
//!             add @tickets { th sport timeout 20ms } drop
//!         th sport != @tickets drop
//!         @th,32,32 1280 add @renewed { meta protocol timeout LONGEST }
//!             update @renewed { meta protocol timeout 1280ms } drop
//!         (one such rule for each step)
//!         drop
//!     }
//! }
//! ```
//! Every packet pays for a chain on its hook, so `fence` exists only while `guarded` has elements,
//! its second rule only while `closed` has, and `control` only while some table guards a VIP.
//!
//! The `arp` table has `fence` on `output` and matches `arp saddr ip`. Its `control` is first on
//! `input` and also requires `iif lo`. Incoming ARP passes, so this node learns who has the VIP.
//! `ip6 lvs-agent` mirrors the table above. `ip6 lvs-agent-nd` stops outgoing neighbour
//! advertisements for the VIP, and solicitations from it (RFC 4861 §7.2.3).

use super::tables::{
    ARMED, CLOSED, FenceTable, GUARDED, MARK, ND, RENEWED, TICKETS, TableProtocol, timeout_bytes,
};
use crate::{
    fence::{Elements, FenceElement, FenceTimeouts, RenewalHook, Stops, TICKET_LIFETIME},
    nftables::{
        expr::{
            Expr::{Add, Drop, Update},
            Field::{EtherType, IcmpType, Iif, L4Proto, Mark},
            ICMPV6, LOOPBACK_INDEX, SetKey, goto, is_in, is_not_in,
        },
        table,
        table::{Chain, ChainHook, Dynamic},
    },
};
use libc::{NF_ARP_IN, NF_ARP_OUT, NF_INET_LOCAL_IN, NF_INET_LOCAL_OUT};
use std::time::Duration;

pub const FENCE: &str = "fence";
pub const CONTROL: &str = "control";
pub const RENEW: &str = "renew";

/// A key that is the same for all packets that a table sees.
const ANY: SetKey = &[EtherType];
/// Expired elements count until the kernel collects them, once a second.
const DYNAMIC_SET_SIZE: u32 = 1024;
/// Before every chain of a firewall, and before connection tracking.
const FIRST_PRIORITY: i32 = i32::MIN + 1;
/// IPVS takes its packets at 99 (`ip_vs_ops4` in net/netfilter/ipvs/ip_vs_core.c).
const AFTER_IPVS: i32 = 101;
/// ICMPv6 types (RFC 4861 §4.3, §4.4).
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;

/// The table with its empty sets. Elements and chains change separately.
pub fn sets(table: FenceTable) -> table::Table {
    let mut value = table::Table::new(table.family(), table.name);
    value.set(GUARDED, table.vip, Vec::new());
    value.set(CLOSED, table.vip, Vec::new());
    let (ticket, ..) = table.renewal_fields();
    for (set, key) in [(RENEWED, ANY), (ARMED, ANY), (TICKETS, ticket)] {
        value.dynamic_set(set, key, Dynamic { size: Some(DYNAMIC_SET_SIZE), ..Dynamic::default() });
    }
    value
}

/// `None` if the table guards no VIP. While the lease runs, a packet leaves each rule at its first
/// lookup.
pub fn fence(table: FenceTable, vips: &Elements) -> Option<Chain> {
    let has_any = |elements: &[FenceElement]| elements.iter().any(|element| table.lists(element));
    let is_expired = is_not_in(ANY, RENEWED);
    let mut rules = vec![vec![is_expired, is_in(table.vip, GUARDED), is_in(ANY, ARMED), Drop]];
    if has_any(&vips.closed) {
        rules.push(vec![is_in(table.vip, CLOSED), is_in(ANY, ARMED), Drop]);
    }
    if table == ND {
        let drops = std::mem::take(&mut rules);
        for kind in [ADVERTISEMENT, SOLICITATION] {
            let selector = [L4Proto.is(ICMPV6), IcmpType.is(kind)];
            rules.extend(drops.iter().map(|drop| [&selector, &drop[..]].concat()));
        }
    }
    let hook = match (table.protocol, table.stops) {
        (TableProtocol::Arp, _) => ChainHook::filter(NF_ARP_OUT, 0),
        (_, Stops::Claims) => ChainHook::filter(NF_INET_LOCAL_OUT, 0),
        (_, Stops::Packets) => ChainHook::filter(NF_INET_LOCAL_IN, libc::NF_IP_PRI_RAW),
    };
    has_any(&vips.guarded).then(|| Chain { name: FENCE.into(), hook: Some(hook), rules })
}

pub fn control(table: FenceTable, hook: RenewalHook, secret: u64) -> Chain {
    let hook = match (table.protocol, hook) {
        (TableProtocol::Arp, _) => ChainHook::filter(NF_ARP_IN, FIRST_PRIORITY),
        (_, RenewalHook::AfterIpvs) => ChainHook::filter(NF_INET_LOCAL_IN, AFTER_IPVS),
        (_, RenewalHook::BeforeFirewall) => ChainHook::filter(NF_INET_LOCAL_OUT, FIRST_PRIORITY),
    };
    let (.., secret_field) = table.renewal_fields();
    let mut rule = vec![Mark.is(MARK)];
    rule.extend((table.protocol == TableProtocol::Arp).then(|| Iif.is(LOOPBACK_INDEX)));
    rule.extend([secret_field.is(table.secret(secret)), goto(RENEW)]);
    Chain { name: CONTROL.into(), hook: Some(hook), rules: vec![rule] }
}

pub fn renew(table: FenceTable, timeouts: FenceTimeouts) -> Chain {
    let (ticket, timeout, _) = table.renewal_fields();
    let arm = Update(ARMED.into(), ANY, Some(timeouts.armed()));
    let issue = Add(TICKETS.into(), ticket, Some(TICKET_LIFETIME));
    let mut rules = vec![
        vec![timeout.is(timeout_bytes(Duration::ZERO)), arm, issue, Drop],
        vec![is_not_in(ticket, TICKETS), Drop],
    ];
    for step in timeouts.steps(table.stops) {
        // An element keeps the timeout that it was created with, and the kernel refuses to load a
        // listing in which it expires later than that.
        let create = Add(RENEWED.into(), ANY, Some(timeouts.longest(table.stops)));
        let restart = Update(RENEWED.into(), ANY, Some(step));
        rules.push(vec![timeout.is(timeout_bytes(step)), create, restart, Drop]);
    }
    rules.push(vec![Drop]);
    Chain { name: RENEW.into(), hook: None, rules }
}
