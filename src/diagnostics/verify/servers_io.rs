//! Runs a director's tests of single servers, for `apply --verify`.

use super::{
    io::{own_addresses, probe_paths},
    paths::{self, ForwardingPath, MAX_PATHS, PathResult},
    server_plan::{ServerTest, server_tests},
    server_states::ServerResults,
};
use futures_util::{StreamExt, stream};
use lvs_base::tasks::blocking;
use lvs_cluster::gossip::ClusterView;
use lvs_kernel::Family;
use lvs_model::{
    NodeName, ProbeSource, Protocol,
    state::{ClusterState, Target},
};
use lvs_probes::vip_probe::connect;
use std::{collections::BTreeMap, io::ErrorKind, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::UdpSocket,
    time::{Instant, sleep_until, timeout, timeout_at},
};

/// Servers that are not reached by then stay untested. Members must answer within 10 s.
const DEADLINE: Duration = Duration::from_secs(6);
/// Maximum concurrent sockets.
const MAX_CONCURRENT: usize = 128;
/// The wait for the ICMP error that a closed UDP port returns.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(300);

type ServerResult = (Target, Result<(), String>);

/// Tests the servers once. A server passes if all its addresses and ports do.
pub async fn probe_servers(
    me: &NodeName,
    state: Arc<ClusterState>,
    view: Arc<ClusterView>,
) -> ServerResults {
    let until = Instant::now() + DEADLINE;
    let node = me.clone();
    let planned = state.clone();
    let mut by_path = Vec::new();
    let mut direct = Vec::new();
    for (target, test) in blocking(move || server_tests(&node, &planned, &view)).await {
        match test {
            ServerTest::Path(path) => by_path.push((target, path)),
            ServerTest::Direct { address, protocol, source } => {
                direct.push((target, address, protocol, source));
            }
        }
    }
    let direct = stream::iter(direct)
        .map(|(target, address, protocol, source)| async move {
            Some((target, probe_directly(address, protocol, &source).await?))
        })
        .buffer_unordered(MAX_CONCURRENT)
        .take_until(sleep_until(until))
        .collect::<Vec<Option<ServerResult>>>();
    let (of_paths, direct) = tokio::join!(probe_by_path(me, &state, by_path, until), direct);
    let mut servers = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (target, result) in of_paths.into_iter().chain(direct.into_iter().flatten()) {
        let known =
            servers.entry(target.service).or_default().entry(target.server).or_insert(Ok(()));
        if known.is_ok() {
            *known = result;
        }
    }
    ServerResults { revision: state.revision, servers }
}

async fn probe_by_path(
    me: &NodeName,
    state: &ClusterState,
    tests: Vec<(Target, ForwardingPath)>,
    until: Instant,
) -> Vec<ServerResult> {
    // Services may share a server, which would take a second SYN for part of the first connection.
    let mut shared = BTreeMap::<_, (ForwardingPath, Vec<Target>)>::new();
    for (target, path) in tests {
        let key = (path.server, path.to);
        shared.entry(key).or_insert_with(|| (path, Vec::new())).1.push(target);
    }
    let (paths, targets): (Vec<ForwardingPath>, Vec<Vec<Target>>) = shared.into_values().unzip();
    let mut results = Vec::new();
    let Ok((addresses, vips)) = own_addresses(state).await else { return Vec::new() };
    for batch in paths.chunks(MAX_PATHS) {
        let probed = timeout_at(until, probe_paths(batch, &addresses, &vips)).await;
        let Ok(Ok(probed)) = probed else { break };
        results.extend(probed);
    }
    let probed = paths.iter().zip(targets).zip(results);
    probed
        .filter(|(_, result)| !matches!(result, PathResult::NotSent(_)))
        .flat_map(|((path, targets), result)| {
            let result = paths::evaluate(me, path, &result).map_or(Ok(()), |found| Err(found.what));
            targets.into_iter().map(move |target| (target, result.clone()))
        })
        .collect()
}

/// `None` if this node cannot tell.
async fn probe_directly(
    address: SocketAddr,
    protocol: Protocol,
    source: &ProbeSource,
) -> Option<Result<(), String>> {
    if protocol != Protocol::Udp {
        let result = connect(address, protocol, source, true).await.ok()?;
        return Some(result.map_err(|symptom| format!("{address}: {symptom}")));
    }
    let socket =
        UdpSocket::bind((Family::from_address(&address.ip()).unspecified(), 0)).await.ok()?;
    socket.connect(address).await.ok()?;
    socket.send(&[]).await.ok()?;
    match timeout(REFUSAL_TIMEOUT, socket.recv(&mut [0])).await.ok()? {
        Ok(_) => Some(Ok(())),
        Err(error) => (error.kind() == ErrorKind::ConnectionRefused)
            .then(|| Err(format!("{address}: the port is closed"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::test_clock;

    #[tokio::test(start_paused = true)]
    async fn closed_udp_port_fails_and_a_silent_one_is_untested() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let source = Default::default();
        let address = server.local_addr().unwrap();
        assert_eq!(probe_directly(address, Protocol::Udp, &source).await, None);
        // A connected socket refuses other peers, and keeps the port from other tests.
        server.connect(address).await.unwrap();
        let _clock = test_clock::stop();
        assert!(probe_directly(address, Protocol::Udp, &source).await.unwrap().is_err());
    }
}
