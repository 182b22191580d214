//! The agent's nftables tables, and the reading of the host's firewall and of conntrack.
//!
//! - `table` and `expr` define a table as a value, and `tables` has the agent's own.
//! - `compile` and `encode` turn a value into a `batch`, with the numbers of `uapi`.
//! - `state` is what the reconciler sees, and `compare` tells whether a table is intact.

pub(crate) mod batch;
mod compare;
pub(crate) mod compile;
pub(crate) mod conntrack;
pub(crate) mod encode;
pub(crate) mod expr;
mod firewall;
pub(crate) mod io;
pub mod state;
pub mod table;
pub mod tables;
pub(crate) mod uapi;

pub use batch::Batch;
pub use firewall::{Block, BlockReason, ConntrackState, Device, Firewall, Packet, Ruleset};
pub(crate) use io::firewall_watch::FirewallWatch;
pub(crate) use io::own_tables::OwnTables;
pub use io::socket::{NftError, NftSocket};
pub(crate) use io::transactions::Transactions;
