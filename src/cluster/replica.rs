//! Checks this node's replica of the cluster state, and replaces one that has diverged.

mod divergence;
mod task;

pub use task::{Replica, ReplicaWatch};
