//! Finds the sorry servers that have just left IPVS.
//!
//! The sockets of one on the director itself need no IPVS entry to get their packets, so keep-alive
//! clients would stay on its page.

use crate::desired::{dest_key, service_keys};
use lvs_kernel::{DestKey, FormerSorry, IpvsStep, KernelStep, ServiceKey, StepFailure};
use lvs_model::{Protocol, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// `steps` have led from the rules of `before` to those of `state`, which may no longer name the
/// sorry server.
pub(super) fn former_sorry_servers(
    (before, state): (&ClusterState, &ClusterState),
    steps: &[KernelStep],
    failures: &[StepFailure],
) -> Vec<FormerSorry> {
    let mut removed: BTreeMap<IpAddr, BTreeSet<(ServiceKey, DestKey)>> = BTreeMap::new();
    for step in steps {
        if let KernelStep::Ipvs(IpvsStep::RemoveDest(key, dest, _)) = step
            && !failures.iter().any(|failure| failure.step == *step)
        {
            removed.entry(dest.address).or_default().insert((*key, *dest));
        }
    }
    let mut former = Vec::new();
    for (name, old) in before.rules.services.iter().filter(|_| !removed.is_empty()) {
        let Some(sorry) = &old.when_down.sorry_server else { continue };
        let Some(removed) = removed.get(&sorry.address) else { continue };
        let Some(service) = state.rules.services.get(name) else { continue };
        for key in service_keys(state, service) {
            let dest = dest_key(sorry, &key);
            if let ServiceKey::Address { protocol: Protocol::Tcp, address, port } = key
                && removed.contains(&(key, dest))
            {
                let others = state.connected_servers(service).map(|other| dest_key(other, &key));
                let same_port = others.filter(|other| other.port == dest.port);
                former.push(FormerSorry {
                    service: SocketAddr::new(address, port),
                    address: dest.address,
                    pool: same_port.map(|other| other.address).collect(),
                });
            }
        }
    }
    former
}
