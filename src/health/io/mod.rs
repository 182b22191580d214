//! Probe implementations. Each makes one attempt and returns one result within its timeout.

mod deadline;
mod connection;
pub mod dns;
pub mod file_watch;
mod files;
mod grpc;
pub mod http;
pub mod listeners;
mod file;
pub mod packets;
pub mod ping;
pub mod post;
pub(super) mod probe;
pub(super) mod probe_queue;
pub mod prober;
pub mod processes;
mod protocol;
pub mod script_client;
pub mod script_runner;
pub mod tcp;
mod tls;
pub mod track;
mod context;

pub use probe::probe;
