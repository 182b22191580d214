//! Parses /proc/net/tcp and /proc/net/tcp6, for kernels without `tcp_diag`. No I/O.

use super::sessions::{BGP_PORT, Sockets};
use std::net::{IpAddr, SocketAddr};

/// `TCP_ESTABLISHED` and `TCP_LISTEN`.
const ESTABLISHED: &str = "01";
const LISTENING: &str = "0A";

/// The table's sockets on the BGP port.
pub fn parse(table: &str) -> Sockets {
    let mut sockets = Sockets::default();
    for (local, remote, state, uid) in table.lines().filter_map(fields) {
        if state == LISTENING && local.port() == BGP_PORT {
            sockets.listeners.insert(uid);
        } else if state == ESTABLISHED && [local.port(), remote.port()].contains(&BGP_PORT) {
            sockets.connections.insert((local, remote), uid);
        }
    }
    sockets
}

/// The local and the remote end, the state and the user.
fn fields(line: &str) -> Option<(SocketAddr, SocketAddr, &str, u32)> {
    let mut fields = line.split_whitespace().skip(1);
    let local = endpoint(fields.next()?)?;
    let remote = endpoint(fields.next()?)?;
    Some((local, remote, fields.next()?, fields.nth(3)?.parse().ok()?))
}

/// Parses `ADDRESS:PORT` in hexadecimal, with the address in words of the host's byte order.
fn endpoint(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for start in (0..address.len()).step_by(8) {
        octets.extend(u32::from_str_radix(address.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(octets.as_slice()) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets.as_slice()).ok()?),
    };
    Some(SocketAddr::new(address.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bgp_listeners_and_sessions_are_kept() {
        let sockets = parse(
            "0: 00000000:00B3 00000000:0000 0A 0:0 00:0 0 105
             1: 0C00000A:EDE8 0100000A:00B3 01 0:0 00:0 0 106
             2: 0C00000A:EDE9 0100000A:00B3 06 0:0 00:0 0 0
             3: 0C00000A:EDE8 0100000A:0050 01 0:0 00:0 0 105
             4: B80D0120000000000000000012000000:00B3 \
                B80D0120000000000000000001000000:E89E 01 0:0 00:0 0 105",
        );
        let ends = |local: &str, remote: &str| (local.parse().unwrap(), remote.parse().unwrap());
        let connections = [
            (ends("10.0.0.12:60904", "10.0.0.1:179"), 106),
            (ends("[2001:db8::12]:179", "[2001:db8::1]:59550"), 105),
        ];
        assert_eq!(sockets, Sockets { listeners: [105].into(), connections: connections.into() });
    }
}
