//! Probe implementations. Each makes one attempt and returns one result within its timeout.

mod ca_bundle;
pub(crate) mod check_files;
mod connection;
mod context;
mod deadline;
pub(crate) mod denials;
pub mod dns;
mod file;
mod grpc;
pub(crate) mod http;
mod late_greeting;
pub mod ping;
pub(crate) mod post;
pub(crate) mod probe;
mod protocol;
pub mod reach;
mod script;
mod secret_files;
mod tcp;
pub(crate) mod tls;
