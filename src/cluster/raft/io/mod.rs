//! openraft's storage and network implementations.

pub mod disk;
pub mod log_store;
pub mod raft_client;
pub mod state_machine;
pub mod store_error;
pub mod writer;
