//! Turns state changes that this node sees into entries of its event log.

mod observer;
mod task;

pub use task::{EventSources, run};
