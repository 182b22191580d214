//! Decoders for values used in both configuration files: addresses, names and durations.

pub use lvs_model::name_args::{lower_case_name, zone};

use super::{
    document::{Decoded, clip},
    problem::ProblemCollector,
};
use lvs_model::{
    DurationText, NodeName, Role, check::process::MAX_PROCESS_NAME_BYTES, host_prefix,
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    ops::RangeInclusive,
    time::Duration,
};
use toml_writer::ToTomlValue;

/// The default gossip and Raft port. The guard listens on the next one.
pub const DEFAULT_PORT: u16 = 7400;

/// Parses a node address: `10.0.0.11`, `10.0.0.11:7400`, `2001:db8::11` or `[2001:db8::11]:7400`.
/// Host names are not resolved, because a cluster must start without DNS.
///
/// # Errors
/// A description of the problem.
pub fn node_address(text: &str) -> Result<SocketAddr, String> {
    if let Some((address, _)) = text.split_once('%')
        && address.trim_start_matches('[').parse::<Ipv6Addr>().is_ok()
    {
        return Err(link_local_error(&clip(text)));
    }
    let in_brackets = text.strip_circumfix('[', ']');
    let address = match text.parse::<SocketAddr>() {
        Ok(address) => address,
        Err(_) => {
            let ip = in_brackets.map_or_else(
                || text.parse::<IpAddr>(),
                |ip| ip.parse::<Ipv6Addr>().map(IpAddr::V6),
            );
            SocketAddr::new(ip.map_err(|_| not_an_address(text))?, DEFAULT_PORT)
        }
    };
    let ip = address.ip();
    if ip.is_unspecified() || ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST) {
        return Err(format!("{ip} is not a unicast address"));
    }
    if let IpAddr::V6(six) = ip {
        if six.is_unicast_link_local() {
            return Err(link_local_error(&ip.to_string()));
        }
        if let Some(four) = six.to_ipv4_mapped() {
            return Err(format!("{ip} is an IPv4-mapped address: write {four}"));
        }
    }
    match address.port() {
        0 | u16::MAX => Err(format!(
            "port {} cannot be used: use 1 to 65534 (the guard listens on the next one)",
            address.port()
        )),
        _ => Ok(address),
    }
}

/// Parses an address with a port, such as `10.0.0.11:7443` or `0.0.0.0:7443`.
///
/// # Errors
/// A description of the problem.
pub fn socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        format!("`{}` is not an address with a port: write one like 10.0.0.11:7443", clip(text))
    })
}

fn link_local_error(address: &str) -> String {
    format!("{address} is link-local: use a global or unique local address (fd00::/8)")
}

fn not_an_address(text: &str) -> String {
    format!(
        "`{}` is not an address: write one like 10.0.0.11 or 10.0.0.11:7400 (host names are not \
         looked up)",
        clip(text)
    )
}

/// Validates an interface name like Linux's `dev_valid_name` (`net/core/dev.c`).
///
/// # Errors
/// A description of the problem.
pub fn interface(text: &str) -> Result<String, String> {
    let legal = |c: char| c.is_ascii_graphic() && !matches!(c, '/' | ':');
    if text.is_empty() || text.len() > 15 || matches!(text, "." | "..") || !text.chars().all(legal)
    {
        return Err(format!(
            "`{}` is not an interface name: use 1 to 15 characters without spaces, `/` and `:`",
            clip(text)
        ));
    }
    if text == "lo" {
        return Err(
            "VIPs go on the directors' network interface, not on `lo` (real servers use `lo` \
             automatically)"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
}

/// Node names are case-insensitive, like host names.
pub(super) fn node_name(text: &str) -> Decoded<NodeName> {
    lower_case_name(text)
}

/// Parses a role in any case. `real_server` and `realserver` are accepted too.
///
/// # Errors
/// The text is not a role.
pub fn role(text: &str) -> Result<Role, String> {
    let letters = |text: &str| text.replace(['-', '_', ' '], "").to_ascii_lowercase();
    Role::ALL
        .into_iter()
        .find(|role| letters(&role.to_string()) == letters(text))
        .map_or_else(|| clip(text).parse(), Ok)
}

/// Parses an IP address, optionally in brackets or with a host prefix length.
///
/// # Errors
/// A description of the problem.
pub fn ip_address(text: &str) -> Result<IpAddr, String> {
    let (address, length) =
        text.split_once('/').map_or((text, None), |(address, length)| (address, Some(length)));
    let bare = address.strip_circumfix('[', ']').unwrap_or(address);
    match bare.parse::<IpAddr>() {
        Ok(ip) if length.is_none_or(|length| length.parse() == Ok(host_prefix(&ip))) => Ok(ip),
        Ok(_) => Err(format!(
            "`{}`: omit the prefix length: this must be a host address, not a network",
            clip(text)
        )),
        Err(_) if bare.split_once('%').is_some_and(|(ip, _)| ip.parse::<IpAddr>().is_ok()) => Err(
            format!("`{}`: a link-local address with an interface cannot be used here", clip(text)),
        ),
        Err(_) if text.parse::<SocketAddr>().is_ok() => {
            Err(format!("`{}`: put the port in `port`", clip(text)))
        }
        Err(_) => {
            Err(format!("`{}` is not an address like 10.0.0.100 or 2001:db8::100", clip(text)))
        }
    }
}

/// Parses a routable unicast address.
pub fn host_address(text: &str) -> Result<IpAddr, String> {
    let ip = ip_address(text)?;
    let is_reserved = match ip {
        IpAddr::V4(ip) => ip.is_broadcast() || ip.octets()[0] == 0,
        IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some(),
    };
    if is_reserved || ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() {
        return Err(format!("{ip} is not a routable unicast address"));
    }
    Ok(ip)
}

/// Like [`host_address`], but also accepts an IPv6 link-local address.
pub(super) fn on_link_address(text: &str) -> Decoded<IpAddr> {
    ip_address(text).ok().filter(lvs_model::is_link_scoped).map_or_else(|| host_address(text), Ok)
}

/// Like [`host_addresses`], but also accepts a single IPv6 link-local address.
pub(super) fn on_link_addresses(text: &str) -> Decoded<Vec<IpAddr>> {
    on_link_address(text).map(|address| vec![address]).or_else(|_| host_addresses(text))
}

/// Maximum addresses in a leased VIP group, since a lease request is one datagram.
pub const MAX_ADDRESSES: usize = 64;
/// Maximum addresses in a VRRP group, and therefore in a range.
pub const MAX_VRRP_ADDRESSES: usize = 256;

/// Parses an address, or a range like `10.0.0.100-10.0.0.120` or `2001:db8::100-2001:db8::110`.
pub(super) fn host_addresses(text: &str) -> Decoded<Vec<IpAddr>> {
    let Some((first, last)) = text.split_once('-') else { return Ok(vec![host_address(text)?]) };
    // Take one extra to detect overflow. Reserved blocks are larger than the limit, so valid ends
    // imply a valid range.
    let all: Vec<IpAddr> = match (host_address(first.trim())?, host_address(last.trim())?) {
        (IpAddr::V4(first), IpAddr::V4(last)) => (first.to_bits()..=last.to_bits())
            .take(MAX_VRRP_ADDRESSES + 1)
            .map(|bits| Ipv4Addr::from_bits(bits).into())
            .collect(),
        (IpAddr::V6(first), IpAddr::V6(last)) => (first.to_bits()..=last.to_bits())
            .take(MAX_VRRP_ADDRESSES + 1)
            .map(|bits| Ipv6Addr::from_bits(bits).into())
            .collect(),
        _ => Vec::new(),
    };
    match all.len() {
        0 => Err(format!(
            "`{}` is not a range: write two addresses of one family, lowest first",
            clip(text)
        )),
        1..=MAX_VRRP_ADDRESSES => Ok(all),
        _ => Err(format!(
            "`{}` has too many addresses: a VIP group has at most {MAX_ADDRESSES}, or \
             {MAX_VRRP_ADDRESSES} with [vip.vrrp]",
            clip(text)
        )),
    }
}

/// Charges an expanded range to the memory budget.
pub(super) fn spend_range(at: usize, addresses: &[IpAddr], problems: &mut ProblemCollector<'_>) {
    const ADDRESS_BYTES: usize = 128;
    problems.spend(at, addresses.len() * ADDRESS_BYTES);
}

/// Parses a process name as the kernel stores it.
pub(super) fn process_name(text: &str) -> Decoded<String> {
    let legal = |c: char| !c.is_control() && c != '/';
    if !text.is_empty() && text.len() <= MAX_PROCESS_NAME_BYTES && text.chars().all(legal) {
        return Ok(text.to_owned());
    }
    let shown = text.escape_debug().to_string();
    Err(format!(
        "`{}` is not a process name: write it as `ps -e` shows it, at most \
         {MAX_PROCESS_NAME_BYTES} bytes, or use `pidfile`",
        clip(&shown)
    ))
}

pub(super) fn duration(range: RangeInclusive<Duration>) -> impl Fn(&str) -> Decoded<Duration> {
    move |text| {
        let DurationText(duration) = clip(text).parse()?;
        if range.contains(&duration) {
            return Ok(duration);
        }
        let low = DurationText(*range.start());
        let high = DurationText(*range.end());
        Err(format!("{} is out of range: use {low} to {high}", DurationText(duration)))
    }
}

/// Quotes `text` as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    text.to_toml_value()
}
