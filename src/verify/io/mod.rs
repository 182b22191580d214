//! Asks real servers whether they would answer for a VIP, and this machine's IPVS for its open connections.

mod ask;
mod causes;
mod open;

pub use ask::ask;
pub use causes::causes;
pub use open::open_connections;
