//! `wait-pool`: waits until a server enters or leaves rotation in the directors' kernels.

use super::{hosts::Host, ipvs, report, ticks};
use anyhow::Result;
use std::time::Duration;

/// Poll interval. Polls are cheap, because reading the table starts no process.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Waits for every director and prints how long each took. Returns the exit status.
pub fn wait(server: Host, directors: Vec<Host>, out: bool, within: Duration) -> Result<i32> {
    let begun = ticks::now();
    let mut left = directors;
    let mut failure = None;
    ticks::poll(within, POLL_INTERVAL, || {
        left.retain(|&director| match sends_to(director, server) {
            Ok(sends) if sends != out => {
                report::line(format!("{director} waited_ms={}", ticks::ms(ticks::now() - begun)));
                false
            }
            Ok(_) => true,
            Err(error) => {
                failure = Some(error);
                true
            }
        });
        left.is_empty() || failure.is_some()
    });
    match failure {
        Some(error) => Err(error),
        None => Ok(i32::from(!left.is_empty())),
    }
}

/// Returns true if any service of the director has the server with a weight above 0.
fn sends_to(director: Host, server: Host) -> Result<bool> {
    let table = ipvs::table(director)?;
    let mut servers = table.iter().flat_map(|service| &service.servers);
    Ok(servers.any(|(address, weight)| *address.ip() == server.address() && *weight > 0))
}
