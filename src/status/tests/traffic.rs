//! Tests of the traffic in a status.

use super::*;
use crate::traffic::{TableResult, TableSample, active_directors, add_active};
use lvs_api::status::Traffic;
use lvs_base::clock::BootInstant;
use lvs_kernel::{
    Counters, Dest, DestKey, Family, ListedDest, ListedService, Listing, ServiceKey, ServiceOptions,
};
use lvs_model::{ConnectionSync, ForwardMethod, Protocol, Scheduler, Weight};

/// A table in which r1 has `active` connections and r2 is absent, beside a foreign service.
fn table(active: u32) -> TableResult {
    let counters = |connections| Counters { connections, ..Counters::default() };
    let listed = |port| ListedService {
        key: ServiceKey::Address { protocol: Protocol::Tcp, address: host(100), port },
        options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
        counters: counters(100),
        dests: vec![ListedDest {
            key: DestKey { address: host(21), port },
            dest: Dest::plain(Weight(1), ForwardMethod::Dr),
            active,
            inactive: 7,
            persistent: 0,
            counters: counters(60),
        }],
    };
    let table = Listing { services: vec![listed(25), listed(80)], ..Listing::default() };
    Ok(TableSample { table: table.into(), read_at: BootInstant::default() })
}

fn with_tables(world: &World, d1: TableResult, d2: TableResult) -> Status {
    let mut status = world.status();
    let active = active_directors(&status, &world.state);
    let tables = [(name("d1"), d1), (name("d2"), d2)];
    let tables = tables.into_iter().filter(|(node, _)| active.contains(node)).collect();
    add_active(&mut status, &world.state, &tables, BootInstant::from_boot(Duration::from_secs(1)));
    status
}

fn traffic(open: u64, inactive: u64, connections: u64) -> Traffic {
    Traffic { open, active: open, inactive, connections, ..Traffic::default() }
}

#[test]
fn only_the_active_director_counts() {
    let status = with_tables(&World::healthy(), table(3), table(50));
    let service = &status.services[0];
    assert_eq!(service.traffic, Some(traffic(3, 7, 100)));
    assert_eq!(service.servers[0].traffic, Some(traffic(3, 7, 60)));
    assert_eq!(service.servers[1].traffic, Some(Traffic::default()));
    assert_eq!(status.vips[0].traffic, [(name("d1"), traffic(3, 7, 100))].into());
    let [director] = &status.traffic[..] else { panic!("{:?}", status.traffic) };
    assert_eq!((director.traffic, director.age_ms), (service.traffic, Some(1000)));
}

#[test]
fn several_directors_add_up_but_synced_connections_count_once() {
    let mut world = World::healthy();
    world.node("d2").holding.insert(name("front"), Holding::Fallback { since_unix_ms: 5_000 });
    let status = with_tables(&world, table(3), table(5));
    assert_eq!(status.services[0].traffic, Some(traffic(8, 14, 200)));
    assert_eq!(status.vips[0].traffic[&name("d2")], traffic(5, 7, 100));
    world.state.rules.ipvs.sync = Some(ConnectionSync::default());
    let status = with_tables(&world, table(3), table(5));
    assert_eq!(status.services[0].servers[0].traffic, Some(traffic(5, 7, 120)));
}

#[test]
fn silent_director_leaves_traffic_unknown() {
    let status = with_tables(&World::healthy(), Err("timed out".to_owned()), table(5));
    assert_eq!((status.services[0].traffic, status.services[0].servers[0].traffic), (None, None));
    assert_eq!(status.traffic[0].error.as_deref(), Some("timed out"));
}
