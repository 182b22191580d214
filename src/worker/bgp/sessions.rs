//! Infers the state of the routing daemon's sessions from the kernel's TCP sockets. That works for
//! any daemon, and needs no access to its control socket.

use super::problem::BgpProblem;
use lvs_model::{VipGroup, bgp::Neighbor};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

const BGP_PORT: u16 = 179;
/// `TCP_ESTABLISHED` and `TCP_LISTEN`, as /proc/net/tcp shows them.
const ESTABLISHED: &str = "01";
const LISTENING: &str = "0A";

/// The TCP sockets on the BGP port.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sockets {
    is_listening: bool,
    /// The local and the remote end.
    connections: BTreeSet<(SocketAddr, SocketAddr)>,
}

impl Sockets {
    /// Adds one line of /proc/net/tcp or /proc/net/tcp6.
    pub fn add_line(&mut self, line: &str) {
        let mut fields = line.split_whitespace().skip(1);
        let (local, remote) = (fields.next().and_then(endpoint), fields.next().and_then(endpoint));
        let (Some(local), Some(remote)) = (local, remote) else { return };
        match fields.next() {
            Some(LISTENING) => self.is_listening |= local.port() == BGP_PORT,
            Some(ESTABLISHED) if [local.port(), remote.port()].contains(&BGP_PORT) => {
                self.connections.insert((local, remote));
            }
            Some(_) | None => {}
        }
    }
}

/// Parses `ADDRESS:PORT` in hexadecimal, with the address in words of the host's byte order.
fn endpoint(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for start in (0..address.len()).step_by(8) {
        octets.extend(u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(octets.as_slice()) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets.as_slice()).ok()?),
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

/// The daemon's sessions. A daemon closes a connection at once if the OPEN message is refused, so a
/// connection that two polls have seen is a session.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    /// From agent.toml. If there are none, any session counts.
    neighbors: Vec<IpAddr>,
    last: Option<Sockets>,
    established: BTreeSet<IpAddr>,
}

impl Sessions {
    pub fn new(neighbors: &[Neighbor]) -> Self {
        let neighbors = neighbors.iter().map(|neighbor| neighbor.address).collect();
        Self { neighbors, ..Self::default() }
    }

    /// Records a poll. The first is trusted, so that a restart of the worker changes nothing.
    pub fn record(&mut self, sockets: Sockets) {
        let before = self.last.as_ref().unwrap_or(&sockets);
        let lasting = sockets.connections.intersection(&before.connections);
        self.established = lasting.map(|(_, remote)| remote.ip()).collect();
        self.last = Some(sockets);
    }

    /// Returns true if each address family of the group has a session. A family without a neighbour
    /// of its own may use any.
    pub fn can_announce(&self, group: &VipGroup) -> bool {
        let is_up = |neighbor: &IpAddr| self.established.contains(neighbor);
        let has_any = self.neighbors.iter().any(is_up)
            || self.neighbors.is_empty() && !self.established.is_empty();
        has_any
            && group.addresses.iter().all(|vip| {
                let mut of_family = self.neighbors_for(vip).peekable();
                of_family.peek().is_none() || of_family.any(is_up)
            })
    }

    fn neighbors_for(&self, vip: &IpAddr) -> impl Iterator<Item = &IpAddr> {
        let is_ipv4 = vip.is_ipv4();
        self.neighbors.iter().filter(move |neighbor| neighbor.is_ipv4() == is_ipv4)
    }

    /// The problem with the daemon or its sessions, if any.
    pub fn problem(&self) -> Option<BgpProblem> {
        let sockets = self.last.as_ref()?;
        let down = self.neighbors.iter().filter(|neighbor| !self.established.contains(*neighbor));
        let down: Vec<IpAddr> = down.copied().collect();
        if !sockets.is_listening && sockets.connections.is_empty() {
            Some(BgpProblem::DaemonDown)
        } else if !down.is_empty() {
            Some(BgpProblem::SessionsDown(down))
        } else {
            self.established.is_empty().then_some(BgpProblem::NoSession)
        }
    }

    /// Reports addresses that the output of `bgp-config` would not announce.
    pub fn missing_family<'a>(
        &self,
        mut vips: impl Iterator<Item = &'a IpAddr>,
    ) -> Option<BgpProblem> {
        let vip = vips.find(|vip| self.neighbors_for(vip).next().is_none())?;
        let family = if vip.is_ipv4() { "IPv4" } else { "IPv6" };
        (!self.neighbors.is_empty()).then_some(BgpProblem::NoNeighbor(family))
    }
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;
    use lvs_model::state::fixture::vip;

    const LISTENER: &str = "   0: 00000000:00B3 00000000:0000 0A 00000000:00000000";
    const IPV4: &str = "   1: 0C00000A:EDE8 0100000A:00B3 01 00000000:00000000";
    const IPV6: &str = "   1: B80D0120000000000000000012000000:00B3 \
         B80D0120000000000000000001000000:E89E 01 00000000:00000000";
    const OTHER: &str = "   2: 0C00000A:EDE8 0100000A:0050 01 00000000:00000000";

    fn poll(sessions: &mut Sessions, lines: &[&str]) -> Option<BgpProblem> {
        let mut sockets = Sockets::default();
        lines.iter().for_each(|line| sockets.add_line(line));
        sessions.record(sockets);
        sessions.problem()
    }

    #[test]
    fn new_connection_counts_at_the_second_poll() {
        let sessions = &mut Sessions::default();
        assert_eq!(poll(sessions, &["sl local_address", OTHER]), Some(BgpProblem::DaemonDown));
        assert_eq!(poll(sessions, &[LISTENER, IPV4]), Some(BgpProblem::NoSession));
        assert_eq!(poll(sessions, &[LISTENER, IPV4]), None);
        assert_eq!(poll(sessions, &[LISTENER]), Some(BgpProblem::NoSession));
        assert_eq!(poll(&mut Sessions::default(), &[LISTENER, IPV4]), None, "the first poll");
    }

    #[test]
    fn each_family_needs_a_session() {
        let routers: [IpAddr; 2] = ["10.0.0.1", "2001:db8::1"].map(|text| text.parse().unwrap());
        let neighbors = routers.map(|address| Neighbor { address, remote_as: 1 });
        let (ipv4, mut both) = (vip("web", 1), vip("web", 1));
        both.addresses.insert("2001:db8:100::1".parse().unwrap());
        let sessions = &mut Sessions::new(&neighbors);
        assert_eq!(poll(sessions, &[IPV4, IPV6]), None);
        assert!(sessions.can_announce(&both));
        assert_eq!(poll(sessions, &[IPV4]), Some(BgpProblem::SessionsDown(vec![routers[1]])));
        assert!(sessions.can_announce(&ipv4) && !sessions.can_announce(&both));
        assert_eq!(
            Sessions::new(&neighbors[..1]).missing_family(both.addresses.iter()),
            Some(BgpProblem::NoNeighbor("IPv6"))
        );
    }
}
