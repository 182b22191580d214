//! What is known about this machine's interfaces, addresses and routes.

use lvs_config::AgentConfig;
use lvs_kernel::{Family, io::address::InstalledAddress};
use lvs_model::{
    Lan, NodeNetwork,
    state::{ClusterState, RuleSet},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// One reading of the machine. A part that cannot be read keeps its last value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostFacts {
    /// The part that is gossiped. `None` until it could be read.
    pub network: Option<NodeNetwork>,
    /// Every address. A lifetime shows only whether it is a VIP's, so that its decay is no change.
    pub addresses: Vec<InstalledAddress>,
    /// The interfaces that carry VIPs or have a network, and their bond members.
    pub lans: BTreeMap<String, Lan>,
    /// On a director: the settings that keep a VIP interface from working, by its local name.
    pub obstacles: BTreeMap<(String, Family), InterfaceObstacle>,
    /// On a director with services: whether the main table has an IPv4 default route.
    pub has_default_route: Option<bool>,
    /// On a director of a group without services: the TCP listeners that clients might use.
    pub listeners: BTreeSet<SocketAddr>,
}

impl HostFacts {
    /// The local names of the VIP groups' interfaces that this director lacks.
    pub fn missing_interfaces(
        &self,
        state: &ClusterState,
        config: &AgentConfig,
    ) -> BTreeSet<String> {
        let Some(network) = &self.network else { return BTreeSet::new() };
        let names = local_names(state, config).into_values();
        names
            .filter(|name| state.is_director(&config.node) && !network.interfaces.contains(name))
            .collect()
    }
}

/// A setting with which an interface cannot add or announce VIPs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum InterfaceObstacle {
    #[error("IPv6 is disabled")]
    NoIpv6,
    #[error("ARP and neighbour discovery are off")]
    NoArp,
    #[error("`arp_ignore` is 8")]
    IgnoresArp,
}

/// Maps each configured interface name to its local name. `[interfaces]` in agent.toml renames them
/// individually; `interface` applies only if all groups use the same one.
pub fn local_names(state: &ClusterState, config: &AgentConfig) -> BTreeMap<String, String> {
    names_in(&state.rules, config)
}

/// Like [`local_names`], for rules that are not in force.
pub fn names_in(rules: &RuleSet, config: &AgentConfig) -> BTreeMap<String, String> {
    let named = rules.interfaces();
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
