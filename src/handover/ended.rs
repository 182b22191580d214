//! Remembers the connections that may end without this director seeing it. No I/O.
//!
//! Before a move, its table has entries from the copy and from earlier periods as active director.
//! Those whose connection has closed elsewhere would count as active for another 15 minutes, which
//! delays drains and misleads the least-connection schedulers.

use lvs_kernel::SyncedConnection;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The entries that were active here just before a move, by virtual address.
#[derive(Debug, Default)]
pub struct ActiveBefore(BTreeMap<IpAddr, Vec<SyncedConnection>>);

impl ActiveBefore {
    /// Replaces the entries of these addresses.
    pub fn record(
        &mut self,
        addresses: &BTreeSet<IpAddr>,
        entries: impl IntoIterator<Item = SyncedConnection>,
    ) {
        self.0.retain(|address, _| !addresses.contains(address));
        let is_wanted =
            |entry: &SyncedConnection| entry.is_active && addresses.contains(&entry.ends[1].ip());
        for entry in entries.into_iter().filter(is_wanted) {
            self.0.entry(entry.ends[1].ip()).or_default().push(entry);
        }
    }

    /// Removes and returns the entries of these addresses.
    pub fn take(&mut self, addresses: &BTreeSet<IpAddr>) -> Vec<SyncedConnection> {
        addresses.iter().filter_map(|address| self.0.remove(address)).flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(client_port: u16, vip: u8, state: &str) -> SyncedConnection {
        let line = format!(
            "TCP 0A000009 {client_port:04X} 0A0000{vip:02X} 0050 0A000015 0050 {state} 900"
        );
        SyncedConnection::from_listed(&line.parse().unwrap()).unwrap()
    }

    fn open(client_port: u16, vip: u8) -> SyncedConnection {
        entry(client_port, vip, "ESTABLISHED")
    }

    fn vips(last_bytes: &[u8]) -> BTreeSet<IpAddr> {
        last_bytes.iter().map(|last| IpAddr::from([10, 0, 0, *last])).collect()
    }

    #[test]
    fn each_move_takes_the_latest_entries_of_its_own_addresses() {
        let mut before = ActiveBefore::default();
        before.record(&vips(&[100, 101]), [open(1, 100), open(2, 101)]);
        before.record(&vips(&[100]), [open(3, 100), entry(4, 100, "FIN_WAIT"), open(5, 102)]);
        assert_eq!(before.take(&vips(&[100, 102])), [open(3, 100)]);
        assert_eq!(before.take(&vips(&[100, 101])), [open(2, 101)]);
    }
}
