//! Derives the inputs of each task from the outputs of the others, and sends only changes.
//!
//! ```text
//! Raft state ──┐   ┌─ peers_task ─────▶ gossip, guard, Raft
//! gossip view ─┼──▶├─ director_task ──▶ reconciler, guard ──┐
//! local tasks ─┘   └─ checks_task ────▶ health task ────────┴─▶ node_state_task ──▶ gossip
//! ```

mod assignment_cache;
pub mod bulk_message_task;
pub mod checks_task;
pub mod director_task;
mod guard_feed;
pub mod node_state_task;
pub mod observers_io;
pub mod peers_task;
pub mod primaries_io;
pub mod projections;
mod pulses;
pub mod refusals_task;
mod wait;
