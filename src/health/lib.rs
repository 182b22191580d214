//! Probes real servers as one of several observers and publishes the results. The verdict is
//! decided from the results of all observers.

pub mod path_probe;
pub mod assign;
mod deadlines;
mod dns_answer;
#[cfg(test)]
mod histories;
pub mod hysteresis;
pub mod in_path;
pub mod io;
pub mod lateness;
pub mod observer;
pub mod local_overrides;
pub mod local_overrides_task;
pub mod process_watch;
pub mod process_watch_task;
pub mod listener_watch;
pub mod listener_watch_task;
pub mod abstention;
mod reasons;
pub mod protocols;
pub mod schedule;
pub mod script;
mod secrets;
mod combine;
mod sharing;
pub mod task;
pub mod track;
pub mod track_task;

pub use assign::{Alarm, Assignment, Assignments, HealthInputs, assignments, peer_alarms};
pub use task::run;
