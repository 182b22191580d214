//! Probes real servers as one of several observers and publishes the results. The verdict is
//! decided from the results of all observers.

pub mod path_probe;
mod assign;
mod deadlines;
mod dns_answer;
#[cfg(test)]
mod histories;
pub mod hysteresis;
mod in_path;
pub mod io;
pub mod lateness;
pub mod observer;
mod local_overrides;
pub mod local_overrides_task;
mod process_watch;
pub mod process_watch_task;
mod listener_watch;
pub mod listener_watch_task;
pub mod abstention;
mod reasons;
pub mod protocols;
mod schedule;
pub mod script;
mod secrets;
mod combine;
mod sharing;
mod task;
mod track;
pub mod track_task;

pub use assign::{Alarm, Assignment, Assignments, HealthInputs, assignments, peer_alarms};
pub use task::run;
pub use io::{post::{Connection, Deadline, read_file}, prober::NetworkProber, script_client::{RunnerChannelError, ScriptRunner}};
pub use listener_watch::SelfReports;
pub use track::{TrackState, TrackStates, fitness_by_group, priority_delta_of};
