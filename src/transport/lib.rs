//! Transport security: node keys, the CA, certificates, join tokens, TLS and encrypted datagrams.

pub mod authority;
pub mod certificate;
pub mod datagram;
pub mod fingerprint;
pub mod io;
pub mod node_key;
pub mod tls;
pub mod token;

pub use io::{
    bulk_message, frame,
    handshake::{self, TlsStream},
    udp,
};
