//! Finds the VIP groups' interfaces that this director lacks.

use crate::{projections, status::conditions::node::LocalProblem};
use lvs_dataplane::kernel::io::address::{AddressError, interface_index};
use lvs_model::{config::AgentConfig, state::ClusterState};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the local names of the VIP groups' interfaces, and those that are missing. Both are
/// empty on other nodes.
pub(super) fn interfaces(
    state: &ClusterState,
    config: &AgentConfig,
) -> (BTreeMap<String, String>, BTreeSet<String>) {
    if !state.is_director(&config.node) {
        return Default::default();
    }
    let interfaces = projections::interfaces(state, config);
    let is_absent =
        |name: &&String| matches!(interface_index(name), Err(AddressError::NoInterface { .. }));
    let absent = interfaces.values().filter(is_absent).cloned().collect();
    (interfaces, absent)
}

/// The local names of the existing interfaces that carry a virtual MAC.
pub(super) fn virtual_mac_parents(state: &ClusterState, config: &AgentConfig) -> BTreeSet<String> {
    let mut groups =
        state.rules.vips.values().filter(|group| group.virtual_mac().is_some()).peekable();
    if groups.peek().is_none() {
        return BTreeSet::new();
    }
    let (interfaces, absent) = interfaces(state, config);
    let below = groups.filter_map(|group| interfaces.get(&group.interface));
    below.filter(|interface| !absent.contains(*interface)).cloned().collect()
}

/// The interface problems that keep this director from holding groups.
pub fn interface_problems(state: &ClusterState, config: &AgentConfig) -> Vec<LocalProblem> {
    let (interfaces, absent) = interfaces(state, config);
    let own = state.rules.vips.values().filter(|group| group.preference.allows(&config.node));
    let each = own
        .flat_map(|group| group.interfaces().into_iter().map(move |called| (&group.name, called)));
    let here = each.filter_map(|(group, called)| Some((group, interfaces.get(called)?)));
    let missing =
        here.filter(|(_, interface)| absent.contains(*interface)).map(|(group, interface)| {
            LocalProblem::InterfaceMissing {
                node: config.node.clone(),
                interface: interface.clone(),
                group: group.clone(),
            }
        });
    let unused = projections::unused_interface(state, config).filter(|_| !interfaces.is_empty());
    missing.chain(unused).collect()
}
