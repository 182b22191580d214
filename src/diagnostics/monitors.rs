//! Watches this machine for faults that probes miss.
//!
//! Each file is one [`monitor::Monitor`]: a pure function from facts and readings to faults.
//! `task` lists them, and owns their timers, their CPU budget and the board. `io` makes the
//! readings.

mod data_dir;
mod drift;
mod enrol_list;
mod firewall;
mod ftp;
mod host_name;
mod interfaces;
mod io;
mod keepalived;
mod marks;
mod monitor;
mod peers;
mod ports;
mod routing;
mod stalls;
mod table_load;
mod task;
mod thresholds;
mod tracks;

pub use task::{MonitorInputs, run as run_monitors};
