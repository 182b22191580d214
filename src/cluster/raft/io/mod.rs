//! openraft's storage and network implementations.

pub mod disk;
pub mod log_store;
pub(crate) mod raft_client;
pub mod state_machine;
pub(crate) mod store_error;
mod writer;
