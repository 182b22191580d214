//! Finds the failed and removed servers that clients would still reach at weight 0.

use crate::desired::{Desired, DrainOf};
use lvs_kernel::{
    Connection, DataPlane, KernelState, ServiceKey, sysctls::settings::expire_templates,
};
use lvs_model::{Listener, Protocol, state::ClusterState};
use std::{collections::BTreeSet, net::IpAddr};

/// Remembers the draining servers of mark services whose flows were examined. At weight 0 they get
/// no new ones.
#[derive(Default)]
pub(super) struct HarmfulDrains(BTreeSet<DrainOf>);

impl HarmfulDrains {
    /// The servers whose drain must end: those with persistent clients that the kernel would not
    /// move, as when `/proc/sys` is read-only, and those with UDP flows under a firewall mark.
    pub(super) async fn find(
        &mut self,
        plane: &mut impl DataPlane,
        state: &ClusterState,
        (wanted, kernel): (&Desired, &KernelState),
    ) -> Vec<DrainOf> {
        let failed = wanted.decisions.iter().filter(|decision| decision.drain.is_some());
        let failed = failed.filter_map(|decision| {
            let (service, server) = state.rules.server(&decision.target)?;
            let drain = DrainOf::Failed(decision.target.clone());
            Some((drain, service, server, decision.moves_sticky_clients()))
        });
        let removed = state.draining.all(&state.rules);
        let removed = removed.filter(|(_, one)| one.moves_clients && !wanted.services.is_empty());
        let removed = removed.map(|(service, one)| {
            let drain = DrainOf::Removed(service.name.clone(), service.endpoint(&one.server));
            (drain, service, &one.server, service.persistence.is_some())
        });
        let examined = std::mem::take(&mut self.0);
        let mut harmful = Vec::new();
        let mut new = Vec::<(DrainOf, IpAddr)>::new();
        for (drain, service, server, moves_sticky_clients) in failed.chain(removed) {
            if moves_sticky_clients && !expire_templates().is_in_force(&kernel.settings) {
                harmful.push(drain);
            } else if matches!(service.listener, Listener::Mark(_)) {
                self.0.insert(drain.clone());
                new.extend((!examined.contains(&drain)).then_some((drain, server.address)));
            }
        }
        if !new.is_empty() {
            let flows = plane.udp_flows(new.iter().map(|(_, address)| *address).collect()).await;
            let by_mark = flows.iter().filter(|flow| !has_own_service(flow, kernel));
            let servers: BTreeSet<IpAddr> = by_mark.map(|flow| flow.ends[2].ip()).collect();
            new.retain(|(_, address)| servers.contains(address));
            harmful.extend(new.into_iter().map(|(drain, _)| drain));
        }
        harmful
    }
}

/// The connection table does not say which service a flow belongs to.
fn has_own_service(flow: &Connection, kernel: &KernelState) -> bool {
    let protocol = Protocol::Udp;
    let address = flow.ends[1].ip();
    let key = |port| ServiceKey::Address { protocol, address, port };
    [flow.ends[1].port(), 0].into_iter().any(|port| kernel.services.contains_key(&key(port)))
}
