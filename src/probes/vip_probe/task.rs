//! The two tasks of VIP probes. Each owns its part of the node's report.

mod holder;
mod inputs;
mod on_demand;
mod prober;

pub use holder::run_holder;
pub use inputs::ProbeInputs;
pub use on_demand::{ProbedEndpoint, VipProber};
pub use prober::run_prober;
