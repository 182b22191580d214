//! Checks this node itself: its VIPs, its settings, and interference by other programs.

use lvs_api::verification::Finding;
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_kernel::io::{
    address::{InstalledAddress, LOOPBACK},
    has_neighbours,
};
use lvs_model::{NodeName, Severity, Topic, VipGroup, host_prefix, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Drift is reported for this long after it was last seen.
const RECENT: Duration = Duration::from_mins(10);

/// The state of this node.
#[derive(Clone, Copy, Debug)]
pub struct MachineState<'a> {
    pub me: &'a NodeName,
    pub state: &'a ClusterState,
    pub view: &'a ClusterView,
    pub report: &'a ReconcileReport,
    pub addresses: &'a [InstalledAddress],
    pub withdrawn: bool,
    pub now: BootInstant,
}

/// Returns the number of checks, and those that failed.
pub fn evaluate(machine: &MachineState<'_>) -> (usize, Vec<Finding>) {
    let MachineState { me, state, view, report, .. } = *machine;
    let mut findings = Vec::new();
    if machine.withdrawn {
        findings.push(Finding::new(
            me,
            "the node is withdrawn",
            format!("`systemctl restart lvs-agent` on {me} puts it back in service"),
        ));
        return (1, findings);
    }
    let log = || format!("see `journalctl -u lvs-agent` on {me}");
    for (vip, why) in report
        .vips_ready
        .iter()
        .filter_map(|(vip, readiness)| Some((vip, readiness.as_ref().err()?)))
    {
        findings.push(Finding::new(
            me,
            format!("not ready to serve VIP group {vip}: {why}"),
            log(),
        ));
    }
    for drift in report.recent_drift.iter().filter(|drift| machine.now < drift.last + RECENT) {
        let ago = (machine.now - drift.last).as_secs();
        let what = format!(
            "another program keeps changing the agent's settings ({} times, last {ago} s ago): \
             found {}, had to {}",
            drift.times, drift.found, drift.step
        );
        findings.push(Finding::new(
            me,
            what,
            "find that program, for example a cron job, keepalived or a network manager, and stop \
             it",
        ));
    }
    let groups: BTreeMap<IpAddr, &VipGroup> = state
        .rules
        .vips
        .values()
        .filter(|group| !group.mode.uses_bgp() && !group.is_external())
        // Any other interface may have the same link-local address.
        .flat_map(|group| group.routable_addresses().map(move |vip| (vip, group)))
        .collect();
    for (vip, group) in &groups {
        let holds = view.holds(me, &group.name);
        let here: Vec<&InstalledAddress> =
            machine.addresses.iter().filter(|found| found.address == *vip).collect();
        findings.extend(here.iter().filter_map(|found| too_wide(me, found)));
        // A director's guard watches for this, and posts `stray_vip`.
        if !state.is_director(me) {
            findings.extend(here.iter().filter_map(|found| on_network(me, found)));
        }
        if holds && here.iter().all(|found| found.interface == LOOPBACK) {
            findings.push(Finding::new(
                me,
                format!(
                    "active for VIP group {}, but {vip} is on none of this node's interfaces",
                    group.name
                ),
                log(),
            ));
        }
    }
    let own = view.nodes.get(me);
    findings.extend(own.into_iter().flat_map(|own| bgp_findings(me, own)));
    let routes = own.map_or(0, |own| own.announcements.len());
    (2 + report.vips_ready.len() + groups.len() + routes, findings)
}

/// The problems of this director's routing daemon, and the faults that cost it a route.
fn bgp_findings(me: &NodeName, own: &NodeView) -> Vec<Finding> {
    let of_daemon = own.conditions.iter().filter(|condition| {
        condition.known_code().is_some_and(|code| code.entry().topic == Topic::Bgp)
            && condition.severity > Severity::Info
    });
    let of_daemon =
        of_daemon.map(|found| Finding::new(me, found.message.clone(), found.fix.clone()));
    let eligible =
        own.announcements.iter().filter(|(_, route)| route.is_eligible && route.has_session);
    let of_groups = eligible.filter_map(|(vip, _)| {
        let what = format!("degraded for VIP group {vip}: {}", own.degraded.get(vip)?.reason());
        Some(Finding::new(me, what, format!("see `lvs-agent explain {vip}`")))
    });
    of_daemon.chain(of_groups).collect()
}

fn removal(me: &NodeName, found: &InstalledAddress) -> String {
    let InstalledAddress { interface, address, prefix, .. } = found;
    format!("`ip address delete {address}/{prefix} dev {interface}` on {me}")
}

fn too_wide(me: &NodeName, found: &InstalledAddress) -> Option<Finding> {
    let InstalledAddress { interface, address, prefix, .. } = found;
    if found.is_host() || (interface != LOOPBACK && found.is_agents()) {
        return None;
    }
    let what =
        format!("{address} is on {interface} as /{prefix}, which makes that whole network local");
    let fix = format!("{}: the agent adds it as /{}", removal(me, found), host_prefix(address));
    Some(Finding::new(me, what, fix))
}

/// Finds a VIP with which a server would answer ARP requests.
fn on_network(me: &NodeName, found: &InstalledAddress) -> Option<Finding> {
    let InstalledAddress { interface, address, .. } = found;
    if !found.is_host() || !has_neighbours(interface) {
        return None;
    }
    let what = format!("{address} is on {interface}, but this node is not a director");
    Some(Finding::new(me, what, format!("{}, and find out what added it", removal(me, found))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Holding,
        state::fixture::{cluster, host, name},
    };
    use lvs_reconcile::Drift;

    fn on(interface: &str, prefix: u8) -> InstalledAddress {
        InstalledAddress {
            interface: interface.to_owned(),
            index: 2,
            address: host(100),
            prefix,
            proto: None,
            valid_lft: None,
        }
    }

    fn found(
        node: &str,
        holds: bool,
        addresses: &[InstalledAddress],
        report: &ReconcileReport,
        now: BootInstant,
    ) -> Vec<String> {
        let state = cluster();
        let mut view = ClusterView::default();
        let me = name::<NodeName>(node);
        let holding =
            if holds { Holding::Held { epoch: 1, since_unix_ms: 0 } } else { Holding::NotHeld };
        view.nodes.insert(
            me.clone(),
            NodeView { holding: [(name("front"), holding)].into(), ..NodeView::default() },
        );
        let machine = MachineState {
            me: &me,
            state: &state,
            view: &view,
            report,
            addresses,
            withdrawn: false,
            now,
        };
        evaluate(&machine).1.into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn vip_must_be_a_host_address_on_holder_or_lo() {
        let report = ReconcileReport::default();
        let now = BootInstant::default();
        assert_eq!(found("d1", true, &[on("eth0", 32)], &report, now), [""; 0]);
        assert_eq!(found("r1", false, &[on("lo", 32)], &report, now), [""; 0]);
        assert!(
            found("d1", true, &[on("lo", 32)], &report, now)[0]
                .ends_with("is on none of this node's interfaces")
        );
        assert_eq!(
            found("r1", false, &[on("eth0", 32)], &report, now),
            ["192.0.2.100 is on eth0, but this node is not a director"]
        );
        assert_eq!(found("d1", false, &[on("eth0", 32)], &report, now), [""; 0]);
        assert!(
            found("r1", false, &[on("lo", 24)], &report, now)[0]
                .starts_with("192.0.2.100 is on lo as /24")
        );
    }

    #[test]
    fn only_recent_drift_is_reported() {
        let drift = Drift {
            step: "add x".to_owned(),
            found: "nothing".to_owned(),
            times: 3,
            last: BootInstant::default(),
        };
        let report = ReconcileReport { recent_drift: vec![drift], ..ReconcileReport::default() };
        let reported =
            found("r1", false, &[], &report, BootInstant::from_boot(Duration::from_secs(7)));
        assert_eq!(
            reported,
            ["another program keeps changing the agent's settings (3 times, last 7 s ago): found \
                nothing, had to add x"]
        );
        assert_eq!(found("r1", false, &[], &report, BootInstant::from_boot(RECENT)), [""; 0]);
    }
}
