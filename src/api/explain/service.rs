//! Explains whether a service is reachable, and which servers take its connections.

use super::{Explanation, server, vip};
use crate::{
    describe::{joined, traffic},
    status::{
        Ratings, Rotation, ServerStatus, ServiceStatus, Status, VipProbeState, VipProbeStatus,
        rating::has_usable_server,
    },
};

/// Explains a service's VIP group, settings, probe and servers.
pub fn service(status: &Status, service: &ServiceStatus) -> Explanation {
    let group = status.vips.iter().find(|group| group.name == service.vip);
    let ratings = Ratings::new(status);
    let state = state(service, group.is_some_and(|group| group.why_unheld.is_some()));
    let mut out =
        Explanation::new(format!("service {}", service.name), ratings.of_service(service), state);
    let place = group.map_or_else(String::new, |group| {
        format!(" ({}): {}", joined(&group.addresses), vip::state(group))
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
    out.add_conditions(status, |condition| ratings.bears_on_service(service, condition));
    out
}

fn state(service: &ServiceStatus, is_unheld: bool) -> String {
    let serving = service.servers_in();
    let all = service.servers.len();
    let count = format!("{serving} of {all} servers in rotation");
    let is_failing =
        service.vip_probe.as_ref().is_some_and(|probe| probe.state == VipProbeState::Failing);
    if is_unheld {
        format!("down, because its VIP group has no active director; {count}")
    } else if !has_usable_server(service) {
        format!("down, because no healthy server accepts connections; {count}")
    } else if is_failing {
        format!("failing through its VIP; {count}")
    } else {
        count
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
    let reason = reason.as_ref().map_or_default(|reason| format!(": {reason}"));
    format!("{state}{from}{reason}")
}
