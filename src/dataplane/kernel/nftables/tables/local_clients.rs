//! The rules for programs that use a VIP which their machine has, as director or as real server.
//!
//! The kernel gives such a connection the VIP as its source, so the server, which has the VIP too,
//! would respond to itself. This table swaps the source for the machine's address before IPVS sees
//! it, and swaps it back in responses. Conntrack cannot do that, because IPVS comes before source
//! NAT.
//!
//! ```text
//! table ip lvs-agent-local-10.0.0.11 {
//!     chain requests {    # output, before conntrack and IPVS
//!         oif != "lo" accept
//!         ip saddr 10.0.0.11 delete @flows { REQUEST }
//!         tcp flags & (syn | ack) != syn REQUEST != @flows accept
//!         SOURCE @services DESTINATION @services update @flows { REQUEST } ip saddr set 10.0.0.11
//!     }
//!     chain relay {       # prerouting; for IPv6 only with a detour
//!         ip daddr 10.0.0.11 RESPONSE @flows fib saddr type local
//!             ip daddr set ip saddr ip saddr set 10.0.0.21
//!     }
//!     chain responses {   # input, after IPVS
//!         ip daddr 10.0.0.11 RESPONSE @flows fib saddr type local
//!             ip daddr set ip saddr
//!         ip saddr @relay RELAYED @flows ip saddr set ip daddr
//!     }
//! }
//! ```
//! IPv4 routing drops a packet from a local address, so a response borrows a server's address until
//! it has been routed. That avoids `accept_local`, which would admit spoofed packets.
//!
//! On a real server a request must also leave the machine, so it borrows a nearby destination until
//! it has been routed. The kernel then resolves the VIP itself, and follows a failover as any client
//! does.
//! ```text
//!     chain detour {      # output, type route, with the conditions of `requests`
//!         ip daddr 10.0.0.100 update @flows { REQUEST } ip daddr set 10.0.0.101
//!     }
//!     chain detour-end {  # output, before `requests`
//!         ip saddr . ip daddr @detours DETOURED @flows ip daddr set ip saddr
//!     }
//! ```
//! A socket has the server's own address if it is bound to it, or connected before the server got
//! the VIP. Its flow is also in `@unswapped`, and its responses get that address back.

use crate::kernel::{
    Family,
    nftables::{
        expr::{
            ACK,
            Expr::{self, Accept, AssignFrom, Delete, Update},
            Field::{Daddr, Dport, L4Proto, Oif, Saddr, SaddrType, Sport, TcpFlags},
            LOCAL, LOOPBACK_INDEX, Rule, SYN, SetKey, is_in, is_later_fragment, is_not_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Dynamic, Element, MAX_FLOWS, Table},
    },
};
use lvs_model::Protocol::{self, Tcp};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

const SERVICES: &str = "services";
const RELAY: &str = "relay";
const DETOURS: &str = "detours";
const FLOWS: &str = "flows";
const UNSWAPPED: &str = "unswapped";
const TO_SERVICE: SetKey = &[Daddr, L4Proto, Dport];
const SETS: [(&str, SetKey); 3] =
    [(SERVICES, TO_SERVICE), (RELAY, &[Saddr]), (DETOURS, &[Saddr, Daddr])];
/// The key of a flow: VIP, protocol, the service's port and the client's.
const REQUEST: SetKey = &[Daddr, L4Proto, Dport, Sport];
const RESPONSE: SetKey = &[Saddr, L4Proto, Sport, Dport];
const RELAYED: SetKey = &[Daddr, L4Proto, Sport, Dport];
const DETOURED: SetKey = &[Saddr, L4Proto, Dport, Sport];
/// A flow is forgotten after this time without a request, as in IPVS by default.
const IDLE_TIMEOUT: Duration = Duration::from_mins(15);

/// These four precede conntrack and IPVS.
const REROUTING: ChainHook = ChainHook::route(-312);
const AFTER_REROUTING: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, -311);
const OUTPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, -310);
const PREROUTING: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, -310);
const AFTER_CONNTRACK: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, -90);
const AFTER_IPVS: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_IN, 120);

/// How programs on this machine reach services whose VIP it has.
#[derive(Debug, Default)]
pub struct LocalClients {
    pub services: Vec<(Protocol, SocketAddr)>,
    /// Responses borrow this source while they are routed.
    pub relay: Option<IpAddr>,
    /// For each VIP that another machine forwards: the destination that requests borrow while they
    /// are routed.
    pub detours: BTreeMap<IpAddr, IpAddr>,
}

impl LocalClients {
    /// The table for connections that leave from `own`. A client's packet costs one comparison in
    /// each chain.
    pub fn table(&self, own: IpAddr) -> (TableId, Table) {
        let id = TableId(TablePurpose::LocalClients(own), Family::from_address(&own));
        let mut table = id.empty_table();
        table.fill_sets(&SETS, &self.elements());
        let flows =
            Dynamic { size: Some(MAX_FLOWS), timeout: Some(IDLE_TIMEOUT), ..Dynamic::default() };
        table.dynamic_set(FLOWS, REQUEST, flows);
        table.dynamic_set(UNSWAPPED, REQUEST, flows);
        table.chain("requests", OUTPUT, requests(own));
        table.chain("responses", AFTER_IPVS, self.responses(own));
        let mut detours = Vec::from_iter(self.detours.clone());
        detours.sort_by_cached_key(|(vip, _)| vip.to_string());
        if !detours.is_empty() {
            table.chain("detour", REROUTING, detour(own, &detours));
            table.chain("detour-end", AFTER_REROUTING, detour_end());
        }
        match self.relay.map(|borrowed| relay(own, borrowed, &detours)) {
            Some(rules) if detours.is_empty() => table.chain("relay", PREROUTING, rules),
            // Without IPVS, conntrack keeps the connection, so a firewall admits its responses.
            Some(rules) => table.chain("tracked-relay", AFTER_CONNTRACK, rules),
            None => {}
        }
        (id, table)
    }

    fn elements(&self) -> Vec<(&'static str, Element)> {
        let mut elements = Vec::from_iter(self.relay.map(|relay| (RELAY, vec![relay.into()])));
        for &(protocol, vip) in &self.services {
            elements.push((SERVICES, vec![vip.ip().into(), protocol.into(), vip.port().into()]));
        }
        for (&vip, &near) in &self.detours {
            elements.push((DETOURS, vec![vip.into(), near.into()]));
        }
        elements
    }

    fn responses(&self, own: IpAddr) -> Vec<Rule> {
        let end_relay =
            |flows| vec![is_in(&[Saddr], RELAY), is_in(RELAYED, flows), AssignFrom(Saddr, Daddr)];
        let mut rules = vec![swap_back(own)];
        if !self.detours.is_empty() {
            rules.push([end_relay(UNSWAPPED), vec![Daddr.set(own), Accept]].concat());
        }
        rules.extend(self.relay.map(|_| end_relay(FLOWS)));
        rules
    }
}

fn requests(own: IpAddr) -> Vec<Rule> {
    let forget = vec![Saddr.is(own), Delete(FLOWS.into(), REQUEST)];
    let swap = vec![
        is_in(&[Saddr, L4Proto, Dport], SERVICES),
        is_in(TO_SERVICE, SERVICES),
        Update(FLOWS.into(), REQUEST, None),
        Saddr.set(own),
        // Keeps a second copy of `forget` from undoing it.
        Accept,
    ];
    vec![skip_unless_loopback(), forget, skip_older(), swap]
}

fn detour(own: IpAddr, detours: &[(IpAddr, IpAddr)]) -> Vec<Rule> {
    let from = |source: IpAddr, vip: IpAddr, near: IpAddr, note_source: Expr| {
        vec![
            Saddr.is(source),
            Daddr.is(vip),
            is_in(TO_SERVICE, SERVICES),
            Update(FLOWS.into(), REQUEST, None),
            note_source,
            Saddr.set(vip),
            Daddr.set(near),
        ]
    };
    let mut rules = vec![skip_unless_loopback()];
    for &(vip, near) in detours {
        rules.push(from(own, vip, near, Update(UNSWAPPED.into(), REQUEST, None)));
    }
    rules.push(skip_older());
    for &(vip, near) in detours {
        rules.push(from(vip, vip, near, Delete(UNSWAPPED.into(), REQUEST)));
    }
    rules
}

/// `oif` stays `lo` for the rest of the hook.
fn detour_end() -> Vec<Rule> {
    let end =
        vec![is_in(&[Saddr, Daddr], DETOURS), is_in(DETOURED, FLOWS), AssignFrom(Daddr, Saddr)];
    vec![skip_unless_loopback(), end]
}

fn relay(own: IpAddr, borrowed: IpAddr, detours: &[(IpAddr, IpAddr)]) -> Vec<Rule> {
    let mut rules = vec![vec![Daddr.is_not(own), Accept]];
    // A client that connected before the VIP came may be waiting, and send nothing.
    for (vip, _) in detours {
        rules.push(vec![
            Saddr.is(*vip),
            is_in(&[Saddr, L4Proto, Sport], SERVICES),
            is_not_in(RESPONSE, FLOWS),
            Update(FLOWS.into(), RESPONSE, None),
            Update(UNSWAPPED.into(), RESPONSE, None),
        ]);
    }
    rules.push([swap_back(own), vec![Saddr.set(borrowed)]].concat());
    // These have no ports, and need the first fragment's addresses when they are reassembled:
    // before `responses` with IPv4, and after it with IPv6.
    let mut fragment =
        vec![is_later_fragment(own.is_ipv6()), SaddrType.is(LOCAL), AssignFrom(Daddr, Saddr)];
    fragment.extend(own.is_ipv4().then(|| Saddr.set(borrowed)));
    rules.push(fragment);
    rules
}

fn swap_back(own: IpAddr) -> Rule {
    vec![Daddr.is(own), is_in(RESPONSE, FLOWS), SaddrType.is(LOCAL), AssignFrom(Daddr, Saddr)]
}

/// A connection that began without this table must keep its source.
fn skip_older() -> Rule {
    vec![L4Proto.is(Tcp), TcpFlags.masked_is_not(SYN | ACK, SYN), is_not_in(REQUEST, FLOWS), Accept]
}

fn skip_unless_loopback() -> Rule {
    vec![Oif.is_not(LOOPBACK_INDEX), Accept]
}
