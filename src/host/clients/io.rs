//! Reads IPVS's connection table.

use super::table::ConnectionSample;
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::{blocking, cpu_time_of},
};
use lvs_kernel::io::sample_connections;
use std::time::Duration;

/// The sample size, in entries from the start of the table. Kernels before Linux 6.13 take
/// quadratic time to list them.
const SAMPLE: usize = 4096;

/// Returns the start of the table, and the CPU time that reading it took.
pub async fn read_table() -> (ConnectionSample, Duration) {
    let at = BootClock.now();
    let (listed, cost) = blocking(|| cpu_time_of(|| sample_connections(SAMPLE))).await;
    let is_partial = !listed.completeness.is_complete();
    (ConnectionSample { is_partial, ..ConnectionSample::new(listed.entries, at) }, cost)
}
