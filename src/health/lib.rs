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
pub mod own_orders;
pub mod own_orders_task;
pub mod own_processes;
pub mod own_processes_task;
pub mod own_services;
pub mod own_services_task;
pub mod own_vote;
mod reasons;
pub mod recipes;
pub mod schedule;
pub mod script;
mod secrets;
mod several;
mod sharing;
pub mod task;
pub mod track;
pub mod track_task;

pub use assign::{Alarm, Assignment, Assignments, HealthInputs, assignments, peer_alarms};
pub use task::run;
