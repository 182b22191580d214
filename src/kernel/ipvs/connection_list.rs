//! Entries of an IPVS connection table, and what may be concluded from them. No I/O.

use crate::{Completeness, SyncedConnection};
use std::collections::HashMap;

/// The entries that a read of the table has found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionList<T = SyncedConnection> {
    pub entries: Vec<T>,
    /// A copy for another director may be complete although it lacks closing connections.
    pub completeness: Completeness,
}

impl<T> ConnectionList<T> {
    /// A list from a source that does not say whether it has more.
    pub const fn partial(entries: Vec<T>) -> Self {
        Self { entries, completeness: Completeness::Partial }
    }
}

impl ConnectionList {
    /// The connections of `earlier` that have ended according to this list, marked as closed.
    pub fn ended(&self, earlier: Vec<SyncedConnection>) -> Vec<SyncedConnection> {
        if earlier.is_empty() {
            return earlier;
        }
        let listed: HashMap<_, _> = self.entries.iter().map(|entry| (entry.key(), entry)).collect();
        let has_ended = |connection: &SyncedConnection| match listed.get(&connection.key()) {
            Some(entry) => entry.is_closing(),
            None => self.completeness.is_complete(),
        };
        earlier.into_iter().filter(has_ended).map(SyncedConnection::closed).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(port: u16, state: &str) -> SyncedConnection {
        let line = format!("TCP 0A000009 {port:04X} 0A000064 0050 0A000015 0050 {state} 900");
        SyncedConnection::from_listed(&line.parse().unwrap()).unwrap()
    }

    #[test]
    fn only_a_complete_list_ends_what_it_lacks() {
        let ended = |completeness| {
            let entries = vec![entry(1, "ESTABLISHED"), entry(2, "FIN_WAIT"), entry(3, "SYN_RECV")];
            let earlier = (1..=4).map(|port| entry(port, "ESTABLISHED")).collect();
            ConnectionList { entries, completeness }.ended(earlier)
        };
        let closed = |port| SyncedConnection { expires_s: 120, ..entry(port, "FIN_WAIT") };
        assert_eq!(ended(Completeness::Complete), [closed(2), closed(4)]);
        assert_eq!(ended(Completeness::Partial), [closed(2)]);
    }
}
