//! Listens to the advertisements of a machine's virtual routers, and compares each with those that
//! the agent would send.

use super::failure::failed;
use crate::kernel::{VrrpPacket, VrrpTap};
use lvs_api::CommandFailure;
use lvs_kernel::io::address::interface_index;
use lvs_model::{
    DurationText, VipGroup, is_link_scoped,
    vrrp_router::{RESIGN_PRIORITY, VrrpVersion, advertised, version},
};
use lvs_vip::vrrp::{self, WireError};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    time::Duration,
};

/// Taps on the interfaces of VRRP groups.
pub(super) struct VrrpTaps(BTreeMap<String, VrrpTap>);

impl VrrpTaps {
    /// Skips missing interfaces, which `doctor` reports.
    pub(super) fn open<'a>(
        groups: impl IntoIterator<Item = &'a VipGroup>,
    ) -> Result<Self, CommandFailure> {
        let routers = groups.into_iter().filter(|group| group.vrrp.is_some());
        let mut names: BTreeSet<&str> = routers.map(|group| group.interface.as_str()).collect();
        names.retain(|name| interface_index(name).is_ok());
        let open = |name: &str| match VrrpTap::open(name) {
            Ok(tap) => Ok((name.to_owned(), tap)),
            Err(error) => Err(failed(&format!("cannot listen for VRRP on {name}"), &error)),
        };
        names.into_iter().map(open).collect::<Result<_, _>>().map(Self)
    }

    /// The packets since the last call.
    pub(super) fn read(&mut self) -> HeardPackets {
        let of =
            |(name, tap): (&String, &mut VrrpTap)| (name.clone(), tap.read().into_iter().collect());
        HeardPackets(self.0.iter_mut().map(of).collect())
    }
}

/// Distinct packets, by interface.
#[derive(Clone, Debug, Default)]
pub(super) struct HeardPackets(pub(super) BTreeMap<String, BTreeSet<VrrpPacket>>);

impl HeardPackets {
    pub(super) fn extend(&mut self, more: Self) {
        for (interface, packets) in more.0 {
            self.0.entry(interface).or_default().extend(packets);
        }
    }

    /// The advertisements of the group's MASTERs. Another virtual router with the same VRID counts
    /// only if the agent would obey it.
    pub(super) fn for_group<'a>(
        &'a self,
        group: &'a VipGroup,
    ) -> impl Iterator<Item = &'a VrrpPacket> {
        let own = advertised(group);
        self.0.get(&group.interface).into_iter().flatten().filter(move |packet| {
            let [_, vrid, priority, ..] = packet.message[..] else { return false };
            let is_ignored = || {
                !packet.is_sent
                    && is_for_other_addresses(packet, &own)
                    && conflict(group, packet).is_some_and(|conflict| conflict.is_discarded())
            };
            group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid)
                && own.first().is_none_or(|vip| vip.is_ipv4() == packet.source.is_ipv4())
                && priority != RESIGN_PRIORITY
                && !is_ignored()
        })
    }

    /// The other routers that advertise the group.
    pub(super) fn peers(&self, group: &VipGroup) -> BTreeSet<IpAddr> {
        self.for_group(group).filter(|packet| !packet.is_sent).map(|packet| packet.source).collect()
    }
}

/// The way in which an advertisement differs from the agent's, apart from its priority.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Conflict {
    AuthenticationHeader,
    Undecodable(WireError),
    Version,
    Password,
    /// Version 3 tolerates that.
    Interval {
        found: Duration,
        is_tolerated: bool,
    },
    Destination(IpAddr),
    Addresses(BTreeSet<IpAddr>),
}

impl Conflict {
    fn is_discarded(&self) -> bool {
        match self {
            Self::AuthenticationHeader | Self::Undecodable(_) | Self::Version | Self::Password => {
                true
            }
            Self::Interval { is_tolerated, .. } => !is_tolerated,
            Self::Destination(destination) => destination.is_multicast(),
            Self::Addresses(_) => false,
        }
    }

    /// Returns true if the two routers would still elect one MASTER.
    pub(super) fn is_tolerated(&self) -> bool {
        matches!(self, Self::Interval { is_tolerated: true, .. })
    }
}

/// Completes "the advertisements of keepalived ...".
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AuthenticationHeader => f.write_str("use `auth_type AH`"),
            Self::Undecodable(error) => write!(f, "cannot be read ({error})"),
            Self::Version => f.write_str("have another VRRP version"),
            Self::Password => f.write_str("have another password"),
            Self::Interval { found, .. } => write!(f, "have the interval {}", DurationText(*found)),
            Self::Destination(destination) => write!(f, "go to {destination}"),
            Self::Addresses(addresses) => {
                let listed: Vec<String> = addresses.iter().map(ToString::to_string).collect();
                write!(f, "list other addresses ({})", listed.join(", "))
            }
        }
    }
}

pub(super) fn conflict(group: &VipGroup, packet: &VrrpPacket) -> Option<Conflict> {
    let instance = group.vrrp.as_ref()?;
    if packet.has_authentication_header {
        return Some(Conflict::AuthenticationHeader);
    }
    let found = match vrrp::decode(&packet.message, packet.source, packet.destination) {
        Ok(found) => found,
        Err(error) => return Some(Conflict::Undecodable(error)),
    };
    let is_addressed_alike = if packet.is_sent || packet.destination.is_multicast() {
        vrrp::destinations(instance, packet.source).contains(&packet.destination)
    } else {
        !instance.peers.is_empty()
    };
    let is_tolerated = match (found.version, version(&instance.protocol)) {
        (VrrpVersion::V3, VrrpVersion::V3) => true,
        (VrrpVersion::V2(theirs), VrrpVersion::V2(own)) if theirs == own => false,
        (VrrpVersion::V2(_), VrrpVersion::V2(_)) => return Some(Conflict::Password),
        (VrrpVersion::V2(_), VrrpVersion::V3) | (VrrpVersion::V3, VrrpVersion::V2(_)) => {
            return Some(Conflict::Version);
        }
    };
    let interval = (found.interval != instance.interval)
        .then_some(Conflict::Interval { found: found.interval, is_tolerated });
    let addresses = BTreeSet::from_iter(found.addresses);
    if !is_addressed_alike {
        Some(Conflict::Destination(packet.destination))
    } else if addresses != BTreeSet::from_iter(advertised(group)) {
        interval.filter(Conflict::is_discarded).or(Some(Conflict::Addresses(addresses)))
    } else {
        interval
    }
}

/// Reads the addresses even of a message that cannot be decoded.
fn is_for_other_addresses(packet: &VrrpPacket, own: &[IpAddr]) -> bool {
    let ([_, _, _, count, ..], Some(list)) = (&packet.message[..], packet.message.get(8..)) else {
        return true;
    };
    let is_listed = |vip: &IpAddr| {
        let bytes = match vip {
            IpAddr::V4(vip) => vip.octets().to_vec(),
            IpAddr::V6(vip) => vip.octets().to_vec(),
        };
        list.chunks(bytes.len()).take((*count).into()).any(|listed| listed == bytes)
    };
    let mut routable = own.iter().filter(|vip| !is_link_scoped(vip)).peekable();
    routable.peek().is_some() && !routable.any(is_listed)
}
