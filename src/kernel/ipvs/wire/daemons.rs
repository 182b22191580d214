//! Netlink encoding of the IPVS connection sync daemons (`include/uapi/linux/ip_vs.h`).

use super::{attribute, command, read_address};
use crate::{
    DataPlaneError, SyncDaemon,
    netlink::frame::{Attributes, Request, attributes_of, text_of, u16_at, u32_at},
};
use std::net::{IpAddr, SocketAddr};

mod daemon_attribute {
    pub const STATE: u16 = 1;
    pub const INTERFACE: u16 = 2;
    pub const ID: u16 = 3;
    pub const MAX_BYTES: u16 = 4;
    pub const GROUP: u16 = 5;
    pub const GROUP6: u16 = 6;
    pub const PORT: u16 = 7;
    pub const TTL: u16 = 8;
}

/// `IP_VS_STATE_MASTER` or `IP_VS_STATE_BACKUP`.
const fn state(is_master: bool) -> u32 {
    if is_master { 1 } else { 2 }
}

pub(crate) fn start_daemon(family: u16, daemon: &SyncDaemon) -> Request {
    let SyncDaemon { is_master, interface, id, max_bytes, group, ttl } = daemon;
    let attributes = Attributes::default()
        .put_u32(daemon_attribute::STATE, state(*is_master))
        .put_text(daemon_attribute::INTERFACE, interface)
        .put_u32(daemon_attribute::ID, *id)
        .put_u16(daemon_attribute::MAX_BYTES, *max_bytes)
        .put_u16(daemon_attribute::PORT, group.port())
        .put(daemon_attribute::TTL, &[*ttl]);
    let attributes = match group.ip() {
        IpAddr::V4(group) => attributes.put(daemon_attribute::GROUP, &group.octets()),
        IpAddr::V6(group) => attributes.put(daemon_attribute::GROUP6, &group.octets()),
    };
    Request::new(
        family,
        command::NEW_DAEMON,
        &Attributes::default().nest(attribute::DAEMON, &attributes),
    )
}

/// The kernel uses only the state, but requires the other attributes to be present.
pub(crate) fn stop_daemon(family: u16, is_master: bool) -> Request {
    let attributes = Attributes::default()
        .put_u32(daemon_attribute::STATE, state(is_master))
        .put_text(daemon_attribute::INTERFACE, "")
        .put_u32(daemon_attribute::ID, 0);
    Request::new(
        family,
        command::DEL_DAEMON,
        &Attributes::default().nest(attribute::DAEMON, &attributes),
    )
}

pub(crate) fn read_daemon(inner: &[u8]) -> Result<SyncDaemon, DataPlaneError> {
    const INCOMPLETE: DataPlaneError =
        DataPlaneError::Malformed("missing or truncated sync daemon attribute");
    let mut state = None;
    let mut interface = None;
    let mut id = None;
    let mut max_bytes = 0;
    let mut group = None;
    let mut port = 0;
    let mut ttl = 0;
    for attribute in attributes_of(inner) {
        let (kind, value) = attribute?;
        match kind {
            daemon_attribute::STATE => state = u32_at(value, 0),
            daemon_attribute::INTERFACE => interface = Some(text_of(value)),
            daemon_attribute::ID => id = u32_at(value, 0),
            daemon_attribute::MAX_BYTES => max_bytes = u16_at(value, 0).ok_or(INCOMPLETE)?,
            daemon_attribute::GROUP => group = Some(read_address(2, value)?),
            daemon_attribute::GROUP6 => group = Some(read_address(10, value)?),
            daemon_attribute::PORT => port = u16_at(value, 0).ok_or(INCOMPLETE)?,
            daemon_attribute::TTL => ttl = *value.first().ok_or(INCOMPLETE)?,
            _ => {}
        }
    }
    Ok(SyncDaemon {
        is_master: state.ok_or(INCOMPLETE)? & 1 != 0,
        interface: interface.ok_or(INCOMPLETE)?,
        id: id.ok_or(INCOMPLETE)?,
        max_bytes,
        group: SocketAddr::new(group.unwrap_or([224, 0, 0, 81].into()), port),
        ttl,
    })
}

#[cfg(test)]
mod tests {
    //! Checks against netlink payloads captured from `ipvsadm` 1.31 on Linux 7.3 with `strace -xx`.

    use super::*;
    use crate::ipvs::wire::{
        nested,
        tests::{bytes, payload},
    };

    /// `ipvsadm --start-daemon backup --mcast-interface eth0 --syncid 7 --sync-maxlen 1400
    /// --mcast-group ff02::81 --mcast-port 9000 --mcast-ttl 3`
    const START: &str = "\
        090100004c0003800800010002000000090002006574683000000000080003000700000006000400780500000600070028230000050008000300000014\
        000600ff020000000000000000000000000081";
    /// `ipvsadm --stop-daemon master`
    const STOP: &str = "0a0100001c000380080001000100000005000200000000000800030000000000";
    /// The response to `ipvsadm -L --daemon` after `--start-daemon master --mcast-interface eth0
    /// --syncid 7`.
    const DAEMON: &str = "\
        09010000400003000800010001000000090002006574683000000000080003000700000006000400c0050000060007009022000005000800010000000800\
        0500e0000051";

    fn backup() -> SyncDaemon {
        let group = SocketAddr::new("ff02::81".parse().unwrap(), 9000);
        SyncDaemon {
            is_master: false,
            interface: "eth0".into(),
            id: 7,
            max_bytes: 1400,
            group,
            ttl: 3,
        }
    }

    #[test]
    fn start_and_stop_match_ipvsadm() {
        assert_eq!(payload(&start_daemon(0x16, &backup()), 0x16, 0x5), bytes(START));
        assert_eq!(payload(&stop_daemon(0x16, true), 0x16, 0x5), bytes(STOP));
    }

    #[test]
    fn parses_kernel_daemons() {
        let group = SocketAddr::from(([224, 0, 0, 81], 8848));
        let master = SyncDaemon {
            is_master: true,
            interface: "eth0".into(),
            id: 7,
            max_bytes: 1472,
            group,
            ttl: 1,
        };
        assert_eq!(
            read_daemon(nested(&bytes(DAEMON), attribute::DAEMON).unwrap()).unwrap(),
            master
        );
        assert_eq!(
            read_daemon(nested(&bytes(START), attribute::DAEMON).unwrap()).unwrap(),
            backup()
        );
    }
}
