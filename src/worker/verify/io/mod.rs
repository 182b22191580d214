//! I/O for `verify`: path probes, firewall settings and the count of open connections.

mod probe;
mod causes;
mod open;

pub use probe::probe_paths;
pub use causes::causes;
pub use open::open_connections;
