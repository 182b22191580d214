//! Determines whether this real server's VIPs are ready, and if not, why. No I/O.

use super::{
    desired::{Desired, Requirements},
    pool::VipsReady,
    return_limit::ReturnLimit,
};
use lvs_kernel::{
    AddressStep, KernelState, KernelStep, RouteStep, SettingStep, StepFailure,
    sysctls::settings::is_arp_silence,
};
use lvs_model::state::ClusterState;
use std::net::IpAddr;

/// The readiness of each VIP group that this node serves.
pub(super) fn vip_readiness(
    wanted: &Desired,
    after: &KernelState,
    failures: &[StepFailure],
) -> VipsReady {
    let check = |needs: &Requirements| {
        let is_relevant = |failure: &&StepFailure| match &failure.step {
            KernelStep::Setting(SettingStep::Set(name, _)) => {
                is_arp_silence(name) && !needs.addresses.is_empty()
                    || needs.settings.iter().any(|setting| setting.name == *name)
            }
            KernelStep::Address(AddressStep::Add(address)) => needs.addresses.contains(address),
            KernelStep::Route(RouteStep::Add(_) | RouteStep::SetFilter(..)) => {
                !needs.returns.is_empty()
            }
            _ => false,
        };
        let why = || {
            failures
                .iter()
                .find(is_relevant)
                .map_or_else(|| "not configured yet".to_owned(), ToString::to_string)
        };
        if needs.are_met(after) { Ok(()) } else { Err(why()) }
    };
    let readiness = |serves: &Result<Requirements, String>| {
        serves.as_ref().map_err(Clone::clone).and_then(check)
    };
    wanted.serves.iter().map(|(vip, serves)| (vip.clone(), readiness(serves))).collect()
}

/// Reports the groups of the server at `address` as not ready, unless an earlier read has judged
/// them. Without any report, directors presume that a server still has its VIPs.
pub(super) fn add_unverified(
    ready: &mut VipsReady,
    state: &ClusterState,
    address: IpAddr,
    why: &str,
) {
    for service in state.rules.services.values() {
        if state.connected_servers(service).any(|server| state.is_server_at(server, address)) {
            ready.entry(service.vip.clone()).or_insert_with(|| Err(why.to_owned()));
        }
    }
}

/// The kernel's missing feature, if this node is a NAT server.
pub(super) fn return_limit(after: &KernelState) -> Option<ReturnLimit> {
    after.return_path.limit.clone().filter(|_| !after.reply_routes.is_empty()).map(ReturnLimit)
}
