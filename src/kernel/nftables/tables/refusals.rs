//! Withholds a real server's "connection refused" just after its port has closed. The client then
//! repeats its SYN, which by that time the director sends to another server.
//!
//! ```text
//! table ip lvs-agent-refusals {
//!     chain replies { hook postrouting priority 310;
//!         tcp flags syn | ack ip saddr @addresses update @recent { SERVER }
//!         tcp flags rst | ack tcp sequence 0 SERVER @recent meta protocol @renewed goto refusal
//!         udp dport 9 oif "lo" update @renewed { meta protocol } drop
//!     }
//!     chain refusal {
//!         oif "lo" accept
//!         ip daddr @cluster accept
//!         tcp dport 7402 accept
//!         CLIENT @withheld accept
//!         SERVER @ports update @withheld { CLIENT } drop
//!         SERVER @nat-ports rt nexthop @cluster update @withheld { CLIENT } drop
//!         ip saddr @all-ports update @withheld { CLIENT } drop
//!     }
//! }
//! ```
//! The same for `ip6`. `SERVER` and `CLIENT` are an address and a port. The kernel itself notes
//! that a port accepts connections, so the rule is in place before the port closes. It has no
//! effect unless the agent keeps renewing it. The hook is after NAT, where a reply from a container
//! has the service's address again.
//!
//! A connection's refusal is withheld only once. That limits the delay if the server stays in the
//! pool, and for a firewall's reset, which looks the same.
//!
//! A table that ends with its socket would need no renewal, but Debian 12's nft cannot list one as
//! JSON, and older kernels lack them.

use crate::{
    Family,
    nftables::{
        expr::{
            ACK, Expr,
            Expr::{Accept, Drop, Update},
            Field,
            Field::{Daddr, Dport, EtherType, L4Proto, NextHop, Oif, Saddr, Sport, TcpFlags},
            LOOPBACK_INDEX, RST, Rule, SYN, SetKey, goto, is_in,
        },
        table::{ChainHook, Dynamic, Element, Table, addresses, protocol},
    },
};
use lvs_model::Protocol::{Tcp, Udp};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

pub const TABLE: &str = "lvs-agent-refusals";
/// A local datagram to the discard port renews the table. A firewall could overwrite a mark.
pub const RENEWAL_PORT: u16 = 9;
/// The set that has an element while the table is renewed.
pub const RENEWED: &str = "renewed";
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
const RENEWED_FOR: Duration = Duration::from_secs(3);
/// Refusals are withheld for this long after a port's last connection. That covers the gap between
/// two health checks of an idle server.
const RECENT: Duration = Duration::from_secs(4);
/// Longer than a client's pause before its second SYN.
const REMEMBERED_FOR: Duration = Duration::from_secs(4);
/// After the reply table has restored the addresses of the server's own requests.
const AFTER_NAT: ChainHook = ChainHook::filter(libc::NF_INET_POST_ROUTING, 310);
const SERVER: SetKey = &[Saddr, Sport];
const CLIENT: SetKey = &[Daddr, Dport];
/// The same for all packets of a table.
const ANY: SetKey = &[EtherType];
/// Only the reset that answers a SYN has the sequence number 0 (RFC 9293 §3.10.7.1).
const SEQUENCE: Field = Field::Transport(4, 4);

/// The refusals that a server withholds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Refusals {
    /// The addresses whose ports are watched. They stay the same while other servers come and go,
    /// so that the kernel remembers which ports accept connections.
    pub addresses: BTreeSet<IpAddr>,
    /// The ports of VIPs whose clients another server can take. Port 0 stands for all ports.
    pub ports: BTreeSet<SocketAddr>,
    /// The same on the server's own address. A refusal there is withheld only if it would return
    /// through a director, since a direct client has no other server to reach.
    pub nat_ports: BTreeSet<SocketAddr>,
    /// The members' addresses and the gateways of NAT. Health checks and VIP probes come from
    /// these, and must see a refusal.
    pub cluster: BTreeSet<IpAddr>,
    /// The source port of path probes, which must see it too.
    pub probe_port: u16,
}

pub fn table(family: Family, refusals: &Refusals) -> Table {
    let mut table = Table::new(protocol(family), TABLE);
    let all_ports = refusals.ports.iter().filter(|vip| vip.port() == 0).map(SocketAddr::ip);
    table.set("addresses", &[Saddr], addresses(family, &refusals.addresses));
    table.set("cluster", &[Daddr], addresses(family, &refusals.cluster));
    table.set("ports", SERVER, named_ports(family, &refusals.ports));
    table.set("nat-ports", SERVER, named_ports(family, &refusals.nat_ports));
    table.set("all-ports", &[Saddr], addresses(family, &Vec::from_iter(all_ports)));
    for (name, key, timeout) in [
        ("recent", SERVER, RECENT),
        ("withheld", CLIENT, REMEMBERED_FOR),
        (RENEWED, ANY, RENEWED_FOR),
    ] {
        table.dynamic_set(name, key, Dynamic { timeout: Some(timeout), ..Dynamic::default() });
    }
    // A chain must exist before a rule goes to it.
    table.chain("refusal", None, refusal(refusals.probe_port));
    table.chain("replies", AFTER_NAT, replies());
    table
}

fn named_ports(family: Family, endpoints: &BTreeSet<SocketAddr>) -> Vec<Element> {
    let named =
        endpoints.iter().filter(|at| Family::from_address(&at.ip()) == family && at.port() != 0);
    named.map(|at| vec![at.ip().into(), at.port().into()]).collect()
}

/// The first comparison of each rule dismisses the packets of open connections.
fn replies() -> Vec<Rule> {
    let has_flags = |flags: u8| TcpFlags.masked_is(SYN | RST | ACK, flags);
    vec![
        vec![
            has_flags(SYN | ACK),
            L4Proto.is(Tcp),
            is_in(&[Saddr], "addresses"),
            note("recent", SERVER),
        ],
        vec![
            has_flags(RST | ACK),
            L4Proto.is(Tcp),
            SEQUENCE.is([0; 4]),
            is_in(SERVER, "recent"),
            is_in(ANY, RENEWED),
            goto("refusal"),
        ],
        vec![
            Dport.is(RENEWAL_PORT),
            L4Proto.is(Udp),
            Oif.is(LOOPBACK_INDEX),
            note(RENEWED, ANY),
            Drop,
        ],
    ]
}

fn refusal(probe_port: u16) -> Vec<Rule> {
    vec![
        vec![Oif.is(LOOPBACK_INDEX), Accept],
        vec![is_in(&[Daddr], "cluster"), Accept],
        vec![L4Proto.is(Tcp), Dport.is(probe_port), Accept],
        vec![is_in(CLIENT, "withheld"), Accept],
        vec![is_in(SERVER, "ports"), note("withheld", CLIENT), Drop],
        vec![
            is_in(SERVER, "nat-ports"),
            is_in(&[NextHop], "cluster"),
            note("withheld", CLIENT),
            Drop,
        ],
        vec![is_in(&[Saddr], "all-ports"), note("withheld", CLIENT), Drop],
    ]
}

fn note(set: &str, key: SetKey) -> Expr {
    Update(set.to_owned(), key, None)
}
