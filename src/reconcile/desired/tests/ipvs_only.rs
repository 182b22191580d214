//! Tests of which VIPs a director does not accept packets for.

use super::{decide, elements, server, with_state};
use crate::fixture::{director, name, vip, vip_name};
use lvs_model::{ForwardMethod, RealServer, VrrpInstance, state::ClusterState};
use std::net::Ipv4Addr;

/// The IPVS-only VIPs of a group with `accept = false`, after `change`.
fn ipvs_only_vips(change: impl FnOnce(&mut ClusterState)) -> Option<String> {
    let inputs = with_state(director(), |state| {
        let instance = VrrpInstance { accept: false, ..VrrpInstance::new(51) };
        state.rules.vips.get_mut(&vip_name()).unwrap().vrrp = Some(instance);
        change(state);
    });
    elements(&decide(&inputs), "ipvs-alone/ipv4")
}

#[test]
fn vips_are_ipvs_only_unless_owned_or_served() {
    assert_eq!(ipvs_only_vips(|_| {}), Some(format!("vips={}", vip())));
    assert_eq!(
        ipvs_only_vips(|state| state.rules.vips.get_mut(&vip_name()).unwrap().vrrp =
            Some(VrrpInstance::new(51))),
        None
    );
    let owns = |state: &mut ClusterState| {
        let instance = state.rules.vips.get_mut(&vip_name()).unwrap().vrrp.as_mut().unwrap();
        instance.priorities.insert(name("d1"), 255);
    };
    assert_eq!(ipvs_only_vips(owns), None);
    assert_eq!(
        ipvs_only_vips(|state| server(state, "r1").address = state.nodes[&name("d1")].addr.ip()),
        None
    );
    let is_its_own_sorry_server = |state: &mut ClusterState| {
        let sorry = RealServer::sorry(Ipv4Addr::LOCALHOST.into(), None, ForwardMethod::Dr);
        state
            .rules
            .services
            .values_mut()
            .for_each(|service| service.when_down.sorry_server = Some(sorry.clone()));
    };
    assert_eq!(ipvs_only_vips(is_its_own_sorry_server), None);
}
