//! Decides whether this director may relay connection sync without harm to anyone. No I/O.

use super::{ReconcileInputs, desired::Desired};
use lvs_kernel::{
    Family, IPVS_SYSCTLS, KernelState, ServiceKey,
    sysctls::settings::{SYNC_SYSCTLS, Setting},
};
use lvs_model::{Role, SyncMode};

/// The sysctls that change what the sync daemons do, with the kernel's defaults.
const DEFAULTS: [(&str, &str); 8] = [
    ("backup_only", "0"),
    ("sync_persist_mode", "0"),
    ("sync_ports", "1"),
    ("sync_refresh_period", "0"),
    ("sync_retries", "0"),
    ("sync_sock_size", "0"),
    ("sync_threshold", "3 50"),
    ("sync_version", "1"),
];

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum RelayPlan {
    /// The cluster syncs in another way, or has nothing to sync.
    #[default]
    Unused,
    Wanted,
    /// The sysctls and the daemons would affect another program's services.
    ForeignServices,
    /// The operator has set this sysctl.
    OwnSysctl(String),
    /// The kernel runs no daemon beside a tunnel to the other address family.
    MixedFamilies,
}

impl RelayPlan {
    /// `foreign` has the services that the cluster does not claim.
    pub(super) fn new(
        inputs: &ReconcileInputs,
        wanted: &Desired,
        observed: &KernelState,
        foreign: &[ServiceKey],
    ) -> Self {
        let state = &inputs.state;
        let is_useful = inputs.roles.has(Role::Director)
            && state.sync_mode() == SyncMode::Relay
            && state.directors().nth(1).is_some()
            && state.rules.services.values().any(|service| state.syncs(service));
        let mut dests = wanted
            .services
            .iter()
            .flat_map(|(key, service)| service.dests.keys().map(|dest| (key.family(), dest)));
        if !is_useful {
            Self::Unused
        } else if !foreign.is_empty() {
            Self::ForeignServices
        } else if let Some(name) = own_sysctl(inputs, observed) {
            Self::OwnSysctl(name)
        } else if dests.any(|(family, dest)| Family::from_address(&dest.address) != family) {
            Self::MixedFamilies
        } else {
            Self::Wanted
        }
    }

    /// The sysctls that the relay needs. They wait until it runs, since it may meet another
    /// program's daemon, and they stay through a restart of the agent.
    pub(super) fn settings(&self, inputs: &ReconcileInputs, observed: &KernelState) -> &[Setting] {
        let is_recorded =
            |setting: &Setting| observed.original_settings.contains_key(&*setting.name);
        let runs = inputs.is_relaying.unwrap_or_else(|| SYNC_SYSCTLS.iter().any(is_recorded));
        if *self == Self::Wanted && runs { &SYNC_SYSCTLS } else { &[] }
    }
}

/// A sysctl of connection sync that the cluster file sets, or that someone has changed.
fn own_sysctl(inputs: &ReconcileInputs, observed: &KernelState) -> Option<String> {
    let me = inputs.state.node_at(inputs.address).map(|node| &node.name);
    for (name, value) in inputs.state.rules.ipvs.for_node(me) {
        if name.starts_with("sync_") || (name == "backup_only" && value != "0") {
            return Some(name);
        }
    }
    let is_changed = |(name, default): &(&str, &str)| {
        let path = format!("{IPVS_SYSCTLS}/{name}");
        let Some(value) = observed.settings.get(&path) else { return false };
        let is_ours = SYNC_SYSCTLS.iter().any(|own| own.name == path && own.value == *value);
        // An agent that stops with multicast sync may leave this on.
        let is_left = *name == "backup_only" && observed.original_settings.contains_key(&path);
        value != default && !is_ours && !is_left
    };
    DEFAULTS.into_iter().find(is_changed).map(|(name, _)| name.to_owned())
}
