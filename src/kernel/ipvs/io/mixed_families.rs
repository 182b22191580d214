//! Lets the private sync daemon run beside tunnels to servers of the other address family.
//!
//! A sync message cannot describe their connections. Netlink therefore starts no daemon while such
//! a destination exists, and changes none while a daemon runs (`mixed_address_family_dests` in
//! net/netfilter/ipvs/ip_vs_ctl.c). The private daemon sends nothing and gets only other
//! connections, so it is started with the older socket option, which has no such check.

use super::tracked;
use crate::{DataPlaneError, Family, IpvsStep, SyncDaemon};

const START_DAEMON: i32 = tracked::BASE + 11; // IP_VS_SO_SET_STARTDAEMON
const BACKUP: u32 = 2; // IP_VS_STATE_BACKUP
const INTERFACE_BYTES: usize = 16; // IP_VS_IFNAME_MAXLEN

/// Starts a backup daemon like `wanted`, but with the kernel's default group.
pub(crate) fn start_daemon(wanted: &SyncDaemon) -> Result<(), DataPlaneError> {
    let mut interface = wanted.interface.clone().into_bytes();
    interface.resize(INTERFACE_BYTES, 0);
    // `struct ip_vs_daemon_user`
    let request = [&BACKUP.to_ne_bytes()[..], &interface, &wanted.id.to_ne_bytes()].concat();
    tracked::open()
        .and_then(|socket| tracked::set_option(&socket, START_DAEMON, &request))
        .map_err(|source| DataPlaneError::Netlink { action: "start a sync daemon", source })
}

/// Returns true if the kernel refuses this step while a daemon runs.
pub(super) fn conflicts_with_daemon(step: &IpvsStep) -> bool {
    match step {
        IpvsStep::AddDest(service, dest, _) | IpvsStep::EditDest(service, dest, _) => {
            Family::from_address(&dest.address) != service.family()
        }
        IpvsStep::AddService(..)
        | IpvsStep::EditService(..)
        | IpvsStep::RemoveService(_)
        | IpvsStep::RemoveDest(..) => false,
    }
}
