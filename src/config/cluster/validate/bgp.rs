//! Validates the services of VIP groups that are announced by BGP.

use super::{Draft, DraftService, service::addresses_of_servers};
use crate::problem::ProblemCollector;
use lvs_model::{ForwardMethod, GroupMode, Scheduler, ServerOrigin};

/// The IPVS sysctls that let any director take over any flow.
const NEEDED_SYSCTLS: [&str; 3] = ["sloppy_tcp", "sloppy_sctp", "schedule_icmp"];

pub(super) fn check(draft: &Draft, problems: &mut ProblemCollector<'_>) {
    let modes = draft.bgp_modes();
    for service in &draft.services {
        let Some(mode) = service.vip.as_ref().and_then(|vip| modes.get(&vip.value)) else {
            continue;
        };
        plain_nat(service, *mode, problems);
        if *mode == GroupMode::Anycast {
            same_server_everywhere(service, problems);
        }
    }
    let Some(anycast) = draft.vips.iter().find(|vip| vip.mode == GroupMode::Anycast) else {
        return;
    };
    let tables = || draft.ipvs.nodes.values().chain([&draft.ipvs.all]);
    for name in NEEDED_SYSCTLS {
        if tables().any(|values| values.get(name).is_some_and(|value| value == "0")) {
            let what = format!("an anycast group needs `{name}`: remove `{name} = 0` from [ipvs]");
            problems.add(anycast.at, what);
        }
    }
}

/// The method of the members that the service's pool selects.
fn selected_method(service: &DraftService) -> Option<ForwardMethod> {
    service.servers.iter().find(|server| server.origin == ServerOrigin::Selected)?.forward
}

/// NAT responses return through a gateway address on the servers' network, which a BGP group does
/// not have.
fn plain_nat(service: &DraftService, mode: GroupMode, problems: &mut ProblemCollector<'_>) {
    let listed = addresses_of_servers(service).find(|(.., forward)| *forward == ForwardMethod::Nat);
    let listed = listed.map(|(at, address, _)| (at, address.to_string()));
    let selected = selected_method(service).filter(|forward| *forward == ForwardMethod::Nat);
    if let Some((at, address)) = listed.or(selected.map(|_| (service.at, "a server".to_owned()))) {
        let what = format!(
            "plain NAT does not work with mode = \"{mode}\", because {address} cannot tell which \
             director must get its responses: add source_nat = true, or use forward = \"dr\" or \
             \"tun\""
        );
        problems.add(at, what);
    }
}

/// Refuses settings with which two directors would send one flow to different servers.
fn same_server_everywhere(service: &DraftService, problems: &mut ProblemCollector<'_>) {
    // These flows do not outlive a change of director in any case.
    let is_one_packet = service.one_packet.as_ref().is_some_and(|one_packet| one_packet.value);
    let is_translated = addresses_of_servers(service).all(|(.., forward)| forward.is_nat())
        && selected_method(service).is_none_or(|forward| forward.is_nat());
    let is_persistent = service.persistence.is_some();
    if (is_one_packet || is_translated) && !is_persistent {
        return;
    }
    let mut refuse = |key: &str, instead: &str| {
        let what = format!(
            "{key}: the directors of an anycast group would send one client to different servers: \
             {instead}"
        );
        problems.add(service.at, what);
    };
    match &service.scheduler {
        Some(Scheduler::Mh | Scheduler::Sh) if is_persistent => {
            if service.scheduler_flags.hashes_port() {
                refuse("persistence with a hash of the port", "remove that from `scheduler_flags`");
            }
        }
        Some(Scheduler::Mh | Scheduler::Sh) | None => {}
        Some(other) => refuse(&format!("scheduler {other}"), "omit `scheduler`, or use \"mh\""),
    }
    if service.when_down.as_ref().is_some_and(|when_down| when_down.slow_start.is_some()) {
        refuse("`slow_start`", "remove it");
    }
    if service.servers.iter().any(|server| server.thresholds.upper > 0) {
        refuse("`upper_threshold`", "remove it");
    }
}
