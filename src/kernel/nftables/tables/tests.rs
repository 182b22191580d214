//! Variants of the tables, and their comparison with a real kernel's listing.

use super::{
    accept,
    local_clients::LocalClients,
    mss, one_way, probe_bypass, reply,
    source_nat::{self, SourceNatEntry},
};
use crate::{
    Family, FilteredDirector, FilteredService, NatEndpoint, OtherSenders, ReplyFilter, ReplyMark,
    ServiceKey,
    io::tests::lab::{lab, run},
    nftables::{
        NftSocket, OwnTables,
        io::install,
        state::{Installed, TableContent, TableId, TablePurpose},
        table::Table,
    },
};
use lvs_model::{
    IpPrefix, PortRange,
    Protocol::{self, Sctp, Tcp, Udp},
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// Chooses a family, and a table's features by the bits of a number.
#[derive(Clone, Copy, Debug)]
struct Variant {
    family: Family,
    bits: u32,
}

impl Variant {
    fn has(self, feature: u32) -> bool {
        self.bits >> feature & 1 == 1
    }

    fn with<T: Default>(self, feature: u32, value: T) -> T {
        if self.has(feature) { value } else { T::default() }
    }

    fn host(self, number: u16) -> IpAddr {
        match self.family {
            Family::V4 => [10, 0, (number >> 8) as u8, number as u8].into(),
            Family::V6 => [0x2001, 0xdb8, 0, 0, 0, 0, 0, number].into(),
        }
    }

    fn hosts(self, numbers: impl IntoIterator<Item = u16>) -> BTreeSet<IpAddr> {
        numbers.into_iter().map(|number| self.host(number)).collect()
    }

    fn endpoint(self, host: u16, port: u16) -> SocketAddr {
        SocketAddr::new(self.host(host), port)
    }

    /// Enough for two messages, or only a few.
    fn vips(self) -> BTreeSet<IpAddr> {
        self.hosts(99..if self.has(0) { 1200 } else { 101 })
    }

    fn services(self) -> [ServiceKey; 4] {
        let key = |protocol, port| ServiceKey::Address { protocol, address: self.host(100), port };
        [
            ServiceKey::Mark { mark: 0x1_0002, family: self.family },
            key(Sctp, 0),
            key(Tcp, 80),
            key(Tcp, 443),
        ]
    }

    fn accept(self) -> Table {
        accept::table(self.family, &self.vips()).1
    }

    fn mss(self) -> Table {
        mss::table(self.family, "eth0", 1500, &self.vips()).1
    }

    fn probe(self) -> Table {
        probe_bypass::table(self.family)
    }

    fn one_way(self) -> Table {
        let keys = BTreeSet::from_iter(self.select(self.services()));
        // A table has at least one element.
        let vips =
            if self.has(4) || keys.is_empty() { self.hosts(9..101) } else { BTreeSet::new() };
        one_way::table(self.family, &keys, &vips).1
    }

    fn select<T>(self, all: impl IntoIterator<Item = T>) -> Vec<T> {
        (0..).zip(all).filter(|(feature, _)| self.has(*feature)).map(|(_, item)| item).collect()
    }

    fn source_nat(self) -> Table {
        let [mark, all, port, _] = self.services();
        let server = self.endpoint(21, 80);
        let plain = [mark, all, port].map(|key| SourceNatEntry::Plain(key, server));
        let others = [
            [all, port].map(SourceNatEntry::Untracked),
            [mark, port].map(SourceNatEntry::Translated),
        ];
        let mut entries = self.select(others.into_iter().flatten().chain(plain));
        // Beside the other family's source NAT, a table has only untracked services.
        if self.bits != 0b11 {
            entries.extend([server, self.endpoint(3, 80)].map(SourceNatEntry::Server));
        }
        source_nat::table(self.family, &entries).1
    }

    fn local_clients(self) -> Table {
        let clients = LocalClients {
            stale: self.with(2, vec![self.endpoint(100, 80)]),
            is_nat_server: self.bits & 0b11 == 0b01,
            services: vec![(Udp, self.endpoint(9, 53)), (Tcp, self.endpoint(100, 80))],
            relay: self.with(0, Some(self.host(21))),
            detours: self
                .with(1, [9, 10, 100].map(|vip| (self.host(vip), self.host(vip ^ 1))).into()),
            own: if self.bits & 0b111 == 0b111 {
                vec![(self.endpoint(100, 80), self.bits & 8 == 0)]
            } else {
                Vec::new()
            },
            idle_timeout: self.with(2, Some(std::time::Duration::from_hours(2))),
        };
        clients.table(self.host(11)).1
    }

    fn reply_filter(self) -> ReplyFilter {
        let service = |protocol: Protocol, first, last, gateway| FilteredService {
            endpoint: NatEndpoint {
                address: self.host(21),
                protocol,
                ports: PortRange { first, last },
            },
            default: ReplyMark::all().nth(gateway),
            is_tracked: self.has(0) && gateway != 1,
        };
        let director = |number: u8| {
            let mark = self.with(0, ReplyMark::all().nth(number.into()));
            let macs = [[number; 6], [number + 8; 6]].into();
            (format!("d{number}").parse().unwrap(), FilteredDirector { macs, mark })
        };
        let more =
            vec![service(Udp, 53, 54, 1), service(Udp, 1000, 2000, 0), service(Sctp, 9, 9, 99)];
        let length = if self.family == Family::V4 { 24 } else { 64 };
        let members = OtherSenders::DirectFrom(self.hosts([9, 11]));
        ReplyFilter {
            services: [vec![service(Tcp, 80, 80, 0)], self.with(1, more)].concat(),
            directors: [2, 4].map(director).into(),
            other_senders: self.with(2, members),
            networks: [IpPrefix { address: self.host(0), length }].into(),
            own_addresses: self.hosts([21, 22]),
            corrects_sources: self.has(3),
            follows_dnat: self.has(4),
            stream_timeout_s: 900,
            datagram_timeout_s: 300,
            sole_gateway: (self.has(5) && self.family == Family::V4)
                .then(|| [10, 0, 0, 100].into()),
        }
    }

    fn reply(self) -> Table {
        reply::table(self.family, &self.reply_filter())
    }
}

#[test]
fn replaced_rule_is_not_intact() {
    let variant = Variant { family: Family::V4, bits: 0 };
    let mut other = variant.accept();
    other.chains[0].rules[1] = other.chains[0].rules[0].clone();
    let mut installed = Installed::default();
    for (found, is_intact) in [(variant.accept(), true), (other, false)] {
        installed.refresh(TableContent::from_table(&found));
        assert_eq!(installed.matches(&variant.accept().into()), is_intact);
    }
}

#[test]
fn unknown_listing_of_a_written_table_is_intact_until_it_changes() {
    let table = Arc::new(Variant { family: Family::V4, bits: 0 }.accept());
    let unknown = TableContent { flags: 0x100, ..TableContent::from_table(&table) };
    let mut installed = Installed { content: unknown.clone().into(), ..table.clone().into() };
    installed.refresh(unknown.clone());
    assert!(installed.matches(&table));
    installed.refresh(TableContent { flags: 0x101, ..unknown });
    assert!(!installed.matches(&table));
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_kernel_lists_the_content_that_was_written() {
    lab("nft-content");
    let builders = [
        Variant::accept,
        Variant::mss,
        Variant::probe,
        Variant::one_way,
        Variant::source_nat,
        Variant::local_clients,
        Variant::reply,
    ];
    for family in Family::ALL {
        for bits in [0, u32::MAX, 1] {
            for table in builders.map(|build| Arc::new(build(Variant { family, bits }))) {
                let installed = install::write(&table).unwrap();
                assert_eq!(*installed.content, TableContent::from_table(&table), "{}", table.name);
                assert_eq!(installed.written.get(), Some(&table));
            }
        }
    }
}

#[test]
#[ignore = "needs the lab"]
fn in_lab_edits_are_repaired_and_flows_are_no_edits() {
    lab("nft-edits");
    let variant = Variant { family: Family::V4, bits: 0 };
    let id = TableId(TablePurpose::Reply, Family::V4);
    let table = Arc::new(variant.reply());
    let services = &table.sets.iter().find(|set| set.dynamic.is_none()).unwrap().name;
    let nft = |command: &str| run(&format!("nft {}", command.replace("TABLE", &table.name)));
    let mut own = OwnTables::default();
    own.write(&id, &table).unwrap();
    nft("add element TABLE senders { 02:00:00:00:00:07 }");
    assert!(OwnTables::default().observe()[&id].matches(&table), "after a restart");
    for (edit, keeps_flows) in [
        ("flush chain TABLE forwarded; add rule TABLE forwarded drop", true),
        ("add chain TABLE responses { policy drop; }", false),
        (&format!("add element TABLE {services} {{ 10.0.0.9 . tcp . 1 }}"), false),
        ("add table TABLE { flags dormant; }", false),
    ] {
        nft(edit);
        assert!(!own.observe()[&id].matches(&table), "{edit}");
        own.write(&id, &table).unwrap();
        let found = install::read(&mut NftSocket::open().unwrap(), table.family, &table.name);
        assert_eq!(found.unwrap(), TableContent::from_table(&table), "{edit}");
        assert_eq!(nft("list set TABLE senders").contains(":07"), keeps_flows, "{edit}");
    }
}
