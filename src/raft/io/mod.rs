//! openraft's storage and network implementations.

pub mod disk;
pub mod log_store;
pub mod raft_client;
#[cfg(test)]
pub mod scratch;
pub mod state_machine;
pub mod store_error;
pub mod writer;
