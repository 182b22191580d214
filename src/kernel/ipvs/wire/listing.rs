//! Netlink encoding of IPVS counters and timeouts (`include/uapi/linux/ip_vs.h`).

use super::{attribute, body, command, nested};
use crate::{
    DataPlaneError, ServiceKey,
    ipvs::{
        listing::{Counters, ListedDest, Timeouts},
        wire,
    },
    netlink::frame::{Attributes, Request, attributes_of, u32_at, u64_at},
};

/// Attributes of `IPVS_CMD_SET_CONFIG`: TCP, TCP after a FIN, UDP.
pub const TIMEOUT_ATTRIBUTES: [u16; 3] = [4, 5, 6];

pub(crate) fn read_listed_dest(
    payload: &[u8],
    service: &ServiceKey,
) -> Result<ListedDest, DataPlaneError> {
    let (key, dest) = wire::read_dest(payload, service)?;
    let inner = nested(payload, attribute::DEST)?;
    let mut active = 0;
    let mut inactive = 0;
    let mut persistent = 0;
    for attribute in attributes_of(inner) {
        match attribute? {
            (7, value) => active = u32_at(value, 0).unwrap_or(0),
            (8, value) => inactive = u32_at(value, 0).unwrap_or(0),
            (9, value) => persistent = u32_at(value, 0).unwrap_or(0),
            _ => {}
        }
    }
    Ok(ListedDest {
        key,
        dest,
        active,
        inactive,
        persistent,
        counters: read_counters(inner, [10, 12])?,
    })
}

/// `kinds` are the attribute with 32-bit counters and the one with 64-bit counters, which newer
/// kernels add.
pub(crate) fn read_counters(inner: &[u8], kinds: [u16; 2]) -> Result<Counters, DataPlaneError> {
    let mut counters = Counters::default();
    for attribute in attributes_of(inner) {
        let (kind, nest) = attribute?;
        if !kinds.contains(&kind) {
            continue;
        }
        for attribute in attributes_of(nest) {
            let (kind, value) = attribute?;
            let Some(number) = u64_at(value, 0).or_else(|| u32_at(value, 0).map(u64::from)) else {
                continue;
            };
            let field = match kind {
                1 => &mut counters.connections,
                2 => &mut counters.in_packets,
                3 => &mut counters.out_packets,
                4 => &mut counters.in_bytes,
                5 => &mut counters.out_bytes,
                6 => &mut counters.connections_per_s,
                7 => &mut counters.in_packets_per_s,
                8 => &mut counters.out_packets_per_s,
                9 => &mut counters.in_bytes_per_s,
                10 => &mut counters.out_bytes_per_s,
                _ => continue,
            };
            *field = number;
        }
    }
    Ok(counters)
}

pub(crate) fn one_timeout(family: u16, attribute: u16, seconds: u32) -> Request {
    Request::new(family, command::SET_CONFIG, &Attributes::default().put_u32(attribute, seconds))
}

pub(crate) fn read_timeouts(payload: &[u8]) -> Result<Timeouts, DataPlaneError> {
    let mut tcp = None;
    let mut tcp_fin = None;
    let mut udp = None;
    for attribute in attributes_of(body(payload)?) {
        match attribute? {
            (4, value) => tcp = u32_at(value, 0),
            (5, value) => tcp_fin = u32_at(value, 0),
            (6, value) => udp = u32_at(value, 0),
            _ => {}
        }
    }
    let missing = DataPlaneError::Malformed("a timeout is missing");
    let (Some(tcp), Some(tcp_fin), Some(udp)) = (tcp, tcp_fin, udp) else { return Err(missing) };
    Ok(Timeouts { tcp, tcp_fin, udp })
}

#[cfg(test)]
mod tests;
