//! The status of VIP groups that are announced by BGP.

use lvs_model::{
    NodeName,
    bgp::{Evidence, Route},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One director of an anycast or routed VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BgpDirector {
    pub node: NodeName,
    /// The route that it hands to its routing daemon. `None` if it is unreachable.
    pub route: Option<Route>,
    /// True if its routing daemon has a session for each address family of the group.
    pub session_up: bool,
    /// What shows that routers have the route.
    #[serde(default)]
    pub evidence: Evidence,
    /// True while packets still arrive after the route was withdrawn.
    pub draining: bool,
    /// The reason why routers have no ordinary route from it.
    pub why: Option<String>,
    /// True if the cluster file keeps it from announcing: by `only`, or as a server of the group.
    #[serde(default)]
    pub excluded: bool,
}
