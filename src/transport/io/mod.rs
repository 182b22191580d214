//! Socket, stream and file I/O of the transport layer.

pub mod files;
pub mod frame;
pub mod handshake;
pub mod bulk_message;
pub mod udp;
