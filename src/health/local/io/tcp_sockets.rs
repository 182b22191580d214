//! Lists the local addresses of this machine's TCP sockets, with sock_diag(7) dumps.

use super::sock_diag::{connect, encode};
use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use std::{collections::BTreeSet, io, net::SocketAddr};

/// The connections that are read per port and address family. A proxy may have millions.
const SAMPLE: usize = 256;

/// The addresses on which a socket listens.
///
/// # Errors
/// The netlink request failed.
pub fn tcp_listeners() -> io::Result<BTreeSet<SocketAddr>> {
    dump(&StateFlags::LISTEN, 0, usize::MAX)
}

/// The local ends of some open or recently closed connections to `port`. The kernel may walk its
/// whole connection table for this.
///
/// # Errors
/// The netlink request failed.
pub fn tcp_connections(port: u16) -> io::Result<BTreeSet<SocketAddr>> {
    dump(&(StateFlags::ESTABLISHED | StateFlags::TIME_WAIT), port, SAMPLE)
}

/// Port 0 matches all.
fn dump(states: &StateFlags, source_port: u16, limit: usize) -> io::Result<BTreeSet<SocketAddr>> {
    let mut found = BTreeSet::new();
    for (family, id) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
        let (extensions, socket_id) = (ExtensionFlags::empty(), SocketId { source_port, ..id });
        let states = states.clone();
        let request = InetRequest { family, protocol: IPPROTO_TCP, extensions, states, socket_id };
        found.extend(dump_family(request, limit)?);
    }
    Ok(found)
}

fn dump_family(request: InetRequest, limit: usize) -> io::Result<Vec<SocketAddr>> {
    let (socket, mut found) = (connect()?, Vec::new());
    socket.send(&encode(request, NLM_F_REQUEST | NLM_F_DUMP, 1), 0)?;
    while found.len() < limit {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            let message = NetlinkMessage::deserialize(rest).map_err(io::Error::other)?;
            rest = rest.get(message.header.length as usize..).unwrap_or_default();
            match message.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(response)) => {
                    let id = response.header.socket_id;
                    found.push(SocketAddr::new(id.source_address.to_canonical(), id.source_port));
                }
                NetlinkPayload::Done(done) if done.code == 0 => return Ok(found),
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                _ => return Err(io::Error::other("the kernel cannot list TCP sockets")),
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn connection_shows_the_address_that_its_client_used() {
        for listener in ["0.0.0.0:0", "[::]:0"].into_iter().flat_map(TcpListener::bind) {
            let bound = listener.local_addr().unwrap();
            let used = SocketAddr::new([127, 3, 2, 3].into(), bound.port());
            assert!(tcp_listeners().unwrap().contains(&bound));
            assert!(!tcp_connections(bound.port()).unwrap().contains(&used));
            let _ends = (TcpStream::connect(used).unwrap(), listener.accept().unwrap());
            assert!(tcp_connections(bound.port()).unwrap().contains(&used));
        }
    }
}
