//! Finds the faults that health checks miss.
//!
//! A module uses only those that follow it in this list.
//!
//! - `verify` examines this node and its services on request.
//! - `monitors` watches this machine, and `replication` its copy of the cluster state.
//! - `vip_probe` probes services as a client would.
//! - `served` finds servers that serve clients although their checks are kept out.
//! - `neighbours` finds hosts and gateways that disagree about a VIP.
//! - `vrrp_lists` finds directors that `priorities` or `peers` omits.
//! - `clients` tells whether real clients are being served.
//! - `gossiped` is the evidence from which any member judges a pool.
//! - `host` is the one reading of this machine's network.
//! - `board` collects the problems that this node's tasks find.

mod board;
mod clients;
mod gossiped;
mod host;
mod monitors;
mod neighbours;
mod replication;
mod served;
mod verify;
mod vip_probe;
mod vrrp_lists;

pub use board::{ConditionBoard, LocalConditions};
pub use clients::{ClientWatch, ConnectionSample, Members, TableHistory, read_table};
pub use gossiped::Gossiped;
pub use host::{
    HostFacts, HostWatch, InterfaceProblem, local_names, names_in, peer_on_other_interface, traffic,
};
pub use monitors::{MonitorInputs, run_monitors, track_reports};
pub use neighbours::{NeighbourInputs, disagreement::disagreements, start as start_neighbours};
pub use replication::{
    discarded_task::run as watch_discarded,
    replica_task::{Replica, ReplicaWatch},
};
pub use served::{ServedInputs, run as run_served};
pub use verify::{
    Causes, ServerResults, ServiceResults, VerifyInput, active_directors, add_causes,
    evaluate_probes, examine, examine_tables, io::causes as read_causes, probe_results,
    probe_servers, service_states, with_services,
};
pub use vip_probe::{
    Candidates, ConfirmedFailure, Doubt, Outcome, Outcomes, ProbeInputs, ProbeMode, Rosters,
    Unprobed, VipProber, endpoints, healthy_servers, is_absent_prober, is_quiet, may_probe,
    run_holder, run_prober,
};
pub use vrrp_lists::{ListMismatch, VrrpLists};

/// A healthy cluster, for the tests of other crates.
#[cfg(feature = "testing")]
pub mod fixture {
    pub use crate::clients::fixture::Table;
    pub use crate::vip_probe::fixture::{START, agent_config, failure, healthy, node, reports};
}
