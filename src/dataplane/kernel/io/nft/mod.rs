//! The agent's nftables tables, and the netlink code to write them and read their sets.

pub mod accept;
pub mod batch;
mod fields;
mod firewall;
pub mod handover;
mod keys;
pub mod probe_bypass;
pub mod register;
pub mod reply;
pub mod mss;
mod socket;
pub mod source_nat;

pub use batch::Batch;
pub use firewall::Firewall;
pub use socket::{NftError, Socket};
