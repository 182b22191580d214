//! Global IPVS settings, for all directors or for a single one.

use super::{level::is_default, name::NodeName};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr},
};

/// Values by name: a `net.ipv4.vs.*` sysctl or one of [`TIMEOUTS`].
pub type IpvsValues = BTreeMap<String, String>;

/// Cluster file keys of the idle connection timeouts, in seconds (`ipvsadm --set`). These are not
/// sysctls.
pub const TIMEOUTS: [&str; 3] = ["tcp_timeout", "tcp_fin_timeout", "udp_timeout"];

/// The `[ipvs]` settings. Unlisted values are left alone, except those needed to reschedule
/// clients.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct IpvsSettings {
    /// Values for all directors.
    pub all: IpvsValues,
    /// Per-director overrides.
    pub nodes: BTreeMap<NodeName, IpvsValues>,
    /// `[ipvs.sync]`, which may be empty.
    pub sync: Option<ConnectionSync>,
    /// `sync = false`
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_sync: bool,
}

/// How directors learn of each other's connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncMode<'a> {
    Off,
    /// The agents carry the kernel's messages over their own connections.
    Relay,
    /// The kernels multicast them, as under keepalived.
    Multicast(&'a ConnectionSync),
}

/// Connection sync settings (`ipvsadm --start-daemon`), identical on all directors.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConnectionSync {
    /// The interface, by its name in the cluster file. Defaults to the one with the agent's
    /// address.
    pub interface: Option<String>,
    /// Directors ignore messages with a different ID (`--syncid`).
    pub id: u8,
    /// The multicast group.
    pub group: IpAddr,
    pub port: u16,
    pub ttl: u8,
    /// Maximum UDP payload in bytes (`--sync-maxlen`).
    pub max_bytes: u16,
    /// The table has keys, although all have their default values.
    #[serde(default, skip_serializing_if = "is_default")]
    pub names_defaults: bool,
}

impl ConnectionSync {
    /// The same settings, as a table with keys.
    #[must_use]
    pub fn with_keys(self) -> Self {
        Self { names_defaults: self.names_defaults || !self.has_keys(), ..self }
    }

    /// Only a table with keys asks for multicast.
    pub fn has_keys(&self) -> bool {
        *self != Self::default()
    }

    /// The kernel's own defaults for a multicast group.
    pub fn in_group(group: IpAddr) -> Self {
        // The Ethernet MTU minus the IP and UDP headers.
        let max_bytes = if group.is_ipv4() { 1472 } else { 1452 };
        Self { interface: None, id: 1, group, port: 8848, ttl: 1, max_bytes, names_defaults: false }
    }
}

impl Default for ConnectionSync {
    fn default() -> Self {
        Self::in_group(Ipv4Addr::new(224, 0, 0, 81).into())
    }
}

impl fmt::Display for ConnectionSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { interface, id, group, port, ttl, max_bytes, names_defaults: _ } = self;
        if !self.has_keys() {
            return f.write_str("the default");
        }
        let interface = interface.as_deref().unwrap_or("the agent's interface");
        write!(
            f,
            "id {id} on {interface}, group {group} port {port}, ttl {ttl}, maxlen {max_bytes}"
        )
    }
}

impl IpvsSettings {
    /// The settings of multicast sync, if the file asks for it.
    pub fn multicast(&self) -> Option<&ConnectionSync> {
        self.sync.as_ref().filter(|sync| sync.has_keys())
    }

    /// The highest value of this timeout on any director, if it is configured.
    pub fn longest_timeout_s(&self, name: &str) -> Option<u32> {
        let all = self.nodes.values().chain([&self.all]);
        all.filter_map(|values| values.get(name)?.parse().ok()).max()
    }

    /// The effective values on a director.
    pub fn for_node(&self, node: Option<&NodeName>) -> IpvsValues {
        let own = node.and_then(|node| self.nodes.get(node)).into_iter().flatten();
        self.all.iter().chain(own).map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_values_override_global_values() {
        let values = |list: &[(&str, &str)]| {
            list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let d1: NodeName = "d1".parse().unwrap();
        let settings = IpvsSettings {
            all: values(&[("conntrack", "0"), ("sloppy_tcp", "1")]),
            nodes: [(d1.clone(), values(&[("conntrack", "1")]))].into(),
            ..IpvsSettings::default()
        };
        assert_eq!(
            settings.for_node(Some(&d1)),
            values(&[("conntrack", "1"), ("sloppy_tcp", "1")])
        );
        assert_eq!(settings.for_node(None), settings.all);
    }
}
