//! Socket I/O for RPC.

pub(crate) mod call_error;
pub(crate) mod directory;
mod limits;
pub(crate) mod bulk;
pub(crate) mod pool;
pub(crate) mod server;
pub mod stream;
pub(crate) mod inbound;
