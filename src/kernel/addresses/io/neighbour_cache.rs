//! Corrects this machine's own neighbour entries for VIPs.

use super::address::{Addresses, InstalledAddress, LOOPBACK};
use lvs_model::Mac;
use std::{collections::BTreeSet, net::IpAddr};

/// Drops the entries that send `vips` elsewhere than to their `holder`, on the networks of `own`.
/// This machine may have missed the announcements, and the resets of path probes keep such an entry
/// confirmed.
pub async fn forget_former_holders(
    own: &[InstalledAddress],
    vips: impl Iterator<Item = IpAddr>,
    holder: &[Mac],
) {
    let Ok(netlink) = Addresses::open() else { return };
    for vip in vips {
        if let Some(own) = own.iter().find(|own| own.is_in_network(vip)) {
            // It fails if there is no entry.
            let _ = netlink.forget_wrong_neighbour(own.index, vip, holder).await;
        }
    }
}

/// Drops the entries for VIPs that this machine has just taken. After the next release they would
/// route packets to a former holder, which would send them back until they ran out of hops.
pub async fn forget_taken(vips: BTreeSet<IpAddr>) {
    let Ok(mut own) = async { Addresses::open()?.list().await }.await else { return };
    own.retain(|own| own.interface != LOOPBACK && !vips.contains(&own.address));
    forget_former_holders(&own, vips.into_iter(), &[]).await;
}
