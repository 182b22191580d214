//! Provides the facts about this machine that a node's tasks share.
//!
//! - [`HostWatch`] makes the one reading of its network, and [`traffic`] lists what must pass there.
//! - `clients` tells whether real clients are being served.
//! - [`ConditionBoard`] collects the problems that its tasks find.

mod board;
mod clients;
mod facts;
mod interface_problem;
mod io;
mod peer_interface;
mod task;
pub mod traffic;

pub use board::{ConditionBoard, LocalConditions};
#[cfg(any(test, feature = "testing"))]
pub use clients::fixture;
pub use clients::{
    ClientWatch, ConnectionEntry, ConnectionSample, Members, TableHistory, read_table,
};
pub use facts::{HostFacts, InterfaceObstacle, local_names, names_in};
pub use interface_problem::InterfaceProblem;
pub use io::{ReversePath, certain_blocks, filter_drops, filtered_interfaces};
pub use peer_interface::peer_on_other_interface;
pub use task::HostWatch;
