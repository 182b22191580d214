//! The traffic that a virtual service matches: ports or a firewall mark.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// Transport protocol of a virtual service.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    /// `ipvsadm -t`
    Tcp,
    /// `ipvsadm -u`
    Udp,
    /// `ipvsadm --sctp-service`
    Sctp,
}

impl Protocol {
    pub const ALL: [Protocol; 3] = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        })
    }
}

impl FromStr for Protocol {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        Protocol::ALL.into_iter().find(|protocol| protocol.to_string() == text).ok_or_else(|| {
            let text: String = text.chars().take(80).collect();
            format!("`{text}` is not a protocol: use tcp, udp or sctp")
        })
    }
}

/// An inclusive port range.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct PortRange {
    pub first: u16,
    /// At least `first`.
    pub last: u16,
}

impl PortRange {
    pub fn count(self) -> usize {
        usize::from(self.last.saturating_sub(self.first)) + 1
    }

    pub const fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last {
            write!(f, "{}", self.first)
        } else {
            write!(f, "{}-{}", self.first, self.last)
        }
    }
}

/// The ports of a service. Each becomes a separate IPVS service, except for the wildcard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Ports(Vec<PortRange>);

impl Ports {
    /// The wildcard: IPVS port 0, which requires persistence.
    pub fn all() -> Self {
        Self(vec![PortRange { first: 0, last: 0 }])
    }

    pub fn one(port: u16) -> Self {
        Self(vec![PortRange { first: port, last: port }])
    }

    /// Sorts the ranges and merges those that overlap or touch.
    pub fn new(mut ranges: Vec<PortRange>) -> Self {
        ranges.sort_unstable();
        let mut joined: Vec<PortRange> = Vec::with_capacity(ranges.len());
        for range in ranges {
            match joined.last_mut() {
                Some(before) if u32::from(range.first) <= u32::from(before.last) + 1 => {
                    before.last = before.last.max(range.last)
                }
                _ => joined.push(range),
            }
        }
        Self(joined)
    }

    /// Sorted, disjoint and non-adjacent.
    pub fn ranges(&self) -> &[PortRange] {
        &self.0
    }

    /// All ports in order; only 0 for the wildcard.
    pub fn iter(&self) -> impl Iterator<Item = u16> + Clone + '_ {
        self.0.iter().flat_map(|range| range.first..=range.last)
    }

    /// Whether a range has this port. The wildcard names none.
    pub fn contains(&self, port: u16) -> bool {
        self.0.iter().any(|range| (range.first..=range.last).contains(&port))
    }

    /// The number of IPVS services per address.
    pub fn count(&self) -> usize {
        self.0.iter().map(|range| range.count()).sum()
    }

    pub fn is_all(&self) -> bool {
        *self == Self::all()
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_all() {
            return f.write_str("all");
        }
        let texts: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        f.write_str(&texts.join(","))
    }
}

/// The packets to its VIPs that a service matches.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Listener {
    Ports(Protocol, Ports),
    /// A non-zero firewall mark (`ipvsadm -f`).
    Mark(u32),
}

impl Listener {
    /// Whether the agent can let programs use it from a machine that has the VIP. SCTP carries
    /// addresses in its chunks, and a service on all ports would catch the responses.
    pub fn serves_local_clients(&self) -> bool {
        matches!(self, Listener::Ports(Protocol::Tcp | Protocol::Udp, _))
            && self.first_port().is_some()
    }

    /// The default port of servers and checks; `None` for the wildcard and for marks.
    pub fn first_port(&self) -> Option<u16> {
        match self {
            Listener::Ports(_, ports) => ports.iter().next().filter(|port| *port != 0),
            Listener::Mark(_) => None,
        }
    }

    /// The number of IPVS services per address, or per address family for a mark.
    pub fn count(&self) -> usize {
        match self {
            Listener::Ports(_, ports) => ports.count(),
            Listener::Mark(_) => 1,
        }
    }
}

/// Renders `tcp port 80`, `tcp ports 80,443`, `tcp all ports` or `mark 8`.
impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Listener::Ports(protocol, ports) if ports.is_all() => write!(f, "{protocol} all ports"),
            Listener::Ports(protocol, ports) if ports.count() == 1 => {
                write!(f, "{protocol} port {ports}")
            }
            Listener::Ports(protocol, ports) => write!(f, "{protocol} ports {ports}"),
            Listener::Mark(mark) => write!(f, "mark {mark}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_normalised() {
        let range = |first, last| PortRange { first, last };
        let ports = Ports::new(vec![
            range(443, 443),
            range(80, 80),
            range(8001, 8010),
            range(8000, 8000),
            range(8005, 8006),
        ]);
        assert_eq!(ports.ranges(), [range(80, 80), range(443, 443), range(8000, 8010)]);
        assert_eq!(
            (ports.to_string().as_str(), ports.count(), ports.iter().count()),
            ("80,443,8000-8010", 13, 13)
        );
        assert_eq!(Ports::new(vec![range(1, u16::MAX), range(u16::MAX, u16::MAX)]).count(), 65535);
        assert_eq!(Ports::new(vec![range(7, 7)]), Ports::one(7));
    }

    #[test]
    fn listener_display_and_first_port() {
        for (listener, expected, first) in [
            (Listener::Ports(Protocol::Tcp, Ports::one(80)), "tcp port 80", Some(80)),
            (Listener::Ports(Protocol::Sctp, Ports::all()), "sctp all ports", None),
            (Listener::Mark(8), "mark 8", None),
        ] {
            assert_eq!((listener.to_string().as_str(), listener.first_port()), (expected, first));
        }
    }
}
