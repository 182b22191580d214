//! Imports other directors' connections into IPVS by sending sync messages to the local backup
//! daemon.
//!
//! A message overwrites the entry of its connection, which may be newer. So an import lists the
//! local table first. Where that takes too long, it leaves the table to sync, or without sync
//! sends only open connections.

use super::{
    client::Ipvs,
    connections::{run_cancellable, visit_connections},
    mixed_families,
};
use crate::{
    Completeness, ConnectionList, DataPlaneError, Forward, IPVS_SYSCTLS, IpvsService, IpvsUse,
    ServiceKey, SyncDaemon,
    ipvs::{
        sync_entry::{SyncEntry, messages},
        sync_message::{ImportMode, SyncRoute, SyncedConnection, encode},
    },
};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs, io, mem,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::ControlFlow,
    time::Duration,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Connections per burst. Their datagrams fill less than half of a default socket buffer
/// (`net.core.rmem_default`).
const BURST: usize = 600;
/// Pause between bursts, for the daemon to drain its socket.
const PAUSE: Duration = Duration::from_millis(1);
/// A connection that is not in the table after this long is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(100);
/// Give up after this many rounds that import less than half of the missing connections.
const MAX_FAILED_ROUNDS: u32 = 5;

/// The daemon has usually caught up after this time.
const SETTLE_DELAY: Duration = Duration::from_millis(5);
/// Entries with a timeout of one second are gone after this time.
pub(super) const EXPIRY_DELAY: Duration = Duration::from_millis(1200);

type Routed = (SyncedConnection, SyncRoute);

/// The result of an import.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ImportResult {
    /// Connections that are in the table or have expired since.
    pub known: usize,
    /// Connections that could not be imported.
    pub missing: usize,
    /// Connections that were not seen in the table before its listing ran out of time.
    pub unconfirmed: usize,
}

/// Imports the connections that this director's tables would forward in the same way.
/// Listings of the local table end at `deadline`. Cancellation may leave the import incomplete.
/// `is_relayed` says whether the relay keeps the local entries of these connections up to date.
pub async fn import_connections(
    ipvs: &mut Ipvs,
    list: ConnectionList,
    mode: ImportMode,
    is_relayed: bool,
    deadline: BootInstant,
) -> Result<ImportResult, DataPlaneError> {
    let ConnectionList { entries, completeness } = list;
    let tables = ipvs.read(IpvsUse::IfLoaded).await?;
    let forwarded = run_cancellable(move |_| forwarded(entries, &tables)).await;
    if forwarded.is_empty() {
        return Ok(ImportResult::default());
    }
    if mode == ImportMode::Closed {
        let Some(daemon) = backup_daemon(ipvs, &mode).await? else {
            return Ok(ImportResult { missing: forwarded.len(), ..ImportResult::default() });
        };
        inject(&daemon, &forwarded).await?;
        sleep(SETTLE_DELAY).await;
        return Ok(ImportResult { known: forwarded.len(), ..ImportResult::default() });
    }
    let is_multicast = |daemon: &SyncDaemon| !daemon.is_master && !daemon.is_private();
    let has_sync = is_relayed || ipvs.daemons().await?.iter().any(is_multicast);
    // Sync is more current than the list of a table that is too large or too busy to complete.
    if let ImportMode::BeforeMove(addresses) = &mode
        && let Some(daemon) = backup_daemon(ipvs, &mode).await?
        && (!has_sync || completeness.is_complete())
    {
        let mut entries = forwarded.clone();
        // Sync may have reported that a client has reused the port.
        entries.retain(|(connection, _)| !has_sync || !connection.is_closing());
        let list = ConnectionList { entries, completeness };
        overwrite(&daemon, &list, addresses.clone(), has_sync, deadline).await?;
    }
    add_missing(ipvs, forwarded, &mode, has_sync, deadline).await
}

/// Sends the connections that the local table lacks, until it has them.
async fn add_missing(
    ipvs: &mut Ipvs,
    connections: Vec<Routed>,
    mode: &ImportMode,
    has_sync: bool,
    deadline: BootInstant,
) -> Result<ImportResult, DataPlaneError> {
    let all = connections.len();
    let mut unseen = connections;
    let (mut search, misdirected) = remove_listed(&mut unseen, deadline).await?;
    if !misdirected.is_empty()
        && let ImportMode::AfterMove { replaces_until } = *mode
        && BootClock.now() < replaces_until
        && let Some(daemon) = backup_daemon(ipvs, mode).await?
    {
        inject(&daemon, &misdirected.iter().flat_map(replacement).collect::<Vec<_>>()).await?;
        sleep(SETTLE_DELAY).await;
    }
    // Without sync, nothing else brings these connections here.
    if !has_sync
        && !search.is_complete()
        && matches!(mode, ImportMode::AfterMove { .. })
        && let Some(daemon) = backup_daemon(ipvs, mode).await?
    {
        let open: Vec<_> = unseen.iter().filter(|(entry, _)| entry.is_open()).cloned().collect();
        inject(&daemon, &open).await?;
        sleep(SETTLE_DELAY).await;
    }
    let mut failures = 0;
    while search.is_complete() && !unseen.is_empty() && failures < MAX_FAILED_ROUNDS {
        let Some(daemon) = backup_daemon(ipvs, mode).await? else { break };
        let begun = Instant::now();
        inject(&daemon, &unseen).await?;
        sleep(if failures == 0 { SETTLE_DELAY } else { RESEND_DELAY }).await;
        let sent_count = unseen.len();
        (search, _) = remove_listed(&mut unseen, deadline).await?;
        // Listing can take half a minute, by which time some imported entries have expired.
        let since_s = begun.elapsed().as_secs();
        unseen.retain(|(connection, _)| u64::from(connection.expires_s) > since_s);
        failures += u32::from(unseen.len() > sent_count / 2);
    }
    let known = all - unseen.len();
    Ok(match search {
        Completeness::Complete => ImportResult { known, missing: unseen.len(), unconfirmed: 0 },
        Completeness::Partial => ImportResult { known, missing: 0, unconfirmed: unseen.len() },
    })
}

/// Whether IPVS chooses a server for a connection that began elsewhere and was not imported.
pub fn schedules_mid_stream() -> bool {
    is_on("sloppy_tcp") || is_on("sloppy_sctp")
}

fn is_on(sysctl: &str) -> bool {
    let value = fs::read_to_string(format!("/proc/sys/{IPVS_SYSCTLS}/{sysctl}"));
    value.is_ok_and(|value| value.trim() != "0")
}

async fn backup_daemon(
    ipvs: &mut Ipvs,
    mode: &ImportMode,
) -> Result<Option<SyncDaemon>, DataPlaneError> {
    let running = ipvs.daemons().await?.into_iter().find(|daemon| !daemon.is_master);
    // With `backup_only`, IPVS stops forwarding while a backup daemon runs.
    if running.is_some() || *mode == ImportMode::Resync || is_on("backup_only") {
        return Ok(running);
    }
    let daemon =
        SyncDaemon::private(rand::random_range(1..=u8::MAX), rand::random_range(61_000..65_000));
    match ipvs.set_daemon(false, Some(&daemon)).await {
        Ok(()) => Ok(Some(daemon)),
        // Any other cause fails this attempt too.
        Err(_) => {
            mixed_families::start_daemon(&daemon)?;
            Ok(ipvs.daemons().await?.into_iter().find(|daemon| !daemon.is_master))
        }
    }
}

/// Sends all connections, then replaces entries that name another server and date from an earlier
/// period as active director. The kernel never replaces a template, which must expire together with
/// the connections that pin it.
async fn overwrite(
    daemon: &SyncDaemon,
    list: &ConnectionList<Routed>,
    addresses: BTreeSet<IpAddr>,
    has_sync: bool,
    deadline: BootInstant,
) -> Result<(), DataPlaneError> {
    inject(daemon, &list.entries).await?;
    sleep(SETTLE_DELAY).await;
    let own =
        run_cancellable(move |cancelled| own_entries(&addresses, deadline, cancelled)).await?;
    let sent: HashMap<_, _> = list.entries.iter().map(|routed| (routed.0.key(), routed)).collect();
    let mut replacements = Vec::new();
    let mut expiring = Vec::new();
    for OwnEntry { expiry, .. } in &own.entries {
        match sent.get(&expiry.key()) {
            Some((connection, _)) if connection.ends[2] == expiry.ends[2] => {}
            Some((_, route)) if expiry.is_template() => expiring.push((expiry.clone(), *route)),
            Some(routed) => replacements.extend(replacement(routed)),
            None => {}
        }
    }
    // Nothing may expire unless there is time to send it again.
    if expiring.is_empty() || BootClock.now() + EXPIRY_DELAY > deadline {
        return inject(daemon, &replacements).await;
    }
    let servers: BTreeSet<_> = expiring.iter().map(|(template, _)| template.ends[2].ip()).collect();
    for OwnEntry { expiry, is_open } in own.entries {
        let may_pin = !expiry.is_template() && servers.contains(&expiry.ends[2].ip());
        let is_stale = !has_sync && (!is_open || list.completeness.is_complete());
        if may_pin && (is_stale || sent.contains_key(&expiry.key())) {
            // The kernel ignores the route of a connection that it has.
            expiring.push((expiry, SyncRoute { forward: Forward::Direct, mark: 0 }));
        }
    }
    inject(daemon, &[replacements, expiring].concat()).await?;
    sleep(EXPIRY_DELAY).await;
    inject(daemon, &list.entries).await
}

/// The messages that replace an entry for another server. The kernel does so only for an active
/// connection (`ip_vs_proc_conn`).
fn replacement((connection, route): &Routed) -> [Routed; 2] {
    let active = SyncedConnection { is_active: true, ..connection.clone() };
    [(active, *route), (connection.clone(), *route)]
}

/// An entry of the local table.
struct OwnEntry {
    /// The message that would make it expire.
    expiry: SyncedConnection,
    is_open: bool,
}

fn own_entries(
    addresses: &BTreeSet<IpAddr>,
    deadline: BootInstant,
    cancelled: &CancellationToken,
) -> Result<ConnectionList<OwnEntry>, DataPlaneError> {
    let mut entries = Vec::new();
    let completeness = visit_connections(deadline, cancelled, |listed| {
        if addresses.contains(&listed.ends[1].ip())
            && let Some(expiry) = SyncedConnection::expiring(&listed)
        {
            let is_open =
                SyncedConnection::from_listed(&listed).is_some_and(|entry| entry.is_open());
            entries.push(OwnEntry { expiry, is_open });
        }
        ControlFlow::Continue(())
    })?;
    Ok(ConnectionList { entries, completeness })
}

/// Keeps the connections that these tables would forward, with their routes.
fn forwarded(
    connections: Vec<SyncedConnection>,
    tables: &BTreeMap<ServiceKey, IpvsService>,
) -> Vec<Routed> {
    let with_route = |mut connection: SyncedConnection| {
        let (route, timeout_s) = connection.route_in(tables)?;
        if connection.is_template() {
            // The kernel uses this value as the template's timeout from then on.
            connection.expires_s = timeout_s;
        }
        Some((connection, route))
    };
    connections.into_iter().filter_map(with_route).collect()
}

/// Removes the candidates that the local table has in any state. The search is complete, and the
/// rest is missing, once a repeated pass finds none of them. Also returns those that a closed entry
/// would send to the wrong server.
async fn remove_listed(
    candidates: &mut Vec<Routed>,
    deadline: BootInstant,
) -> Result<(Completeness, Vec<Routed>), DataPlaneError> {
    let mut entries = mem::take(candidates);
    let search = move |cancelled: &CancellationToken| {
        // Index the candidates, since the table may be far larger.
        let mut unseen: HashMap<_, _> =
            entries.iter().enumerate().map(|(index, (entry, _))| (entry.key(), index)).collect();
        let mut misdirected = Vec::new();
        let mut previous_count = None;
        let completeness = loop {
            let pass = visit_connections(deadline, cancelled, |connection| {
                if let Some(key) = SyncedConnection::key_of_listed(&connection)
                    && let Some(index) = unseen.remove(&key)
                    && entries[index].0.supersedes(&connection)
                {
                    misdirected.push(entries[index].clone());
                }
                if unseen.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if unseen.is_empty() {
                break Completeness::Complete;
            }
            if !pass.is_complete() || previous_count == Some(unseen.len()) {
                break pass;
            }
            previous_count = Some(unseen.len());
        };
        entries.retain(|(entry, _)| unseen.contains_key(&entry.key()));
        Ok::<_, DataPlaneError>((ConnectionList { entries, completeness }, misdirected))
    };
    let (unseen, misdirected) = run_cancellable(search).await?;
    *candidates = unseen.entries;
    Ok((unseen.completeness, misdirected))
}

async fn inject(daemon: &SyncDaemon, connections: &[Routed]) -> Result<(), DataPlaneError> {
    send(daemon, &encode(connections))
        .await
        .map_err(|source| DataPlaneError::Netlink { action: "reach the sync daemon", source })
}

/// A multicast TTL of 0 keeps the datagrams on this host.
pub(super) async fn send(daemon: &SyncDaemon, entries: &[u8]) -> io::Result<()> {
    let socket =
        Socket::new(Domain::for_address(daemon.group), Type::DGRAM.cloexec(), Some(Protocol::UDP))?;
    socket.bind_device(Some(daemon.interface.as_bytes()))?;
    if daemon.is_private() {
        // Otherwise the kernel might choose a VIP on `lo` as the source.
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    }
    if daemon.group.is_ipv4() {
        socket.set_multicast_ttl_v4(0)?;
        socket.set_multicast_loop_v4(true)?;
    } else {
        socket.set_multicast_hops_v6(0)?;
        socket.set_multicast_loop_v6(true)?;
    }
    let group = SockAddr::from(daemon.group);
    // The kernel compares only the low byte of the sync ID.
    let id = daemon.id.to_le_bytes()[0];
    for chunk in SyncEntry::all(entries).collect::<Vec<_>>().chunks(BURST) {
        for message in messages(id, daemon.max_bytes.into(), chunk) {
            socket.send_to(&message, &group)?;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use lvs_model::Protocol;
    use std::sync::mpsc;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn blocking_work_is_cancelled_on_drop() {
        let (resume, resumed) = mpsc::channel();
        let (report, was_cancelled) = oneshot::channel();
        let work = move |cancelled: &CancellationToken| {
            resumed.recv().unwrap();
            report.send(cancelled.is_cancelled()).unwrap();
        };
        assert!(run_cancellable(work).now_or_never().is_none());
        resume.send(()).unwrap();
        assert!(was_cancelled.await.unwrap());
    }

    #[test]
    fn burst_fits_half_a_socket_buffer() {
        // The size of a full datagram including kernel overhead, and the default socket buffer.
        const DATAGRAM_BYTES: usize = 2304;
        const SOCKET_BYTES: usize = 212_992;
        for (client, max_bytes) in [("10.0.0.9:4000", 1472), ("[2001:db8::9]:4000", 1452)] {
            let ends = [client.parse().unwrap(); 3];
            let connection = SyncedConnection {
                protocol: Protocol::Tcp,
                ends,
                state: 1,
                is_active: true,
                expires_s: 900,
            };
            let burst =
                encode(&vec![(connection, SyncRoute { forward: Forward::Direct, mark: 0 }); BURST]);
            let sent_count = messages(1, max_bytes, &SyncEntry::all(&burst).collect::<Vec<_>>());
            assert!(
                sent_count.len() * DATAGRAM_BYTES < SOCKET_BYTES / 2,
                "{client}: {}",
                sent_count.len()
            );
        }
    }
}
