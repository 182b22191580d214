//! The agent's nftables tables, and the netlink code to write them and read their sets.

pub(crate) mod accept;
pub(crate) mod batch;
pub(crate) mod conntrack;
pub(crate) mod fields;
mod firewall;
pub(crate) mod handover;
pub(crate) mod keys;
pub(crate) mod mss;
pub(crate) mod one_way;
pub mod probe_bypass;
pub(crate) mod register;
pub(crate) mod reply;
mod socket;
pub(crate) mod source_nat;
pub(crate) mod tables;
mod transactions;

pub use batch::Batch;
pub(crate) use firewall::FirewallWatch;
pub use firewall::{Block, BlockReason, ConntrackState, Device, Firewall, Packet, Ruleset};
pub use socket::{NftError, Socket};
pub(crate) use transactions::Transactions;
