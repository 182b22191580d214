//! Preserves open connections when a VIP group moves from a director that is still running.
//!
//! 1. A standby director never resets connections to other directors' VIPs.
//! 2. Before a planned move, the successor copies the holder's connections over TLS.
//! 3. After any move, the new holder copies what it lacks from the former one, and only then resets
//!    unknown connections again. A client whose entry came late retransmits once.
//! 4. After a failover, it waits a few seconds for the former holder to return.
//!
//! `Transits` tracks the moving groups, `Forwarded` derives the nftables rules, and `Handovers`
//! exchanges the tables. `Stranded` ends the connections that cannot move, when `Places` says so.

mod copy_task;
mod ended;
mod filter_task;
mod groups;
pub(crate) mod message;
mod places;
mod rivals;
mod stranded_task;
mod task;
mod transits;
mod turns_task;

pub use copy_task::Handovers;
pub use groups::table_addresses;
pub use task::{after_stop, before_stop, run};
