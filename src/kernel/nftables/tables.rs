//! The agent's tables, one in each file. Those of the fence are beside its driver.

pub mod accept;
pub mod handover;
pub mod local_clients;
pub mod mss;
pub mod one_way;
pub mod private_sync;
pub mod probe_bypass;
pub mod refusals;
pub mod reply;
pub mod source_nat;
#[cfg(test)]
mod tests;
