//! Finds the interfaces that this director uses for its groups, and the problems with them.

use lvs_config::AgentConfig;
use lvs_host::{HostFacts, InterfaceProblem, local_names};
use lvs_model::state::ClusterState;
use std::collections::BTreeSet;

/// The local name of the connection sync interface, if one is configured.
pub fn sync_interface(state: &ClusterState, config: &AgentConfig) -> Option<String> {
    let configured = state.rules.ipvs.sync.as_ref()?.interface.as_ref()?;
    Some(config.interfaces.get(configured).unwrap_or(configured).clone())
}

/// Reports an `interface` in agent.toml that is ignored because it is ambiguous.
pub fn unused_interface(state: &ClusterState, config: &AgentConfig) -> Option<InterfaceProblem> {
    let interface = config.interface.as_ref()?;
    let named = state.rules.interfaces();
    let unmapped: Vec<&str> =
        named.iter().copied().filter(|named| !config.interfaces.contains_key(*named)).collect();
    let is_ambiguous = named.len() > 1 && unmapped.iter().any(|named| named != interface);
    is_ambiguous.then(|| InterfaceProblem::Unused {
        node: config.node.clone(),
        interface: interface.clone(),
        unmapped: unmapped.into_iter().map(str::to_owned).collect(),
    })
}

/// The local names of the existing interfaces that carry a virtual MAC.
pub fn virtual_mac_parents(
    state: &ClusterState,
    config: &AgentConfig,
    host: &HostFacts,
) -> BTreeSet<String> {
    let mut groups =
        state.rules.vips.values().filter(|group| group.virtual_mac().is_some()).peekable();
    if groups.peek().is_none() || !state.is_director(&config.node) {
        return BTreeSet::new();
    }
    let interfaces = local_names(state, config);
    let absent = host.missing_interfaces(state, config);
    let parents = groups.filter_map(|group| interfaces.get(&group.interface));
    parents.filter(|interface| !absent.contains(*interface)).cloned().collect()
}

/// The interface problems that keep this director from holding groups.
pub fn interface_problems(
    state: &ClusterState,
    config: &AgentConfig,
    host: &HostFacts,
) -> Vec<InterfaceProblem> {
    if !state.is_director(&config.node) {
        return Vec::new();
    }
    let interfaces = local_names(state, config);
    let absent = host.missing_interfaces(state, config);
    let own = state.rules.vips.values().filter(|group| group.preference.allows(&config.node));
    let each = own.flat_map(|group| {
        group.interfaces().into_iter().map(move |configured| (&group.name, configured))
    });
    let here = each.filter_map(|(group, configured)| Some((group, interfaces.get(configured)?)));
    let missing =
        here.filter(|(_, interface)| absent.contains(*interface)).map(|(group, interface)| {
            InterfaceProblem::Missing {
                node: config.node.clone(),
                interface: interface.clone(),
                group: group.clone(),
            }
        });
    let unused = unused_interface(state, config).filter(|_| !interfaces.is_empty());
    missing.chain(unused).collect()
}
