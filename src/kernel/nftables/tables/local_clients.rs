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
//!
//! New calls to a service that the machine runs itself, which is in `@own`, take the detour only
//! while it is also in `@away`. Open calls keep their way. If the director sends such a call back,
//! the request borrows a source too, and then reaches the server like a local one.
//!
//! A standby's IPVS may translate a call to the machine itself, and then keeps the route to the VIP.
//! The kernel routes again only if a chain of type route has changed the packet.
//! ```text
//!     chain return        { oif != "lo" ip daddr @server ip daddr set 0.0.0.0 }  # after IPVS
//!     chain return-routed { ip daddr 0.0.0.0 ip daddr set 10.0.0.12 }
//! ```

use crate::{
    Family,
    nftables::{
        expr::{
            ACK, Expr,
            Expr::{Accept, AssignFrom, Delete, Drop, Update},
            Field::{Daddr, Dport, Iif, L4Proto, Oif, Saddr, SaddrType, Sport, TcpFlags},
            LOCAL, LOOPBACK_INDEX, Rule, SYN, SetKey, is_in, is_later_fragment, is_not_in,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Dynamic, Element, MAX_FLOWS, Table},
    },
};
use lvs_model::Protocol::{self, Tcp};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

const SERVICES: &str = "services";
const RELAY: &str = "relay";
pub const DETOURS: &str = "detours";
const OWN: &str = "own";
pub const AWAY: &str = "away";
pub const FLOWS: &str = "flows";
const STALE: &str = "stale";
const SERVER: &str = "server";
const UNSWAPPED: &str = "unswapped";
const TO_SERVICE: SetKey = &[Daddr, L4Proto, Dport];
/// Also the empty ones are declared, because a table that loses a set is replaced, without its flows.
const SETS: [(&str, SetKey); 6] = [
    (SERVICES, TO_SERVICE),
    (RELAY, &[Saddr]),
    (DETOURS, &[Saddr, Daddr]),
    (OWN, TO_SERVICE),
    (AWAY, TO_SERVICE),
    (SERVER, &[Daddr]),
];
/// The key of a flow: VIP, protocol, the service's port and the client's.
const REQUEST: SetKey = &[Daddr, L4Proto, Dport, Sport];
const RESPONSE: SetKey = &[Saddr, L4Proto, Sport, Dport];
const RELAYED: SetKey = &[Daddr, L4Proto, Sport, Dport];
const DETOURED: SetKey = &[Saddr, L4Proto, Dport, Sport];
/// The source port of the probes that directors send to a server along the path of clients.
pub const PATH_PROBE_PORT: u16 = 7402;
/// A flow is forgotten after this time without a request, as in IPVS by default.
const IDLE_TIMEOUT: Duration = Duration::from_mins(15);

/// These four precede conntrack and IPVS.
const REROUTING: ChainHook = ChainHook::route(-312);
const AFTER_REROUTING: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, -311);
const OUTPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, -310);
const PREROUTING: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, -310);
const TRANSLATED: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, -96);
const AFTER_TRANSLATED: ChainHook = ChainHook::route(-95);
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
    /// The TCP services among `services` that this machine runs itself, each with whether its new
    /// calls take the detour.
    pub own: Vec<(SocketAddr, bool)>,
    /// The time for which directors remember an idle connection, if it is configured.
    pub idle_timeout: Option<Duration>,
    /// The machine lacks a VIP, and is a NAT server of it in its own IPVS table.
    pub is_nat_server: bool,
    /// The ports at which this director's server is a stale primary. Clients that IPVS lets pass,
    /// as just before and after it gets the VIP, must not reach that.
    pub stale: Vec<SocketAddr>,
}

impl LocalClients {
    /// The table for connections that leave from `own`. A client's packet costs one comparison in
    /// each chain.
    pub fn table(&self, own: IpAddr) -> (TableId, Table) {
        let id = TableId(TablePurpose::LocalClients(own), Family::from_address(&own));
        let mut table = id.empty_table();
        table.fill_sets(&SETS, &self.elements(own));
        if self.is_nat_server {
            add_return(&mut table, own);
        }
        if !self.stale.is_empty() {
            add_stale(&mut table, &self.stale);
        }
        if self.services.is_empty() {
            return (id, table);
        }
        let has_own = !self.own.is_empty();
        let flows =
            Dynamic { size: Some(MAX_FLOWS), timeout: Some(IDLE_TIMEOUT), ..Dynamic::default() };
        table.dynamic_set(FLOWS, REQUEST, flows);
        table.dynamic_set(UNSWAPPED, REQUEST, flows);
        table.chain("requests", OUTPUT, self.requests(own));
        table.chain("responses", AFTER_IPVS, self.responses(own));
        let mut detours = Vec::from_iter(self.detours.clone());
        detours.sort_by_cached_key(|(vip, _)| vip.to_string());
        if !detours.is_empty() {
            table.chain("detour", REROUTING, self.detour(own, &detours));
            table.chain("detour-end", AFTER_REROUTING, detour_end());
        }
        match self.relay.map(|borrowed| relay(own, borrowed, &detours, has_own)) {
            Some(rules) if detours.is_empty() => table.chain("relay", PREROUTING, rules),
            // Without IPVS, conntrack keeps the connection, so a firewall admits its responses.
            Some(rules) => table.chain("tracked-relay", AFTER_CONNTRACK, rules),
            None => {}
        }
        (id, table)
    }

    fn elements(&self, own: IpAddr) -> Vec<(&'static str, Element)> {
        let mut elements = Vec::from_iter(self.relay.map(|relay| (RELAY, vec![relay.into()])));
        elements.extend(self.is_nat_server.then(|| (SERVER, vec![own.into()])));
        for &(protocol, vip) in &self.services {
            elements.push((SERVICES, vec![vip.ip().into(), protocol.into(), vip.port().into()]));
        }
        for (&vip, &near) in &self.detours {
            elements.push((DETOURS, vec![vip.into(), near.into()]));
        }
        for &(vip, is_away) in &self.own {
            let element = vec![vip.ip().into(), Tcp.into(), vip.port().into()];
            elements.extend(is_away.then(|| (AWAY, element.clone())));
            elements.push((OWN, element));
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
        if !self.own.is_empty() {
            let returned =
                |flows| vec![is_in(&[Saddr], RELAY), is_in(TO_SERVICE, OWN), is_in(REQUEST, flows)];
            rules.push([returned(UNSWAPPED), vec![Saddr.set(own), Accept]].concat());
            rules.push([returned(FLOWS), vec![AssignFrom(Saddr, Daddr)]].concat());
        }
        rules
    }

    fn requests(&self, own: IpAddr) -> Vec<Rule> {
        let forget = vec![Saddr.is(own), Delete(FLOWS.into(), REQUEST)];
        let swap = vec![
            is_in(&[Saddr, L4Proto, Dport], SERVICES),
            is_in(TO_SERVICE, SERVICES),
            self.remember(FLOWS),
            Saddr.set(own),
            // Keeps a second copy of `forget` from undoing it.
            Accept,
        ];
        [vec![skip_unless_loopback(), forget], self.skip_own(), vec![skip_older(), swap]].concat()
    }

    fn detour(&self, own: IpAddr, detours: &[(IpAddr, IpAddr)]) -> Vec<Rule> {
        let from = |source: IpAddr, vip: IpAddr, near: IpAddr, note_source: Expr| {
            vec![
                Saddr.is(source),
                Daddr.is(vip),
                is_in(TO_SERVICE, SERVICES),
                self.remember(FLOWS),
                note_source,
                Saddr.set(vip),
                Daddr.set(near),
            ]
        };
        let mut rules = [vec![skip_unless_loopback()], self.skip_own()].concat();
        for &(vip, near) in detours {
            rules.push(from(own, vip, near, self.remember(UNSWAPPED)));
        }
        rules.push(skip_older());
        for &(vip, near) in detours {
            rules.push(from(vip, vip, near, Delete(UNSWAPPED.into(), REQUEST)));
        }
        rules
    }

    /// Lets the calls stay that this machine serves itself: new ones while it is in rotation, and
    /// open ones that began so.
    fn skip_own(&self) -> Vec<Rule> {
        let new = vec![
            L4Proto.is(Tcp),
            TcpFlags.masked_is(SYN | ACK, SYN),
            is_in(TO_SERVICE, OWN),
            is_not_in(TO_SERVICE, AWAY),
            Delete(FLOWS.into(), REQUEST),
            Accept,
        ];
        let open = [vec![is_in(TO_SERVICE, OWN)], skip_older()].concat();
        if self.own.is_empty() { Vec::new() } else { vec![new, open] }
    }

    fn remember(&self, flows: &str) -> Expr {
        Update(flows.into(), REQUEST, self.idle_timeout.filter(|time| *time > IDLE_TIMEOUT))
    }
}

fn add_stale(table: &mut Table, ports: &[SocketAddr]) {
    let element = |to: &SocketAddr| (STALE, vec![to.ip().into(), Tcp.into(), to.port().into()]);
    table.fill_sets(&[(STALE, TO_SERVICE)], &Vec::from_iter(ports.iter().map(element)));
    let client =
        vec![is_in(TO_SERVICE, STALE), L4Proto.is(Tcp), Sport.is_not(PATH_PROBE_PORT), Drop];
    table.chain("stale", AFTER_IPVS, vec![client]);
}

fn add_return(table: &mut Table, own: IpAddr) {
    let none: IpAddr =
        if own.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let hide = vec![Oif.is_not(LOOPBACK_INDEX), is_in(&[Daddr], SERVER), Daddr.set(none)];
    table.chain("return", TRANSLATED, vec![hide]);
    table.chain("return-routed", AFTER_TRANSLATED, vec![vec![Daddr.is(none), Daddr.set(own)]]);
}

/// `oif` stays `lo` for the rest of the hook.
fn detour_end() -> Vec<Rule> {
    let end =
        vec![is_in(&[Saddr, Daddr], DETOURS), is_in(DETOURED, FLOWS), AssignFrom(Daddr, Saddr)];
    vec![skip_unless_loopback(), end]
}

fn relay(own: IpAddr, borrowed: IpAddr, detours: &[(IpAddr, IpAddr)], has_own: bool) -> Vec<Rule> {
    let mut rules = Vec::new();
    if has_own {
        rules.push(vec![
            Saddr.is(own),
            Iif.is_not(LOOPBACK_INDEX),
            is_in(TO_SERVICE, OWN),
            is_in(REQUEST, FLOWS),
            Saddr.set(borrowed),
        ]);
    }
    rules.push(vec![Daddr.is_not(own), Accept]);
    // A client that connected before the VIP came may be waiting, and send nothing.
    for (vip, _) in detours {
        rules.push(vec![
            Saddr.is(*vip),
            Iif.is_not(LOOPBACK_INDEX),
            is_in(&[Saddr, L4Proto, Sport], SERVICES),
            // Replies to this node's path probes would keep the table for good.
            Dport.is_not(PATH_PROBE_PORT),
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
