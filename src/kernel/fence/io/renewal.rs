//! Renews the fence by packets that never leave this machine, without an nftables transaction.
//!
//! The kernel counts a timeout from when it sees the packet, and the sender can be delayed for any
//! time after it has read the clock. So a renewal has two steps. The first packet makes the kernel
//! issue a short-lived ticket. Only then does the sender read the clock and choose the timeout. The
//! kernel ignores the second packet once the ticket has expired.

use crate::{
    fence::{
        FenceLayout, FenceTimeouts, TICK, TICKET_LIFETIME,
        tables::{FenceTable, MARK, RENEWED, TICKETS, TableProtocol, tables},
        wire,
    },
    links::io::packet::{ETH_P_ARP, PacketSocket, link_address},
    nftables,
    nftables::{NftError, expr::LOOPBACK_INDEX, uapi::GET_ELEMENTS},
};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use socket2::{Domain, Socket, Type};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    thread,
    time::Duration,
};

/// An IP protocol number for local experiments (RFC 3692).
const IP_PROTOCOL: i32 = 253;
/// Interface-local multicast never leaves the machine either, and works without IPv6 on `lo`.
const ALL_NODES_ON_INTERFACE: Ipv6Addr = Ipv6Addr::new(0xff01, 0, 0, 0, 0, 0, 0, 1);
/// A ticket expires unused if this thread is held up.
const ATTEMPTS: u32 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Why packets did not renew the fence.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    #[error("cannot send a renewal packet ({0:?})")]
    Send(TableProtocol, #[source] io::Error),
    #[error("renewal packets ({0:?}) have no effect on the table")]
    NoEffect(TableProtocol),
    #[error(transparent)]
    Query(#[from] NftError),
}

impl RenewalError {
    /// Returns true if a firewall for IP may be the cause.
    pub fn concerns_ip(&self) -> bool {
        match self {
            Self::Send(protocol, _) | Self::NoEffect(protocol) => *protocol != TableProtocol::Arp,
            Self::Query(_) => false,
        }
    }
}

/// The sockets for renewals, in the network namespace of the thread that opened them.
pub struct Renewer {
    queries: nftables::NftSocket,
    arp: PacketSocket,
    ipv4: Socket,
    /// Opened on first use: a kernel may have no IPv6.
    ipv6: Option<Socket>,
    last_ticket: u16,
    /// An IP packet that has had no effect by this time is not waited for.
    ip_deadline: BootInstant,
}

impl Renewer {
    pub fn open() -> Result<Self, RenewalError> {
        let arp = PacketSocket::open().and_then(|socket| socket.set_mark(MARK).map(|()| socket));
        Ok(Self {
            queries: nftables::NftSocket::open()?,
            arp: arp.map_err(|error| RenewalError::Send(TableProtocol::Arp, error))?,
            ipv4: raw_socket(Domain::IPV4)
                .map_err(|error| RenewalError::Send(TableProtocol::Ipv4, error))?,
            ipv6: None,
            last_ticket: rand::random(),
            ip_deadline: BootInstant::default(),
        })
    }

    /// Keeps all tables open for as much as possible of a lease that ends at `until`.
    pub fn renew(
        &mut self,
        layout: FenceLayout,
        secret: u64,
        until: BootInstant,
    ) -> Result<(), RenewalError> {
        tables(layout.families)
            .iter()
            .try_for_each(|table| self.renew_table(*table, layout.timeouts, secret, until))
    }

    fn renew_table(
        &mut self,
        table: FenceTable,
        timeouts: FenceTimeouts,
        secret: u64,
        until: BootInstant,
    ) -> Result<(), RenewalError> {
        let deadline = table.stops.deadline(until);
        // All attempts share one wait, because a new VIP waits while a firewall drops them.
        self.ip_deadline = BootClock.now() + TICKET_LIFETIME;
        for _ in 0..ATTEMPTS {
            let Some(ticket) = self.request_ticket(table, secret)? else { continue };
            let now = BootClock.now();
            let step = timeouts.step_within(table.stops, deadline - now);
            if let Some(step) = step {
                self.send(table, &table.renewal_packet(secret, ticket, step))?;
            }
            // Without a step, an earlier renewal must at least not outlast this lease.
            let is_confirmed = |remaining: Option<Duration>| match remaining {
                Some(remaining) => {
                    now + remaining <= deadline
                        && BootClock.now() + remaining + TICK >= now + step.unwrap_or_default()
                }
                None => step.is_none(),
            };
            if self.poll(table, RENEWED, &table.ether_type(), is_confirmed)? {
                return Ok(());
            }
        }
        Err(RenewalError::NoEffect(table.protocol))
    }

    /// Returns a ticket that the kernel has issued by now.
    pub fn request_ticket(
        &mut self,
        table: FenceTable,
        secret: u64,
    ) -> Result<Option<u16>, RenewalError> {
        self.last_ticket = self.last_ticket.wrapping_add(1);
        let ticket = self.last_ticket;
        self.send(table, &table.renewal_packet(secret, ticket, Duration::ZERO))?;
        Ok(self
            .poll(table, TICKETS, &table.ticket_key(ticket), |remaining| remaining.is_some())?
            .then_some(ticket))
    }

    /// Returns true once `accepts` the remaining time of an element. A packet usually reaches its
    /// hook within `send`, but a busy kernel may leave it to ksoftirqd.
    fn poll(
        &mut self,
        table: FenceTable,
        set: &str,
        key: &[u8],
        accepts: impl Fn(Option<Duration>) -> bool,
    ) -> Result<bool, NftError> {
        let query = wire::element_query(table, set, key);
        let give_up = match table.protocol {
            TableProtocol::Arp => BootClock.now() + TICKET_LIFETIME,
            TableProtocol::Ipv4 | TableProtocol::Ipv6 => self.ip_deadline,
        };
        loop {
            if accepts(
                self.queries.get(GET_ELEMENTS, table.family(), &query)?.and_then(wire::expiration),
            ) {
                return Ok(true);
            }
            if BootClock.now() >= give_up {
                return Ok(false);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends a renewal packet to the hook of `table`.
    pub fn send(&mut self, table: FenceTable, packet: &[u8]) -> Result<(), RenewalError> {
        let sent = match table.protocol {
            TableProtocol::Arp => self.send_arp(packet),
            TableProtocol::Ipv4 => send_ip(&self.ipv4, Ipv4Addr::LOCALHOST.into(), packet),
            TableProtocol::Ipv6 => self.send_ipv6(packet),
        };
        sent.map_err(|error| RenewalError::Send(table.protocol, error))
    }

    fn send_arp(&self, packet: &[u8]) -> io::Result<()> {
        // The Ethernet address of `lo` is all zeros.
        let frame = [&[0; 12][..], &ETH_P_ARP.to_be_bytes(), packet].concat();
        self.arp.send_to(&frame, &link_address(LOOPBACK_INDEX, ETH_P_ARP)?).map(drop)
    }

    fn send_ipv6(&mut self, packet: &[u8]) -> io::Result<()> {
        let socket = match &self.ipv6 {
            Some(socket) => socket,
            None => self.ipv6.insert(raw_socket(Domain::IPV6)?),
        };
        send_ip(socket, Ipv6Addr::LOCALHOST.into(), packet)
            .or_else(|_| send_ip(socket, ALL_NODES_ON_INTERFACE.into(), packet))
    }
}

fn raw_socket(domain: Domain) -> io::Result<Socket> {
    let socket = Socket::new(domain, Type::RAW.nonblocking().cloexec(), Some(IP_PROTOCOL.into()))?;
    socket.set_mark(MARK)?;
    // The socket is never read.
    socket.set_recv_buffer_size(0)?;
    Ok(socket)
}

/// The table drops the packet after use, which on output the sender sees as `EPERM`.
fn send_ip(socket: &Socket, to: IpAddr, payload: &[u8]) -> io::Result<()> {
    match socket.send_to(payload, &SocketAddr::new(to, 0).into()) {
        Err(error) if error.raw_os_error() != Some(libc::EPERM) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
