//! The one answer to "are clients being served?", from IPVS's connection table.
//!
//! `io` reads a sample of the table, `table` interprets and dates its entries, and `watch` gives the
//! answer. Its callers choose only which entries they ask about:
//!
//! | caller | entries | use |
//! |---|---|---|
//! | `vip_probe`, and anycast's `forwarding` | of the probed address and port | excuses a probe |
//! | `served` | of servers that fail a probe | excuses a check |
//! | `monitors::stalls` | of a service, or of one server | warns |

#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod io;
mod table;
mod watch;

pub use io::read_table;
pub use table::{ConnectionEntry, ConnectionSample, Members, TableHistory};
pub use watch::ClientWatch;
