//! Opens and accepts TLS 1.3 connections between nodes. All such connections are made here.

use lvs_model::Fingerprint;
use lvs_transport::{
    TlsStream, certificate::Certificate, fingerprint::fingerprint, handshake, tls::Credentials,
};
use socket2::{SockRef, TcpKeepalive};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpSocket, TcpStream},
    time::timeout,
};

/// The kernel accepts connections even for a busy agent, so this much silence means a firewall or a
/// dead machine. It is below the pool's timeout for connecting, so that errors tell the two apart.
const TCP_TIMEOUT: Duration = Duration::from_millis(2500);

/// TCP keepalive idle time. A machine that loses power never closes its connections.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
/// TCP keepalive probe count and interval.
const KEEPALIVE_PROBES: (u32, Duration) = (3, Duration::from_secs(5));

/// A connection to another node. Boxed because the TLS state is large.
pub type Stream = Box<TlsStream>;

/// An outbound connection.
pub struct OpenConnection {
    pub stream: Stream,
    /// The peer's certificate.
    pub certificate: Certificate,
    /// The CAs in the peer's chain.
    pub authorities: Vec<Fingerprint>,
    /// This node's certificate when the handshake began.
    pub presented: Option<Fingerprint>,
}

pub enum ConnectError {
    Tcp(io::Error),
    Tls(io::Error),
}

/// Connects to `addr`; members connect from their `own` address. Cancel-safe. The caller sets the
/// timeout.
pub async fn connect(
    addr: SocketAddr,
    own: Option<IpAddr>,
    credentials: &Credentials,
) -> Result<OpenConnection, ConnectError> {
    let connected = timeout(TCP_TIMEOUT, connect_tcp(addr, own)).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let stream = connected.and_then(set_socket_options).map_err(ConnectError::Tcp)?;
    let presented = credentials.presented();
    let (stream, certificate) =
        handshake::connect(stream, credentials).await.map_err(ConnectError::Tls)?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let authorities = chain.iter().skip(1).map(|der| fingerprint(der)).collect();
    Ok(OpenConnection { stream: Box::new(stream), certificate, authorities, presented })
}

/// The unverified certificate and issuer (DER) of the node at `addr`. Cancel-safe. The caller sets
/// the timeout.
pub async fn peek(addr: SocketAddr, own: Option<IpAddr>) -> Option<(Certificate, Vec<u8>)> {
    handshake::peek(connect_tcp(addr, own).await.ok()?).await
}

/// An IPv6 host usually has several addresses. Bind to the registered one, or the peer would treat
/// this node as a non-member.
async fn connect_tcp(addr: SocketAddr, own: Option<IpAddr>) -> io::Result<TcpStream> {
    let Some(own) = own.filter(|own| own.is_ipv6() && addr.is_ipv6()) else {
        return TcpStream::connect(addr).await;
    };
    let socket = TcpSocket::new_v6()?;
    if let Err(error) = socket.bind(SocketAddr::new(own, 0)) {
        // This node's address has changed and the cluster does not know yet.
        tracing::debug!(
            %error,
            %own,
            "cannot bind to the registered address, letting the kernel choose"
        );
    }
    socket.connect(addr).await
}

/// Accepts a TCP connection, before any handshake. Cancel-safe. The listener stays usable after an
/// error.
pub async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (stream, from) = listener.accept().await?;
    Ok((set_socket_options(stream)?, from))
}

/// Runs the server side of the TLS handshake and returns the client's certificate, if any. The
/// caller sets the timeout.
pub async fn accept_tls(
    stream: TcpStream,
    credentials: &Credentials,
) -> io::Result<(Stream, Option<Certificate>)> {
    let (stream, certificate) = handshake::accept(stream, credentials).await?;
    Ok((Box::new(stream), certificate))
}

/// Sets `TCP_NODELAY`, because each frame is a whole message, and `SO_KEEPALIVE`, because slots are
/// limited and a machine that keeps rebooting would fill them with dead connections.
fn set_socket_options(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    let (retries, interval) = KEEPALIVE_PROBES;
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(interval).with_retries(retries);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    Ok(stream)
}
