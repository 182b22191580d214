//! Runs one node's checks: itself, its neighbours and, on a director, the paths to real servers.

use super::{
    arp, io,
    machine::{self, MachineState},
    paths,
};
use lvs_api::verification::{Examined, Finding};
use lvs_base::clock::{BootClock, Clock};
use lvs_cluster::gossip::ClusterView;
use lvs_kernel::io::address::InstalledAddress;
use lvs_model::{NodeName, VipGroup, state::ClusterState};
use lvs_probes::neighbours::{address_on_link, remove_network_replies};
use lvs_reconcile::ReconcileReport;
use lvs_vip::guard::arp_probe::{self, Targets};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// VIPs for which the ARP limit has no room in this time are not checked.
const ARP_PATIENCE: Duration = Duration::from_secs(3);

/// The state of the node that runs the checks.
#[derive(Clone, Copy, Debug)]
pub struct VerifyInput<'a> {
    pub me: &'a NodeName,
    pub state: &'a ClusterState,
    pub view: &'a watch::Receiver<Arc<ClusterView>>,
    pub report: &'a ReconcileReport,
    pub withdrawn: bool,
}

/// Runs the checks, which takes a second or two.
pub async fn examine(input: VerifyInput<'_>) -> Examined {
    let VerifyInput { me, state, view: latest_view, report, withdrawn } = input;
    let view = &latest_view.borrow().clone();
    let (addresses, vips) = match io::own_addresses(state).await {
        Ok(found) => found,
        Err(error) => {
            let unreadable = Finding::new(
                me,
                format!("cannot read the node's addresses: {error}"),
                format!("see `journalctl -u lvs-agent` on {me}"),
            );
            return Examined { checks: 1, findings: vec![unreadable], left_out: 0 };
        }
    };
    let machine = MachineState {
        me,
        state,
        view,
        report,
        addresses: &addresses,
        withdrawn,
        now: BootClock.now(),
    };
    let (mut checks, mut findings) = machine::evaluate(&machine);
    let patience_ends = BootClock.now() + ARP_PATIENCE;
    for group in arp::groups_to_probe(me, state, view) {
        for (interface, vips) in by_interface(group, &addresses) {
            let patience = patience_ends.saturating_since(BootClock.now());
            match arp_probe::resolve_owners(interface, &vips, Targets::Vips, patience).await {
                Ok(mut answers) => {
                    checks += answers.len();
                    // News of a move that has just ended arrives while the probes run.
                    let view = latest_view.borrow().clone();
                    let (holder, macs) = arp::holder_with_macs(state, &view, group);
                    let address =
                        holder.and_then(|holder| address_on_link(&view, me, interface, &holder));
                    remove_network_replies(&mut answers, interface, address, &macs).await;
                    findings.extend(arp::evaluate(me, state, &view, group, &answers));
                }
                Err(error) => findings.push(Finding::new(
                    me,
                    format!("cannot send neighbour probes on {interface}: {error}"),
                    format!("see `ip link show {interface}` on {me}"),
                )),
            }
        }
    }
    let (paths, left_out) = paths::paths(me, state, view, report);
    match io::probe_paths(&paths, &addresses, &vips).await {
        Ok(results) => findings.extend(
            paths
                .iter()
                .zip(&results)
                .filter_map(|(path, results)| paths::evaluate(me, path, results)),
        ),
        Err(error) => findings.push(Finding::new(
            me,
            format!("cannot probe real servers: {error}"),
            format!("see `journalctl -u lvs-agent` on {me}"),
        )),
    }
    Examined { checks: checks + paths.len(), findings, left_out }
}

/// A group's addresses by the local interface that can probe them. Addresses on one director
/// interface share a network, which this machine is on if it has an address in the subnet of any of
/// them.
fn by_interface<'a>(
    group: &VipGroup,
    addresses: &'a [InstalledAddress],
) -> BTreeMap<&'a str, BTreeSet<IpAddr>> {
    let mut grouped = BTreeMap::<&str, BTreeSet<IpAddr>>::new();
    for interface in group.interfaces() {
        let vips: BTreeSet<IpAddr> = group.addresses_on(interface).collect();
        let mut own = addresses.iter().filter(|own| !own.is_host() && own.interface != "lo");
        if let Some(own) = own.find(|own| vips.iter().any(|vip| own.is_in_network(*vip))) {
            grouped.entry(&own.interface).or_default().extend(vips);
        }
    }
    grouped
}
