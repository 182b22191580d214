//! Finds out whether the connections that a drain waits for still exist.
//!
//! A director that loses power takes its last sync messages with it. Its successor then counts some
//! closed connections as open for 15 minutes. So when a server is drained, the holder prompts the
//! clients of the entries that it has from another director. One without the connection replies
//! with a reset, which closes the entry.

use super::{
    drained::DrainedServers,
    stranded_io::{REPLY_TIME, SETTLE_DELAY, prompt_paced},
};
use lvs_base::tasks::blocking;
use lvs_kernel::{
    Connection,
    io::{Ends, PromptKind, inherited_connections},
};
use lvs_model::{Listener, Protocol, state::ClusterState};
use std::{collections::BTreeSet, net::IpAddr};
use tokio::time::sleep;

/// A client in TIME-WAIT first acknowledges, and the server's reset ends that state. The third
/// round allows for a lost packet.
const ROUNDS: usize = 3;

/// The VIP, port and server of the connections in question. Port 0 stands for any.
fn paths(state: &ClusterState, drained: &DrainedServers) -> BTreeSet<(IpAddr, u16, IpAddr)> {
    let mut paths = BTreeSet::new();
    for (name, server) in drained {
        let Some(service) = state.rules.services.get(name) else { continue };
        let ports = match &service.listener {
            Listener::Ports(Protocol::Tcp, ports) => ports.iter().collect(),
            Listener::Ports(..) => Vec::new(),
            Listener::Mark(_) => vec![0],
        };
        for vip in state.rules.addresses_of(service) {
            paths.extend(ports.iter().map(|port| (vip, *port, *server)));
        }
    }
    paths
}

pub(super) fn verify_inherited(
    state: &ClusterState,
    drained: &DrainedServers,
) -> impl Future<Output = ()> + use<> {
    let paths = paths(state, drained);
    let is_awaited = move |connection: &Connection| {
        let [_, vip, server] = connection.ends;
        connection.protocol == "TCP"
            && connection.state == "ESTABLISHED"
            && [vip.port(), 0].iter().any(|port| paths.contains(&(vip.ip(), *port, server.ip())))
    };
    async move {
        sleep(SETTLE_DELAY).await;
        let mut connections = Vec::new();
        for entry in blocking(move || inherited_connections(is_awaited)).await {
            let [client, vip, _] = entry.ends;
            connections.push(Ends { local: vip, peer: client });
        }
        for _ in 0..ROUNDS {
            prompt_paced(&connections, PromptKind::SynAck).await;
            sleep(REPLY_TIME).await;
        }
    }
}
