//! Finds the nodes, VIP groups and services that do not have a revision in force. Pure.

use lvs_api::{PendingPart, Rollout};
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{
    Holding, NodeRecord, Role,
    state::{ClusterState, Target, join_abbreviated},
};

/// A revision is in force once every director and real server has it in its kernel, every VIP group
/// is active, and every checked server has a verdict.
pub fn rollout(state: &ClusterState, view: &ClusterView, revision: u64) -> Rollout {
    let programs_kernel =
        |node: &&NodeRecord| node.roles.has(Role::Director) || node.roles.has(Role::RealServer);
    let nodes = state.nodes.values().filter(programs_kernel).filter_map(|node| {
        let why = node_obstacle(view, node, revision)?;
        Some(PendingPart { subject: format!("node {}", node.name), why })
    });
    let vips = state.rules.vips.values().filter(|group| {
        let is_held = Directors::new(state, view).latest_holder(&group.name).is_some();
        let is_announced = view.nodes.values().any(|peer| peer.live && peer.announces(&group.name));
        // The master of a VRRP group may be outside the cluster.
        let hears_master = view.nodes.values().filter(|peer| peer.live).any(|peer| {
            matches!(peer.holding.get(&group.name), Some(Holding::Backup { master: Some(_), .. }))
        });
        let is_elected = group.needs_lease() || group.vrrp.is_some() && !hears_master;
        is_elected && !is_held || group.mode.uses_bgp() && !is_announced
    });
    let vips = vips.map(|group| PendingPart {
        subject: format!("vip {}", group.name),
        why: format!(
            "no director {} it",
            if group.mode.uses_bgp() { "announces" } else { "holds" }
        ),
    });
    let services = state.rules.services.values().filter_map(|service| {
        let unchecked = service
            .checked_servers()
            .filter(|server| !state.verdicts.contains_key(&Target::for_server(service, server)));
        let names: Vec<_> = unchecked.map(|server| &server.name).collect();
        (!names.is_empty()).then(|| PendingPart {
            subject: format!("service {}", service.name),
            why: format!("no health check results yet for {}", join_abbreviated(&names)),
        })
    });
    Rollout { revision, pending: nodes.chain(vips).chain(services).collect(), ..Rollout::default() }
}

fn node_obstacle(view: &ClusterView, node: &NodeRecord, revision: u64) -> Option<String> {
    let Some(peer) = view.nodes.get(&node.name).filter(|peer| peer.live) else {
        return Some("it is unreachable".to_owned());
    };
    if peer.info.as_ref().is_some_and(|info| info.withdrawn) {
        return Some("it is withdrawn".to_owned());
    }
    if peer.revision < revision {
        return Some(format!("its kernel is still at revision {}", peer.revision));
    }
    let (vip, why) =
        peer.in_place.iter().find_map(|(vip, ready)| Some((vip, ready.as_ref().err()?)))?;
    Some(format!("vip {vip} is not ready there: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{name, target};
    use lvs_probes::fixture::{healthy, node};

    #[test]
    fn vrrp_group_needs_some_master() {
        let (mut state, mut view) = healthy();
        let instance = lvs_model::VrrpInstance::new(51);
        state.rules.vips.values_mut().for_each(|group| group.vrrp = Some(instance.clone()));
        for (master, pending) in [(None, 1), (Some([192, 0, 2, 9].into()), 0)] {
            let backup = Holding::Backup { priority: 100, master };
            node(&mut view, "d1").holding.insert(name("front"), backup);
            assert_eq!(rollout(&state, &view, 0).pending.len(), pending);
        }
    }

    #[test]
    fn everything_that_lags_is_named() {
        let (mut state, mut view) = healthy();
        view.nodes.values_mut().for_each(|peer| peer.revision = 7);
        assert_eq!(rollout(&state, &view, 7).pending, []);
        node(&mut view, "d1").live = false;
        node(&mut view, "d2").revision = 6;
        node(&mut view, "r1").in_place.insert(name("front"), Err("no tunnel".to_owned()));
        state.verdicts.remove(&target("http", "r2"));
        let pending = rollout(&state, &view, 7).pending;
        let lines: Vec<_> =
            pending.iter().map(|part| format!("{}: {}", part.subject, part.why)).collect();
        assert_eq!(
            lines,
            [
                "node d1: it is unreachable",
                "node d2: its kernel is still at revision 6",
                "node r1: vip front is not ready there: no tunnel",
                "vip front: no director holds it",
                "service http: no health check results yet for r2",
            ]
        );
    }
}
