//! Encodes IPVS requests and decodes responses (`include/uapi/linux/ip_vs.h`).

pub(crate) mod daemons;
pub(crate) mod listing;

use crate::{
    DataPlaneError, Dest, DestKey, Family, Forward, IpvsStep, ServiceKey, ServiceOptions,
    netlink::frame::{
        Attributes, GENERIC_HEADER_BYTES, Request, attributes_of, text_of, u16_at, u32_at,
    },
    state::{tunnel_from_numbers, tunnel_numbers},
};
use lvs_model::{Protocol, Tunnel};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub const FAMILY_NAME: &str = "IPVS";

/// The family that resolves family names (`GENL_ID_CTRL`).
const CONTROLLER: u16 = 0x10;
const CONTROLLER_GET_FAMILY: u8 = 3;
const CONTROLLER_FAMILY_ID: u16 = 1;
const CONTROLLER_FAMILY_NAME: u16 = 2;

pub(crate) mod command {
    pub const NEW_SERVICE: u8 = 1;
    pub const SET_SERVICE: u8 = 2;
    pub const DEL_SERVICE: u8 = 3;
    pub const GET_SERVICE: u8 = 4;
    pub const NEW_DEST: u8 = 5;
    pub const SET_DEST: u8 = 6;
    pub const DEL_DEST: u8 = 7;
    pub const GET_DEST: u8 = 8;
    pub const NEW_DAEMON: u8 = 9;
    pub const DEL_DAEMON: u8 = 10;
    pub const GET_DAEMON: u8 = 11;
    pub const SET_CONFIG: u8 = 12;
    pub const GET_CONFIG: u8 = 13;
    pub const GET_INFO: u8 = 15;
    pub const ZERO: u8 = 16;
}

pub(crate) mod attribute {
    pub const SERVICE: u16 = 1;
    pub const DEST: u16 = 2;
    pub const DAEMON: u16 = 3;
}

mod service_attribute {
    pub const FAMILY: u16 = 1;
    pub const PROTOCOL: u16 = 2;
    pub const ADDRESS: u16 = 3;
    pub const PORT: u16 = 4;
    pub const FWMARK: u16 = 5;
    pub const SCHEDULER: u16 = 6;
    pub const FLAGS: u16 = 7;
    pub const TIMEOUT: u16 = 8;
    pub const NETMASK: u16 = 9;
    pub const PERSISTENCE_ENGINE: u16 = 11;
}

mod dest_attribute {
    pub const ADDRESS: u16 = 1;
    pub const PORT: u16 = 2;
    pub const FORWARD: u16 = 3;
    pub const WEIGHT: u16 = 4;
    pub const UPPER_THRESHOLD: u16 = 5;
    pub const LOWER_THRESHOLD: u16 = 6;
    pub const FAMILY: u16 = 11;
    pub const TUNNEL_TYPE: u16 = 13;
    pub const TUNNEL_PORT: u16 = 14;
    pub const TUNNEL_FLAGS: u16 = 15;
}

/// `IP_VS_SVC_F_HASHED`, a flag internal to the kernel.
const FLAG_HASHED: u32 = 0x2;
const FAMILY_INET: u16 = 2;
const FAMILY_INET6: u16 = 10;
const PROTOCOL_TCP: u16 = 6;
const PROTOCOL_UDP: u16 = 17;
const PROTOCOL_SCTP: u16 = 132;

/// Requests the ID of the IPVS family.
pub fn get_family() -> Request {
    family_request(FAMILY_NAME)
}

/// Requests the ID of a generic netlink family.
pub fn family_request(name: &str) -> Request {
    Request::new(
        CONTROLLER,
        CONTROLLER_GET_FAMILY,
        &Attributes::default().put_text(CONTROLLER_FAMILY_NAME, name),
    )
}

/// Requests the IPVS version and table size.
pub fn get_info(family: u16) -> Request {
    Request::new(family, command::GET_INFO, &Attributes::default())
}

pub fn dump_services(family: u16) -> Request {
    Request::dump(family, command::GET_SERVICE, &Attributes::default())
}

pub fn get_service(family: u16, service: &ServiceKey) -> Request {
    Request::new(
        family,
        command::GET_SERVICE,
        &Attributes::default().nest(attribute::SERVICE, &service_key(service)),
    )
}

pub fn dump_dests(family: u16, service: &ServiceKey) -> Request {
    Request::dump(
        family,
        command::GET_DEST,
        &Attributes::default().nest(attribute::SERVICE, &service_key(service)),
    )
}

/// Resets the counters of one service, or of all.
pub fn zero(family: u16, service: Option<&ServiceKey>) -> Request {
    let empty = Attributes::default();
    let attributes = service
        .map_or(empty, |key| Attributes::default().nest(attribute::SERVICE, &service_key(key)));
    Request::new(family, command::ZERO, &attributes)
}

/// The requests for a step, in order.
pub fn change(family: u16, step: &IpvsStep) -> Vec<Request> {
    let service_request = |command, service: Attributes| {
        Request::new(family, command, &Attributes::default().nest(attribute::SERVICE, &service))
    };
    let dest_request = |command, key: &ServiceKey, dest: Attributes| {
        let attributes = Attributes::default()
            .nest(attribute::SERVICE, &service_key(key))
            .nest(attribute::DEST, &dest);
        Request::new(family, command, &attributes)
    };
    let edit = |key, dest, to: &Dest| {
        dest_request(command::SET_DEST, key, dest_properties(dest_key(dest), to))
    };
    match step {
        IpvsStep::AddService(key, options) => {
            vec![service_request(command::NEW_SERVICE, service_options(service_key(key), options))]
        }
        IpvsStep::EditService(key, options) => {
            vec![service_request(command::SET_SERVICE, service_options(service_key(key), options))]
        }
        IpvsStep::RemoveService(key) => {
            vec![service_request(command::DEL_SERVICE, service_key(key))]
        }
        IpvsStep::AddDest(key, dest, to) => {
            vec![dest_request(command::NEW_DEST, key, dest_properties(dest_key(dest), to))]
        }
        IpvsStep::EditDest(key, dest, to) => vec![edit(key, dest, to)],
        IpvsStep::RemoveDest(key, dest, current) => {
            vec![
                edit(key, dest, &Dest { weight: 0, ..*current }),
                dest_request(command::DEL_DEST, key, dest_key(dest)),
            ]
        }
    }
}

fn service_key(key: &ServiceKey) -> Attributes {
    let attributes =
        Attributes::default().put_u16(service_attribute::FAMILY, family_number(key.family()));
    match key {
        ServiceKey::Mark { mark, .. } => attributes.put_u32(service_attribute::FWMARK, *mark),
        ServiceKey::Address { protocol, address, port } => attributes
            .put_u16(service_attribute::PROTOCOL, protocol_number(*protocol))
            .put(service_attribute::ADDRESS, &address_bytes(*address))
            .put(service_attribute::PORT, &port.to_be_bytes()),
    }
}

pub(crate) const fn protocol_number(protocol: Protocol) -> u16 {
    match protocol {
        Protocol::Tcp => PROTOCOL_TCP,
        Protocol::Udp => PROTOCOL_UDP,
        Protocol::Sctp => PROTOCOL_SCTP,
    }
}

fn service_options(key: Attributes, options: &ServiceOptions) -> Attributes {
    // `struct ip_vs_flags`: flags and mask.
    let flags = [options.flags.to_ne_bytes(), u32::MAX.to_ne_bytes()].concat();
    let attributes = key
        .put_text(service_attribute::SCHEDULER, &options.scheduler)
        .put(service_attribute::FLAGS, &flags)
        .put_u32(service_attribute::TIMEOUT, options.timeout_s)
        .put_u32(service_attribute::NETMASK, options.netmask);
    match &options.persistence_engine {
        Some(engine) => attributes.put_text(service_attribute::PERSISTENCE_ENGINE, engine),
        None => attributes,
    }
}

fn dest_key(key: &DestKey) -> Attributes {
    Attributes::default()
        .put_u16(dest_attribute::FAMILY, family_number(Family::from_address(&key.address)))
        .put(dest_attribute::ADDRESS, &address_bytes(key.address))
        .put(dest_attribute::PORT, &key.port.to_be_bytes())
}

fn dest_properties(key: Attributes, dest: &Dest) -> Attributes {
    let attributes = key
        .put_u32(dest_attribute::FORWARD, dest.forward.number())
        .put_u32(dest_attribute::WEIGHT, dest.weight)
        .put_u32(dest_attribute::UPPER_THRESHOLD, dest.upper_threshold)
        .put_u32(dest_attribute::LOWER_THRESHOLD, dest.lower_threshold);
    // Kernels before 5.3 support only IPIP, which needs none of these attributes.
    match dest.forward {
        Forward::Tunnel(tunnel) if tunnel != Tunnel::Ipip => {
            let (kind, port, flags) = tunnel_numbers(tunnel);
            attributes
                .put(dest_attribute::TUNNEL_TYPE, &[kind])
                .put(dest_attribute::TUNNEL_PORT, &port.to_be_bytes())
                .put_u16(dest_attribute::TUNNEL_FLAGS, flags)
        }
        _ => attributes,
    }
}

const fn family_number(family: Family) -> u16 {
    match family {
        Family::V4 => FAMILY_INET,
        Family::V6 => FAMILY_INET6,
    }
}

/// `union nf_inet_addr`.
fn address_bytes(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => {
            let mut bytes = [0; 16];
            bytes[..4].copy_from_slice(&address.octets());
            bytes
        }
        IpAddr::V6(address) => address.octets(),
    }
}

/// An entry of a service dump.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DumpedService {
    Service(ServiceKey, ServiceOptions),
    /// A service with a protocol that the agent does not manage.
    Other,
}

/// Parses the response to [`get_family`].
pub fn read_family(payload: &[u8]) -> Result<u16, DataPlaneError> {
    for attribute in attributes_of(body(payload)?) {
        if let (CONTROLLER_FAMILY_ID, value) = attribute? {
            return u16_at(value, 0).ok_or(DataPlaneError::Malformed("truncated family ID"));
        }
    }
    Err(DataPlaneError::Malformed("missing family ID"))
}

/// Parses the response to [`get_info`]: version and connection table size.
pub fn read_info(payload: &[u8]) -> Result<(u32, u32), DataPlaneError> {
    let mut version = None;
    let mut table = None;
    for attribute in attributes_of(body(payload)?) {
        match attribute? {
            (1, value) => version = u32_at(value, 0),
            (2, value) => table = u32_at(value, 0),
            _ => {}
        }
    }
    version.zip(table).ok_or(DataPlaneError::Malformed("missing IPVS version or table size"))
}

/// Parses one service from a dump or from [`get_service`].
pub fn read_service(payload: &[u8]) -> Result<DumpedService, DataPlaneError> {
    const INCOMPLETE: DataPlaneError =
        DataPlaneError::Malformed("missing or truncated service attribute");
    let service = nested(payload, attribute::SERVICE)?;
    let mut family = None;
    let mut protocol = None;
    let mut address = None;
    let mut port = None;
    let mut fwmark = None;
    let mut scheduler = None;
    let mut flags = None;
    let mut timeout_s = None;
    let mut netmask = None;
    let mut persistence_engine = None;
    for attribute in attributes_of(service) {
        let (kind, value) = attribute?;
        match kind {
            service_attribute::FAMILY => family = u16_at(value, 0),
            service_attribute::PROTOCOL => protocol = u16_at(value, 0),
            service_attribute::ADDRESS => address = Some(value),
            service_attribute::PORT => port = u16_at(value, 0).map(u16::from_be),
            service_attribute::FWMARK => fwmark = u32_at(value, 0),
            service_attribute::SCHEDULER => scheduler = Some(text_of(value)),
            service_attribute::FLAGS => flags = u32_at(value, 0),
            service_attribute::TIMEOUT => timeout_s = u32_at(value, 0),
            service_attribute::NETMASK => netmask = u32_at(value, 0),
            service_attribute::PERSISTENCE_ENGINE => persistence_engine = Some(text_of(value)),
            _ => {}
        }
    }
    let key = match (fwmark, protocol) {
        (Some(mark), _) => {
            let family =
                if family.ok_or(INCOMPLETE)? == FAMILY_INET6 { Family::V6 } else { Family::V4 };
            ServiceKey::Mark { mark, family }
        }
        (None, number) => {
            let number = number.ok_or(INCOMPLETE)?;
            let Some(protocol) =
                Protocol::ALL.into_iter().find(|protocol| protocol_number(*protocol) == number)
            else {
                return Ok(DumpedService::Other);
            };
            let address = read_address(family.ok_or(INCOMPLETE)?, address.ok_or(INCOMPLETE)?)?;
            ServiceKey::Address { protocol, address, port: port.ok_or(INCOMPLETE)? }
        }
    };
    let options = ServiceOptions {
        scheduler: scheduler.ok_or(INCOMPLETE)?,
        flags: flags.ok_or(INCOMPLETE)? & !FLAG_HASHED,
        timeout_s: timeout_s.ok_or(INCOMPLETE)?,
        netmask: netmask.ok_or(INCOMPLETE)?,
        persistence_engine,
    };
    Ok(DumpedService::Service(key, options))
}

/// Parses one destination of `service`.
pub fn read_dest(payload: &[u8], service: &ServiceKey) -> Result<(DestKey, Dest), DataPlaneError> {
    const INCOMPLETE: DataPlaneError =
        DataPlaneError::Malformed("missing or truncated destination attribute");
    // Kernels before 3.18 omit a destination's family, which is then the service's.
    let mut family = family_number(service.family());
    let mut address = None;
    let mut port = None;
    let mut forward = None;
    let mut weight = None;
    let mut upper = None;
    let mut lower = None;
    let mut tunnel = (0, 0, 0);
    for attribute in attributes_of(nested(payload, attribute::DEST)?) {
        let (kind, value) = attribute?;
        match kind {
            dest_attribute::ADDRESS => address = Some(value),
            dest_attribute::PORT => port = u16_at(value, 0).map(u16::from_be),
            dest_attribute::FORWARD => forward = u32_at(value, 0),
            dest_attribute::WEIGHT => weight = u32_at(value, 0),
            dest_attribute::UPPER_THRESHOLD => upper = u32_at(value, 0),
            dest_attribute::LOWER_THRESHOLD => lower = u32_at(value, 0),
            dest_attribute::FAMILY => family = u16_at(value, 0).ok_or(INCOMPLETE)?,
            dest_attribute::TUNNEL_TYPE => tunnel.0 = *value.first().ok_or(INCOMPLETE)?,
            dest_attribute::TUNNEL_PORT => {
                tunnel.1 = u16_at(value, 0).map(u16::from_be).ok_or(INCOMPLETE)?
            }
            dest_attribute::TUNNEL_FLAGS => tunnel.2 = u16_at(value, 0).ok_or(INCOMPLETE)?,
            _ => {}
        }
    }
    let key = DestKey {
        address: read_address(family, address.ok_or(INCOMPLETE)?)?,
        port: port.ok_or(INCOMPLETE)?,
    };
    let dest = Dest {
        weight: weight.ok_or(INCOMPLETE)?,
        forward: read_forward(forward.ok_or(INCOMPLETE)?, tunnel),
        upper_threshold: upper.ok_or(INCOMPLETE)?,
        lower_threshold: lower.ok_or(INCOMPLETE)?,
        conntrack: false,
    };
    Ok((key, dest))
}

/// An unknown tunnel cannot be ours. Its type is kept so that it compares unequal to all others.
fn read_forward(number: u32, (kind, port, flags): (u8, u16, u16)) -> Forward {
    match tunnel_from_numbers(kind, port, flags) {
        Some(tunnel) => Forward::from_kernel(number, tunnel),
        None => Forward::Other(u32::from(kind) << 8 | number),
    }
}

pub(super) fn read_address(family: u16, bytes: &[u8]) -> Result<IpAddr, DataPlaneError> {
    match family {
        FAMILY_INET => bytes.first_chunk::<4>().map(|octets| IpAddr::V4(Ipv4Addr::from(*octets))),
        FAMILY_INET6 => bytes.first_chunk::<16>().map(|octets| IpAddr::V6(Ipv6Addr::from(*octets))),
        _ => None,
    }
    .ok_or(DataPlaneError::Malformed("truncated address or unknown address family"))
}

/// Skips the generic netlink header.
pub fn body(payload: &[u8]) -> Result<&[u8], DataPlaneError> {
    payload
        .get(GENERIC_HEADER_BYTES..)
        .ok_or(DataPlaneError::Malformed("missing generic netlink header"))
}

pub(crate) fn nested(payload: &[u8], wanted: u16) -> Result<&[u8], DataPlaneError> {
    for attribute in attributes_of(body(payload)?) {
        let (kind, value) = attribute?;
        if kind == wanted {
            return Ok(value);
        }
    }
    Err(DataPlaneError::Malformed("missing attribute in a dump entry"))
}

#[cfg(test)]
pub(super) mod tests;
