//! Opens probe sockets with the check's source address, interface and mark.

use super::deadline::{ProbeDeadline, ProbeError};
use crate::result::ProbeOutcome;
use lvs_kernel::io::address::{Addresses, MARK};
use lvs_model::{ProbeAddress, ProbeSource, verdict::Cause};
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    io::{Error, ErrorKind},
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpSocket, TcpStream, UdpSocket},
    time::sleep,
};

/// The kernel repeats a lost SYN after this time.
const SYN_TIMEOUT: Duration = Duration::from_secs(1);

/// Races `first` with a second attempt from half of `timeout` on, unless the kernel repeats the SYN
/// by then. One lost packet would otherwise fail the probe. A failure of the second one is ignored.
async fn or_again<T, F: Future<Output = Option<T>>>(
    timeout: Duration,
    first: impl Future<Output = Result<T, Error>>,
    again: impl FnOnce() -> F,
) -> Result<T, Error> {
    let second = async {
        sleep(timeout / 2).await;
        // Boxed, because few probes get here.
        Box::pin(again()).await
    };
    tokio::select! {
        biased;
        result = first => result,
        Some(connected) = second, if timeout / 2 < SYN_TIMEOUT => Ok(connected),
    }
}

/// The destination, source settings and deadline of one probe.
#[derive(Clone, Copy, Debug)]
pub struct ProbeContext<'a> {
    pub(super) address: SocketAddr,
    pub(super) source: &'a ProbeSource,
    pub(super) deadline: &'a ProbeDeadline,
}

impl ProbeContext<'_> {
    /// Connects by TCP, and sends the PROXY header if the check has one.
    pub(super) async fn connect(&self) -> Result<TcpStream, ProbeError> {
        let socket = self.tcp_socket().await?;
        let again = || async { self.tcp_socket().await.ok()?.connect(self.address).await.ok() };
        let connecting = async {
            match or_again(self.deadline.total(), socket.connect(self.address), again).await {
                Ok(stream) => self
                    .send_proxy_header(stream)
                    .await
                    .map_err(|error| ProbeError::from_io_error(&error)),
                Err(error) => Err(self.connect_error(&error).await),
            }
        };
        let connected = self.deadline.run_until_reply("connect", connecting).await;
        connected.map_err(|error| self.not_connected(error))
    }

    /// Tests whether the port is open, without the server's program noticing. The last packet of
    /// the handshake is held back, and a reset takes its place.
    pub(super) async fn half_open(&self) -> Result<(), ProbeError> {
        let socket = self.socket(Type::STREAM, Protocol::TCP).await?;
        let set = socket.set_tcp_quickack(false).and(socket.set_linger(Some(Duration::ZERO)));
        set.map_err(ProbeError::skipped)?;
        let connecting = async {
            let connected = TcpSocket::from_std_stream(socket.into()).connect(self.address).await;
            connected.map(drop).map_err(|error| ProbeError::from_io_error(&error))
        };
        let connected = self.deadline.run_until_reply("connect", connecting).await;
        connected.map_err(|error| self.not_connected(error))
    }

    fn not_connected(&self, error: ProbeError) -> ProbeError {
        match error.outcome {
            ProbeOutcome::Failed => {
                ProbeError::from_cause(Cause::NotConnected(self.address, error.reason))
            }
            ProbeOutcome::Passed | ProbeOutcome::Skipped | ProbeOutcome::Unable => error,
        }
    }

    async fn tcp_socket(&self) -> Result<TcpSocket, ProbeError> {
        Ok(TcpSocket::from_std_stream(self.socket(Type::STREAM, Protocol::TCP).await?.into()))
    }

    async fn send_proxy_header(&self, mut stream: TcpStream) -> Result<TcpStream, Error> {
        if let Some(version) = self.source.proxy_protocol {
            // Otherwise the request would wait for the server's delayed ACK of the header.
            stream.set_nodelay(true)?;
            stream.write_all(&version.header(stream.local_addr()?, self.address)).await?;
        }
        Ok(stream)
    }

    /// Classifies a failed connect. A router's ICMP error looks like a missing local route, so look
    /// up the local route to tell them apart.
    async fn connect_error(&self, error: &Error) -> ProbeError {
        // `EADDRNOTAVAIL` means either no address of the server's family or no free port.
        let is_about_routes = matches!(
            error.kind(),
            ErrorKind::HostUnreachable
                | ErrorKind::NetworkUnreachable
                | ErrorKind::AddrNotAvailable
        );
        let own = if is_about_routes { self.connect_udp().await.err() } else { None };
        own.unwrap_or_else(|| ProbeError::from_io_error(error))
    }

    /// Opens a UDP socket connected to the server.
    pub(super) async fn connect_udp(&self) -> Result<UdpSocket, ProbeError> {
        let socket = self.socket(Type::DGRAM, Protocol::UDP).await?;
        socket
            .connect(&self.address.into())
            .map_err(|error| ProbeError::from_route_error(&error))?;
        UdpSocket::from_std(socket.into()).map_err(|error| ProbeError::from_io_error(&error))
    }

    /// Opens a non-blocking socket, bound as the check requires.
    pub(super) async fn socket(
        &self,
        kind: Type,
        protocol: Protocol,
    ) -> Result<Socket, ProbeError> {
        let ProbeSource { bind, interface, mark, leaves_out_vip: _, proxy_protocol: _ } =
            self.source;
        let socket = Socket::new(
            Domain::for_address(self.address),
            kind.nonblocking().cloexec(),
            Some(protocol),
        );
        let socket = socket.map_err(|error| ProbeError::from_route_error(&error))?;
        if let Some(interface) = interface {
            let bound = socket.bind_device(Some(interface.as_bytes()));
            bound.map_err(|error| {
                local_error(&error, &format!("cannot bind probes to interface {interface}"))
            })?;
        }
        if let Some(mark) = mark {
            socket
                .set_mark(*mark)
                .map_err(|error| local_error(&error, "cannot set the firewall mark of probes"))?;
        }
        if let Some(wanted) = bind {
            // Boxed, because it is large and few checks need it.
            let own = Box::pin(source_address(wanted, self.deadline)).await?;
            let bound = socket.bind(&SocketAddr::new(own, 0).into());
            bound.map_err(|error| match error.kind() {
                ErrorKind::AddrNotAvailable => {
                    unable(format!("this node has no address {own} to probe from"))
                }
                _ => ProbeError::from_io_error(&error),
            })?;
        }
        Ok(socket)
    }
}

/// An error on this node that only an operator can fix.
pub(super) fn unable(what: String) -> ProbeError {
    ProbeError { outcome: ProbeOutcome::Unable, reason: what.into() }
}

fn local_error(error: &Error, what: &str) -> ProbeError {
    unable(format!("{what}: {error}"))
}

async fn source_address(
    wanted: &ProbeAddress,
    deadline: &ProbeDeadline,
) -> Result<IpAddr, ProbeError> {
    if wanted.is_single() {
        return Ok(wanted.address);
    }
    let listing = async {
        let listed = async { Addresses::open()?.list().await };
        listed.await.map_err(ProbeError::skipped)
    };
    let installed = deadline.run("source address lookup", listing).await?;
    // Skip VIPs: they move, so responses to them may reach another node.
    let own =
        installed.into_iter().find(|own| own.proto != Some(MARK) && wanted.matches(own.address));
    own.map(|own| own.address)
        .ok_or_else(|| unable(format!("this node has no address in {wanted} to probe from")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::test_clock;
    use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
    use tokio::net::TcpListener;

    fn context(address: SocketAddr, source: &ProbeSource) -> ProbeContext<'_> {
        let deadline = Box::leak(Box::new(ProbeDeadline::after(Duration::from_secs(10))));
        ProbeContext { address, source, deadline }
    }

    fn from(address: &str, prefix: u8) -> ProbeSource {
        ProbeSource {
            bind: Some(ProbeAddress { address: address.parse().unwrap(), prefix }),
            ..ProbeSource::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lost_syn_is_repeated_within_a_short_timeout() {
        for (timeout_ms, second, expected) in
            [(500, Some("second"), "second"), (500, None, "first"), (2000, Some("second"), "first")]
        {
            let first = async {
                sleep(2 * SYN_TIMEOUT).await;
                Ok("first")
            };
            let found = or_again(Duration::from_millis(timeout_ms), first, || async { second });
            assert_eq!(found.await.unwrap(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bind_sets_the_source_address() {
        let _clock = test_clock::stop();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        // All of 127/8 is local, but only 127.0.0.1 is configured on an interface.
        for (source, comes_from) in
            [(from("127.0.0.9", 32), "127.0.0.9"), (from("127.0.0.0", 8), "127.0.0.1")]
        {
            let _stream = context(server, &source).connect().await.unwrap();
            assert_eq!(listener.accept().await.unwrap().1.ip().to_string(), comes_from);
            let socket = context(server, &source).connect_udp().await.unwrap();
            assert_eq!(socket.local_addr().unwrap().ip().to_string(), comes_from);
        }
        for (source, what) in [
            (from("203.0.113.1", 32), "203.0.113.1"),
            (from("203.0.113.0", 24), "in 203.0.113.0/24"),
        ] {
            let fault = context(server, &source).connect().await.unwrap_err();
            assert_eq!(fault, unable(format!("this node has no address {what} to probe from")));
        }
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn mark_and_interface_are_applied() {
        let server = "127.0.0.1:9".parse().unwrap();
        let source = ProbeSource {
            interface: Some("lo".to_owned()),
            mark: Some(7),
            ..ProbeSource::default()
        };
        let socket = context(server, &source).socket(Type::DGRAM, Protocol::UDP).await.unwrap();
        assert_eq!((socket.mark().unwrap(), socket.device().unwrap()), (7, Some(b"lo".to_vec())));
    }

    #[tokio::test]
    async fn refused_mark_and_missing_interface_are_local_faults() {
        // This affects only the test's own thread.
        let own = capabilities(None).unwrap();
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own })
            .unwrap();
        let server = "127.0.0.1:9".parse().unwrap();
        let source = ProbeSource { mark: Some(7), ..ProbeSource::default() };
        let fault = context(server, &source).socket(Type::DGRAM, Protocol::UDP).await.unwrap_err();
        assert!(
            fault.outcome == ProbeOutcome::Unable
                && fault.reason.to_string().starts_with("cannot set the firewall mark"),
            "{fault:?}"
        );
        let source = ProbeSource { interface: Some("none0".to_owned()), ..ProbeSource::default() };
        let fault = context(server, &source).socket(Type::STREAM, Protocol::TCP).await.unwrap_err();
        assert!(
            fault.outcome == ProbeOutcome::Unable
                && fault.reason.to_string().starts_with("cannot bind probes to interface none0: "),
            "{fault:?}"
        );
    }
}
