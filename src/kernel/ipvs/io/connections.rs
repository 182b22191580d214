//! Reads the IPVS connection table from /proc.
//!
//! The kernel has no filter for it, and before Linux 6.13 the cost of each entry grows with the
//! size of the table. So every read by the agent has a deadline.

use crate::{
    Completeness, Connection, ConnectionList, DataPlaneError, WantedConnections,
    ipvs::connection_scan::ConnectionScan,
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    tasks::blocking,
};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader, ErrorKind},
    net::IpAddr,
    ops::ControlFlow,
    time::Duration,
};
use tokio_util::sync::CancellationToken;

const CONNECTIONS: &str = "/proc/net/ip_vs_conn";
/// The same table, with `LOCAL` or `SYNC` after the state.
const CONNECTIONS_WITH_ORIGIN: &str = "/proc/net/ip_vs_conn_sync";
/// Connection limit per response, about 2 MiB.
const MAX_CONNECTIONS: usize = 20_000;
/// The time limit of [`quick_look`], for which the reconciler does nothing else.
const QUICK_LOOK: Duration = Duration::from_millis(250);
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Half of the time that another node waits for the response.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The kernel lists about this many entries at a time, so the deadline is checked no more often.
const LINES_PER_PAGE: usize = 64;

/// The first matching connections.
pub(super) async fn first_connections(
    wanted: WantedConnections,
) -> Result<ConnectionList<Connection>, DataPlaneError> {
    matching(move |connection| wanted.matches(connection), QUERY_TIMEOUT).await
}

/// The matching connections that can be listed quickly: all of a small table, a sample of a large
/// one, and none after an error.
pub(crate) async fn quick_look(
    is_wanted: impl Fn(&Connection) -> bool + Send + 'static,
) -> ConnectionList<Connection> {
    matching(is_wanted, QUICK_LOOK).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot list the connections of failed servers");
        ConnectionList::partial(Vec::new())
    })
}

async fn matching(
    is_wanted: impl Fn(&Connection) -> bool + Send + 'static,
    within: Duration,
) -> Result<ConnectionList<Connection>, DataPlaneError> {
    run_cancellable(move |cancelled| {
        let mut entries = Vec::new();
        let completeness = visit_connections(BootClock.now() + within, cancelled, |connection| {
            if is_wanted(&connection) {
                if entries.len() == MAX_CONNECTIONS {
                    return ControlFlow::Break(());
                }
                entries.push(connection);
            }
            ControlFlow::Continue(())
        })?;
        Ok(ConnectionList { entries, completeness })
    })
    .await
}

/// The first `limit` entries, each with whether another director has synced it. The table is in
/// hash order, so they are a random sample. It is partial if the table cannot be read.
pub fn sample_connections(limit: usize) -> ConnectionList<(Connection, bool)> {
    let mut entries = Vec::new();
    let deadline = BootClock.now() + SAMPLE_TIMEOUT;
    let read = visit_lines(CONNECTIONS_WITH_ORIGIN, deadline, |line| {
        if entries.len() == limit {
            return ControlFlow::Break(());
        }
        entries.extend(parse_with_origin(line));
        ControlFlow::Continue(())
    });
    ConnectionList { entries, completeness: read.unwrap_or(Completeness::Partial) }
}

/// The matching entries that have come from another director, as far as they can be listed.
pub fn inherited_connections(is_wanted: impl Fn(&Connection) -> bool) -> Vec<Connection> {
    let mut entries = Vec::new();
    let read = visit_lines(CONNECTIONS_WITH_ORIGIN, BootClock.now() + QUERY_TIMEOUT, |line| {
        if entries.len() == MAX_CONNECTIONS {
            return ControlFlow::Break(());
        }
        if let Some((connection, true)) = parse_with_origin(line)
            && is_wanted(&connection)
        {
            entries.push(connection);
        }
        ControlFlow::Continue(())
    });
    if let Err(error) = read {
        tracing::debug!(%error, "cannot list the connections from other directors");
    }
    entries
}

/// The entry, and whether another director has synced it.
fn parse_with_origin(line: &str) -> Option<(Connection, bool)> {
    let is_synced = line.contains(" SYNC ");
    let without_origin = line.replacen(if is_synced { " SYNC " } else { " LOCAL " }, " ", 1);
    Some((without_origin.parse().ok()?, is_synced))
}

/// Lists the connections to these VIPs for another director, with at most `limit` open ones. One
/// pass can miss entries, so it repeats. After `within` it returns what it has.
pub async fn connections_to(
    vips: BTreeSet<IpAddr>,
    limit: usize,
    within: Duration,
) -> Result<ConnectionList, DataPlaneError> {
    if vips.is_empty() {
        return Ok(ConnectionList { entries: Vec::new(), completeness: Completeness::Complete });
    }
    run_cancellable(move |cancelled| {
        let begun = BootClock.now();
        let mut scan = ConnectionScan::new(limit);
        loop {
            let pass = visit_connections(begun + within, cancelled, |connection| {
                if vips.contains(&connection.ends[1].ip()) {
                    scan.add(&connection)?;
                }
                ControlFlow::Continue(())
            })?;
            if !pass.is_complete() || !scan.end_pass(BootClock.now() - begun, within) {
                return Ok(scan.into_list());
            }
        }
    })
    .await
}

/// Makes one pass over the table, which is complete if it reaches the end. Even then it may have
/// skipped entries while others expired, so repeat it before an absence changes anything.
pub fn visit_connections(
    deadline: BootInstant,
    cancelled: &CancellationToken,
    mut visit: impl FnMut(Connection) -> ControlFlow<()>,
) -> Result<Completeness, DataPlaneError> {
    visit_lines(CONNECTIONS, deadline, |line| {
        if cancelled.is_cancelled() {
            return ControlFlow::Break(());
        }
        line.parse().map_or(ControlFlow::Continue(()), &mut visit)
    })
}

fn visit_lines(
    path: &'static str,
    deadline: BootInstant,
    mut visit: impl FnMut(&str) -> ControlFlow<()>,
) -> Result<Completeness, DataPlaneError> {
    for (number, line) in (1_usize..).zip(lines(path)?) {
        let is_late = number.is_multiple_of(LINES_PER_PAGE) && BootClock.now() >= deadline;
        if is_late || visit(&line?).is_break() {
            return Ok(Completeness::Partial);
        }
    }
    Ok(Completeness::Complete)
}

/// Streams the whole table without a deadline, for a command that its user can interrupt.
pub fn connections<E: From<DataPlaneError>>(
    mut visit: impl FnMut(Connection) -> Result<(), E>,
) -> Result<(), E> {
    for line in lines(CONNECTIONS)? {
        if let Ok(connection) = line?.parse() {
            visit(connection)?;
        }
    }
    Ok(())
}

/// The lines below the heading, and none if IPVS is not loaded.
fn lines(
    path: &'static str,
) -> Result<impl Iterator<Item = Result<String, DataPlaneError>>, DataPlaneError> {
    let failed = move |source| DataPlaneError::File { action: "read", path: path.into(), source };
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        opened => Some(opened.map_err(failed)?),
    };
    // The data of a persistence engine comes from clients, and may be any bytes.
    let decode = |bytes| {
        String::from_utf8(bytes)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
    };
    let lines = file.into_iter().flat_map(|file| BufReader::new(file).split(b'\n').skip(1));
    Ok(lines.map(move |line| line.map(decode).map_err(failed)))
}

/// Runs `work` on a blocking thread, to keep the single-threaded runtime responsive. The token is
/// cancelled when the future is dropped.
pub(super) async fn run_cancellable<T: Send + 'static>(
    work: impl FnOnce(&CancellationToken) -> T + Send + 'static,
) -> T {
    let cancelled = CancellationToken::new();
    let _cancel_on_drop = cancelled.clone().drop_guard();
    blocking(move || work(&cancelled)).await
}
