//! Path probes: a single SYN or ping for the VIP, sent to a real server the way IPVS would forward
//! it. With NAT they test the server's return path instead.
//!
//! Replies are read from a packet socket, because the kernel of the director that holds the VIP
//! drops packets from that address. One task serves all health checks of a node; `verify` sends its
//! own probes.

mod demand;
mod destinations;
mod io;
pub(crate) mod packets;
mod task;

pub use io::{
    ingress::IngressProber,
    reply_socket::ReplySocket,
    route::{LocalLinks, ProbeRoute, RouteError, address_towards, source},
};
pub use packets::{ProbeDestination, SOURCE_PORT, Segment, ServerReply};
pub use task::{PathProbe, PathProber, PathReply, run};

use lvs_model::{
    ForwardMethod, Listener, Protocol, RealServer, Service, Tunnel, state::ClusterState,
};
use std::net::SocketAddr;

/// The destinations to probe on a server. With direct routing or a tunnel these are the VIPs: the
/// service's first TCP port, or a ping if it has none.
///
/// With NAT it is the server's own address and port. A TCP reply follows the same route as
/// responses to clients, which a ping reply may not.
pub fn probe_destinations(
    state: &ClusterState,
    service: &Service,
    server: &RealServer,
) -> Vec<ProbeDestination> {
    let port = match &service.listener {
        Listener::Ports(Protocol::Tcp, _) => service.listener.first_port(),
        Listener::Ports(Protocol::Udp | Protocol::Sctp, _) | Listener::Mark(_) => None,
    };
    let connection = |address, port| ProbeDestination::Connection(SocketAddr::new(address, port));
    match server.forward {
        ForwardMethod::Dr | ForwardMethod::Tun(_) => {
            let vips =
                state.rules.addresses_of(service).into_iter().filter(|vip| server.can_serve(vip));
            vips.map(|vip| port.map_or(ProbeDestination::Echo(vip), |port| connection(vip, port)))
                .collect()
        }
        ForwardMethod::Nat => port
            .map(|port| connection(server.address, server.port.unwrap_or(port)))
            .into_iter()
            .collect(),
        // Responses return to the director by themselves.
        ForwardMethod::SourceNat => Vec::new(),
    }
}

/// Describes the forwarding method for messages.
pub const fn describe_path(forward: ForwardMethod) -> &'static str {
    match forward {
        ForwardMethod::Dr => "by direct routing",
        ForwardMethod::Tun(Tunnel::Ipip) => "through its IPIP tunnel",
        ForwardMethod::Tun(Tunnel::Gre(_)) => "through its GRE tunnel",
        ForwardMethod::Tun(Tunnel::Gue { .. }) => "through its GUE tunnel",
        ForwardMethod::Nat | ForwardMethod::SourceNat => "from another network",
    }
}
