//! Runs both sync daemons on `lo`, so that the agent can carry their messages between directors.
//!
//! No other account may read or forge those messages. An nftables rule drops what they send, and
//! they cannot listen, because the agent holds both ports without `SO_REUSEADDR`.

use super::{
    Ipvs,
    import::{EXPIRY_DELAY, send},
};
use crate::{
    DataPlaneError, SyncDaemon,
    io::read_proc_table,
    ipvs::{
        sync_daemon::PRIVATE_GROUP,
        sync_entry::{HEADER_BYTES, SyncEntry, append_entries},
    },
    nftables::{NftError, NftSocket, tables::private_sync},
    sysctls::settings::SYNC_SYSCTLS,
};
use lvs_base::tasks::blocking;
use socket2::{Domain, Socket, Type};
use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};
use tokio::{net::UdpSocket, time::sleep};

/// Five IPv4 entries, or two of IPv6. The kernel holds a message back until it is full, or for up to
/// 3 s. So smaller messages are fresher, and larger ones cost less CPU time.
const MESSAGE_BYTES: usize = HEADER_BYTES + 5 * 36;
/// The kernel enlarges a message for an entry with options.
const MAX_MESSAGE_BYTES: usize = 1024;
/// Room for about 40,000 entries.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// The reason why the daemons do not run.
#[derive(Debug, thiserror::Error)]
pub enum RelayError {
    #[error("another program runs an IPVS sync daemon")]
    ForeignDaemon,
    #[error("the kernel rejects the nftables rule that protects it")]
    Unprotected(#[from] NftError),
    #[error("/proc/sys is read-only")]
    ReadOnly,
    #[error("a firewall drops multicast on lo")]
    Blocked,
    #[error(transparent)]
    Daemon(#[from] DataPlaneError),
    #[error("a socket on lo cannot be opened")]
    Socket(#[from] io::Error),
}

/// The running daemons. They outlast this value, until [`Ipvs::stop_private_daemons`].
pub struct RelayDaemons {
    master: SyncDaemon,
    backup: SyncDaemon,
    from_master: UdpSocket,
    _backup_port: Socket,
    _rule: NftSocket,
}

impl RelayDaemons {
    pub async fn start() -> Result<Self, RelayError> {
        let mut ipvs = Ipvs::default();
        if !ipvs.daemons().await?.iter().all(SyncDaemon::is_private) {
            return Err(RelayError::ForeignDaemon);
        }
        let rule = blocking(prepare).await?;
        let (from_master, port) = listen()?;
        // Beyond `rmem_max`, this needs a privilege that containers may lack.
        from_master.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&from_master, RECEIVE_BUFFER_BYTES)
            .ok();
        let max_bytes = u16::try_from(MESSAGE_BYTES).expect("a small number");
        let master = SyncDaemon { is_master: true, max_bytes, ..SyncDaemon::private(1, port) };
        ipvs.set_daemon(true, Some(&master)).await?;

        let (backup_port, port) = hold_port()?;
        let backup = SyncDaemon::private(1, port);
        backup_port.set_reuse_address(true)?;
        ipvs.set_daemon(false, Some(&backup)).await?;
        backup_port.set_reuse_address(false)?;
        let from_master = UdpSocket::from_std(from_master.into())?;
        Ok(Self { master, backup, from_master, _backup_port: backup_port, _rule: rule })
    }

    /// Waits for the kernel's entries, and returns all that are ready, up to about `max_bytes`.
    /// Cancel-safe.
    pub async fn read(&self, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut message = [0; MAX_MESSAGE_BYTES];
        let mut entries = Vec::new();
        let first = self.from_master.recv(&mut message).await?;
        append_entries(&message[..first], &mut entries);
        while entries.len() < max_bytes
            && let Ok(length) = self.from_master.try_recv(&mut message)
        {
            append_entries(&message[..length], &mut entries);
        }
        Ok(entries)
    }

    /// Puts another director's entries into the connection table.
    pub async fn write(&self, entries: &[u8]) -> io::Result<()> {
        if entries.is_empty() { Ok(()) } else { send(&self.backup, entries).await }
    }

    /// Like [`Self::write`] for templates that name another server than before. The kernel never
    /// changes a template's server, so the old ones must expire first.
    pub async fn replace(&self, templates: &[u8]) -> io::Result<()> {
        self.write(&SyncEntry::all(templates).flat_map(SyncEntry::expiring).collect::<Vec<u8>>())
            .await?;
        sleep(EXPIRY_DELAY).await;
        self.write(templates).await
    }

    /// The messages that have been dropped so far, of those to be read and of those written. `None`
    /// if the daemons need a restart: one was stopped, or the master's messages no longer arrive.
    pub async fn dropped(&self) -> Option<[u64; 2]> {
        let [master, backup] = [&self.master, &self.backup].map(|daemon| {
            let group = u32::from_ne_bytes(PRIVATE_GROUP.octets());
            format!("{group:08X}:{:04X}", daemon.group.port())
        });
        let running = Ipvs::default().daemons().await.ok()?;
        let runs = |own: &SyncDaemon| running.iter().any(|daemon| daemon.group == own.group);
        if !runs(&self.master) || !runs(&self.backup) {
            return None;
        }
        blocking(move || count_drops(&master, &backup)).await
    }
}

/// Checks that sync can work on this machine, and creates its nftables rule. Blocking.
fn prepare() -> Result<NftSocket, RelayError> {
    for setting in &SYNC_SYSCTLS {
        let path = format!("/proc/sys/{}", setting.name);
        let value = fs::read_to_string(&path).unwrap_or_default();
        let is_in_force = value.split_whitespace().eq(setting.value.split(' '));
        if !is_in_force && fs::OpenOptions::new().write(true).open(&path).is_err() {
            return Err(RelayError::ReadOnly);
        }
    }
    let rule = private_sync::create()?;
    send_test(Ipv4Addr::UNSPECIFIED).map_err(|_| RelayError::Blocked)?;
    Ok(rule)
}

/// Succeeds if a datagram from `source` arrives as the master daemon's would. Blocking.
fn send_test(source: Ipv4Addr) -> io::Result<()> {
    let (receiver, port) = listen()?;
    receiver.set_nonblocking(false)?;
    receiver.set_read_timeout(Some(Duration::from_secs(1)))?;
    let sender = Socket::from(std::net::UdpSocket::bind((source, 0))?);
    sender.bind_device(Some(b"lo"))?;
    sender.send_to(&[0], &SocketAddr::from((PRIVATE_GROUP, port)).into())?;
    std::net::UdpSocket::from(receiver).recv(&mut [0]).map(drop)
}

fn listen() -> io::Result<(Socket, u16)> {
    let (socket, port) = hold_port()?;
    socket.bind_device(Some(b"lo"))?;
    socket.join_multicast_v4(&PRIVATE_GROUP, &Ipv4Addr::LOCALHOST)?;
    Ok((socket, port))
}

/// A socket that has a port of the group to itself, and receives nothing yet.
fn hold_port() -> io::Result<(Socket, u16)> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM.cloexec().nonblocking(), None)?;
    socket.set_multicast_all_v4(false)?;
    socket.bind(&SocketAddr::from((PRIVATE_GROUP, 0)).into())?;
    let port = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::InvalidData)?.port();
    Ok((socket, port))
}

/// The arguments are the daemons' groups and ports, as /proc prints them.
fn count_drops(master: &str, backup: &str) -> Option<[u64; 2]> {
    let is_ours = |line: &str| line.contains(master) || line.contains(backup);
    let mut dropped = [0; 2];
    for line in read_proc_table("/proc/net/udp", is_ours).ok()?.lines() {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, .., drops] = columns[..] else { return None };
        if remote == master {
            // The kernel has bound the master daemon to any address of this machine, which may go.
            let source = u32::from_str_radix(local.get(..8)?, 16).ok()?.to_ne_bytes();
            send_test(source.into()).ok()?;
        } else if local == master || local == backup {
            dropped[usize::from(local == backup)] += drops.parse::<u64>().ok()?;
        }
    }
    Some(dropped)
}
