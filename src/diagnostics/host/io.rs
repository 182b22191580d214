//! Reads this machine's network settings from the kernel.

mod reverse_path;
pub(super) mod settings;
pub(super) mod vip_clients;

pub use reverse_path::{ReversePath, filter_drops, filtered_interfaces};
