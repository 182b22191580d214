//! Probe implementations. Each makes one attempt and returns one result within its timeout.

mod connection;
mod context;
mod deadline;
pub mod dns;
mod file;
pub(crate) mod file_watch;
mod files;
mod grpc;
pub mod http;
pub(crate) mod listeners;
mod packets;
pub mod ping;
pub(crate) mod post;
pub(super) mod probe;
pub(super) mod probe_queue;
pub(crate) mod prober;
pub(crate) mod processes;
mod protocol;
pub(crate) mod script_client;
pub mod script_runner;
mod tcp;
mod tls;
pub(crate) mod track;

pub use probe::probe;
