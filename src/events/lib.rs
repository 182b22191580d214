//! The cluster's event history and notifications.
//!
//! Every node records events on its own disk: changes made by Raft log entries, and what it
//! observes locally. Any node can merge the records of all members. For each `[[notify]]` receiver,
//! one node delivers the events. Separately, each director reports its own VIP state changes to
//! scripts and FIFOs, as keepalived does. See docs/internals/events.md.

mod alarms;
pub mod delivery;
mod io;
mod merge;
mod moves;
mod moves_task;
mod news;
mod notifier;
mod record;

pub use alarms::Alarms;
pub use io::record_file::{EventLog, delete_event_log};
pub use merge::{EventHistory, MissingNode};
pub use moves_task::{MoveNotifier, MoveSources, NotifyErrors, run as tell_moves};
pub use news::SeenEvents;
pub use notifier::{Notifier, ProgressByReceiver};

use serde::{Deserialize, Serialize};

/// Selects events from a node's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventQuery {
    pub since_unix_ms: u64,
    /// Return at most this many, keeping the latest.
    pub most: u32,
}
