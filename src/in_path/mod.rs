//! Asks a real server for a VIP as its clients reach it: by the first packet of a connection, or by an echo request, on the way that IPVS would send it. By address
//! translation it is asked whether its answers come back.
//!
//! `packets` are questions and answers as bytes. `io` has the way of a question and hears answers, also on the director that holds the VIP, where the kernel itself
//! drops packets that come from it. `task` asks for all health checks of this node, and `known` is what it remembers of each server; `verify` asks by itself.

pub mod io;
mod known;
pub mod packets;
pub mod task;

pub use task::{Asker, Heard, Question};

use crate::{
    model::{ForwardMethod, Listener, Protocol, RealServer, Service, Tunnel},
    rules::ClusterState,
};
use packets::AskedFor;
use std::net::SocketAddr;

/// What a server is asked for. By direct routing and through a tunnel it is each VIP: a connection to the service's first port, or an echo where the service has none by TCP.
///
/// By address translation it is a connection to the server's own address and port, whose answer takes the way of those to clients; that to an echo request need not.
pub fn asked_for(state: &ClusterState, service: &Service, server: &RealServer) -> Vec<AskedFor> {
    let port = match &service.listener {
        Listener::Ports(Protocol::Tcp, _) => service.listener.first_port(),
        Listener::Ports(Protocol::Udp | Protocol::Sctp, _) | Listener::Mark(_) => None,
    };
    let connection = |address, port| AskedFor::Connection(SocketAddr::new(address, port));
    match server.forward {
        ForwardMethod::Dr | ForwardMethod::Tun(_) => {
            let vips = state.rules.addresses_of(service).into_iter().filter(|vip| server.is_reached_for(vip));
            vips.map(|vip| port.map_or(AskedFor::Echo(vip), |port| connection(vip, port))).collect()
        }
        ForwardMethod::Nat => port.map(|port| connection(server.address, server.port.unwrap_or(port))).into_iter().collect(),
        // Answers find back by themselves.
        ForwardMethod::SourceNat => Vec::new(),
    }
}

/// The way, as people are told.
pub const fn by(forward: ForwardMethod) -> &'static str {
    match forward {
        ForwardMethod::Dr => "by direct routing",
        ForwardMethod::Tun(Tunnel::Ipip) => "through its IPIP tunnel",
        ForwardMethod::Tun(Tunnel::Gre(_)) => "through its GRE tunnel",
        ForwardMethod::Tun(Tunnel::Gue { .. }) => "through its GUE tunnel",
        ForwardMethod::Nat | ForwardMethod::SourceNat => "from another network",
    }
}
