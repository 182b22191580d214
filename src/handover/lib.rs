//! Moves VIP groups between running directors, and preserves their open connections.
//!
//! 1. A standby director never resets connections to other directors' VIPs.
//! 2. Before a planned move, the successor copies the holder's connections over TLS.
//! 3. After any move, the new holder copies what it lacks from the former one, and only then resets
//!    unknown connections again. A client whose entry came late retransmits once.
//! 4. After a failover, it waits a few seconds for the former holder to return.
//!
//! `plan` decides all that, and `task` carries it out. For its rules and jobs, the plan asks
//! `Transits` which groups are moving, and `Places` where each has been for how long. Of the jobs,
//! `Handovers` exchanges the tables, `Stranded` ends the connections that cannot move, and
//! `inherited_io` closes the entries of connections that have ended unseen.
//!
//! `Mover` requests and answers moves, and `Relocation` starts the automatic ones. Between moves,
//! `relay_task` carries the kernel's sync entries to the other directors, and `resync_task` copies
//! what `Gaps` says that sync has missed.

mod copy_io;
mod drained;
mod ended;
mod filter_io;
mod gaps;
mod groups;
mod inherited_io;
mod jobs_io;
mod listing_rules;
mod local_vips_io;
mod message;
mod mover_io;
mod places;
mod plan;
mod relay_io;
mod relay_task;
mod relayed;
mod relocation_task;
mod resync_task;
mod rivals;
mod stop_io;
mod stranded_io;
mod task;
mod transits;
mod turns_io;

pub use copy_io::Handovers;
pub use local_vips_io::{MoveVip, OwnVips, VipMoved, vrrp_delay};
pub use message::Handover;
pub use mover_io::Mover;
pub use relay_task::run as relay_sync;
pub use relocation_task::Relocation;
pub use resync_task::run as resync;
pub use stop_io::{after_stop, before_stop};
pub use task::run;
