//! Gossip (chitchat): each node publishes its own description, health check results and VIP
//! ownership.
//!
//! A node state is published as a whole but sent as individual keys, so only changes travel. Other
//! members relay it, so its node signs it. The view combines the states of all nodes. Gossip is not
//! authoritative: its failure detector gives only a hint.

mod invalid;
mod io;
pub mod keys;
pub mod local_state;
mod node_info;
mod oversized;
mod pace;
pub mod parts;
mod peer_key;
mod settings;
pub mod signature;
mod task;
mod tuning;
pub mod validation;
mod verified_states;
mod view;
pub mod wire;

pub use node_info::{BuildInfo, ReplicaInfo};
pub use settings::GossipSettings;
pub use task::{GossipError, GossipInputs, run};
pub use view::{ClusterView, KeyInventory, NodeInfo, NodeState, NodeView};
