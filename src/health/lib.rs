//! Probes real servers as one of several observers and publishes the results. The verdict is
//! decided from the results of all observers.

pub mod abstention;
mod assign;
mod combine;
mod deadlines;
mod dns_answer;
#[cfg(test)]
mod histories;
pub mod hysteresis;
mod in_path;
pub mod io;
pub mod lateness;
mod listener_watch;
pub mod listener_watch_task;
mod local_overrides;
pub mod local_overrides_task;
pub mod observer;
pub mod path_probe;
mod process_watch;
pub mod process_watch_task;
pub mod protocols;
mod reasons;
mod schedule;
pub mod script;
mod secrets;
mod sharing;
mod task;
mod track;
pub mod track_task;

pub use assign::{Alarm, Assignment, Assignments, HealthInputs, assignments, peer_alarms};
pub use io::{
    post::{Connection, Deadline, read_file},
    prober::NetworkProber,
    script_client::{RunnerChannelError, ScriptRunner},
};
pub use listener_watch::SelfReports;
pub use task::run;
pub use track::{TrackState, TrackStates, fitness_by_group, priority_delta_of};
