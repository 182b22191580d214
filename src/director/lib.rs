//! Decides which VIP groups this director should hold, and where groups move.
//!
//! - `policy` combines `readiness`, `fitness`, `track_order`, `path_grace`, `sync_progress`,
//!   `lost_networks` and `repeated_moves`.
//! - `groups`, `interfaces`, `omitted`, `head_start` and `new_addresses` derive the VIP groups for
//!   the guard.
//! - `primaries` records which server has the role that a check or track selects.
//! - `relocation` plans automatic moves.
//! - `withdrawal` has what a withdrawn node reports.
//! - `renames` keeps the tables of agent.toml attached to a renamed group.
//! - `resources` runs the systemd units that follow a group. All other modules are pure.

mod fitness;
mod groups;
mod head_start;
mod interfaces;
mod lost_networks;
mod new_addresses;
mod omitted;
mod path_grace;
mod policy;
mod primaries;
mod readiness;
mod relocation;
mod renames;
mod repeated_moves;
mod resources;
mod sync_progress;
#[cfg(test)]
mod tests;
mod track_order;
mod vrrp_lists;
mod withdrawal;

pub use groups::{apply_tracks, group_specs, hold_blockers, in_maintenance};
pub use head_start::with_head_starts;
pub use interfaces::{interface_problems, sync_interface, virtual_mac_parents};
pub use new_addresses::NewAddresses;
pub use omitted::allow_for_omitted;
pub use policy::{Policy, PolicyDecisions, PolicyInputs};
pub use primaries::{Primaries, RoleInputs};
pub use readiness::not_ready_reason;
pub use relocation::{
    Move, PendingMoves, degraded_master_moves, placements, remembers_move, wanted_moves,
};
pub use renames::{renamed_to, task::follow_renames};
pub use resources::{
    UnitStates,
    task::{Resources, ResourcesTask},
    without_subject,
};
pub use sync_progress::SyncProgress;
pub use track_order::GroupTracks;
pub use vrrp_lists::{ListMismatch, VrrpLists};
pub use withdrawal::{last_director_warning, traffic_remains, withdrawn};
