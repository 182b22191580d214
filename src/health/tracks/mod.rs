//! Tracks: scripts, files, interfaces and processes of this machine that lower its fitness or VRRP
//! priority when they fail.

pub(crate) mod io;
mod task;
pub(crate) mod tracker;

pub use task::watch_tracks;
pub use tracker::{TrackState, TrackStates, fitness_by_group, priority_delta_of};
