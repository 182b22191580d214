//! The nftables rules that protect connections on a director which does not have their entries.
//!
//! ```text
//! table ip lvs-agent-handover {
//!     flags owner
//!     chain quiet { hook output priority 0;
//!         ip saddr @quiet tcp flags rst drop    # also SCTP ABORT and ICMP "protocol unreachable"
//!         ip saddr @mid-stream tcp flags rst / rst,ack drop    # the same for @reached
//!     }
//!     chain reached { hook input priority 96;
//!         tcp flags ack ip daddr @serving ether saddr != DIRECTOR update @reached { ip daddr }
//!     }
//!     chain untranslated { hook forward priority 110; ip saddr . th sport @servers drop }
//!     chain unrouted { hook forward priority 0;
//!         ip daddr . th dport @unrouted-ports drop
//!         ip daddr @unrouted-vips drop
//!     }
//!     chain relayed { hook prerouting priority -300;
//!         ip daddr . th dport @relayed-ports fib daddr . iif oif != 0 notrack
//!         ip daddr @relayed-vips fib daddr . iif oif != 0 notrack
//!     }
//!     chain invalid-out { hook output priority 0;
//!         ct original ip daddr . ct original proto-dst @masqueraded tcp flags ! syn
//!             fib saddr type != local update @invalid { FLOW }
//!     }
//!     chain invalid-nat { type nat hook postrouting priority srcnat; FLOW @invalid masquerade }
//!     chain hide-in { hook input priority 97;
//!         ip daddr @local  FLIP
//!         ip daddr @crossing meta iiftype != ether  FLIP
//!         ip daddr @crossing ether saddr DIRECTOR  FLIP
//!     }
//!     chain paused { hook input priority 98;    # the same for SCTP without INIT
//!         ip daddr . th dport @paused-ports tcp flags ! syn drop
//!     }
//!     chain show-in { hook input priority 100; ip daddr @hidden FLIP }
//!     (the same pair around IPVS on output, for @local)
//! }
//! ```
//! The same for `ip6`. `FLIP` inverts the first four bits of the destination and the top bit of
//! the mark, so that IPVS, whose hooks lie between the two chains, finds neither a connection nor
//! a service. The packet is routed by then, and leaves the second chain as it came.
//!
//! The table belongs to its socket (Linux 5.12): `nft flush ruleset` spares it, and the kernel
//! removes it when the worker ends in any way.

use super::source_nat::{SOURCE_NAT, endpoint};
use crate::{
    Family,
    nftables::{
        NftError, NftSocket,
        encode::Encoder,
        expr::{
            ACK, ETHERNET,
            Expr::{Drop, Masquerade, NoTrack, Update},
            Field,
            Field::{
                CtDaddr, CtDport, Daddr, Dport, EtherSaddr, L4Proto, LinkType, Mark, RouteBack,
                Saddr, SaddrType, Sport, TcpFlags,
            },
            ICMP, ICMPV6, LOCAL, RST, Rule, SYN, SetKey, Value, is_in, is_not_in,
        },
        table::{ChainHook, Dynamic, Element, Table, addresses, element_bytes, protocol},
    },
};
use libc::{NF_INET_FORWARD, NF_INET_LOCAL_IN, NF_INET_LOCAL_OUT, NF_INET_PRE_ROUTING};
use lvs_model::{
    Mac,
    Protocol::{Sctp, Tcp},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The name ends in a space, which nft drops when it reads its own listing. The kernel lets no
/// other program change an owned table, so a saved ruleset with the real name would fail to load as
/// a whole. This way it creates a second table, which belongs to that nft and ends with it.
const TABLE: &str = "lvs-agent-handover ";
const ADDRESS_FLIP: u8 = 0xf0;
const MARK_FLIP: u32 = 1 << 31;
/// The type of an SCTP packet's first chunk (RFC 9260 §3.2).
const CHUNK_TYPE: Field = Field::Transport(12, 1);
const INIT: u8 = 1;
const ABORT: u8 = 6;
const ICMP_TYPE_AND_CODE: Field = Field::Transport(0, 2);

/// The content of the table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HandoverRules {
    /// This machine resets no connection to these VIPs, so the client retransmits instead.
    pub quiet: BTreeSet<IpAddr>,
    /// Like `quiet`, but a closed TCP port still refuses clients, and a program can abort its own
    /// connections. Those resets have the flag ACK.
    pub quiet_mid_stream: BTreeSet<IpAddr>,
    /// Like `quiet_mid_stream`, but only for a second after a packet that none of `directors` has forwarded.
    /// After a takeover, clients arrive sooner than these rules can change.
    pub serving: BTreeSet<IpAddr>,
    /// Responses of these NAT servers are dropped unless IPVS has translated them. A client would
    /// answer them with a reset.
    pub nat_servers: BTreeSet<SocketAddr>,
    /// Packets for these services are not routed while the VIP is missing; port 0 stands for all.
    /// Conntrack would record them as needing no NAT, and keep to that once the VIP is here.
    pub unrouted: BTreeSet<SocketAddr>,
    /// Packets for these services bypass conntrack, for the same reason, if they are routed back
    /// out of the interface that they came from. Their sender still takes this for the holder.
    pub relayed: BTreeSet<SocketAddr>,
    /// Segments that IPVS sends to these `source_nat` servers are masqueraded even if they do not fit
    /// their conntrack entry. That entry may date from an earlier period as active director, and the
    /// server's reset would otherwise bypass this one.
    pub invalid_nat: BTreeSet<SocketAddr>,
    /// Only packets that open a connection reach these services. With `sloppy_tcp`, IPVS would give
    /// any server a connection that is not copied yet.
    pub paused: BTreeSet<SocketAddr>,
    /// Packets for these VIPs pass IPVS untouched and reach this machine's own server.
    pub local: BTreeSet<IpAddr>,
    /// Like `local`, but only for packets that another director has forwarded: through a tunnel, or
    /// from one of `directors`. During a move, clients send to both the old and the new holder.
    /// For a VIP in both sets, `local` applies only to this machine's own calls.
    pub crossing: BTreeSet<IpAddr>,
    pub directors: BTreeSet<Mac>,
}

/// Owns the table.
#[derive(Default)]
pub struct HandoverTable {
    socket: Option<NftSocket>,
    families: Vec<Family>,
}

impl HandoverTable {
    /// Replaces the rules in one transaction. Blocks while another transaction runs.
    pub fn set(&mut self, rules: &HandoverRules) -> Result<(), NftError> {
        let used = |family: &Family| {
            let vips = [
                &rules.quiet,
                &rules.quiet_mid_stream,
                &rules.serving,
                &rules.local,
                &rules.crossing,
            ];
            let endpoints = [&rules.unrouted, &rules.relayed, &rules.invalid_nat];
            vips.into_iter()
                .flatten()
                .copied()
                .chain(endpoints.into_iter().flatten().map(SocketAddr::ip))
                .any(|vip| Family::from_address(&vip) == *family)
        };
        let families: Vec<Family> = [Family::V4, Family::V6].into_iter().filter(used).collect();
        // On error the socket is dropped, which removes the tables in whatever state they are.
        let socket = self.socket.take();
        let previous = std::mem::take(&mut self.families);
        if previous.is_empty() && families.is_empty() {
            return Ok(());
        }
        let mut socket = socket.map_or_else(NftSocket::open, Ok)?;
        socket.transact(|batch| {
            for family in previous {
                batch.delete_table(protocol(family), TABLE);
            }
            for family in &families {
                Encoder { batch, table: &table(*family, rules) }.create_owned();
            }
        })?;
        self.socket = Some(socket);
        self.families = families;
        Ok(())
    }

    /// True if the kernel lacks owned tables, or nftables altogether. It tries an empty table,
    /// which ends with its socket. Blocks while another transaction runs.
    pub fn is_unsupported() -> bool {
        use libc::{EAFNOSUPPORT, EINVAL, EOPNOTSUPP, EPROTONOSUPPORT};
        let table = &table(Family::V4, &HandoverRules::default());
        let created = NftSocket::open().and_then(|mut socket| {
            socket.transact(|batch| Encoder { batch, table }.create_owned())
        });
        let errno = created.err().and_then(|error| error.errno());
        matches!(errno, Some(EOPNOTSUPP | EINVAL | EPROTONOSUPPORT | EAFNOSUPPORT))
    }
}

pub(super) fn table(family: Family, rules: &HandoverRules) -> Table {
    let table = Table::new(protocol(family), TABLE);
    let mut builder = Builder { family, rules, table };
    builder.withhold_resets();
    builder.drop_untranslated();
    builder.for_services(
        "unrouted",
        ChainHook::filter(NF_INET_FORWARD, 0),
        &rules.unrouted,
        &[vec![Drop]],
    );
    let unless_opening = [
        vec![L4Proto.is(Tcp), TcpFlags.masked_is_not(SYN, SYN), Drop],
        vec![L4Proto.is(Sctp), CHUNK_TYPE.masked_is_not(u8::MAX, INIT), Drop],
    ];
    builder.for_services(
        "paused",
        ChainHook::filter(NF_INET_LOCAL_IN, 98),
        &rules.paused,
        &unless_opening,
    );
    // A local address has no route back, so the rule ends as soon as the VIP is here.
    let if_sent_back = [vec![RouteBack.is_not(0_u32), NoTrack]];
    let before_conntrack = ChainHook::filter(NF_INET_PRE_ROUTING, libc::NF_IP_PRI_RAW);
    builder.for_services("relayed", before_conntrack, &rules.relayed, &if_sent_back);
    builder.masquerade_invalid();
    builder.hide();
    builder.table.pruned()
}

struct Builder<'a> {
    family: Family,
    rules: &'a HandoverRules,
    table: Table,
}

impl Builder<'_> {
    /// Adds the chains for `quiet`, `quiet_mid_stream` and `serving`.
    fn withhold_resets(&mut self) {
        let HandoverRules { quiet, quiet_mid_stream, .. } = self.rules;
        // The error for a transport protocol that is not loaded.
        let (icmp, error) =
            if self.family == Family::V4 { (ICMP, [3, 2]) } else { (ICMPV6, [4, 1]) };
        let mut drops = Vec::new();
        for (set, vips, flags) in
            [("quiet", quiet, RST), ("mid-stream", quiet_mid_stream, RST | ACK)]
        {
            self.set(set, &[Saddr], addresses(self.family, vips));
            drops.extend([
                vec![L4Proto.is(Tcp), TcpFlags.masked_is(flags, RST), is_in(&[Saddr], set), Drop],
                vec![L4Proto.is(Sctp), CHUNK_TYPE.is(ABORT), is_in(&[Saddr], set), Drop],
                vec![L4Proto.is(icmp), ICMP_TYPE_AND_CODE.is(error), is_in(&[Saddr], set), Drop],
            ]);
        }
        self.note_clients();
        let is_reached = is_in(&[Saddr], "reached");
        drops.push(vec![L4Proto.is(Tcp), TcpFlags.masked_is(RST | ACK, RST), is_reached, Drop]);
        self.table.chain("quiet", ChainHook::filter(NF_INET_LOCAL_OUT, 0), drops);
    }

    /// Adds the set of the VIPs that clients have just reached directly.
    fn note_clients(&mut self) {
        let serving = addresses(self.family, &self.rules.serving);
        if serving.is_empty() {
            return;
        }
        self.table.dynamic_set("reached", &[Daddr], Dynamic::default());
        self.set("serving", &[Daddr], serving);
        let mut note = vec![LinkType.is(ETHERNET)];
        note.extend(self.rules.directors.iter().map(|mac| EtherSaddr.is_not(mac.0)));
        note.extend([is_in(&[Daddr], "serving"), L4Proto.is(Tcp), TcpFlags.masked_is(ACK, ACK)]);
        note.push(Update("reached".into(), &[Daddr], Some(Duration::from_secs(1))));
        self.table.chain("reached", ChainHook::filter(NF_INET_LOCAL_IN, 96), vec![note]);
    }

    /// IPVS translates responses at priority 100.
    fn drop_untranslated(&mut self) {
        self.set("servers", &[Saddr, Sport], self.endpoints(&self.rules.nat_servers));
        let drop = vec![is_in(&[Saddr, Sport], "servers"), Drop];
        self.table.chain("untranslated", ChainHook::filter(NF_INET_FORWARD, 110), vec![drop]);
    }

    /// Conntrack sees an invalid segment again after IPVS, and takes it for a flow to the server
    /// itself. Only the output hook can tell it from a routed flow, and only its source from a
    /// health check.
    fn masquerade_invalid(&mut self) {
        const FLOW: SetKey = &[Saddr, Sport, Daddr, Dport];
        let servers = self.endpoints(&self.rules.invalid_nat);
        if servers.is_empty() {
            return;
        }
        self.table.dynamic_set("invalid", FLOW, Dynamic::default());
        self.set("masqueraded", &[Daddr, Dport], servers);
        let note = vec![
            L4Proto.is(Tcp),
            // nft can load its listing of the original port only after a match on a port.
            Dport.is_not(0_u16),
            is_in(&[CtDaddr, CtDport], "masqueraded"),
            TcpFlags.masked_is_not(SYN, SYN),
            SaddrType.is_not(LOCAL),
            Update("invalid".into(), FLOW, Some(Duration::from_secs(1))),
        ];
        self.table.chain("invalid-out", ChainHook::filter(NF_INET_LOCAL_OUT, 0), vec![note]);
        let translate = vec![L4Proto.is(Tcp), is_in(FLOW, "invalid"), Masquerade];
        self.table.chain("invalid-nat", SOURCE_NAT, vec![translate]);
    }

    fn endpoints(&self, all: &BTreeSet<SocketAddr>) -> Vec<Element> {
        let own = all.iter().filter(|address| Family::from_address(&address.ip()) == self.family);
        own.map(endpoint).collect()
    }

    /// Adds a chain that applies `actions` to the packets for these services.
    fn for_services(
        &mut self,
        name: &str,
        hook: ChainHook,
        all: &BTreeSet<SocketAddr>,
        actions: &[Rule],
    ) {
        let services =
            all.iter().filter(|service| Family::from_address(&service.ip()) == self.family);
        let (whole, by_port): (Vec<_>, Vec<_>) = services.partition(|service| service.port() == 0);
        let sets: [(&str, SetKey, Vec<Element>); 2] = [
            ("ports", &[Daddr, Dport], by_port.into_iter().map(endpoint).collect()),
            ("vips", &[Daddr], whole.iter().map(|service| vec![service.ip().into()]).collect()),
        ];
        let mut rules = Vec::new();
        for (kind, key, elements) in sets {
            let set = format!("{name}-{kind}");
            self.set(&set, key, elements);
            rules.extend(actions.iter().map(|action| [&[is_in(key, &set)], &action[..]].concat()));
        }
        self.table.chain(name, hook, rules);
    }

    /// Adds the chains that take packets for `local` and `crossing` past IPVS, which schedules at
    /// priority 99 on input and at -98 on output.
    fn hide(&mut self) {
        let local = addresses(self.family, &self.rules.local);
        let crossing = addresses(self.family, &self.rules.crossing);
        let mut hidden = Vec::new();
        for vip in &addresses(self.family, self.rules.local.union(&self.rules.crossing)) {
            let mut flipped = element_bytes(vip);
            flipped[0] ^= ADDRESS_FLIP;
            hidden.push(vec![Value::Bytes(flipped)]);
        }
        let show = vec![self.flip("hidden")];
        let mut hide = vec![self.flip("local")];
        if !local.is_empty() {
            self.table.chain("hide-out", ChainHook::filter(NF_INET_LOCAL_OUT, -99), hide.clone());
            self.table.chain("show-out", ChainHook::filter(NF_INET_LOCAL_OUT, -97), show.clone());
        }
        if local.iter().any(|vip| crossing.contains(vip)) {
            hide[0].insert(0, is_not_in(&[Daddr], "crossing"));
        }
        self.set("hidden", &[Daddr], hidden);
        self.set("local", &[Daddr], local);
        self.set("crossing", &[Daddr], crossing);
        for mac in &self.rules.directors {
            let from_director = vec![LinkType.is(ETHERNET), EtherSaddr.is(mac.0)];
            hide.push([from_director, self.flip("crossing")].concat());
        }
        hide.push([vec![LinkType.is_not(ETHERNET)], self.flip("crossing")].concat());
        self.table.chain("hide-in", ChainHook::filter(NF_INET_LOCAL_IN, 97), hide);
        self.table.chain("show-in", ChainHook::filter(NF_INET_LOCAL_IN, 100), show);
    }

    /// Checksums stay as they are, since the second flip undoes the first.
    fn flip(&self, set: &str) -> Rule {
        let start_of_daddr = Field::Network(if self.family == Family::V4 { 16 } else { 24 }, 4);
        let flip_address = start_of_daddr.alter([u8::MAX; 4], [ADDRESS_FLIP, 0, 0, 0]);
        vec![is_in(&[Daddr], set), flip_address, Mark.alter(u32::MAX, MARK_FLIP)]
    }

    /// Only a set with elements gets an ID.
    fn set(&mut self, name: &str, key: SetKey, elements: Vec<Element>) {
        if !elements.is_empty() {
            self.table.set(name, key, elements);
        }
    }
}
