//! Lists, looks up and aborts TCP sockets (`include/uapi/linux/inet_diag.h`). The kernel applies
//! all filters, but a listing of connections still walks its whole table. [`ListenerLookup`] also
//! finds UDP sockets.

use crate::{
    Sample,
    netlink::{
        frame::{Attributes, attributes_of, u32_at},
        io::{dump::Dump, exchange::Exchange},
    },
    nftables::expr::{address, octets},
    remnants::prompt::Ends,
};
use libc::NETLINK_SOCK_DIAG;
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_model::check::steps::Transport;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

const LIST: u16 = 20; // SOCK_DIAG_BY_FAMILY
const DESTROY: u16 = 21;
const BYTECODE: u16 = 1; // INET_DIAG_REQ_BYTECODE
const JUMP: u8 = 1; // INET_DIAG_BC_*
const HAS_SOURCE: u8 = 7;
const IPV4: u8 = 2; // AF_*
const IPV6: u8 = 10;
const TCP: u8 = 6;
const UDP: u8 = 17;
const ESTABLISHED: u32 = 1 << 1;
const TIME_WAIT: u32 = 1 << 6;
const LISTEN: u32 = 1 << 10;
/// ESTABLISHED, SYN_SENT, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK and CLOSING.
const OPEN: u32 = 1 << 1 | 1 << 2 | 1 << 4 | 1 << 5 | 1 << 8 | 1 << 9 | 1 << 11;
/// Size of `struct inet_diag_sockid`.
const ID_BYTES: usize = 48;
/// The offset of its cookie.
const COOKIE_AT: usize = 40;
/// The offset of `idiag_uid` in `struct inet_diag_msg`.
const UID_AT: usize = 64;
/// The size of that structure, which attributes follow.
const MESSAGE_BYTES: usize = 72;
const INFO: u16 = 2; // INET_DIAG_INFO
/// The offsets of `tcpi_last_data_recv`, `tcpi_last_ack_recv` and `tcpi_segs_in` in `tcp_info`.
const LAST_DATA_AT: usize = 52;
const LAST_ACK_AT: usize = 56;
const SEGMENTS_AT: usize = 140;
/// The kernel counts the time since an acknowledgement in ticks of up to 10 ms.
const TICKS: Duration = Duration::from_millis(50);
/// Per port and address family.
const SAMPLED_CONNECTIONS: usize = 256;
/// A filter for this many addresses fits an attribute.
const ADDRESSES_PER_FILTER: usize = 1024;

#[derive(Clone, Debug)]
pub struct TcpSocket {
    pub ends: Ends,
    pub uid: u32,
    /// One bit, as in a request.
    state: u32,
    family: u8,
    /// Includes a cookie, so it never names a later socket with the same ends.
    id: [u8; ID_BYTES],
    /// Only [`look_up`] reads this.
    reception: Option<SocketActivity>,
}

#[derive(Clone, Copy, Debug)]
struct SocketActivity {
    read_at: BootInstant,
    /// Includes those outside the window.
    segments: u32,
    /// The time since the last valid one.
    silence: Duration,
}

impl TcpSocket {
    /// True if segments have arrived since the socket was as `before`, and none was valid.
    pub(crate) fn rejects_since(&self, before: &Self) -> bool {
        let Some((now, before)) = self.reception.zip(before.reception) else { return false };
        now.segments != before.segments && now.silence > now.read_at - before.read_at + TICKS
    }
}

/// Finds the socket that receives new clients on an address, without walking a table.
#[derive(Debug)]
pub struct ListenerLookup(Exchange);

impl ListenerLookup {
    /// Opens a socket in the network namespace of the calling thread.
    pub fn open() -> io::Result<Self> {
        Exchange::open(NETLINK_SOCK_DIAG).map(Self)
    }

    /// The user whose socket listens on `local` or on the wildcard address, if there is one.
    pub fn owner(&self, transport: Transport, local: SocketAddr) -> io::Result<Option<u32>> {
        let (protocol, mut id, address_at) = match transport {
            Transport::Tcp => (TCP, with_ports(local.port(), 0), 4),
            // For UDP the local address goes in the destination fields (`udp_dump_one` in
            // net/ipv4/udp_diag.c). The empty source excludes connected sockets.
            Transport::Udp => (UDP, with_ports(0, local.port()), 20),
        };
        let address = octets(local.ip());
        id[address_at..][..address.len()].copy_from_slice(&address);
        id[COOKIE_AT..].fill(0xff); // INET_DIAG_NOCOOKIE
        // A lookup ignores the states.
        let mut query = request(if local.is_ipv4() { IPV4 } else { IPV6 }, LISTEN, &id);
        query[1] = protocol; // sdiag_protocol
        let Some(found) = self.0.request(LIST, &query)? else { return Ok(None) };
        u32_at(&found, UID_AT).map(Some).ok_or(io::ErrorKind::InvalidData.into())
    }
}

/// The sockets that listen on `port`, where 0 stands for all.
pub fn listeners(port: u16) -> io::Result<Vec<TcpSocket>> {
    list(LISTEN, &with_ports(port, 0))
}

/// The established connections that have `port` at either end.
pub fn established(port: u16) -> io::Result<Vec<TcpSocket>> {
    let mut found = list(ESTABLISHED, &with_ports(port, 0))?;
    found.extend(list(ESTABLISHED, &with_ports(0, port))?);
    Ok(found)
}

/// Looks up each socket, which takes the same time in a table of any size.
pub(crate) fn look_up(sockets: &[TcpSocket]) -> io::Result<Vec<TcpSocket>> {
    let exchange = Exchange::open(NETLINK_SOCK_DIAG)?;
    let mut found = Vec::new();
    for socket in sockets {
        let mut query = request(socket.family, OPEN, &socket.id);
        query[2] = 1 << (INFO - 1); // idiag_ext
        found.extend(exchange.request(LIST, &query)?.as_deref().and_then(parse));
    }
    Ok(found)
}

pub fn still_established(sockets: &[TcpSocket]) -> io::Result<Vec<TcpSocket>> {
    let mut found = look_up(sockets)?;
    found.retain(|socket| socket.state == ESTABLISHED);
    Ok(found)
}

/// Open or recently closed connections to the local `port`.
pub fn connections_to(port: u16) -> io::Result<Sample<TcpSocket>> {
    let mut found = Sample::whole(Vec::new());
    for dump in dumps(ESTABLISHED | TIME_WAIT, &with_ports(port, 0), &Attributes::default()) {
        found.append(dump.sample(SAMPLED_CONNECTIONS, |frame| parse(frame.payload))?);
    }
    Ok(found)
}

/// Open connections on the local `addresses`.
pub(crate) fn connections_on(
    addresses: &[IpAddr],
    limit: usize,
    time_limit: Duration,
    is_wanted: impl Fn(&Ends) -> bool,
) -> io::Result<Sample<TcpSocket>> {
    let select = |message: &[u8]| parse(message).filter(|socket| is_wanted(&socket.ends));
    let mut found = Sample::whole(Vec::new());
    for addresses in addresses.chunks(ADDRESSES_PER_FILTER) {
        let program = Attributes::default().put(BYTECODE, &filter(addresses));
        for dump in dumps(OPEN, &[0; ID_BYTES], &program) {
            found.append(dump.within(time_limit).sample(limit, |frame| select(frame.payload))?);
        }
    }
    Ok(found)
}

fn list(states: u32, id: &[u8; ID_BYTES]) -> io::Result<Vec<TcpSocket>> {
    let mut found = Vec::new();
    for dump in dumps(states, id, &Attributes::default()) {
        found.extend(dump.collect(|frame| parse(frame.payload))?);
    }
    Ok(found)
}

/// One for each family, since an IPv6 socket can have an IPv4 connection.
fn dumps(states: u32, id: &[u8; ID_BYTES], attributes: &Attributes) -> [Dump; 2] {
    [IPV4, IPV6].map(|family| {
        let mut request = request(family, states, id);
        request.extend(attributes.bytes());
        Dump::new(NETLINK_SOCK_DIAG, LIST, request)
    })
}

/// In a dump, port 0 matches all.
fn with_ports(local: u16, peer: u16) -> [u8; ID_BYTES] {
    let mut id = [0; ID_BYTES];
    id[..2].copy_from_slice(&local.to_be_bytes());
    id[2..4].copy_from_slice(&peer.to_be_bytes());
    id
}

/// Their programs get `ECONNABORTED`. Needs `CONFIG_INET_DIAG_DESTROY`.
pub(crate) fn abort(sockets: &[TcpSocket]) -> io::Result<usize> {
    let exchange = Exchange::open(NETLINK_SOCK_DIAG)?;
    let mut aborted = 0;
    for socket in sockets {
        match exchange.request(DESTROY, &request(socket.family, OPEN, &socket.id)) {
            Ok(response) => aborted += usize::from(response.is_some()),
            // Older kernels also refuse a socket that its program has closed.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(aborted)
}

/// `struct inet_diag_req_v2`
fn request(family: u8, states: u32, id: &[u8; ID_BYTES]) -> Vec<u8> {
    [&[family, TCP, 0, 0][..], &states.to_ne_bytes(), id].concat()
}

/// A program that matches any of the local addresses. The kernel accepts a socket if the program
/// reaches its end, and rejects it after a jump beyond that.
fn filter(addresses: &[IpAddr]) -> Vec<u8> {
    const ANY_PORT: i32 = -1;
    let mut program = Vec::new();
    for address in addresses {
        let (family, bits, length) =
            if address.is_ipv4() { (IPV4, 32, 16) } else { (IPV6, 128, 28) };
        let mut test = vec![HAS_SOURCE, length];
        test.extend(u16::from(length + 4).to_ne_bytes());
        test.extend([family, bits, 0, 0]);
        test.extend(ANY_PORT.to_ne_bytes());
        test.extend(octets(*address));
        if !program.is_empty() {
            let to_end = u16::try_from(program.len() + 4).expect("a filter fits an attribute");
            test.extend([JUMP, 4]);
            test.extend(to_end.to_ne_bytes());
        }
        program = [test, program].concat();
    }
    program
}

/// `struct inet_diag_msg`
fn parse(message: &[u8]) -> Option<TcpSocket> {
    let family = *message.first()?;
    let id: [u8; ID_BYTES] = *message.get(4..)?.first_chunk()?;
    let length = if family == IPV4 { 4 } else { 16 };
    let end = |port: usize, ip: usize| {
        let ip = address(&id[ip..ip + length])?.to_canonical();
        Some(SocketAddr::new(ip, u16::from_be_bytes([id[port], id[port + 1]])))
    };
    let state = 1_u32.checked_shl((*message.get(1)?).into())?;
    let uid = u32_at(message, UID_AT)?;
    let ends = Ends { local: end(0, 4)?, peer: end(2, 20)? };
    Some(TcpSocket { ends, uid, state, family, id, reception: parse_reception(message) })
}

fn parse_reception(message: &[u8]) -> Option<SocketActivity> {
    let mut attributes = attributes_of(message.get(MESSAGE_BYTES..)?).map_while(Result::ok);
    let (_, info) = attributes.find(|(kind, _)| *kind == INFO)?;
    // Data that acknowledges nothing new may leave the time of the last acknowledgement as it is.
    let silent_ms = u32_at(info, LAST_DATA_AT)?.min(u32_at(info, LAST_ACK_AT)?);
    Some(SocketActivity {
        read_at: BootClock.now(),
        segments: u32_at(info, SEGMENTS_AT)?,
        silence: Duration::from_millis(silent_ms.into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn connection_is_found_by_port_and_followed_until_it_closes() {
        for listener in ["0.0.0.0:0", "[::]:0"].into_iter().flat_map(TcpListener::bind) {
            let bound = listener.local_addr().unwrap();
            let used = SocketAddr::new([127, 3, 2, 3].into(), bound.port());
            let has = |sockets: &[TcpSocket], end| sockets.iter().any(|one| one.ends.local == end);
            assert!(has(&listeners(0).unwrap(), bound));
            assert!(!has(&connections_to(bound.port()).unwrap().entries, used));
            let streams = [TcpStream::connect(used).unwrap(), listener.accept().unwrap().0];
            assert!(has(&connections_to(bound.port()).unwrap().entries, used));
            let mut found = established(bound.port()).unwrap();
            found.retain(|socket| [socket.ends.local, socket.ends.peer].contains(&used));
            assert_eq!(found[0].uid, rustix::process::geteuid().as_raw());
            assert_eq!(still_established(&found).unwrap().len(), 2);
            for stream in streams {
                stream.shutdown(std::net::Shutdown::Write).unwrap();
            }
            assert!(still_established(&found).unwrap().is_empty());
        }
    }
}
