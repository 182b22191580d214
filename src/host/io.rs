//! Reads this machine's network settings from the kernel.

mod firewall;
mod reverse_path;
pub(super) mod settings;

pub use firewall::certain_blocks;
pub use reverse_path::{ReversePath, filter_drops, filtered_interfaces};
