//! An IPVS connection sync daemon, and its text form as a setting value. No I/O.

use lvs_model::ConnectionSync;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    str::FromStr,
};

/// The setting's value while no daemon runs.
pub const STOPPED: &str = "stopped";
/// Appended to the value of a daemon whose interface or start-up settings have changed since it
/// started.
pub const OUTDATED: &str = " (outdated)";
/// The group of the private daemons; see [`SyncDaemon::private`].
pub(crate) const PRIVATE_GROUP: Ipv4Addr = Ipv4Addr::new(239, 255, 76, 86);
/// `IP_VS_SYNC_GROUP`. The private daemon has it if only the socket option could start it.
const DEFAULT_GROUP: IpAddr = IpAddr::V4(Ipv4Addr::new(224, 0, 0, 81));

/// The options of a sync daemon (`ipvsadm --start-daemon`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SyncDaemon {
    /// A master sends connections, and a backup receives them.
    pub is_master: bool,
    pub interface: String,
    /// The sync ID. Daemons ignore messages with another one.
    pub id: u32,
    /// Maximum datagram size.
    pub max_bytes: u16,
    /// Multicast group and port.
    pub group: SocketAddr,
    /// Multicast TTL.
    pub ttl: u8,
}

impl SyncDaemon {
    /// The daemon that the cluster configuration asks for on this interface.
    pub fn wanted(is_master: bool, sync: &ConnectionSync, interface: &str) -> Self {
        let ConnectionSync { id, group, port, ttl, max_bytes, .. } = *sync;
        let interface = interface.to_owned();
        let id = id.into();
        let group = SocketAddr::new(group, port);
        Self { is_master, interface, id, max_bytes, group, ttl }
    }

    /// A backup daemon on `lo`, which no other machine can reach. A sync daemon is the only way to
    /// insert connections, so a director without sync runs this one during a move.
    pub fn private(id: u8, port: u16) -> Self {
        let group = SocketAddr::from((PRIVATE_GROUP, port));
        Self {
            is_master: false,
            interface: "lo".to_owned(),
            id: id.into(),
            max_bytes: 1472,
            group,
            ttl: 1,
        }
    }

    /// Returns true for a daemon from [`SyncDaemon::private`], and for those of the relay.
    pub fn is_private(&self) -> bool {
        self.interface == "lo" && [PRIVATE_GROUP.into(), DEFAULT_GROUP].contains(&self.group.ip())
    }

    /// Parses the `Display` form.
    pub fn parse(is_master: bool, text: &str) -> Option<Self> {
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

/// Uses the field names of `ipvsadm -L --daemon`.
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
    fn text_form_round_trips() {
        for group in ["224.0.0.81", "ff02::81"] {
            let sync = ConnectionSync::in_group(group.parse().unwrap());
            let daemon = SyncDaemon::wanted(true, &sync, "eth0");
            assert_eq!(SyncDaemon::parse(true, &daemon.to_string()), Some(daemon));
        }
        let shown = SyncDaemon::wanted(false, &ConnectionSync::default(), "eth0").to_string();
        assert_eq!(shown, "mcast=eth0 syncid=1 maxlen=1472 group=224.0.0.81:8848 ttl=1");
        assert_eq!(SyncDaemon::parse(true, STOPPED), None);
    }
}
