//! Clamps the TCP MSS on a real server behind a tunnel. Without it, large client segments depend on
//! ICMP, which is often filtered.
//!
//! ```text
//! table ip lvs-agent-mss-eth0 {
//!     set mss-1400 { type ipv4_addr; }
//!     chain answers {
//!         type filter hook postrouting priority srcnat + 10;
//!         ip saddr @mss-1400 tcp flags & syn != 0 tcp option maxseg size set 1400
//!     }
//! }
//! ```
//! The `ip6` table is the same. The hook is after NAT, where a response from a container has the
//! VIP as its source again. The kernel only ever lowers the MSS (`nft_exthdr_tcp_set_eval` in
//! net/netfilter/nft_exthdr.c).

use crate::{
    Family,
    nftables::{
        expr::{
            Expr::ClampMss,
            Field::{Saddr, TcpFlags},
            SYN, is_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Table, addresses},
    },
};
use std::{collections::BTreeSet, net::IpAddr};

const AFTER_NAT: ChainHook =
    ChainHook::filter(libc::NF_INET_POST_ROUTING, libc::NF_IP_PRI_NAT_SRC + 10);
/// Assumed for an interface whose MTU cannot be read.
pub const ETHERNET_MTU: u32 = 1500;
/// The largest tunnel overhead: an IPv6 header, UDP, and GUE with a remote checksum.
const TUNNEL_BYTES: u32 = 60;
const TCP_HEADER_BYTES: u32 = 20;
/// The MSS that every host must accept (RFC 9293 §3.7.1). Clamping cannot help a smaller link.
const MIN_MSS: u32 = 536;

/// The table for the VIPs whose packets arrive through a tunnel on this interface.
pub fn table(family: Family, link: &str, mtu: u32, vips: &BTreeSet<IpAddr>) -> (TableId, Table) {
    let id = TableId(TablePurpose::Mss(link.to_owned()), family);
    let mut table = id.empty_table();
    let size = mss_for(family, mtu);
    let set = format!("mss-{size}");
    table.set(&set, &[Saddr], addresses(family, vips));
    // For other protocols the byte of the flags is unrelated, but `ClampMss` ignores them.
    let clamp = vec![is_in(&[Saddr], &set), TcpFlags.masked_is_not(SYN, 0), ClampMss(size)];
    table.chain("answers", AFTER_NAT, vec![clamp]);
    (id, table)
}

fn mss_for(family: Family, mtu: u32) -> u16 {
    let ip_header_bytes = if family == Family::V4 { 20 } else { 40 };
    let room = mtu.saturating_sub(TUNNEL_BYTES + ip_header_bytes + TCP_HEADER_BYTES);
    u16::try_from(room.max(MIN_MSS)).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mss_leaves_room_for_all_headers() {
        assert_eq!([Family::V4, Family::V6].map(|family| mss_for(family, 1500)), [1400, 1380]);
        assert_eq!(mss_for(Family::V4, 65536), 65436);
        assert_eq!(mss_for(Family::V4, 500), 536);
    }
}
