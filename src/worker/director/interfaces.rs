//! Maps the configured interface names to this machine's, and finds those that it lacks.

use crate::status::conditions::node::LocalProblem;
use lvs_dataplane::kernel::io::address::{AddressError, interface_index};
use lvs_model::{config::AgentConfig, state::ClusterState};
use std::collections::{BTreeMap, BTreeSet};

/// Maps each configured interface name to its local name. `[interfaces]` in agent.toml renames them
/// individually; `interface` applies only if all groups use the same one.
pub fn local_names(state: &ClusterState, config: &AgentConfig) -> BTreeMap<String, String> {
    let named = state.rules.interfaces();
    let default = config.interface.as_deref().filter(|_| named.len() == 1);
    let here = |configured: &str| {
        config
            .interfaces
            .get(configured)
            .map(String::as_str)
            .or(default)
            .unwrap_or(configured)
            .to_owned()
    };
    named.into_iter().map(|configured| (configured.to_owned(), here(configured))).collect()
}

/// The local name of the connection sync interface, if one is configured.
pub fn sync_interface(state: &ClusterState, config: &AgentConfig) -> Option<String> {
    let configured = state.rules.ipvs.sync.as_ref()?.interface.as_ref()?;
    Some(config.interfaces.get(configured).unwrap_or(configured).clone())
}

/// Reports an `interface` in agent.toml that is ignored because it is ambiguous.
pub fn unused_interface(state: &ClusterState, config: &AgentConfig) -> Option<LocalProblem> {
    let interface = config.interface.as_ref()?;
    let named = state.rules.interfaces();
    let unmapped: Vec<&str> =
        named.iter().copied().filter(|named| !config.interfaces.contains_key(*named)).collect();
    let is_ambiguous = named.len() > 1 && unmapped.iter().any(|named| named != interface);
    is_ambiguous.then(|| LocalProblem::InterfaceUnused {
        node: config.node.clone(),
        interface: interface.clone(),
        unmapped: unmapped.into_iter().map(str::to_owned).collect(),
    })
}

/// Returns the local names of the VIP groups' interfaces, and those that are missing. Both are
/// empty on other nodes.
pub fn look_up(
    state: &ClusterState,
    config: &AgentConfig,
) -> (BTreeMap<String, String>, BTreeSet<String>) {
    if !state.is_director(&config.node) {
        return Default::default();
    }
    let interfaces = local_names(state, config);
    let is_absent =
        |name: &&String| matches!(interface_index(name), Err(AddressError::NoInterface { .. }));
    let absent = interfaces.values().filter(is_absent).cloned().collect();
    (interfaces, absent)
}

/// The local names of the existing interfaces that carry a virtual MAC.
pub fn virtual_mac_parents(state: &ClusterState, config: &AgentConfig) -> BTreeSet<String> {
    let mut groups =
        state.rules.vips.values().filter(|group| group.virtual_mac().is_some()).peekable();
    if groups.peek().is_none() {
        return BTreeSet::new();
    }
    let (interfaces, absent) = look_up(state, config);
    let parents = groups.filter_map(|group| interfaces.get(&group.interface));
    parents.filter(|interface| !absent.contains(*interface)).cloned().collect()
}

/// The interface problems that keep this director from holding groups.
pub fn interface_problems(state: &ClusterState, config: &AgentConfig) -> Vec<LocalProblem> {
    let (interfaces, absent) = look_up(state, config);
    let own = state.rules.vips.values().filter(|group| group.preference.allows(&config.node));
    let each = own.flat_map(|group| {
        group.interfaces().into_iter().map(move |configured| (&group.name, configured))
    });
    let here = each.filter_map(|(group, configured)| Some((group, interfaces.get(configured)?)));
    let missing =
        here.filter(|(_, interface)| absent.contains(*interface)).map(|(group, interface)| {
            LocalProblem::InterfaceMissing {
                node: config.node.clone(),
                interface: interface.clone(),
                group: group.clone(),
            }
        });
    let unused = unused_interface(state, config).filter(|_| !interfaces.is_empty());
    missing.chain(unused).collect()
}
