//! Tests that totals follow the traffic through changes of the IPVS table.

use super::*;
use lvs_api::status::sample;
use lvs_kernel::{Dest, Family, ListedDest, ListedService, ServiceOptions};
use lvs_model::{
    ForwardMethod, Protocol, Scheduler, Weight,
    state::fixture::{cluster, host, name},
};

/// A table with the connections of `http` and of its server r1 on each of these addresses.
fn table(entries: &[(u8, u64, Option<u64>)]) -> Listing {
    let counters = |connections| Counters { connections, ..Counters::default() };
    let dest = |connections| ListedDest {
        key: DestKey { address: host(21), port: 80 },
        dest: Dest::plain(Weight(1), ForwardMethod::Dr),
        active: 0,
        inactive: 0,
        persistent: 0,
        counters: counters(connections),
    };
    let service = |&(address, service, server): &(u8, u64, Option<u64>)| ListedService {
        key: ServiceKey::Address { protocol: Protocol::Tcp, address: host(address), port: 80 },
        options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
        counters: counters(service),
        dests: server.map(dest).into_iter().collect(),
    };
    Listing { services: entries.iter().map(service).collect(), ..Listing::default() }
}

/// Returns the totals of `http` and of r1.
fn scrape(totals: &mut TrafficTotals, entries: &[(u8, u64, Option<u64>)]) -> [u64; 2] {
    let mut state = cluster();
    let mut services = sample::status().services;
    state.rules.vips.get_mut(&name("front")).unwrap().addresses.insert(host(101));
    totals.apply(&mut services, &state, &table(entries), BootInstant::default());
    [services[0].traffic, services[0].servers[0].traffic].map(|of| of.unwrap().connections)
}

#[test]
fn totals_grow_only_by_traffic() {
    let mut totals = TrafficTotals::default();
    for (entries, expected, change) in [
        (&[(100, 300, Some(100)), (101, 5, Some(2))][..], [305, 102], "first scrape"),
        (&[(100, 301, Some(101))], [306, 103], "an address is removed"),
        (&[(100, 301, None)], [306, 103], "the server leaves"),
        (&[(100, 302, Some(102))], [307, 104], "it returns with its old counts"),
        (&[(100, 302, Some(102)), (101, 3, Some(1))], [310, 105], "the address returns"),
        (&[(100, 4, Some(2)), (101, 3, Some(1))], [314, 107], "one entry is zeroed"),
        (&[], [314, 107], "the table is empty"),
    ] {
        assert_eq!(scrape(&mut totals, entries), expected, "{change}");
    }
}

#[test]
fn restart_counts_from_zero() {
    let before = [(100, 300, Some(100))];
    let mut totals = TrafficTotals::starting_at(&table(&before), BootInstant::default());
    assert_eq!(scrape(&mut totals, &before), [0, 0]);
    assert_eq!(scrape(&mut totals, &[(100, 303, Some(101))]), [3, 1]);
}

#[test]
fn removed_and_added_service_counts_from_zero() {
    let mut totals = TrafficTotals::default();
    let entries = [(100, 300, Some(100))];
    scrape(&mut totals, &entries);
    totals.apply(&mut [], &cluster(), &table(&[]), BootInstant::default());
    assert_eq!(scrape(&mut totals, &entries), [0, 0]);
}
