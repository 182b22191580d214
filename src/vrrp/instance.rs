//! Derives a virtual router's settings from a VIP group's configuration.

use super::{
    advertisement::{Authentication, Password, VrrpVersion},
    settings::{RouterSettings, SettingsError},
    wire::{ChecksumForm, MULTICAST_V4, MULTICAST_V6},
};
use crate::model::{VipGroup, VrrpChecksum, VrrpInstance, VrrpProtocol};
use std::net::IpAddr;

/// Router settings for these addresses, with the default priority of 100.
pub fn router_settings(instance: &VrrpInstance, addresses: Vec<IpAddr>) -> Result<RouterSettings, SettingsError> {
    let VrrpInstance { vrid, protocol, interval, preempt, preempt_delay, .. } = instance;
    RouterSettings::new(version(protocol), *vrid, addresses)?
        .with_interval(*interval)?
        .with_preemption(*preempt)
        .with_preempt_delay(*preempt_delay)
}

pub fn version(protocol: &VrrpProtocol) -> VrrpVersion {
    match protocol {
        VrrpProtocol::V2 { password: None } => VrrpVersion::V2(Authentication::None),
        VrrpProtocol::V2 { password: Some(text) } => VrrpVersion::V2(Authentication::SimpleText(Password::of_text(text))),
        VrrpProtocol::V3 { .. } => VrrpVersion::V3,
    }
}

/// The addresses listed in a group's advertisements. Its other addresses move with them, like
/// keepalived's `virtual_ipaddress_excluded`.
pub fn advertised(group: &VipGroup) -> Vec<IpAddr> {
    let Some(instance) = &group.vrrp else { return Vec::new() };
    let of_group = group.addresses.iter().copied();
    let of_group = of_group.filter(|address| instance.advertises(address, group.elsewhere.contains_key(address)));
    instance.link_local.map(IpAddr::V6).into_iter().chain(of_group).collect()
}

/// The checksum form for sent advertisements.
pub fn checksum_form(protocol: &VrrpProtocol) -> ChecksumForm {
    match protocol {
        VrrpProtocol::V3 { checksum: VrrpChecksum::PseudoHeader } => ChecksumForm::PseudoHeader,
        VrrpProtocol::V3 { checksum: VrrpChecksum::MessageOnly } | VrrpProtocol::V2 { .. } => ChecksumForm::MessageOnly,
    }
}

/// Destinations of advertisements from `source`: the unicast peers, or else the multicast group.
pub fn destinations(instance: &VrrpInstance, source: IpAddr) -> Vec<IpAddr> {
    let all = match source {
        IpAddr::V4(_) => IpAddr::V4(MULTICAST_V4),
        IpAddr::V6(_) => IpAddr::V6(MULTICAST_V6),
    };
    // All directors share the cluster file, so the peers may include this one.
    if instance.peers.is_empty() { vec![all] } else { instance.peers.iter().copied().filter(|peer| *peer != source).collect() }
}
