//! Tracks: scripts, files, interfaces and processes of this machine that lower its fitness or VRRP
//! priority when they fail.

mod caveat;
pub(crate) mod io;
pub(crate) mod reports;
pub(crate) mod rounds;
mod task;
pub(crate) mod tracker;

pub use caveat::TrackCaveat;
pub use task::{TrackContext, watch_tracks};
pub use tracker::{TrackState, TrackStates, TrackStatus, fitness_by_group, priority_delta_of};
