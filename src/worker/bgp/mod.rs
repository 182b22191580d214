//! Announces anycast and routed VIP groups through the director's routing daemon.
//! docs/internals/anycast.md explains the design.
//!
//! | step | pure | I/O |
//! |---|---|---|
//! | decide whether this director may announce a group | `duty` | |
//! | choose its route, never withdrawing the last one | `announcer` | `task` |
//! | watch the daemon's sessions | `sessions` | `task` |
//! | probe the director's own forwarding | `forwarding` | `probe_task` |

mod announcer;
mod duty;
mod forwarding;
mod probe_task;
mod problem;
mod sessions;
mod task;

pub use duty::{Duties, DutyTracker};
pub use probe_task::run as run_probes;
pub use task::{BgpControl, BgpInputs, BgpReport, DRAIN_WAIT, HANDOVER_TIME, run};

use lvs_cluster::gossip::NodeView;
use lvs_model::{VipName, bgp::Route};

/// Returns true if routers have an ordinary route for the group from this node.
pub fn announces(node: &NodeView, vip: &VipName) -> bool {
    node.announcements.get(vip).is_some_and(|own| own.offers(Route::Announced))
}
