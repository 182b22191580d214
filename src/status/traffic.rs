//! Adds the counters of directors' IPVS tables to a status.

use lvs_api::status::{DirectorTraffic, ServiceStatus, Status, Traffic};
use lvs_base::clock::BootInstant;
use lvs_kernel::{ListedDest, ListedService, Listing};
use lvs_model::{NodeName, Service, VipName, state::ClusterState};
use lvs_reconcile::{listed_dest, listed_services, open_connections};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A director's IPVS table, or the reason why it could not be read.
pub type TableResult = Result<TableSample, String>;

/// A director's IPVS table at one time.
#[derive(Clone, Debug)]
pub struct TableSample {
    pub table: Arc<Listing>,
    pub read_at: BootInstant,
}

/// The directors whose tables [`add_active`] needs.
pub fn active_directors(status: &Status, state: &ClusterState) -> BTreeSet<NodeName> {
    if state.rules.services.is_empty() {
        return BTreeSet::new();
    }
    status.vips.iter().flat_map(|group| group.holders.iter().cloned()).collect()
}

/// Adds the traffic of each VIP group's active directors.
pub fn add_active(
    status: &mut Status,
    state: &ClusterState,
    tables: &BTreeMap<NodeName, TableResult>,
    now: BootInstant,
) {
    let mut by_group: BTreeMap<VipName, Vec<(&NodeName, &Listing)>> = BTreeMap::new();
    for group in &status.vips {
        let read = tables.iter().filter(|(node, _)| group.holders.contains(node));
        let read = read.filter_map(|(node, sample)| Some((node, &*sample.as_ref().ok()?.table)));
        by_group.insert(group.name.clone(), read.collect());
    }
    let tables_of = |group: &VipName| by_group.get(group).into_iter().flatten();
    for service in &mut status.services {
        for (_, table) in tables_of(&service.vip) {
            add_table(service, state, table);
        }
    }
    for (node, sample) in tables {
        if let Ok(sample) = sample {
            add_share(status, state, node, &sample.table);
        }
    }
    let director = |(node, result): (&NodeName, &TableResult)| {
        let sample = result.as_ref().ok();
        let shares = status.vips.iter().filter_map(|group| group.traffic.get(node).copied());
        DirectorTraffic {
            node: node.clone(),
            traffic: sample.map(|_| shares.sum()),
            age_ms: sample
                .map(|sample| (now - sample.read_at).as_millis().try_into().unwrap_or(u64::MAX)),
            counters_frozen: sample.is_some_and(|sample| sample.table.counters_frozen),
            error: result.as_ref().err().cloned(),
        }
    };
    status.traffic = tables.iter().map(director).collect();
}

/// Adds one director's traffic to the VIP groups for which it is active.
pub fn add_share(status: &mut Status, state: &ClusterState, node: &NodeName, table: &Listing) {
    let active = status.vips.iter_mut().filter(|group| group.holders.contains(node));
    let mut shares: BTreeMap<_, _> =
        active.map(|group| (&group.name, &mut group.traffic)).collect();
    // From the configuration, because a status may not list every service.
    for service in state.rules.services.values() {
        if let Some(shares) = shares.get_mut(&service.vip) {
            *shares.entry(node.clone()).or_default() += of_service(state, service, table);
        }
    }
}

/// Adds one director's traffic to a service and its servers.
pub fn add_table(status: &mut ServiceStatus, state: &ClusterState, table: &Listing) {
    let Some(service) = state.rules.services.get(&status.name) else { return };
    let is_synced = state.syncs(service);
    merge(&mut status.traffic, of_service(state, service, table), is_synced);
    let listed = listed_services(state, service, table);
    for server in &mut status.servers {
        let Some(real) = service.servers.get(&server.name) else { continue };
        let dests =
            listed.iter().filter_map(|listed| Some(of_dest(listed, listed_dest(listed, real)?)));
        merge(&mut server.traffic, dests.sum(), is_synced);
    }
}

/// Adds another director's traffic. With connection sync, each director's table also has the
/// connections of the others.
fn merge(total: &mut Option<Traffic>, other: Traffic, is_synced: bool) {
    let known = total.unwrap_or_default();
    let mut sum = known + other;
    if is_synced {
        sum.open = known.open.max(other.open);
        sum.active = known.active.max(other.active);
        sum.inactive = known.inactive.max(other.inactive);
    }
    *total = Some(sum);
}

/// The kernel keeps totals for a service, which include servers that have left it, but counts
/// current connections only per server.
fn of_service(state: &ClusterState, service: &Service, table: &Listing) -> Traffic {
    let one = |listed: &ListedService| {
        let Traffic { open, active, inactive, .. } =
            listed.dests.iter().map(|dest| of_dest(listed, dest)).sum();
        Traffic { open, active, inactive, ..listed.counters.into() }
    };
    listed_services(state, service, table).into_iter().map(one).sum()
}

fn of_dest(service: &ListedService, dest: &ListedDest) -> Traffic {
    Traffic {
        open: open_connections(&service.key, dest),
        active: dest.active.into(),
        inactive: dest.inactive.into(),
        ..dest.counters.into()
    }
}
