//! Finds VRRP groups whose `interface` does not lead to their `peers`. Pure.
//!
//! Advertisements are sent and received only on that interface. The peers send to this director's
//! address in the list, so that address must be there.

use lvs_kernel::io::address::InstalledAddress;
use lvs_model::{Code, Fault, Subject, VipGroup};

/// `interface` is the local name of the group's interface, and `addresses` are this machine's.
pub fn peer_on_other_interface(
    group: &VipGroup,
    interface: &str,
    addresses: &[InstalledAddress],
) -> Option<Fault> {
    let peers = &group.vrrp.as_ref()?.peers;
    let mut listed = addresses.iter().filter(|own| peers.contains(&own.address));
    // Addresses do not show an interface's alternative names.
    let is_known = addresses.iter().any(|own| own.interface == interface);
    if !is_known || listed.clone().any(|own| own.interface == interface) {
        return None;
    }
    let InstalledAddress { address, interface: other, .. } = listed.next()?;
    let message = format!(
        "VIP group {} may be active on two directors: VRRP uses {interface}, but this director's \
         address in `peers`, {address}, is on {other}",
        group.name
    );
    let fix = format!(
        "set the group's `interface` to {other}, or list the directors' addresses on {interface} \
         in `peers`"
    );
    Some(Fault::warning(Code::VrrpMismatch, Subject::Vip(group.name.clone()), message, fix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        VrrpInstance,
        state::fixture::{host, vip},
    };

    #[test]
    fn own_peer_address_must_be_on_the_interface() {
        let on = |interface: &str, last| InstalledAddress {
            interface: interface.to_owned(),
            index: 2,
            address: host(last),
            prefix: 32,
            proto: None,
            valid_lft: None,
        };
        let addresses = [on("eth0", 1), on("enp7s0", 11)];
        let mut group = vip("web", 100);
        let mut is_wrong = |interface, peers: &[u8]| {
            let peers = peers.iter().copied().map(host).collect();
            group.vrrp = Some(VrrpInstance { peers, ..VrrpInstance::new(51) });
            peer_on_other_interface(&group, interface, &addresses).is_some()
        };
        assert!(is_wrong("eth0", &[11, 12]));
        assert!(!is_wrong("enp7s0", &[11, 12]));
        assert!(!is_wrong("eth0", &[12]), "it does not list itself");
        assert!(!is_wrong("alias", &[11, 12]));
    }
}
