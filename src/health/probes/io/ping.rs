//! The ping check: an ICMP echo request (RFC 792, RFC 4443).

use super::{
    context::ProbeContext,
    deadline::{ProbeDeadline, ProbeError},
};
use etherparse::checksum::Sum16BitWords;
use lvs_model::ProbeSource;
use socket2::{Protocol, Socket, Type};
use std::{io::Read, net::IpAddr, time::Duration};
use tokio::io::unix::AsyncFd;

/// Type, code, checksum, identifier, sequence number, and eight bytes of data.
pub const ECHO_BYTES: usize = 16;

pub(super) async fn probe(context: ProbeContext<'_>) -> Result<String, ProbeError> {
    // Raw sockets have no port (raw(7)).
    let context = ProbeContext { address: (context.address.ip(), 0).into(), ..context };
    let protocol = if context.address.is_ipv4() { Protocol::ICMPV4 } else { Protocol::ICMPV6 };
    let socket = context.socket(Type::RAW, protocol).await?;
    let system = |error: std::io::Error| ProbeError::from_io_error(&error);
    socket
        .connect(&context.address.into())
        .map_err(|error| ProbeError::from_route_error(&error))?;
    let request = request(context.address.ip(), rand::random());
    // SAFETY: the socket keeps the same descriptor open while it is registered.
    let socket = unsafe { AsyncFd::register(socket) }.map_err(|error| system(error.into()))?;
    socket.get_ref().send(&request).map_err(system)?;
    let reply = wait_for_reply(&socket, context.address.ip(), &request);
    context.deadline.run_until_reply("ping", reply).await?;
    Ok("responded".to_owned())
}

/// Pings a host once, outside a health check. Returns the reason if it does not respond.
pub(crate) async fn echo(host: IpAddr, limit: Duration) -> Result<(), String> {
    let deadline = &ProbeDeadline::after(limit);
    let context =
        ProbeContext { address: (host, 0).into(), source: &ProbeSource::default(), deadline };
    probe(context).await.map(drop).map_err(|error| error.reason.to_string())
}

async fn wait_for_reply(
    socket: &AsyncFd<Socket>,
    peer: IpAddr,
    request: &[u8; ECHO_BYTES],
) -> Result<(), ProbeError> {
    loop {
        let mut ready =
            socket.readable().await.map_err(|error| ProbeError::from_io_error(&error))?;
        let mut packet = [0; 128];
        match ready.try_io(|socket| socket.get_ref().read(&mut packet)) {
            Ok(Ok(read)) if is_reply(peer, &packet[..read], request) => return Ok(()),
            Ok(Err(error)) => return Err(ProbeError::from_io_error(&error)),
            Ok(Ok(_)) | Err(_) => {}
        }
    }
}

/// Builds an echo request. The identifier, sequence number and data are random, so that replies to
/// other programs do not match. The kernel computes the ICMPv6 checksum (RFC 3542 §3.1).
pub fn request(to: IpAddr, random: [u8; ECHO_BYTES - 4]) -> [u8; ECHO_BYTES] {
    let mut request = [0; ECHO_BYTES];
    request[0] = if to.is_ipv4() { 8 } else { 128 };
    request[4..].copy_from_slice(&random);
    if to.is_ipv4() {
        // The sum is already in network byte order.
        let checksum = Sum16BitWords::new().add_slice(&request).ones_complement();
        request[2..4].copy_from_slice(&checksum.to_ne_bytes());
    }
    request
}

/// Returns true if `packet` is the reply to `request`. A raw socket delivers IPv4 packets with
/// their header and IPv6 packets without (raw(7)).
pub fn is_reply(peer: IpAddr, packet: &[u8], request: &[u8; ECHO_BYTES]) -> bool {
    let (reply, header) = match peer {
        IpAddr::V4(_) => (0, packet.first().map_or(0, |first| usize::from(first & 0xf) * 4)),
        IpAddr::V6(_) => (129, 0),
    };
    packet.get(header..).is_some_and(|icmp| {
        icmp.len() >= ECHO_BYTES && icmp[0] == reply && icmp[4..ECHO_BYTES] == request[4..]
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        probes::io::probe::tests::{TIMEOUT, run_probe},
        result::ProbeOutcome,
    };
    use lvs_model::CheckKind;
    use rustix::thread::{UnshareFlags, unshare_unsafe};
    use std::{fs, process::Command};

    #[test]
    fn reply_must_match_the_request() {
        let v4 = "10.0.0.1".parse().unwrap();
        let v6 = "fd00::1".parse().unwrap();
        let sent = request(v4, [7; 12]);
        // RFC 1071: a packet including its checksum sums to all ones.
        let sum: u32 =
            sent.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
        assert_eq!((sum & 0xffff) + (sum >> 16), 0xffff);
        let mut reply = [&[0x45][..], &[0; 19], &sent].concat();
        assert!(!is_reply(v4, &reply, &sent), "a request is not a reply");
        reply[20] = 0;
        assert!(
            is_reply(v4, &reply, &sent)
                && !is_reply(v4, &reply[..35], &sent)
                && !is_reply(v4, &[], &sent)
        );
        reply[25] = 0;
        assert!(!is_reply(v4, &reply, &sent), "reply to another request");
        let sent = request(v6, [7; 12]);
        let reply = [&[129][..], &sent[1..]].concat();
        assert!(is_reply(v6, &reply, &sent) && !is_reply(v6, &sent, &sent));
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root"]
    async fn only_a_responding_host_passes() {
        // SAFETY: this thread gets its own network, and still shares its descriptors.
        unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.unwrap();
        let address = "127.0.0.1:0".parse().unwrap();
        let unrouted = run_probe(address, CheckKind::Ping).await;
        assert_eq!(unrouted.outcome, ProbeOutcome::Failed, "{}", unrouted.reason);
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        let up = run_probe(address, CheckKind::Ping).await;
        assert_eq!((up.outcome, &*up.reason.to_string()), (ProbeOutcome::Passed, "responded"));
        fs::write("/proc/sys/net/ipv4/icmp_echo_ignore_all", "1").unwrap();
        assert_eq!(echo(address.ip(), TIMEOUT).await.unwrap_err(), "timeout after 200 ms in ping");
    }
}
