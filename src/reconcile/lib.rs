//! The reconciler: keeps this node's kernel in line with the cluster configuration.
//!
//! - `pool` judges which servers get new clients, with `weight`. `decision` is its result.
//! - `desired` computes the desired state from that, with `slow_start` and `reachability`.
//! - `relay` decides whether connection sync may run on this machine.
//! - `plan` computes the steps from the observed to the desired state.
//! - `task` is the loop that executes them, fed by an [`InputSource`].
//! - `io` records which VIPs the agent owns, and withdraws a node.

mod claims;
mod clients;
mod connections;
mod decision;
mod desired;
mod differences;
mod director_link;
#[cfg(test)]
mod fixture;
mod full_table;
pub mod group_entries;
mod hashed;
mod io;
mod own_calls_problem;
mod own_decisions;
mod pass_log;
mod plan;
mod pool;
mod pool_changes;
mod reachability;
mod readiness;
mod refusals;
mod refused_steps;
mod relay;
mod removed;
mod return_limit;
mod short_pools;
mod slow_start;
mod task;
mod unprogrammed;
mod weight;

pub use clients::ClientGroup;
pub use connections::{
    ServerConnections, clear_connections, connections, listed_dest, listed_services,
    open_connections,
};
pub use decision::{Class, Decision, Decisions, Drain, OutReason, Presence};
pub use desired::{Desired, ServiceCache};
pub use differences::differences;
pub use director_link::DirectorLink;
pub use full_table::full_table;
pub use io::{
    BootError, Owned, RestoreError, WithdrawError, add_recorded_vips, hand_back, restore_kernel,
    withdraw,
};
pub use own_calls_problem::LocalClientsRefused;
pub use own_decisions::OwnDecisions;
pub use plan::{foreign_services, plan};
pub use pool::{Judgement, Pool, PoolEvidence, Reprieve, SharedEvidence, Supply, VipsReady, judge};
pub use reachability::{
    ReachInput, UnreachablePool, path_graces, pools_found_down, unreachable_pools,
};
pub use refusals::withheld_refusals;
pub use relay::RelayPlan;
pub use removed::{Removed, RemovedPart, removed};
pub use return_limit::ReturnLimit;
pub use short_pools::short_pools;
pub use slow_start::SlowStart;
pub use task::{InputSource, POLL_INTERVAL, run};
pub use unprogrammed::Unprogrammed;
pub use weight::takes_new;

use lvs_base::clock::BootInstant;
use lvs_kernel::{IpvsUse, KernelState, ServiceKey};
use lvs_model::{
    NodeName, Ownership, Role, Roles, Service, ServiceName, VipName,
    primary::RoleRecords,
    shared::Shared,
    state::{ClusterState, Target},
    verdict::{DynamicWeights, LocalVerdicts, Observation},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

/// The reconciler's inputs, collected from other tasks.
#[derive(Clone, PartialEq, Debug)]
pub struct ReconcileInputs {
    /// True once the replicated state is loaded up to the last known commit. Until then the kernel
    /// is left alone.
    pub loaded: bool,
    pub roles: Roles,
    /// This node's address. Real servers with this address are local.
    pub address: IpAddr,
    /// Configuration, committed verdicts and members.
    pub state: Arc<ClusterState>,
    /// VIP readiness by node and group, from gossip. Absent means unknown.
    pub vips_ready: Arc<BTreeMap<NodeName, VipsReady>>,
    /// The nodes that are withdrawn, from gossip.
    pub withdrawn: BTreeSet<NodeName>,
    /// Weights reported by checks and local overrides.
    pub weights: Arc<DynamicWeights>,
    /// This node's own health check results.
    pub own: Arc<BTreeMap<Target, Observation>>,
    /// While there is no leader: the verdicts computed from reachable checkers that differ from the
    /// committed ones.
    pub local_verdicts: Arc<LocalVerdicts>,
    /// True while there is no leader and shortly afterwards, when entries from the log may be
    /// stale.
    pub is_leaderless: bool,
    /// The history of each role that a check selects.
    pub primaries: Arc<RoleRecords>,
    /// The VIP groups that this node holds, from the guard. Absent means unknown.
    pub ownership: Ownership,
    /// Groups being handed over. Their services stay in IPVS although this director is one of their
    /// servers and may not hold the VIP: connections are being copied, and nftables keeps packets
    /// away from IPVS.
    pub in_transit: BTreeSet<VipName>,
    /// The other directors that still report a group which this one holds, such as a crashed one.
    pub former_holders: BTreeSet<(VipName, NodeName)>,
    /// Pools whose servers stay in despite local check failures, because only this director cannot
    /// reach most of them and another one is to take the VIP.
    pub kept_whole: BTreeSet<ServiceName>,
    /// Servers that only this director cannot reach, and that stay in during `path_fault_grace`.
    pub in_grace: BTreeSet<Target>,
    /// The local name of the configured connection sync interface, if one is configured.
    pub sync_interface: Option<String>,
    /// Whether the relay's last attempt to start its sync daemons succeeded.
    pub is_relaying: Option<bool>,
    /// On directors: the local names of existing interfaces whose VIPs use a virtual MAC address.
    pub virtual_mac_parents: BTreeSet<String>,
    /// On real servers: the directors known from gossip, for the NAT return path.
    pub directors: BTreeMap<NodeName, DirectorLink>,
}

impl ReconcileInputs {
    /// Returns false until the replicated state is loaded. An empty configuration must come from
    /// the cluster, not from missing data.
    fn may_act(&self) -> bool {
        self.loaded && !self.state.cluster_id.is_empty()
    }

    /// The evidence of a node that does not forward.
    fn shared_evidence(&self) -> SharedEvidence<'_> {
        SharedEvidence::new(&self.state, &self.vips_ready, &self.weights)
            .with_local_verdicts(&self.local_verdicts)
            .with_primaries(&self.primaries)
    }

    /// A cluster with VIPs but no services needs no IPVS, so its directors can run on any kernel.
    fn ipvs_use(&self) -> IpvsUse {
        let needed = self.roles.has(Role::Director) && !self.state.rules.services.is_empty();
        if needed { IpvsUse::Required } else { IpvsUse::IfLoaded }
    }

    /// The inputs that all directors share, without any director's own probes or VIPs.
    #[cfg(feature = "testing")]
    pub fn for_any_director(
        state: Arc<ClusterState>,
        vips_ready: BTreeMap<NodeName, VipsReady>,
        weights: Arc<DynamicWeights>,
    ) -> Self {
        Self {
            loaded: true,
            roles: Roles::new([Role::Director]).expect("the set of roles is not empty"),
            // An address that matches no server.
            address: IpAddr::from([0; 4]),
            state,
            vips_ready: Arc::new(vips_ready),
            withdrawn: BTreeSet::new(),
            weights,
            own: Arc::default(),
            local_verdicts: Arc::default(),
            is_leaderless: false,
            primaries: Arc::default(),
            ownership: Ownership::new(),
            in_transit: BTreeSet::new(),
            former_holders: BTreeSet::new(),
            kept_whole: BTreeSet::new(),
            in_grace: BTreeSet::new(),
            sync_interface: None,
            is_relaying: None,
            virtual_mac_parents: BTreeSet::new(),
            directors: BTreeMap::new(),
        }
    }

    /// Returns true if `newer` may be applied before the dispatcher has passed it on.
    ///
    /// It may not if the change affects the guard, which must act first. The guard tracks members,
    /// VIP groups, which groups have services, and which this node serves. Nor may new verdicts
    /// after a period without a leader: the dispatcher first compares them with the current check
    /// results.
    fn is_compatible_with(&self, newer: &ClusterState) -> bool {
        let current = &self.state;
        let old = &self.state.rules;
        let new = &newer.rules;
        if self.is_leaderless && newer.verdicts != current.verdicts {
            return false;
        }
        let is_served = |service: &Service| {
            service.servers.values().any(|server| newer.is_server_at(server, self.address))
        };
        let is_compatible = |(old, new): (&Shared<Service>, &Shared<Service>)| {
            new.is_same(old)
                || (&new.name, &new.vip) == (&old.name, &old.vip)
                    && !is_served(new)
                    && !is_served(old)
        };
        (&newer.cluster_id, &newer.nodes) == (&current.cluster_id, &current.nodes)
            && newer.draining == current.draining
            && (new.is_same(old)
                || (&new.vips, &new.ipvs) == (&old.vips, &old.ipvs)
                    && new.services.len() == old.services.len()
                    && old.services.values().zip(new.services.values()).all(is_compatible))
    }
}

/// An external change that the reconciler reverted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Drift {
    /// The corrective step.
    pub step: String,
    /// The state that was found.
    pub found: String,
    /// Occurrences since it was first seen.
    pub times: u64,
    /// The time of the last occurrence.
    pub last: BootInstant,
}

/// The result of the last pass.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReconcileReport {
    /// On directors: whether this node forwards to each real server, and why.
    pub decisions: Decisions,
    /// The decisions that differ from the committed state.
    pub own_decisions: OwnDecisions,
    /// The verdicts that it used in place of the committed ones, for lack of a leader.
    pub local_verdicts: Arc<LocalVerdicts>,
    /// The configuration revision that the kernel has, or 0 before the first.
    pub applied_revision: u64,
    /// True if this node is a director whose kernel is fully programmed, so that it may take VIPs.
    pub ready: bool,
    /// Counts starts of the multicast backup daemon. After each, existing connections need a resync.
    pub sync_starts: usize,
    pub relay: RelayPlan,
    /// The groups whose IPVS services the kernel keeps rejecting.
    pub unprogrammed: BTreeMap<VipName, Unprogrammed>,
    /// True if at least one server's state is known, or there are no servers. Otherwise this
    /// director forwards nothing.
    pub has_server_state: bool,
    /// On real servers: the readiness of each VIP group served, published by gossip.
    pub vips_ready: VipsReady,
    /// On NAT servers: the feature for the return path that the kernel lacks.
    pub return_limit: Option<ReturnLimit>,
    /// This machine's own calls to a VIP cannot be redirected.
    pub own_calls_problem: Option<LocalClientsRefused>,
    /// IPVS services that the cluster does not claim.
    pub foreign: Vec<ServiceKey>,
    /// The number of steps in the last pass that had any.
    pub last_step_count: usize,
    /// The number of times that drift was found.
    pub drift_count: u64,
    /// The most recent drift.
    pub recent_drift: Vec<Drift>,
    /// The reason why the kernel differs from the desired state, in one line.
    pub error: Option<String>,
    /// Harm to clients that earlier steps have left behind, and that no retry repairs.
    pub hidden_fault: Option<String>,
}

impl ReconcileReport {
    /// True if waiting for this revision is over. One that the kernel partly rejects never counts as
    /// applied.
    pub const fn has_worked_on(&self, revision: u64) -> bool {
        self.applied_revision >= revision || self.error.is_some()
    }

    fn set_kernel_limits(&mut self, wanted: &Desired, kernel: &KernelState) {
        self.return_limit = readiness::return_limit(kernel);
        self.own_calls_problem = LocalClientsRefused::detect(wanted, kernel);
    }
}
pub use desired::service_keys;
