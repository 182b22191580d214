//! Checks this node's replica of the cluster state, and relays bulk gossip.

pub mod bulk_message_task;
pub mod discarded_task;
mod divergence;
pub mod replica_task;
