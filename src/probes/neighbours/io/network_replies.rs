//! Recognises ARP replies that come from the network itself, as in clouds. They do not say who has
//! a VIP.

use crate::neighbours::arp_probes::Replies;
use lvs_model::Mac;
use lvs_vip::guard::arp_probe::{self, Targets};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

/// The MACs with which the networks of Azure and Alibaba Cloud reply for any machine.
const CLOUD_MACS: [Mac; 2] =
    [Mac([0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc]), Mac([0xee, 0xff, 0xff, 0xff, 0xff, 0xff])];
/// The wait for room under the ARP limit.
const ARP_PATIENCE: Duration = Duration::from_secs(3);

/// Removes the network's replies, and the VIPs that have no other. Any MAC is the network's if it
/// also replies in the holder's place for `holder_address`.
pub async fn remove_network_replies(
    replies: &mut Replies,
    interface: &str,
    holder_address: Option<IpAddr>,
    holder_macs: &BTreeSet<Mac>,
) {
    remove(replies, &CLOUD_MACS.into());
    let has_stranger = replies.values().any(|macs| !macs.is_subset(holder_macs));
    let Some(address) = holder_address.filter(|_| has_stranger) else { return };
    let found =
        arp_probe::resolve_owners(interface, &[address].into(), Targets::Servers, ARP_PATIENCE)
            .await;
    if let Some(macs) = found.unwrap_or_default().remove(&address)
        && macs.is_disjoint(holder_macs)
    {
        remove(replies, &macs);
    }
}

fn remove(replies: &mut Replies, network: &BTreeSet<Mac>) {
    replies.retain(|_, macs| {
        let is_unanswered = macs.is_empty();
        macs.retain(|mac| !network.contains(mac));
        is_unanswered || !macs.is_empty()
    });
}
