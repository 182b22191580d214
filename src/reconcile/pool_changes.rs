//! Names the servers that kernel steps change, for the log. Pure.

use super::desired::{dest_key, service_keys};
use lvs_kernel::{DestKey, IpvsStep, KernelStep, ServiceKey};
use lvs_model::state::ClusterState;

/// Each step costs a search through the services.
const NAMED_STEPS: usize = 8;

/// Returns a text such as "http/web1 weight 0, http/web2 removed", or `None` if no pool changes.
/// `states` are searched in order, so that an earlier configuration can name a removed server.
pub(super) fn pool_changes(states: [&ClusterState; 2], steps: &[KernelStep]) -> Option<String> {
    let mut changes = steps.iter().filter_map(|step| match step.ipvs()? {
        IpvsStep::AddDest(key, dest, to) | IpvsStep::EditDest(key, dest, to) => {
            Some((key, dest, Some(to.weight)))
        }
        IpvsStep::RemoveDest(key, dest, _) => Some((key, dest, None)),
        IpvsStep::AddService(..) | IpvsStep::EditService(..) | IpvsStep::RemoveService(_) => None,
    });
    let mut texts = Vec::new();
    for (key, dest, weight) in changes.by_ref().take(NAMED_STEPS) {
        let name = states.iter().find_map(|state| server_name(state, key, dest));
        let name = name.unwrap_or_else(|| format!("{dest} of {key}"));
        let text = match weight {
            Some(weight) => format!("{name} weight {weight}"),
            None => format!("{name} removed"),
        };
        // A server has a step for each port and address of its service.
        if !texts.contains(&text) {
            texts.push(text);
        }
    }
    texts.extend(changes.next().map(|_| "…".to_owned()));
    (!texts.is_empty()).then(|| texts.join(", "))
}

fn server_name(state: &ClusterState, key: &ServiceKey, dest: &DestKey) -> Option<String> {
    for service in state.rules.services.values() {
        if let Some(server) =
            state.destinations(service).find(|server| dest_key(server, key) == *dest)
            && service_keys(state, service).contains(key)
        {
            return Some(format!("{}/{}", service.name, server.name));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{cluster, dest, http, name};
    use lvs_kernel::{Dest, Forward};
    use lvs_model::{ServerName, state::fixture::service};

    fn with_weight(weight: u32) -> Dest {
        Dest {
            forward: Forward::Direct,
            weight,
            upper_threshold: 0,
            lower_threshold: 0,
            conntrack: false,
        }
    }

    #[test]
    fn changed_removed_and_unknown_servers_are_named() {
        let before = cluster();
        let mut now = cluster();
        service(&mut now.rules).servers.remove(&name::<ServerName>("r2"));
        let steps = [
            IpvsStep::EditDest(http(), dest(21), with_weight(0)),
            IpvsStep::RemoveDest(http(), dest(22), with_weight(1)),
            IpvsStep::RemoveDest(http(), dest(99), with_weight(1)),
        ];
        assert_eq!(
            pool_changes([&now, &before], &steps.map(KernelStep::Ipvs)).unwrap(),
            format!("http/r1 weight 0, http/r2 removed, {} of {} removed", dest(99), http())
        );
    }

    #[test]
    fn repeats_are_merged_and_many_steps_are_cut_short() {
        let state = cluster();
        let step = KernelStep::Ipvs(IpvsStep::AddDest(http(), dest(21), with_weight(1)));
        let steps = vec![step; NAMED_STEPS + 1];
        assert_eq!(pool_changes([&state; 2], &steps).unwrap(), "http/r1 weight 1, …");
        assert_eq!(pool_changes([&state; 2], &[]), None);
    }
}
