//! Explains whether a service is reachable, and which servers take its connections.

use super::{Explanation, server, vip};
use crate::{
    describe::{joined, traffic},
    status::{
        Health, Rotation, ServerStatus, ServiceStatus, Status, VipProbeState, VipProbeStatus,
    },
};

/// Explains a service's VIP group, settings, probe and servers.
pub fn service(status: &Status, service: &ServiceStatus) -> Explanation {
    let group = status.vips.iter().find(|group| group.name == service.vip);
    let is_unheld = group.is_some_and(|group| vip::state(group).0 == Health::Critical);
    let mut out = Explanation::new(format!("service {}", service.name), state(service, is_unheld));
    let place = group.map_or_else(String::new, |group| {
        format!(" ({}): {}", joined(&group.addresses), vip::state(group).1)
    });
    out.add("listens", [format!("{} on {}{place}", service.listens, service.vip)]);
    let settings = [service.scheduler.to_string()]
        .into_iter()
        .chain(service.persistence.clone())
        .chain(service.forward.clone());
    out.add("settings", [joined(&settings.collect::<Vec<_>>())]);
    out.add("traffic", service.traffic.as_ref().map(traffic));
    let no_check = || "none, so servers without their own are assumed healthy".to_owned();
    out.add("check", [service.check.clone().unwrap_or_else(no_check)]);
    out.add("probe", service.vip_probe.as_ref().map(probe));
    let mut servers: Vec<&ServerStatus> = service.servers.iter().collect();
    servers.sort_by_key(|one| one.state == Rotation::In);
    let line = |one: &&ServerStatus| format!("{}: {}", one.name, server::summary(one));
    out.add_first("servers", servers.iter().map(line));
    out.add_conditions(status, |condition| service.is_subject_of(condition));
    out
}

fn state(service: &ServiceStatus, is_unheld: bool) -> (Health, String) {
    let (serving, all) = (service.servers_in(), service.servers.len());
    let count = format!("{serving} of {all} servers in rotation");
    let is_failing =
        service.vip_probe.as_ref().is_some_and(|probe| probe.state == VipProbeState::Failing);
    if is_unheld {
        (
            Health::Critical,
            format!("unreachable, because its VIP group has no active director; {count}"),
        )
    } else if serving == 0 {
        (Health::Critical, count)
    } else if is_failing {
        (Health::Critical, format!("failing through its VIP; {count}"))
    } else {
        (if serving < all { Health::Warning } else { Health::Ok }, count)
    }
}

fn probe(VipProbeStatus { state, probers, reason }: &VipProbeStatus) -> String {
    let state = match state {
        VipProbeState::Passing => "passes through the VIP",
        VipProbeState::Failing => "fails through the VIP",
        VipProbeState::Doubtful => "fails through the VIP, but clients may still be served",
        VipProbeState::Unprobed => "not probed through the VIP",
        VipProbeState::Unknown => "no result yet",
    };
    let from =
        if probers.is_empty() { String::new() } else { format!(" (from {})", joined(probers)) };
    let reason = reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    format!("{state}{from}{reason}")
}
