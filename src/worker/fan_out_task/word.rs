//! Assembles this node's gossiped state from the output of its tasks.

use super::FanOut;
use crate::projections;
use lvs_base::clock::BothClocks;
use lvs_cluster::gossip::{NodeInfo, NodeState};
use lvs_dataplane::reconcile::ReconcileReport;
use lvs_health::AbstentionInputs;
use lvs_model::{
    DegradedGroups, NeighbourReport, NodeNetwork, Ownership, Role, Roles,
    state::Target,
    verdict::{Observation, ObserverReports, compact, others_suffice},
};
use lvs_vip::guard::protocol::GroupSpec;
use std::collections::BTreeMap;

impl FanOut {
    pub(super) fn node_state(
        &mut self,
        roles: &Roles,
        groups: &[GroupSpec],
        (ready, less_fit): (Option<bool>, &Option<DegradedGroups>),
        (own, ownership, report): (&BTreeMap<Target, Observation>, &Ownership, &ReconcileReport),
    ) -> NodeState {
        let refused = self.sources.blockers.borrow_and_update().clone();
        let network =
            self.sources.network.borrow_and_update().as_ref().map(NodeNetwork::for_gossip);
        let neighbours = NeighbourReport::clone(&self.sources.neighbours.borrow_and_update());
        let own_services = self.sources.self_reports.borrow_and_update().clone();
        let holds = self.sources.key_inventory.borrow_and_update().clone();
        let replica = self.sources.replica.borrow_and_update().facts;
        let in_maintenance =
            projections::in_maintenance(&self.sources.state.borrow(), &self.config.node);
        let unready = in_maintenance.or_else(|| projections::not_ready_reason(ready, report));
        let own_groups = if roles.has(Role::Director) { groups } else { &[] };
        let (found, found_up) = compact(self.abstention.told(own), self.target_indexes.published());
        let node_state = NodeState {
            info: NodeInfo {
                roles: roles.clone(),
                key_inventory: holds,
                replica,
                ..self.node_info.clone()
            },
            observations: found.into_iter().chain(own_services.merged()).collect(),
            up_bitmap: found_up,
            in_place: report.vips_ready.clone(),
            holding: ownership.clone(),
            hold_blockers: projections::hold_blockers(
                own_groups,
                &self.config.node,
                &self.sent.absent,
                refused,
                unready,
            ),
            degraded: less_fit.clone().unwrap_or_default(),
            moved_off: self.sources.moved_off.borrow_and_update().clone(),
            network,
            neighbours,
            vip_probes: self.sources.vip_probes.borrow_and_update().clone(),
            conditions: self
                .sources
                .conditions
                .borrow_and_update()
                .values()
                .flatten()
                .cloned()
                .collect(),
            revision: report.applied_revision,
            informed: report.has_server_state,
        };
        if *self.sources.withdrawn.borrow_and_update() {
            projections::withdrawn(node_state, &self.sources.state.borrow(), &self.config)
        } else {
            node_state
        }
    }

    /// Decides whether this node abstains from voting servers down. Returns true if that changed.
    pub(super) fn update_abstention(
        &mut self,
        reports: &ObserverReports<'_>,
        own: &BTreeMap<Target, Observation>,
        now: BothClocks,
    ) -> bool {
        let runs_late = *self.sources.runs_late.borrow_and_update();
        let me = &self.config.node;
        let others_suffice = others_suffice(
            me,
            &self.sources.state.borrow().nodes,
            reports,
            self.assignments.max_observers(),
        );
        let (assignments, former) = (self.assignments.assignments(), self.abstention.lost());
        let findings =
            AbstentionInputs { me, own, assignments, reports, runs_late, others_suffice };
        let has_changed = self.abstention.step(&findings, now);
        match self.abstention.lost() {
            lost if lost == former => {}
            Some(why) => {
                tracing::warn!(
                    why,
                    "this node abstains from voting servers down; other checkers replace it"
                )
            }
            None => tracing::info!("this node votes on server health again"),
        }
        has_changed
    }
}
