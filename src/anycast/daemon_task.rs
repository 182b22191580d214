//! Asks the routing daemon for its sessions and exported routes. It sends only `show` commands.

use super::{
    daemon::{
        ControlSocket, DaemonAnswer, DaemonObstacle, DaemonReport, SocketAccess, bird_bfd_down,
        bird_exports, bird_sessions, frr_exports, frr_neighbors, frr_version, is_bird_reply,
        is_frr_reply,
    },
    io::{read_listeners, read_sockets_from_proc, read_unix_listeners},
};
use lvs_base::{
    budget::CpuBudget,
    io::local_users::is_system_account,
    tasks::{blocking, send_if_changed},
};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    sync::watch,
    time::{Instant, sleep, timeout},
};

const INTERVAL: Duration = Duration::from_secs(1);
const SHORT_INTERVAL: Duration = Duration::from_millis(50);
/// A daemon that takes longer is stuck.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A daemon with a large table is left alone this many times as long as it took to answer.
const BUDGET: CpuBudget = CpuBudget::one_part_in(10);
const MAX_REPLY_BYTES: usize = 4 << 20;

/// How often the daemon is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PollRate {
    /// The node has no BGP group.
    #[default]
    Never,
    Steady,
    /// A route has changed, and the daemon has not followed yet.
    Eager,
}

/// Runs until `pace` is closed.
pub async fn run(
    mut pace: watch::Receiver<PollRate>,
    answers: watch::Sender<Option<DaemonAnswer>>,
) {
    let mut owners = BTreeSet::new();
    let mut proven = None;
    while pace.wait_for(|pace| *pace != PollRate::Never).await.is_ok() {
        let started = Instant::now();
        // Sockets are listed only until the daemon is found.
        let mut found = Vec::new();
        if !matches!(*answers.borrow(), Some(DaemonAnswer::Report(_))) {
            // The socket must belong to a user who listens on the BGP port, which takes a privilege.
            let read = || read_listeners().or_else(|_| read_sockets_from_proc());
            if let Ok(sockets) = blocking(read).await {
                owners = sockets.daemon_users();
            }
            let known = owners.clone();
            found = blocking(move || locate(&known)).await;
        }
        let answer = ask_first(found, &owners, &mut proven).await;
        send_if_changed(&answers, Some(answer));
        sleep(BUDGET.pause_after(started.elapsed()).clamp(SHORT_INTERVAL, TIMEOUT)).await;
        let _ = timeout(INTERVAL, pace.wait_for(|pace| *pace == PollRate::Eager)).await.map(drop);
    }
}

fn locate(owners: &BTreeSet<u32>) -> Vec<ControlSocket> {
    let table = read_unix_listeners().unwrap_or_default();
    ControlSocket::candidates(&table, |path| access(path, owners))
}

/// A user's directory or link on the way could lead to any socket, or to a file system that hangs.
fn access(path: &Path, owners: &BTreeSet<u32>) -> SocketAccess {
    let mut reached = PathBuf::new();
    let mut is_daemons = false;
    for part in path {
        reached.push(part);
        match fs::symlink_metadata(&reached).map(|entry| entry.uid()) {
            Ok(uid) if owners.contains(&uid) => is_daemons = true,
            Ok(uid) if is_system_account(uid) => is_daemons = false,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return SocketAccess::Closed;
            }
            Ok(_) | Err(_) => return SocketAccess::Foreign,
        }
    }
    if is_daemons { SocketAccess::Daemons } else { SocketAccess::Foreign }
}

/// Asks the first socket that has a daemon behind it. `proven` is the last that gave a report, and
/// goes first.
async fn ask_first(
    mut found: Vec<ControlSocket>,
    owners: &BTreeSet<u32>,
    proven: &mut Option<ControlSocket>,
) -> DaemonAnswer {
    found.retain(|socket| Some(socket) != proven.as_ref());
    let mut first = DaemonObstacle::NoSocket;
    for socket in proven.clone().into_iter().chain(found) {
        let obstacle = match ask(&socket, owners).await {
            // A socket with another name may belong to another program.
            DaemonAnswer::Stuck if !socket.has_usual_name() && proven.as_ref() != Some(&socket) => {
                DaemonObstacle::Unintelligible(socket.path().into())
            }
            DaemonAnswer::Stuck => return DaemonAnswer::Stuck,
            DaemonAnswer::Unasked(obstacle) => obstacle,
            report @ DaemonAnswer::Report(_) => {
                *proven = Some(socket);
                return report;
            }
        };
        if first == DaemonObstacle::NoSocket {
            first = obstacle;
        }
    }
    DaemonAnswer::Unasked(first)
}

/// Connects, and checks who listens. A daemon may have opened its socket while it was still root.
async fn connect(path: &Path, owners: &BTreeSet<u32>) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(path).await?;
    let uid = stream.peer_cred()?.uid();
    if uid == 0 || owners.contains(&uid) { Ok(stream) } else { Err(ErrorKind::NotFound.into()) }
}

async fn has_zebra(bgpd: &Path, owners: &BTreeSet<u32>) -> bool {
    let error = connect(&bgpd.with_file_name("zebra.vty"), owners).await.err();
    !matches!(error.map(|it| it.kind()), Some(ErrorKind::NotFound | ErrorKind::ConnectionRefused))
}

async fn ask(socket: &ControlSocket, owners: &BTreeSet<u32>) -> DaemonAnswer {
    let path = socket.path();
    let asked = async {
        let stream = &mut connect(path, owners).await?;
        match socket {
            ControlSocket::Bird(_) => ask_bird(stream).await,
            ControlSocket::Frr(_) => ask_frr(stream, has_zebra(path, owners).await).await,
        }
    };
    let Ok(result) = timeout(TIMEOUT, asked).await else { return DaemonAnswer::Stuck };
    match result.map_err(|error| error.kind()) {
        Ok(report) => DaemonAnswer::Report(report),
        // Its queue of connections is full.
        Err(ErrorKind::WouldBlock) => DaemonAnswer::Stuck,
        Err(ErrorKind::PermissionDenied) => {
            DaemonAnswer::Unasked(DaemonObstacle::Denied(path.into()))
        }
        Err(ErrorKind::InvalidData) => {
            DaemonAnswer::Unasked(DaemonObstacle::Unintelligible(path.into()))
        }
        Err(_) => DaemonAnswer::Unasked(DaemonObstacle::NoSocket),
    }
}

async fn ask_bird(stream: &mut UnixStream) -> io::Result<DaemonReport> {
    if !exchange(stream, "", is_bird_reply).await?.starts_with("0001 BIRD") {
        return Err(ErrorKind::InvalidData.into());
    }
    let protocols = exchange(stream, "show protocols all\n", is_bird_reply).await?;
    let bfd_down = bird_bfd_down(&exchange(stream, "show bfd sessions\n", is_bird_reply).await?);
    let mut report = DaemonReport::default();
    for (name, router) in bird_sessions(&protocols) {
        let query = format!("show route export '{name}'\n");
        let routes = exchange(stream, &query, is_bird_reply).await?;
        let session = report.sessions.entry(router).or_default();
        session.is_bfd_down = bfd_down.contains(&router);
        session.exports.extend(bird_exports(&routes));
    }
    Ok(report)
}

async fn ask_frr(stream: &mut UnixStream, has_zebra: bool) -> io::Result<DaemonReport> {
    let version = frr_version(&exchange(stream, "show version\0", is_frr_reply).await?);
    let neighbors = exchange(stream, "show bgp vrf all neighbors json\0", is_frr_reply).await?;
    let mut report = DaemonReport {
        prefers_oldest: version >= Some(10),
        lacks_zebra: !has_zebra,
        ..DaemonReport::default()
    };
    for neighbor in frr_neighbors(&neighbors).ok_or(ErrorKind::InvalidData)? {
        let session = report.sessions.entry(neighbor.router).or_default();
        session.is_bfd_down |= neighbor.is_bfd_down;
        for query in neighbor.queries {
            let routes = exchange(stream, &format!("{query}\0"), is_frr_reply).await?;
            session.exports.extend(frr_exports(&routes));
        }
    }
    Ok(report)
}

async fn exchange(
    stream: &mut UnixStream,
    command: &str,
    is_complete: fn(&[u8]) -> bool,
) -> io::Result<String> {
    stream.write_all(command.as_bytes()).await?;
    let mut reply = Vec::with_capacity(4096);
    while !is_complete(&reply) {
        if reply.len() > MAX_REPLY_BYTES {
            return Err(ErrorKind::InvalidData.into());
        }
        if stream.read_buf(&mut reply).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(String::from_utf8_lossy_owned(reply))
}
