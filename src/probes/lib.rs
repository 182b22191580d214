//! Tests VIPs and servers by their traffic, and acts where that contradicts the health checks.
//!
//! A module uses only those that follow it in this list.
//!
//! - [`vip_probe`] probes services as a client would, and lowers the fitness of a director that fails.
//! - `served` counts servers as up that serve clients although their checks are kept out.
//! - [`neighbours`] finds hosts and gateways that disagree about a VIP, and announces it again.
//! - `gossiped` is the evidence from which any member judges a pool.

mod gossiped;
pub mod neighbours;
mod served;
pub mod vip_probe;

pub use gossiped::Gossiped;
pub use neighbours::{NeighbourInputs, disagreement::disagreements, start as start_neighbours};
pub use served::{ServedInputs, run as run_served};
#[cfg(any(test, feature = "testing"))]
pub use vip_probe::fixture;
pub use vip_probe::{
    Candidates, ConfirmedFailure, Doubt, Outcome, Outcomes, ProbeInputs, ProbeMode, Rosters,
    Unprobed, VipProber, endpoints, healthy_servers, is_absent_prober, is_quiet, may_probe,
    run_holder, run_prober,
};
