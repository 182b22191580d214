//! Phrases about the status that several views share.

mod overrides;
mod times;
mod traffic;
mod vips;

pub use overrides::{halted, slow_start, weight, weight_override};
pub use times::{age, date, day, for_duration, timestamp};
pub use traffic::{bytes, count, traffic, traffic_caveat};
pub use vips::{bgp_routes, connection_summary, virtual_router};

/// Lists items, separated by commas.
pub fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
