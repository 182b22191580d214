//! Announces anycast and routed VIP groups through the director's routing daemon.
//! docs/internals/anycast.md explains the design.
//!
//! | step | pure | I/O |
//! |---|---|---|
//! | decide whether this director may announce a group | `mandate` | |
//! | choose its route, never withdrawing the last one | `announcer` | `task` |
//! | watch the daemon's sessions and routes | `sessions`, `daemon` | `sockets_task`, `daemon_task` |
//! | watch packets arrive, and probe the routes | `traffic`, `datagram` | `traffic_task` |
//! | compare both with the route | `evidence` | |
//! | probe the director's own forwarding | `forwarding` | `probe_task` |

mod announcer;
mod daemon;
mod daemon_task;
mod datagram;
mod evidence;
mod forwarding;
mod io;
mod mandate;
mod probe_task;
mod problem;
mod proc_sockets;
mod sessions;
mod sockets_task;
mod task;
mod traffic;
mod traffic_task;

pub use mandate::{MandateTracker, Mandates};
pub use probe_task::run as run_probes;
pub use task::{BgpControl, BgpInputs, BgpReport, DRAIN_WAIT, HANDOVER_TIME, run};
