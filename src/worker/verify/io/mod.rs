//! I/O for `verify`: path probes, firewall settings and the count of open connections.

mod ask;
mod causes;
mod open;

pub use ask::ask;
pub use causes::causes;
pub use open::open_connections;
