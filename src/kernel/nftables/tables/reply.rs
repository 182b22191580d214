//! The table `lvs-agent-reply`, which marks a NAT server's responses as a [`ReplyFilter`] says.
//!
//! In outline, where FLOW stands for both addresses, both ports and the protocol:
//! ```text
//! prerouting   from a MAC that was never seen: add it to @new-senders for a while
//!              to a service: goto request
//! request      from a neighbour with its initial TTL: goto direct
//!              from a director's MAC: delete FLOW from @direct; if tracked, add to @via-DIRECTOR
//!              from one of @new-senders: accept
//!              otherwise: goto direct
//! direct       add FLOW to @direct
//! responses    routed via the only gateway already: accept
//!              from a service: goto response
//! response     FLOW in @direct: accept
//!              with another program's mark: save it in @marks
//!              FLOW in @via-DIRECTOR: set that director's mark
//!              otherwise: set the service's default mark
//! unmark       once the response is routed, put back the mark that it had
//! ```

use crate::{
    Family, FilteredService, NatEndpoint, OtherSenders, ReplyFilter, ReplyMark,
    nftables::{
        expr::{
            ETHERNET, Expr,
            Expr::{Accept, Add, AssignInFragment, Delete, Jump, Return, Within},
            FIN, Field,
            Field::{
                CtDaddr, CtDirection, CtDport, CtSaddr, CtSport, CtStatus, Daddr, Dport,
                EtherSaddr, IcmpType, Iif, L4Proto, LinkType, Mark, NextHop, Oif, Saddr, Sport,
                TcpFlags, Ttl,
            },
            ICMPV6, LOOPBACK_INDEX, RST, Rule, SYN, SetKey, goto, is_in, is_later_fragment,
            is_not_in, octets,
        },
        state::{TableId, TablePurpose},
        table::{ChainHook, Dynamic, Element, MAX_FLOWS, Table, element_bytes},
    },
};
use lvs_model::{
    IpPrefix,
    Protocol::{self, Tcp, Udp},
    verdict::stable_hash,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

/// The flow of a request.
const FLOW: SetKey = &[Saddr, Sport, L4Proto, Daddr, Dport];
/// A flow whose response may have the wrong source address.
const HALF_FLOW: SetKey = &[Saddr, Sport, L4Proto, Dport];
const SENDER: SetKey = &[EtherSaddr];
/// The set of flows that did not pass a director, and the chain that fills it.
const DIRECT: &str = "direct";
/// The set of TCP flows whose client has sent FIN or RST.
const CLOSING: &str = "closing";
/// Timeout for a flow that has had only one packet or is closing.
const SHORT_TIMEOUT_S: u32 = 60;
/// Longer than any timeout of IPVS. An element keeps the timeout that it was created with, and the
/// kernel refuses to load a listing in which it expires later than that.
const NOMINAL_TIMEOUT: Duration = Duration::from_hours(30 * 24);
/// The MAC addresses that have sent to this machine, other than the directors'.
const SENDERS: &str = "senders";
/// Those of them that may be a director's new address.
const NEW_SENDERS: &str = "new-senders";
/// A director reads its addresses every 5 s, and gossip takes a few more.
const NEW_SENDER_S: u32 = 15;
/// The marks that other programs have put on responses.
const MARKS: &str = "marks";
/// A saved mark is replaced this often, in case that of a flow changes.
const SAVED_MARK_TIMEOUT: Duration = Duration::from_secs(1);
/// A longer range of ports gets a rule of its own instead of set elements.
const MAX_PORTS_IN_SET: usize = 256;
/// The TTLs that operating systems start with. IPVS decrements the TTL as a router does.
const INITIAL_TTLS: [u8; 3] = [64, 128, 255];
/// Garbage collection walks the whole set, so it should not run every second.
const FLOWS: Dynamic = Dynamic {
    size: Some(MAX_FLOWS),
    timeout: None,
    gc_interval_ms: Some(10_000),
    has_marks: false,
};
/// `IP_CT_DIR_REPLY` and `IPS_DST_NAT`
const REPLY: u8 = 1;
const DNAT: u32 = 1 << 5;
/// ICMPv6 Packet Too Big, and the fields of the packet that it quotes (RFC 4443 §3.2).
const TOO_BIG: u8 = 2;
const QUOTED_PROTOCOL: Field = Field::Transport(14, 1);
const QUOTED_SADDR: Field = Field::Transport(16, 16);
const QUOTED_SPORT: Field = Field::Transport(48, 2);

/// Before conntrack, which must see rewritten addresses.
const PREROUTING: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, -310);
const EARLY_OUTPUT: ChainHook = ChainHook::route(-310);
/// After firewalls, which must see their own marks, and after IPVS, which on a director translates
/// the responses of local servers.
const OUTPUT: ChainHook = ChainHook::route(1000);
const LATE_PREROUTING: ChainHook = ChainHook::filter(libc::NF_INET_PRE_ROUTING, 1000);
/// The first places after routing. Only a chain of the type `route` routes a packet again.
const AFTER_OUTPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_OUT, 1001);
const EARLY_FORWARD: ChainHook = ChainHook::filter(libc::NF_INET_FORWARD, -1000);
const EARLY_INPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_IN, -1000);
const INPUT: ChainHook = ChainHook::filter(libc::NF_INET_LOCAL_IN, -90);
/// After conntrack has undone DNAT.
const POSTROUTING: ChainHook = ChainHook::filter(libc::NF_INET_POST_ROUTING, 300);

pub fn table(family: Family, filter: &ReplyFilter) -> Table {
    let table = TableId(TablePurpose::Reply, family).empty_table();
    let mut builder = Builder { filter, table: Table { has_changing_names: true, ..table } };
    builder.requests();
    builder.responses();
    builder.unmarking();
    builder.packet_too_big();
    builder.postrouting();
    let mut table = builder.table;
    table.sets.sort();
    table
}

/// The source of a flow's addresses and ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum View {
    /// The headers of a packet from the client.
    Request,
    /// The headers of a packet to the client.
    Response,
    /// The original direction of the packet's conntrack entry. nft needs the protocol to parse
    /// its own listing of such a rule.
    Conntrack(Protocol),
}

impl View {
    /// The server's address, the protocol and the server's port.
    const fn endpoint(self) -> &'static [Field; 3] {
        match self {
            View::Request => &[Daddr, L4Proto, Dport],
            View::Response => &[Saddr, L4Proto, Sport],
            View::Conntrack(_) => &[CtDaddr, L4Proto, CtDport],
        }
    }

    const fn flow(self) -> SetKey {
        match self {
            View::Request => FLOW,
            View::Response => &[Daddr, Dport, L4Proto, Saddr, Sport],
            View::Conntrack(_) => &[CtSaddr, CtSport, L4Proto, CtDaddr, CtDport],
        }
    }

    fn if_in(self, key: SetKey, set: &str, action: &[Expr]) -> Rule {
        match self {
            View::Conntrack(protocol) => {
                [&[L4Proto.is(protocol), is_in(key, set)], action].concat()
            }
            View::Request | View::Response => [&[is_in(key, set)], action].concat(),
        }
    }
}

struct Builder<'a> {
    filter: &'a ReplyFilter,
    table: Table,
}

impl Builder<'_> {
    /// Classifies each request anew, so that a flow follows a failover.
    fn requests(&mut self) {
        let filter = self.filter;
        let mut entry =
            vec![vec![Iif.is(LOOPBACK_INDEX), Accept], self.senders(), self.own_fragments()];
        let mut rules = Vec::new();
        // The kernel would drop this machine's own request as a martian, or answer it over `lo`.
        for own in &filter.own_addresses {
            rules.push(vec![Saddr.is(*own), Saddr.set(alias(*own))]);
        }
        if filter.corrects_sources {
            self.source_correction(&mut entry, &mut rules);
        }
        entry.extend(self.for_services(View::Request, |_| true, &[goto("request")]));
        self.table.chain("prerouting", PREROUTING, entry);

        for network in &filter.networks {
            rules
                .extend(INITIAL_TTLS.map(|ttl| vec![Ttl.is(ttl), is_from(*network), goto(DIRECT)]));
        }
        for (name, director) in &filter.directors {
            let next = if director.mark.is_some() { &format!("from-{name}") } else { "forwarded" };
            rules.extend(from_macs(&director.macs, &[goto(next)]));
        }
        match &filter.other_senders {
            OtherSenders::Direct => {
                let is_new = is_in(SENDER, NEW_SENDERS);
                rules.push(vec![LinkType.is(ETHERNET), is_new, is_not_in(FLOW, DIRECT), Accept]);
                rules.push(vec![goto(DIRECT)]);
            }
            OtherSenders::DirectFrom(members) => {
                let members = members.iter().map(|member| vec![(*member).into()]).collect();
                let set = self.fixed_set("members", &[Saddr], members);
                rules.push(vec![is_in(&[Saddr], &set), goto(DIRECT)]);
                rules.push(vec![goto("forwarded")]);
            }
        }
        self.table.chain("request", None, rules);
        self.table.chain("forwarded", None, vec![vec![Delete(DIRECT.into(), FLOW)]]);
        self.remember(DIRECT, FLOW, Vec::new());

        for (name, _) in filter.directors.iter().filter(|(_, director)| director.mark.is_some()) {
            let set = format!("via-{name}");
            let mut rules = vec![vec![Jump("forwarded".into())]];
            rules.extend(self.for_services(View::Request, is_tracked, &[goto(&set)]));
            self.table.chain(&format!("from-{name}"), None, rules);
            let others = self.tracking_sets().into_iter().filter(|(other, _)| *other != set);
            self.remember(&set, FLOW, others.map(|(other, _)| vec![Delete(other, FLOW)]).collect());
        }
    }

    /// Notes the MAC addresses that are new. A director's first frame from a new address arrives
    /// before gossip reports it, and a response that bypassed the director would reset the client.
    fn senders(&mut self) -> Rule {
        self.table.dynamic_set(SENDERS, SENDER, FLOWS);
        self.table.dynamic_set(NEW_SENDERS, SENDER, FLOWS);
        let mut rules = Vec::new();
        // Forgetting a director's address makes it new again when the director returns to it.
        for director in self.filter.directors.values() {
            rules.extend(from_macs(&director.macs, &[Delete(SENDERS.into(), SENDER), Return]));
        }
        rules.push(vec![
            LinkType.is(ETHERNET),
            is_not_in(SENDER, SENDERS),
            update(NEW_SENDERS, SENDER, NEW_SENDER_S),
            Add(SENDERS.into(), SENDER, None),
        ]);
        self.table.chain("sender", None, rules);
        vec![Jump("sender".into())]
    }

    /// Gives the later fragments of this machine's own requests the alias too. They have no ports.
    fn own_fragments(&mut self) -> Rule {
        let rewrite =
            |own: &IpAddr| vec![Saddr.is(*own), AssignInFragment(Saddr, alias(*own).into())];
        self.table.chain(
            "own-fragment",
            None,
            self.filter.own_addresses.iter().map(rewrite).collect(),
        );
        let addresses = BTreeSet::from_iter(self.endpoints().map(|endpoint| endpoint.address));
        let rules = addresses.into_iter().map(|own| vec![Daddr.is(own), goto("own-fragment")]);
        self.table.chain("later-fragment", None, rules.collect());
        vec![is_later_fragment(self.table.is_ipv6()), goto("later-fragment")]
    }

    /// A UDP or SCTP socket that is bound to all addresses responds from the address of its route.
    /// These rules restore the address that the request was sent to.
    fn source_correction(&mut self, entry: &mut Vec<Rule>, on_request: &mut Vec<Rule>) {
        let unbound = self.endpoints().filter(|endpoint| endpoint.protocol != Tcp);
        let unbound = unbound.map(|endpoint| (endpoint.address, endpoint.protocol));
        let mut corrections = Vec::new();
        for (own, protocol) in BTreeSet::from_iter(unbound) {
            let set = format!("to-{protocol}-{own}").replace(':', ".");
            entry.push(vec![
                L4Proto.is(protocol),
                Daddr.is_not(own),
                Delete(set.clone(), HALF_FLOW),
            ]);
            on_request.push(vec![L4Proto.is(protocol), Daddr.is(own), Jump(set.clone())]);
            self.remember(&set, HALF_FLOW, Vec::new());
            let is_known = is_in(&[Daddr, Dport, L4Proto, Sport], &set);
            corrections.push(vec![
                L4Proto.is(protocol),
                Saddr.is_not(own),
                is_known,
                Saddr.set(own),
            ]);
        }
        if !corrections.is_empty() {
            self.table.chain("source", EARLY_OUTPUT, corrections);
        }
    }

    /// Creates a flow set, and a chain of the same name that adds the request's flow to it.
    fn remember(&mut self, set: &str, key: SetKey, mut rules: Vec<Rule>) {
        self.table.dynamic_set(set, key, FLOWS);
        let create = Add(set.into(), key, Some(NOMINAL_TIMEOUT));
        let keep = |timeout_s| update(set, key, timeout_s);
        if key == FLOW {
            self.table.dynamic_set(CLOSING, FLOW, FLOWS);
            let close = update(CLOSING, FLOW, SHORT_TIMEOUT_S);
            rules.extend([
                vec![L4Proto.is(Tcp), TcpFlags.masked_is_not(SYN, 0), Delete(CLOSING.into(), FLOW)],
                vec![L4Proto.is(Tcp), TcpFlags.masked_is_not(FIN | RST, 0), close],
                vec![is_in(FLOW, CLOSING), create.clone(), keep(SHORT_TIMEOUT_S), Return],
            ]);
        }
        rules.extend([
            vec![L4Proto.is(Udp), is_in(key, set), keep(self.filter.datagram_timeout_s), Return],
            vec![is_in(key, set), keep(self.filter.stream_timeout_s), Return],
            vec![create, keep(SHORT_TIMEOUT_S), Return],
        ]);
        self.table.chain(set, None, rules);
    }

    /// Marks responses of local sockets, and of containers behind DNAT.
    fn responses(&mut self) {
        let mut output = Vec::new();
        if let Some(gateway) = self.filter.sole_gateway {
            output.push(vec![NextHop.is(gateway.octets()), Accept]);
        }
        output.push(vec![Oif.is(LOOPBACK_INDEX), Accept]);
        if self.filter.follows_dnat {
            let mut published = Vec::new();
            for protocol in BTreeSet::from_iter(self.endpoints().map(|endpoint| endpoint.protocol))
            {
                let chain = format!("response-{protocol}");
                published.extend(self.response(&chain, View::Conntrack(protocol)));
            }
            self.table.chain("published", None, published);
            let entry =
                vec![CtDirection.is(REPLY), CtStatus.masked_is_not(DNAT, 0), goto("published")];
            self.table.chain("routed-responses", LATE_PREROUTING, vec![entry.clone()]);
            output.push(entry);
        }
        output.extend(self.response("response", View::Response));
        self.table.chain("responses", OUTPUT, output);
    }

    /// Creates the chain that chooses a response's mark. Returns the rules that lead to it.
    fn response(&mut self, name: &str, view: View) -> Vec<Rule> {
        let save = Expr::SaveMark(MARKS.into(), self.mark_key(), SAVED_MARK_TIMEOUT);
        let mut rules = vec![
            view.if_in(view.flow(), DIRECT, &[Accept]),
            vec![Mark.is_not(0_u32), save, Mark.set(ReplyMark::BASE | ReplyMark::DISPLACES)],
        ];
        let mut by_director = Vec::new();
        for (set, mark) in self.tracking_sets() {
            by_director.push(view.if_in(view.flow(), &set, &[set_mark(mark), Accept]));
        }
        if !by_director.is_empty() {
            let tracked = format!("{name}-tracked");
            self.table.chain(&tracked, None, by_director);
            rules.extend(self.for_services(view, is_tracked, &[Jump(tracked)]));
        }
        let defaults = self.filter.services.iter().filter_map(|service| service.default);
        for mark in BTreeSet::from_iter(defaults) {
            let has_mark = |service: &FilteredService| service.default == Some(mark);
            rules.extend(self.for_services(view, has_mark, &[set_mark(mark), Accept]));
        }
        self.table.chain(name, None, rules);
        self.for_services(view, |_| true, &[goto(name)])
    }

    /// Gives a routed response its own mark back, before any other program sees the agent's.
    fn unmarking(&mut self) {
        let key = self.mark_key();
        self.table.dynamic_set(
            MARKS,
            key,
            Dynamic { gc_interval_ms: None, has_marks: true, ..FLOWS },
        );
        let is_saved = Mark.masked_is(ReplyMark::DISPLACES, ReplyMark::DISPLACES);
        let restore = vec![is_saved, Expr::RestoreMark(MARKS.into(), key), Accept];
        self.table.chain("unmark", None, vec![restore, vec![Mark.set(0_u32)]]);
        let is_ours = Mark.masked_is(!(ReplyMark::NUMBER | ReplyMark::DISPLACES), ReplyMark::BASE);
        let entry = vec![vec![is_ours, goto("unmark")]];
        self.table.chain("unmark-output", AFTER_OUTPUT, entry.clone());
        if self.filter.follows_dnat {
            self.table.chain("unmark-forward", EARLY_FORWARD, entry.clone());
            self.table.chain("unmark-input", EARLY_INPUT, entry);
        }
    }

    /// The key of a saved mark. nft 1.0.6 aborts on a rule that stores under more than 16 bytes.
    fn mark_key(&self) -> SetKey {
        if self.table.is_ipv6() { &[Dport, Sport] } else { &[Daddr, Dport, Sport] }
    }

    /// IPv6 fragments a datagram by the path MTU of the marked route. With `fwmark_reflect`, a
    /// marked Packet Too Big updates that route. TCP needs none of this: it sizes its segments by
    /// the socket's own, unmarked route, which is the one that ICMP updates.
    fn packet_too_big(&mut self) {
        if !self.table.is_ipv6() || self.endpoints().all(|endpoint| endpoint.protocol != Udp) {
            return;
        }
        let mut senders = Vec::new();
        for (name, director) in &self.filter.directors {
            let chain = format!("too-big-{name}");
            senders.extend(from_macs(&director.macs, &[goto(&chain)]));
            self.table.chain(&chain, None, self.mark_by_quote(director.mark));
        }
        if self.filter.other_senders != OtherSenders::Direct {
            senders.extend(self.mark_by_quote(None));
        }
        self.table.chain("too-big", None, senders);
        let entry = vec![
            L4Proto.is(ICMPV6),
            IcmpType.is(TOO_BIG),
            QUOTED_PROTOCOL.is(Udp),
            goto("too-big"),
        ];
        self.table.chain("input", INPUT, vec![entry]);
    }

    fn mark_by_quote(&self, director: Option<ReplyMark>) -> Vec<Rule> {
        let mut rules = Vec::new();
        for service in &self.filter.services {
            let NatEndpoint { address, protocol: Udp, ports } = service.endpoint else { continue };
            if let Some(mark) = director.filter(|_| service.is_tracked).or(service.default) {
                let has_port = Within(QUOTED_SPORT, ports);
                rules.push(vec![QUOTED_SADDR.is(address), has_port, set_mark(mark), Accept]);
            }
        }
        rules
    }

    /// Addresses the responses to this machine's own requests to it again.
    fn postrouting(&mut self) {
        let addresses = &self.filter.own_addresses;
        let restore = addresses.iter().map(|own| vec![Daddr.is(alias(*own)), Daddr.set(*own)]);
        self.table.chain("leaving", None, restore.collect());
        let from_service = self.for_services(View::Response, |_| true, &[goto("leaving")]);
        self.table.chain("to-alias", None, from_service);
        // Comparing first spares every response to a client the lookup of its service.
        let entry = addresses.iter().map(|own| vec![Daddr.is(alias(*own)), goto("to-alias")]);
        self.table.chain("postrouting", POSTROUTING, entry.collect());
    }

    /// Rules that run `action` on the packets of the selected services.
    fn for_services(
        &mut self,
        view: View,
        select: impl Fn(&FilteredService) -> bool,
        action: &[Expr],
    ) -> Vec<Rule> {
        let [server, _, server_port] = *view.endpoint();
        let mut listed = Vec::new();
        let mut rules = Vec::new();
        for service in self.filter.services.iter().filter(|service| select(service)) {
            let NatEndpoint { address, protocol, ports } = service.endpoint;
            if ports.count() <= MAX_PORTS_IN_SET {
                let all = ports.first..=ports.last;
                listed.extend(all.map(|port| vec![address.into(), protocol.into(), port.into()]));
            } else if !matches!(view, View::Conntrack(only) if only != protocol) {
                let test = [server.is(address), L4Proto.is(protocol), Within(server_port, ports)];
                rules.push([&test, action].concat());
            }
        }
        if !listed.is_empty() {
            let set = self.fixed_set("services", view.endpoint(), listed);
            rules.insert(0, view.if_in(view.endpoint(), &set, action));
        }
        rules
    }

    fn endpoints(&self) -> impl Iterator<Item = NatEndpoint> {
        self.filter.services.iter().map(|service| service.endpoint)
    }

    /// The set of each director's tracked flows, with their mark.
    fn tracking_sets(&self) -> Vec<(String, ReplyMark)> {
        let all = self.filter.directors.iter();
        all.filter_map(|(name, director)| Some((format!("via-{name}"), director.mark?))).collect()
    }

    /// The set's name contains the digest of its elements, so a set never changes under traffic.
    fn fixed_set(&mut self, prefix: &str, key: SetKey, mut elements: Vec<Element>) -> String {
        elements.sort_by_cached_key(|element| element_bytes(element));
        elements.dedup();
        let name = format!("{prefix}-{:016x}", stable_hash(&element_bytes(&elements.concat())));
        self.table.set(&name, key, elements);
        name
    }
}

fn is_tracked(service: &FilteredService) -> bool {
    service.is_tracked
}

fn is_from(network: IpPrefix) -> Expr {
    let address = octets(network.address);
    let mask = u128::MAX.checked_shl(128 - u32::from(network.length)).unwrap_or(0).to_be_bytes();
    Saddr.masked_is(mask[..address.len()].to_vec(), address)
}

fn from_macs(macs: &BTreeSet<[u8; 6]>, action: &[Expr]) -> Vec<Rule> {
    macs.iter()
        .map(|mac| [&[LinkType.is(ETHERNET), EtherSaddr.is(*mac)], action].concat())
        .collect()
}

/// Keeps the note that the mark displaces another.
fn set_mark(ReplyMark(mark): ReplyMark) -> Expr {
    Mark.alter(ReplyMark::DISPLACES, mark)
}

fn update(set: &str, key: SetKey, timeout_s: u32) -> Expr {
    Expr::Update(set.into(), key, Some(Duration::from_secs(timeout_s.into())))
}

/// The client address that a server sees for its own requests to the VIP. It is in the ranges for
/// benchmarks (RFC 2544, RFC 5180), which no real client has.
fn alias(own: IpAddr) -> IpAddr {
    match own {
        IpAddr::V4(own) => Ipv4Addr::new(
            198,
            19,
            own.octets()[2] ^ own.octets()[1] ^ own.octets()[0],
            own.octets()[3],
        )
        .into(),
        IpAddr::V6(_) => {
            Ipv6Addr::from_bits(0x2001_0002_0000_0001 << 64 | u128::from(stable_hash(&octets(own))))
                .into()
        }
    }
}
