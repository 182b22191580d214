//! Phrases about the status that several views share.

mod names;
mod overrides;
mod servers;
mod starting;
mod times;
mod traffic;
mod vips;

pub use crate::removal::{at_rollback, connections, removal};
pub use crate::status::weight;
pub use names::by_name;
pub use overrides::{halted, slow_start, weight_override};
pub use servers::down_reason;
pub use starting::starting;
pub use times::{age, date, day, for_duration, timestamp};
pub use traffic::{bytes, count, traffic, traffic_caveat};
pub use vips::{bgp_routes, connection_summary, virtual_router};

use crate::status::NodeStatus;

/// The reason why a node votes or does not, for a view that already says which.
pub fn voter_reason(node: &NodeStatus) -> &str {
    node.voter_why.split_once(": ").map_or(&node.voter_why, |(_, reason)| reason)
}

/// Lists items, separated by commas.
pub fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
