//! Administrative overrides of real servers: drained, disabled or reweighted.

use super::{
    name::{BadName, NodeName, ServerName, ServiceName},
    server::Weight,
};
use crate::level::is_default;
use lvs_base::text::characters::is_unsafe;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

/// How a server is kept from receiving new connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Halt {
    /// Weight 0: existing connections continue.
    Drained,
    /// Removed from IPVS: existing connections end immediately.
    Disabled,
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Halt::Drained => "drained",
            Halt::Disabled => "disabled",
        })
    }
}

/// An override with the time at which it was set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Since<T> {
    pub value: T,
    /// Unix seconds, for display only.
    pub unix_s: u64,
}

/// Says who has taken a server or node out of service, and why.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Claim {
    /// A local user or a remote identity.
    pub author: String,
    /// The node that received the request.
    pub node: NodeName,
    pub reason: Option<String>,
}

impl Claim {
    pub const MAX_REASON_CHARS: usize = 100;
    /// The claims kept for one server or node.
    const MAX_KEPT: usize = 4;

    /// True if both belong to the same piece of work. Many people are root, so the reason tells
    /// them apart, or else the node.
    pub fn is_same_work(&self, other: &Self) -> bool {
        (&self.author, &self.reason) == (&other.author, &other.reason)
            && (self.reason.is_some() || self.node == other.node)
    }

    /// True if its texts are short, single lines.
    pub fn is_well_formed(&self) -> bool {
        let mut texts = self.reason.iter().chain([&self.author]);
        texts
            .all(|text| text.chars().count() <= Self::MAX_REASON_CHARS && !text.contains(is_unsafe))
    }

    pub(crate) fn add_to(&self, claims: &mut Vec<Self>) {
        if !claims.iter().any(|known| known.is_same_work(self)) {
            claims.truncate(Self::MAX_KEPT - 1);
            claims.push(self.clone());
        }
    }

    /// Renders ` by ann on lb1 (new disk)`, or nothing if there are no claims.
    pub fn suffix(claims: &[Self]) -> String {
        let each = claims.iter().map(|Self { author, node, reason }| match reason {
            Some(reason) => format!(" by {author} on {node} ({reason})"),
            None => format!(" by {author} on {node}"),
        });
        each.collect::<Vec<_>>().join(" and")
    }
}

/// The overrides of one real server in one service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Maintenance {
    pub halt: Option<Since<Halt>>,
    /// Replaces the configured weight while the server is in rotation.
    pub weight: Option<Since<Weight>>,
    /// Everyone who has asked for `halt`, earliest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claims: Vec<Claim>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceChange {
    Drain,
    Disable,
    /// Undoes `Drain` or `Disable`.
    Enable,
    /// Overrides the configured weight.
    Weight(Weight),
    /// Restores the configured weight.
    ResetWeight,
}

impl fmt::Display for MaintenanceChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drain => f.write_str("drain"),
            Self::Disable => f.write_str("disable"),
            Self::Enable => f.write_str("enable"),
            Self::Weight(Weight(weight)) => write!(f, "weight {weight}"),
            Self::ResetWeight => f.write_str("reset weight"),
        }
    }
}

impl Maintenance {
    /// Applies a change. Repeating an override keeps its original timestamp.
    pub fn change(&mut self, change: MaintenanceChange, unix_s: u64) {
        match change {
            MaintenanceChange::Drain => set_if_changed(&mut self.halt, Halt::Drained, unix_s),
            MaintenanceChange::Disable => set_if_changed(&mut self.halt, Halt::Disabled, unix_s),
            MaintenanceChange::Enable => (self.halt, self.claims) = (None, Vec::new()),
            MaintenanceChange::Weight(weight) => set_if_changed(&mut self.weight, weight, unix_s),
            MaintenanceChange::ResetWeight => self.weight = None,
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.halt.is_none() && self.weight.is_none()
    }
}

fn set_if_changed<T: PartialEq>(current: &mut Option<Since<T>>, value: T, unix_s: u64) {
    if current.as_ref().is_none_or(|current| current.value != value) {
        *current = Some(Since { value, unix_s });
    }
}

/// Selects real servers: `web1`, `10.0.0.21` or `10.0.0.21:80` in every service, `http/web1` in
/// one.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
#[schemars(into = "String")]
pub struct ServerSelector {
    /// `None` selects all services.
    pub service: Option<ServiceName>,
    server: ServerIdentity,
}

/// Text such as `10.0.0.21` is both a valid name and an address.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ServerIdentity {
    text: String,
    name: Option<ServerName>,
    address: Option<IpAddr>,
    port: Option<u16>,
}

impl ServerSelector {
    /// The server as typed, without the service.
    pub fn server(&self) -> &str {
        &self.server.text
    }

    /// The address, if one was given instead of a name.
    pub fn address(&self) -> Option<IpAddr> {
        self.server.address
    }

    /// The port that follows the address.
    pub fn port(&self) -> Option<u16> {
        self.server.port
    }

    /// True if it gives the address of `endpoint`, and no other port.
    pub fn is_at(&self, endpoint: SocketAddr) -> bool {
        self.address() == Some(endpoint.ip()) && self.allows_port(endpoint.port())
    }

    /// Like [`Self::matches`], but also compares the port.
    pub fn matches_at(&self, service: &ServiceName, name: &ServerName, at: SocketAddr) -> bool {
        self.matches(service, name, at.ip()) && self.allows_port(at.port())
    }

    fn allows_port(&self, port: u16) -> bool {
        self.port().is_none_or(|selected| selected == port)
    }

    /// Restricts the selector to one service.
    ///
    /// # Errors
    /// The selector already names a different service.
    pub fn in_service(self, service: ServiceName) -> Result<Self, String> {
        match &self.service {
            Some(named) if !named.matches(&service) => Err(format!(
                "{self} names service {named}, but --service is {service}: give only one of them"
            )),
            _ => Ok(Self { service: Some(service), ..self }),
        }
    }

    pub fn matches(&self, service: &ServiceName, name: &ServerName, address: IpAddr) -> bool {
        self.service.as_ref().is_none_or(|selected| selected.matches(service))
            && (self.server.name.as_ref().is_some_and(|selected| selected.matches(name))
                || self.server.address == Some(address))
    }
}

impl FromStr for ServerSelector {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let (service, server) = match text.split_once('/') {
            Some((service, server)) => {
                (Some(service.parse().map_err(|why: BadName| why.to_string())?), server)
            }
            None => (None, text),
        };
        let unbracketed = server.strip_circumfix('[', ']');
        let server =
            unbracketed.filter(|inner| inner.parse::<Ipv6Addr>().is_ok()).unwrap_or(server);
        let name = server.parse::<ServerName>();
        let endpoint = server.parse::<SocketAddr>().ok();
        let address = server.parse().ok().or(endpoint.map(|endpoint| endpoint.ip()));
        if let (Err(why), None) = (&name, address) {
            return Err(format!("{why}, or give an address such as 10.0.0.21 or 10.0.0.21:80"));
        }
        let text = server.to_owned();
        let port = endpoint.map(|endpoint| endpoint.port());
        Ok(Self { service, server: ServerIdentity { text, name: name.ok(), address, port } })
    }
}

impl TryFrom<String> for ServerSelector {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl Serialize for ServerSelector {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for ServerSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.service {
            Some(service) => write!(f, "{service}/{}", self.server.text),
            None => f.pad(&self.server.text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeat_keeps_timestamp_and_enable_keeps_weight() {
        let mut current = Maintenance::default();
        current.change(MaintenanceChange::Drain, 1);
        current.change(MaintenanceChange::Drain, 2);
        current.change(MaintenanceChange::Weight(Weight(5)), 3);
        assert_eq!(current.halt, Some(Since { value: Halt::Drained, unix_s: 1 }));
        current.change(MaintenanceChange::Disable, 4);
        assert_eq!(current.halt, Some(Since { value: Halt::Disabled, unix_s: 4 }));
        current.change(MaintenanceChange::Enable, 5);
        assert_eq!(
            current,
            Maintenance {
                halt: None,
                weight: Some(Since { value: Weight(5), unix_s: 3 }),
                claims: vec![]
            }
        );
        current.change(MaintenanceChange::ResetWeight, 6);
        assert!(current.is_empty());
    }

    #[test]
    fn selector_with_a_port_matches_only_that_port() {
        let http = "http".parse().unwrap();
        let r1 = "r1".parse().unwrap();
        for (text, at, expected) in [
            ("10.0.0.21:80", "10.0.0.21:80", true),
            ("10.0.0.21:80", "10.0.0.21:443", false),
            ("mail/10.0.0.21:80", "10.0.0.21:80", false),
            ("http/[fd00::21]:80", "[fd00::21]:80", true),
            ("[fd00::21]", "[fd00::21]:443", true),
        ] {
            let selector: ServerSelector = text.parse().unwrap();
            assert_eq!(selector.matches_at(&http, &r1, at.parse().unwrap()), expected, "{text}");
        }
        assert_eq!("[fd00::21]".parse::<ServerSelector>().unwrap().to_string(), "fd00::21");
        for invalid in ["10.0.0.21:", "10.0.0.21:65536", "r1:80", "[r1]", "[10.0.0.21]"] {
            assert!(invalid.parse::<ServerSelector>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn selector_matches_name_address_and_service() {
        let http: ServiceName = "http".parse().unwrap();
        let mail: ServiceName = "mail".parse().unwrap();
        let r1: ServerName = "r1".parse().unwrap();
        let address = IpAddr::from([10, 0, 0, 21]);
        let selected = |text: &str| {
            let selector: ServerSelector = text.parse().unwrap();
            assert_eq!(selector.to_string(), text);
            [&http, &mail].map(|service| selector.matches(service, &r1, address))
        };
        assert_eq!(
            [selected("r1"), selected("10.0.0.21"), selected("http/r1"), selected("r2")],
            [[true; 2], [true; 2], [true, false], [false; 2]]
        );
        assert!(
            "http/".parse::<ServerSelector>().is_err()
                && "fd00::21".parse::<ServerSelector>().is_ok()
        );
        let of_http: ServerSelector = "http/r1".parse().unwrap();
        assert!(of_http.clone().in_service(mail).unwrap_err().contains("give only one of them"));
        assert_eq!(of_http.clone().in_service(http), Ok(of_http));
    }
}
