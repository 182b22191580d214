//! Keeps a VRRP director from preempting another that is as healthy.
//!
//! Default priorities differ only to order the BACKUPs, and a switchover outranks those of the
//! cluster file. In both cases the difference is a *head start*, which the guard disregards when it
//! decides whether to preempt. It still advertises its whole priority.

use crate::groups::{Rotation, priority_of, rotations};
use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_model::{Holding, NodeName, VipGroup, state::ClusterState};
use lvs_vip::guard::protocol::GroupSpec;
use std::sync::Arc;

/// Sets this node's head start in each VRRP group.
pub fn with_head_starts(
    specs: &Arc<Vec<GroupSpec>>,
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> Arc<Vec<GroupSpec>> {
    let mut adjusted = specs.clone();
    if !state.is_director(me) || specs.iter().all(|spec| spec.group.vrrp.is_none()) {
        return adjusted;
    }
    for (group, rotation) in rotations(state) {
        let head_start = head_start(me, group, &rotation, state, view);
        if head_start > 0
            && let Some(index) = specs.iter().position(|spec| spec.group.name == group.name)
        {
            Arc::make_mut(&mut adjusted)[index].head_start = head_start;
        }
    }
    adjusted
}

fn head_start(
    me: &NodeName,
    group: &VipGroup,
    rotation: &Rotation<'_>,
    state: &ClusterState,
    view: &ClusterView,
) -> u8 {
    let Some(instance) = &group.vrrp else { return 0 };
    let own = view.nodes.get(me);
    let was_moved_off = own.is_some_and(|node| node.moved_off.contains(&group.name));
    if !instance.priorities.is_empty() && !was_moved_off {
        return 0;
    }
    let priority = |director: &NodeName| priority_of(director, group, rotation).well;
    let lead_over = |other: &NodeName| priority(me).saturating_sub(priority(other));
    if let Some(master) = Directors::new(state, view).latest_holder_besides(me, &group.name) {
        return lead_over(master);
    }
    let names = rotation.iter().map(|(_, name)| *name);
    let others = names.filter(|name| *name != me && group.preference.allows(name));
    let holding = own.and_then(|node| node.holding.get(&group.name));
    let hears_master = matches!(holding, Some(Holding::Backup { master: Some(_), .. }));
    let has_reported = |name: &NodeName| view.nodes.get(name).is_some_and(|node| node.live);
    if hears_master && others.clone().all(has_reported) {
        // The MASTER is no member, so the priorities count in full.
        return 0;
    }
    // Any of them may be MASTER before gossip says so.
    others.map(lead_over).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_specs;
    use lvs_cluster::fixture::Cluster;
    use lvs_model::{VrrpInstance, state::fixture::name};

    const MASTER: Holding = Holding::Master { since_unix_ms: 1, priority: 140, rivals: 0 };

    /// d2 is MASTER, and d1 hears it.
    fn pair(priorities: &[(&str, u8)]) -> Cluster {
        let mut cluster = Cluster::healthy();
        let priorities = priorities.iter().map(|(node, priority)| (name(node), *priority));
        let instance = VrrpInstance { priorities: priorities.collect(), ..VrrpInstance::new(51) };
        cluster.state.rules.vips.get_mut(&name("front")).unwrap().vrrp = Some(instance);
        let backup = Holding::Backup { priority: 150, master: Some([192, 0, 2, 12].into()) };
        cluster.node("d1").holding.insert(name("front"), backup);
        cluster.node("d2").holding.insert(name("front"), MASTER);
        cluster
    }

    /// The priority and the head start of d1.
    fn of_d1(Cluster { state, view }: &Cluster) -> (u8, u8) {
        let specs = Arc::new(group_specs(state, &name("d1"), &[].into(), &[].into()));
        let spec = &with_head_starts(&specs, &name("d1"), state, view)[0];
        (spec.priority.well, spec.head_start)
    }

    #[test]
    fn default_priority_preempts_only_a_non_member() {
        let mut cluster = pair(&[]);
        assert_eq!(of_d1(&cluster), (150, 10));
        cluster.node("d2").holding.clear();
        assert_eq!(of_d1(&cluster), (150, 0));
        cluster.node("d2").live = false;
        assert_eq!(of_d1(&cluster), (150, 10), "d2 may be the MASTER");
    }

    #[test]
    fn ranked_director_preempts_except_after_a_switchover() {
        let mut cluster = pair(&[("d1", 200), ("d2", 120)]);
        assert_eq!(of_d1(&cluster), (200, 0));
        cluster.node("d1").moved_off.insert(name("front"));
        assert_eq!(of_d1(&cluster), (200, 80));
    }
}
