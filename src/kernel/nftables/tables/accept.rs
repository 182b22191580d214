//! Drops packets to a VIP that IPVS did not take (`accept = false` in the cluster file).
//!
//! ```text
//! table ip lvs-agent-accept {
//!     set vips { type ipv4_addr; }
//!     chain left {
//!         type filter hook input priority srcnat + 10;
//!         icmp type echo-reply accept
//!         ip daddr @vips drop
//!     }
//! }
//! ```
//! The `ip6` table accepts neighbour discovery instead of echo replies. IPVS has already taken its
//! packets at this point: it hooks in before `srcnat` (`ip_vs_ops4` in
//! net/netfilter/ipvs/ip_vs_core.c).

use crate::{
    Family,
    nftables::{
        expr::{
            Expr::{Accept, Drop},
            Field::{Daddr, IcmpType, L4Proto},
            ICMP, ICMPV6, is_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Table, addresses},
    },
};
use std::{collections::BTreeSet, net::IpAddr};

const AFTER_IPVS: ChainHook =
    ChainHook::filter(libc::NF_INET_LOCAL_IN, libc::NF_IP_PRI_NAT_SRC + 10);
const ECHO_REPLY: u8 = 0;
/// Solicitation and advertisement (RFC 4861 §4.3, §4.4).
const NEIGHBOUR_DISCOVERY: [u8; 2] = [135, 136];

pub fn table(family: Family, vips: &BTreeSet<IpAddr>) -> (TableId, Table) {
    let id = TableId(TablePurpose::Accept, family);
    let mut table = id.empty_table();
    table.set("vips", &[Daddr], addresses(family, vips));
    let accept = |protocol: u8, kind: u8| vec![L4Proto.is(protocol), IcmpType.is(kind), Accept];
    let mut rules = match family {
        // The holder pings its gateways from the VIP to confirm that they reach it.
        Family::V4 => vec![accept(ICMP, ECHO_REPLY)],
        // RFC 9568 §6.1
        Family::V6 => NEIGHBOUR_DISCOVERY.map(|kind| accept(ICMPV6, kind)).into(),
    };
    rules.push(vec![is_in(&[Daddr], "vips"), Drop]);
    table.chain("left", AFTER_IPVS, rules);
    (id, table)
}
