//! Evidence that real clients are served, which outweighs a probe that a firewall keeps out.
//!
//! | step | pure | I/O |
//! |---|---|---|
//! | find the servers that serve clients but not their probes | `servers` | `task` |
//! | count those servers as up, and their NAT return path as working | `excuses` | `task` |

mod excuses;
mod servers;
mod task;

pub use task::{ServedInputs, run};
