//! Joins several readings of IPVS's list of connections, since each may leave some out. Pure.
//!
//! The kernel gives `/proc/net/ip_vs_conn` out a page at a time, and looks for the place where it was before each (`ip_vs_conn_array` in
//! `net/netfilter/ipvs/ip_vs_conn.c`):
//! - Before Linux 6.13 it counts connections from the beginning of its table: for each that has ended meanwhile before that place, it leaves out one behind it.
//! - Since then it counts within a bucket of the table, where the same happens.
//! - Since Linux 7.1 the table grows and shrinks. While connections move to a new table, those that have moved are left out; once all have, the list goes on
//!   in the new table, where others are behind that place.
//!
//! Which ones are left out is chance, so that another reading has them.

use super::{listing::Connection, sync_message::SyncedConnection};
use crate::model::Protocol;
use std::{collections::BTreeMap, mem, net::SocketAddr, time::Duration};

/// So often the list is read at most: where clients come all the time, each reading finds new connections.
const MOST_READINGS: u32 = 3;
/// So long after the beginning the last reading ends, if it takes no longer than those before. A hundred thousand connections are read twice also by kernels before
/// Linux 6.13, which take half a minute each time.
const WITHIN: Duration = Duration::from_secs(70);
/// An answer to another director holds so many, those of IPv6 too. Of others the kernel tells when they carry a packet.
const MOST_CONNECTIONS: usize = 400_000;
/// Handshakes are taken only while fewer entries than this were found, so that a SYN flood cannot
/// crowd out established connections.
const OPENING_BELOW: usize = 50_000;

/// The connections that were found so far.
#[derive(Debug, Default)]
pub struct Readings {
    found: BTreeMap<(Protocol, SocketAddr, SocketAddr), SyncedConnection>,
    /// So many readings have ended.
    ended: u32,
    /// The present one has found connections that none before it has.
    has_more: bool,
}

impl Readings {
    /// Takes a connection that is listed, if it is worth telling.
    pub fn take(&mut self, listed: &Connection) {
        if self.found.len() < MOST_CONNECTIONS
            && let Some(connection) = SyncedConnection::of_listed(listed)
            && (self.found.len() < OPENING_BELOW || !connection.is_opening())
        {
            self.has_more |= self.found.insert(connection.key(), connection).is_none();
        }
    }

    /// Ends a reading, so long after the first has begun. Returns whether another one is due: one that finds no more is the last.
    pub fn end_one(&mut self, elapsed: Duration) -> bool {
        self.ended += 1;
        mem::take(&mut self.has_more) && self.ended < MOST_READINGS && elapsed + elapsed / self.ended <= WITHIN
    }

    /// All that were found, each as it was listed last.
    pub fn into_connections(self) -> Vec<SyncedConnection> {
        self.found.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads such lists of connections, given by their clients' ports, each within so many seconds. Returns how many it read, and the ports that it found.
    fn read(lists: &[&[u16]], seconds: u64) -> (u64, Vec<u16>) {
        let mut readings = Readings::default();
        for (number, list) in (1..).zip(lists) {
            for port in *list {
                let line = format!("TCP 0A000009 {port:04X} 0A000064 0050 0A000015 0050 ESTABLISHED 900");
                readings.take(&line.parse().unwrap());
            }
            if !readings.end_one(Duration::from_secs(seconds * number)) {
                return (number, readings.into_connections().iter().map(|connection| connection.ends[0].port()).collect());
            }
        }
        panic!("it reads on after {} times", lists.len());
    }

    #[test]
    fn the_list_is_read_until_a_reading_finds_no_more() {
        assert_eq!(read(&[&[1, 2, 3], &[1, 2, 3], &[4]], 0), (2, vec![1, 2, 3]));
        assert_eq!(read(&[&[1, 3], &[1, 2], &[2, 3], &[4]], 0), (3, vec![1, 2, 3]), "each reading leaves one out");
        assert_eq!(read(&[&[], &[1]], 0), (1, vec![]));
    }

    #[test]
    fn clients_that_come_all_the_time_and_slow_kernels_end_it() {
        let lists: [&[u16]; 4] = [&[1], &[1, 2], &[2, 3], &[3, 4]];
        assert_eq!([0, 20, 30, 40].map(|seconds| read(&lists, seconds).0), [3, 3, 2, 1]);
    }

    #[test]
    fn a_connection_is_told_as_it_was_listed_last() {
        let mut readings = Readings::default();
        for (state, seconds) in [("ESTABLISHED", 900), ("FIN_WAIT", 120)] {
            let line = format!("TCP 0A000009 0FA0 0A000064 0050 0A000015 0050 {state} {seconds}");
            readings.take(&line.parse().unwrap());
            readings.end_one(Duration::ZERO);
        }
        let connections = readings.into_connections();
        assert_eq!(connections.iter().map(|connection| connection.expires_s).collect::<Vec<_>>(), [120]);
    }
}
