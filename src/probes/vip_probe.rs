//! Probes each service through its VIP, as a client would, and moves the VIP off a director that
//! fails to forward. docs/probes.md describes the behaviour.
//!
//! | step | pure | I/O |
//! |---|---|---|
//! | choose the probers, and the probe of each service | `probers`, `plan`, `route` | |
//! | probe, and confirm a failure | `diagnosis`, `tracker` | `io/`, `task/prober` |
//! | look for real clients on the active director | `clients` | `task/holder` |
//! | combine all nodes' reports | `roster`, `outcome` | |
//! | believe or doubt a failure | `belief` | |
//! | lower a director's fitness, and restore it | `reaction`, `suspicion` | `task/holder` |

mod belief;
mod clients;
mod diagnosis;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod io;
mod misses;
mod outcome;
mod plan;
mod probers;
mod reaction;
mod roster;
mod route;
mod suspicion;
mod task;
mod tracker;

pub use belief::Doubt;
pub use diagnosis::Conclusion;
pub use io::connect::connect;
pub use outcome::{ConfirmedFailure, Outcome, Outcomes, is_quiet};
pub use plan::{ProbeMode, Unprobed, endpoints, healthy_servers, isolation_time};
pub use probers::{Candidates, is_absent_prober, may_probe};
pub use roster::Rosters;
pub use task::{ProbeInputs, ProbedEndpoint, VipProber, run_holder, run_prober};
