//! The one reading of this machine's network, which all other tasks share.

mod facts;
mod interface_problem;
mod io;
mod peer_interface;
mod task;
pub mod traffic;

pub use facts::{HostFacts, InterfaceObstacle, local_names, names_in};
pub use interface_problem::InterfaceProblem;
pub use io::{ReversePath, certain_blocks, filter_drops, filtered_interfaces};
pub use peer_interface::peer_on_other_interface;
pub use task::HostWatch;
