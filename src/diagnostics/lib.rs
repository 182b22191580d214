//! Looks for the faults that health checks miss, and reports them.
//!
//! - `verify` examines this node and its services on request.
//! - `monitors` watches this machine.
//! - `discarded_task` reports the changes that a recovery has discarded.

mod discarded_task;
mod monitors;
mod verify;

pub use discarded_task::run as watch_discarded;
pub use monitors::{MonitorInputs, run_monitors};
pub use verify::{
    Causes, ServerResults, ServiceResults, VerifyInput, active_directors, add_causes,
    evaluate_probes, examine, examine_tables, io::causes as read_causes, probe_results,
    probe_servers, service_states, with_services,
};
