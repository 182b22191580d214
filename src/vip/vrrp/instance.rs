//! Derives a virtual router's settings from a VIP group's configuration.

use super::wire::{ChecksumForm, MULTICAST_V4, MULTICAST_V6};
use lvs_model::{VrrpChecksum, VrrpInstance, VrrpProtocol};
use std::net::IpAddr;

/// The checksum form for sent advertisements.
pub fn checksum_form(protocol: &VrrpProtocol) -> ChecksumForm {
    match protocol {
        VrrpProtocol::V3 { checksum: VrrpChecksum::PseudoHeader } => ChecksumForm::PseudoHeader,
        VrrpProtocol::V3 { checksum: VrrpChecksum::MessageOnly } | VrrpProtocol::V2 { .. } => {
            ChecksumForm::MessageOnly
        }
    }
}

/// Destinations of advertisements from `source`: the unicast peers, or else the multicast group.
pub fn destinations(instance: &VrrpInstance, source: IpAddr) -> Vec<IpAddr> {
    let all = match source {
        IpAddr::V4(_) => IpAddr::V4(MULTICAST_V4),
        IpAddr::V6(_) => IpAddr::V6(MULTICAST_V6),
    };
    // All directors share the cluster file, so the peers may include this one.
    if instance.peers.is_empty() {
        vec![all]
    } else {
        instance.peers.iter().copied().filter(|peer| *peer != source).collect()
    }
}
