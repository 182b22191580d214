//! Merges several passes over the IPVS connection list, since each may skip entries. No I/O.
//!
//! The kernel returns `/proc/net/ip_vs_conn` a page at a time, and seeks to its previous position
//! before each page (`ip_vs_conn_array` in `net/netfilter/ipvs/ip_vs_conn.c`). Before Linux 6.13 it
//! counts entries from the start of the table, so it skips one for each earlier entry that has
//! expired meanwhile. Later kernels count within a bucket, with the same effect.
//!
//! Since Linux 7.1 the table also resizes. During a resize the entries that have moved are skipped,
//! and afterwards the listing continues in the new table, which has a different order.
//!
//! The skipped entries are random, so another pass finds them.

use crate::{Completeness, Connection, ConnectionList, SyncedConnection};
use lvs_model::Protocol;
use std::{
    collections::{HashMap, hash_map::Entry},
    mem,
    net::SocketAddr,
    ops::ControlFlow,
    time::Duration,
};

/// The pass limit. With steady traffic every pass finds new connections.
const MAX_PASSES: u32 = 3;
/// The most open connections that fit one response to another director, even for IPv6.
pub const MAX_COPIED_CONNECTIONS: usize = 400_000;
/// Handshakes and closing connections each have room of their own, this many times smaller. So
/// neither a SYN flood nor short requests can crowd out open connections.
const OPEN_PER_TRANSIENT: usize = 8;

/// The connections found so far.
#[derive(Debug)]
pub struct ConnectionScan {
    found: Vec<SyncedConnection>,
    /// Indexes `found`. Unlike the nodes of a tree, one large allocation returns to the kernel.
    positions: HashMap<(Protocol, SocketAddr, SocketAddr), usize>,
    room_for_open: usize,
    room_for_opening: usize,
    room_for_closing: usize,
    /// Completed passes.
    passes: u32,
    /// The current pass has listed connections that earlier ones missed, or that do not fit.
    found_new: bool,
    completeness: Completeness,
}

impl ConnectionScan {
    /// A scan for at most `limit` open connections.
    pub fn new(limit: usize) -> Self {
        Self {
            found: Vec::new(),
            positions: HashMap::new(),
            room_for_open: limit,
            room_for_opening: limit / OPEN_PER_TRANSIENT,
            room_for_closing: limit / OPEN_PER_TRANSIENT,
            passes: 0,
            found_new: false,
            completeness: Completeness::Partial,
        }
    }

    /// Adds a listed connection if it is worth syncing. Breaks if an open one does not fit.
    pub fn add(&mut self, listed: &Connection) -> ControlFlow<()> {
        let Some(connection) = SyncedConnection::from_listed(listed) else {
            return ControlFlow::Continue(());
        };
        let room = if connection.is_open() {
            &mut self.room_for_open
        } else if connection.is_opening() {
            &mut self.room_for_opening
        } else {
            &mut self.room_for_closing
        };
        match self.positions.entry(connection.key()) {
            Entry::Occupied(position) => self.found[*position.get()] = connection,
            Entry::Vacant(place) if *room > 0 => {
                place.insert(self.found.len());
                self.found.push(connection);
                *room -= 1;
                self.found_new = true;
            }
            Entry::Vacant(_) if connection.is_open() => return ControlFlow::Break(()),
            Entry::Vacant(_) => self.found_new |= connection.is_opening(),
        }
        ControlFlow::Continue(())
    }

    /// Ends a pass that reached the end of the table, `elapsed` after the first began. Returns true
    /// if another is due, and is expected to end `within` that time. The scan is complete when a
    /// repeated pass finds nothing new.
    pub fn end_pass(&mut self, elapsed: Duration, within: Duration) -> bool {
        self.passes += 1;
        if !mem::take(&mut self.found_new) && self.passes > 1 {
            self.completeness = Completeness::Complete;
            return false;
        }
        self.passes < MAX_PASSES && elapsed + elapsed / self.passes <= within
    }

    /// All connections found, each in its last listed state.
    pub fn into_list(self) -> ConnectionList {
        ConnectionList { entries: self.found, completeness: self.completeness }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Completeness::{Complete, Partial};

    fn listed(ports: impl IntoIterator<Item = u16>, state: &str) -> Vec<Connection> {
        let line = |port| format!("TCP 0A000009 {port:04X} 0A000064 0050 0A000015 0050 {state} 9");
        ports.into_iter().map(|port| line(port).parse().unwrap()).collect()
    }

    fn open(ports: impl IntoIterator<Item = u16>) -> Vec<Connection> {
        listed(ports, "ESTABLISHED")
    }

    /// Scans for 8 connections within 70 s. Each pass takes `seconds`.
    fn scan(passes: &[Vec<Connection>], seconds: u64) -> ConnectionList {
        let mut scan = ConnectionScan::new(8);
        for (number, pass) in (1..).zip(passes) {
            if pass.iter().try_for_each(|entry| scan.add(entry)).is_break()
                || !scan.end_pass(Duration::from_secs(seconds * number), Duration::from_secs(70))
            {
                return scan.into_list();
            }
        }
        panic!("still reading after {} passes", passes.len());
    }

    fn count(passes: &[Vec<Connection>], seconds: u64) -> (usize, Completeness) {
        let list = scan(passes, seconds);
        (list.entries.len(), list.completeness)
    }

    #[test]
    fn reads_until_a_pass_finds_nothing_new() {
        assert_eq!(count(&[open(1..=3), open(1..=3)], 0), (3, Complete));
        assert_eq!(count(&[open([1, 3]), open([1, 2]), open([2, 3])], 0), (3, Complete));
        assert_eq!(count(&[open([]), open([1]), open([1])], 0), (1, Complete));
    }

    #[test]
    fn pass_limit_and_deadline_leave_it_partial() {
        let passes = [open([1]), open([1, 2]), open([2, 3])];
        let counts = [0, 20, 30, 40].map(|seconds| count(&passes, seconds));
        assert_eq!(counts, [3, 3, 2, 1].map(|found| (found, Partial)));
    }

    #[test]
    fn each_state_has_its_own_room() {
        let behind = |state| vec![[listed(100..200, state), open(1..=8)].concat(); 3];
        assert_eq!(count(&behind("FIN_WAIT"), 0), (9, Complete));
        assert_eq!(count(&behind("SYN_RECV"), 0), (9, Partial));
        assert_eq!(count(&behind("ESTABLISHED"), 0), (8, Partial));
    }

    #[test]
    fn last_listed_state_wins() {
        let list = scan(&[open(1..=8), listed(1..=8, "FIN_WAIT")], 0);
        assert_eq!(list.entries.iter().filter(|entry| entry.is_closing()).count(), 8);
    }
}
