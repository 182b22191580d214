//! Transport security: keys, certificates, TLS and encrypted datagrams.
//!
//! - [`node_key`] is a node's signing key, and [`token`] the join token. [`enrol_secret`] lets
//!   directors get a token by themselves.
//! - [`authority`] is the built-in CA, and [`certificate`] parses what it or an external CA issues.
//! - [`tls`] holds the credentials, [`handshake`] connects with them, and [`frame`] delimits the
//!   messages on a stream.
//! - [`datagram`] encrypts and authenticates gossip and lease datagrams, sent through [`udp`].
//!   Longer messages go through the queues in [`bulk_message`].
//! - [`files`] stores keys and certificates in the data directory.

pub mod authority;
pub mod certificate;
pub mod datagram;
pub mod enrol_secret;
pub mod fingerprint;
mod io;
pub mod node_key;
pub mod tls;
pub mod token;

pub use io::{
    bulk_message, files, frame,
    handshake::{self, TlsStream},
    udp,
};
