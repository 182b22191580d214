//! Socket I/O for RPC.

pub mod call_error;
pub mod directory;
pub mod limits;
pub mod bulk;
pub mod pool;
pub mod server;
pub mod stream;
pub mod inbound;
