//! Tests that a TCP or SCTP connection works, without sending any data.

use lvs_base::io::deadline::PeerDeadline;
use lvs_model::{ProbeObstacle, ProbeSource, Protocol, Symptom};
use socket2::{Domain, SockRef, Socket, Type};
use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    os::fd::AsRawFd,
    path::Path,
    time::Duration,
};
use tokio::{
    net::{TcpSocket, TcpStream},
    time::timeout,
};

/// Just below TCP's first retransmission of a SYN: further attempts take its place.
const TIMEOUT: Duration = Duration::from_millis(950);
/// No event signals an acknowledgement, so the send queue is polled.
const POLL: Duration = Duration::from_millis(50);

/// The result of an attempt that this node was able to make.
pub type Attempted = Result<Result<(), Symptom>, ProbeObstacle>;

/// Connects, and unless `is_handshake_only` waits until the server has acknowledged a FIN. That
/// catches a director that forwards only a connection's first packet.
pub async fn connect(
    address: SocketAddr,
    protocol: Protocol,
    source: &ProbeSource,
    is_handshake_only: bool,
) -> Attempted {
    let is_tcp = protocol == Protocol::Tcp;
    // Opening an SCTP socket would load the module, which administrators may have left out on
    // purpose.
    if !is_tcp && !Path::new("/proc/net/sctp").exists() {
        return Err(ProbeObstacle::Local);
    }
    let socket = open(address, is_tcp, source, is_tcp && is_handshake_only)
        .map_err(|_| ProbeObstacle::Local)?;
    let deadline = PeerDeadline::after(TIMEOUT);
    let stream = match deadline.wait_for_reply(socket.connect(address)).await {
        Some(Ok(stream)) => stream,
        None => return Ok(Err(Symptom::Silent)),
        Some(Err(error)) => {
            return match error.kind() {
                ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => {
                    Ok(Err(Symptom::Refused))
                }
                // An ICMPv6 "administratively prohibited" becomes EACCES.
                ErrorKind::HostUnreachable
                | ErrorKind::NetworkUnreachable
                | ErrorKind::PermissionDenied => Ok(Err(Symptom::Unreachable)),
                _ => Err(ProbeObstacle::Local),
            };
        }
    };
    if !is_tcp || is_handshake_only || deadline.wait(finish(&stream)).await.is_some() {
        return Ok(Ok(()));
    }
    // Resets the connection, so that the kernel does not go on retransmitting.
    SockRef::from(&stream).set_linger(Some(Duration::ZERO)).ok();
    Ok(Err(Symptom::Stalled))
}

fn open(
    address: SocketAddr,
    is_tcp: bool,
    source: &ProbeSource,
    withholds_ack: bool,
) -> io::Result<TcpSocket> {
    let protocol = if is_tcp { socket2::Protocol::TCP } else { socket2::Protocol::SCTP };
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM.nonblocking().cloexec(),
        Some(protocol),
    )?;
    if let Some(interface) = &source.interface {
        socket.bind_device(Some(interface.as_bytes()))?;
    }
    if let Some(mark) = source.mark {
        socket.set_mark(mark)?;
    }
    if let Some(own) = source.bind.filter(|own| own.is_single()) {
        socket.bind(&SocketAddr::new(own.address, 0).into())?;
    }
    if withholds_ack {
        // A reset takes the place of the handshake's last ACK, so the server never accepts.
        socket.set_tcp_quickack(false)?;
        socket.set_linger(Some(Duration::ZERO))?;
    }
    Ok(TcpSocket::from_std_stream(socket.into()))
}

/// Sends a FIN, and returns once the server has acknowledged it or has sent anything.
async fn finish(stream: &TcpStream) {
    if SockRef::from(stream).shutdown(std::net::Shutdown::Write).is_ok() {
        while timeout(POLL, stream.readable()).await.is_err() && has_unacknowledged(stream) {}
    }
}

fn has_unacknowledged(stream: &TcpStream) -> bool {
    let mut queued: libc::c_int = 0;
    // SAFETY: the descriptor is open, and SIOCOUTQ writes one int through the pointer (tcp(7)).
    let status = unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut queued) };
    status == 0 && queued > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::{
        clock::{BootClock, Clock},
        io::test_clock,
    };
    use tokio::{io::AsyncReadExt, net::TcpListener};

    /// The kernel withholds an ACK for 200 ms, less one of its ticks.
    const ACK_DELAY: Duration = Duration::from_millis(190);

    async fn attempt(address: SocketAddr, is_handshake_only: bool) -> Result<(), Symptom> {
        connect(address, Protocol::Tcp, &ProbeSource::default(), is_handshake_only).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn listener_that_never_closes_passes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let clock = test_clock::stop();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
            // The kernel would delay the FIN's acknowledgement by its own clock.
            SockRef::from(&stream).set_tcp_quickack(true).unwrap();
            drop(clock);
            stream
        };
        let (result, _open) = tokio::join!(attempt(listener.local_addr().unwrap(), false), server);
        assert_eq!(result, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn closed_port_is_refused() {
        let _clock = test_clock::stop();
        let bound = TcpSocket::new_v4().unwrap();
        bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        assert_eq!(attempt(bound.local_addr().unwrap(), false).await, Err(Symptom::Refused));
    }

    #[tokio::test(start_paused = true)]
    async fn server_never_sees_a_handshake_only_probe() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let clock = test_clock::stop();
        let start = BootClock.now();
        assert_eq!(attempt(listener.local_addr().unwrap(), true).await, Ok(()));
        let was_reset_late = BootClock.now() - start >= ACK_DELAY;
        drop(clock);
        assert!(timeout(POLL, listener.accept()).await.is_err() || was_reset_late);
    }
}
