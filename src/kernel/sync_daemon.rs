//! A daemon of IPVS by which directors tell each other of connections, and its text as the value of a setting. Pure.

use crate::model::ConnectionSync;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    str::FromStr,
};

/// The value of its setting while none runs.
pub const STOPPED: &str = "stopped";
/// Ends the value of a daemon whose interface or start-up settings have changed since its start.
pub const OUTDATED: &str = " (outdated)";
/// The group of the private daemon; see [`SyncDaemon::private`].
const PRIVATE_GROUP: IpAddr = IpAddr::V4(Ipv4Addr::new(239, 255, 76, 86));

/// A daemon that tells connections to other directors, or hears of them (`ipvsadm --start-daemon`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SyncDaemon {
    /// It tells; otherwise it hears.
    pub is_master: bool,
    /// The interface that it uses.
    pub interface: String,
    /// Only daemons with the same number understand each other.
    pub id: u32,
    /// Longest datagram, in bytes.
    pub max_bytes: u16,
    /// Multicast group and port.
    pub group: SocketAddr,
    /// Hops that a datagram may take.
    pub ttl: u8,
}

impl SyncDaemon {
    /// What the rules want, on this interface.
    pub fn wanted(is_master: bool, sync: &ConnectionSync, interface: &str) -> Self {
        let ConnectionSync { interface: _, id, group, port, ttl, max_bytes } = *sync;
        let (interface, id, group) = (interface.to_owned(), id.into(), SocketAddr::new(group, port));
        Self { is_master, interface, id, max_bytes, group, ttl }
    }

    /// A backup daemon on `lo`, which no other machine can reach. A sync daemon is the only way to
    /// insert connections, so a director without `[ipvs.sync]` runs this one during a move.
    pub fn private(id: u8, port: u16) -> Self {
        let group = SocketAddr::new(PRIVATE_GROUP, port);
        Self { is_master: false, interface: "lo".to_owned(), id: id.into(), max_bytes: 1472, group, ttl: 1 }
    }

    /// Whether it came from [`SyncDaemon::private`].
    pub fn is_private(&self) -> bool {
        self.interface == "lo" && self.group.ip() == PRIVATE_GROUP
    }

    /// Reads what [`SyncDaemon`] shows; `None`: it is no such text.
    pub fn of_text(is_master: bool, text: &str) -> Option<Self> {
        fn next<T: FromStr>(words: &mut std::str::Split<'_, char>, name: &str) -> Option<T> {
            words.next()?.strip_prefix(name)?.strip_prefix('=')?.parse().ok()
        }
        let words = &mut text.split(' ');
        Some(Self {
            is_master,
            interface: next(words, "mcast")?,
            id: next(words, "syncid")?,
            max_bytes: next(words, "maxlen")?,
            group: next(words, "group")?,
            ttl: next(words, "ttl")?,
        })
    }
}

/// In the words of `ipvsadm -L --daemon`.
impl fmt::Display for SyncDaemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_master: _, interface, id, max_bytes, group, ttl } = self;
        write!(f, "mcast={interface} syncid={id} maxlen={max_bytes} group={group} ttl={ttl}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_is_read_as_it_is_shown() {
        for group in ["224.0.0.81", "ff02::81"] {
            let sync = ConnectionSync::in_group(group.parse().unwrap());
            let daemon = SyncDaemon::wanted(true, &sync, "eth0");
            assert_eq!(SyncDaemon::of_text(true, &daemon.to_string()), Some(daemon));
        }
        let shown = SyncDaemon::wanted(false, &ConnectionSync::default(), "eth0").to_string();
        assert_eq!(shown, "mcast=eth0 syncid=1 maxlen=1472 group=224.0.0.81:8848 ttl=1");
        assert_eq!(SyncDaemon::of_text(true, STOPPED), None);
    }
}
