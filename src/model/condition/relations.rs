//! The terms in which the catalogue describes a condition.

/// The part of the manual that lists a condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic {
    Services,
    Groups,
    Bgp,
    Nodes,
    Cluster,
}

/// What clients notice of a condition at its worst.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// No client reaches the VIP group.
    VipDown,
    /// No new client is served by the service.
    ServiceDown,
    /// The clients whose packets pass the node may fail.
    ForwardingFails,
    /// Some clients fail, or may.
    SomeFail,
    /// Clients are served, but might not be after another fault.
    AtRisk,
    Unaffected,
}

impl Effect {
    /// The state of the clients, as the manual and `explain` give it.
    pub const fn on_clients(self) -> &'static str {
        match self {
            Self::VipDown | Self::ServiceDown => "fail",
            Self::ForwardingFails | Self::SomeFail => "may fail",
            Self::AtRisk => "at risk",
            Self::Unaffected => "unaffected",
        }
    }
}

/// Where the cause of a condition is, seen from that condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Related {
    Cluster,
    /// The cluster, if the condition's node is a director.
    ClusterIfDirector,
    /// The cluster, if the condition's node is a Raft voter.
    ClusterIfVoter,
    /// The cluster, if the condition's group has no holder for lack of a quorum.
    ClusterIfReleased,
    /// The node that builds the status, while it has no quorum.
    RespondingNode,
    /// The condition's node, or the node of its server.
    Node,
    /// The director that holds the condition's group.
    ActiveDirector,
    /// The condition's VIP group, or that of its service.
    Group,
    /// The condition's group, if the cause is on the same node.
    GroupOnNode,
    /// The groups for which the condition's node is degraded, if the cause is on the same node.
    GroupsOfDegradedNode,
    /// The BGP groups that no director announces, if the condition's node is a director.
    UnannouncedGroups,
    /// The condition's service, or that of its server.
    Service,
}
