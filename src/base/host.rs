//! Maps a source address to a host, for per-host connection and failure limits.

use std::net::IpAddr;

/// The address that identifies a host: the canonical IPv4 address, or the /64 prefix for IPv6,
/// where one host can use the whole prefix (RFC 4291, 2.5.4).
pub fn host(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V6(address) => IpAddr::from((u128::from(address) >> 64 << 64).to_be_bytes()),
        v4 => v4,
    }
}

/// Like [`host`], but distinguishes hosts within the /64 of `own`, since they may be members or
/// about to join.
pub fn host_near(own: IpAddr, source: IpAddr) -> IpAddr {
    if host(own) == host(source) { source.to_canonical() } else { host(source) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_an_ipv4_address_or_an_ipv6_prefix() {
        let of = |text: &str| host(text.parse().unwrap()).to_string();
        assert_eq!(of("192.0.2.1"), "192.0.2.1");
        assert_eq!(of("::ffff:192.0.2.1"), "192.0.2.1");
        assert_eq!(of("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(of("2001:db8:1:2:ffff::1"), "2001:db8:1:2::");
    }

    #[test]
    fn hosts_on_the_local_prefix_are_distinct() {
        let near =
            |own: &str, of: &str| host_near(own.parse().unwrap(), of.parse().unwrap()).to_string();
        assert_eq!(near("2001:db8:1:2::11", "2001:db8:1:2::12"), "2001:db8:1:2::12");
        assert_eq!(near("2001:db8:1:2::11", "2001:db8:1:3::12"), "2001:db8:1:3::");
        assert_eq!(near("192.0.2.11", "::ffff:192.0.2.12"), "192.0.2.12");
    }
}
