//! I/O for `verify`: path probes, firewall settings and the count of open connections.

mod causes;
mod open;
mod probe;

pub use causes::causes;
pub use open::open_connections;
pub use probe::probe_paths;
