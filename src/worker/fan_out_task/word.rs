//! Assembles this node's gossiped state from the output of its tasks.

use super::FanOut;
use crate::projections;
use lvs_base::clock::BothClocks;
use lvs_cluster::gossip::{Facts, NodeState};
use lvs_vip::guard::protocol::GroupOrder;
use lvs_model::{verdict::{in_short, Observation, ObserverReports, others_suffice}, LessFitGroups, NeighbourReport, NodeNetwork, Ownership, Role, Roles, state::Target};
use lvs_health::own_vote::OwnFindings;
use lvs_dataplane::reconcile::ReconcileReport;
use std::collections::BTreeMap;

impl FanOut {
    pub(super) fn word(
        &mut self,
        roles: &Roles,
        groups: &[GroupOrder],
        (ready, less_fit): (Option<bool>, &Option<LessFitGroups>),
        (own, ownership, report): (&BTreeMap<Target, Observation>, &Ownership, &ReconcileReport),
    ) -> NodeState {
        let refused = self.sources.refused.borrow_and_update().clone();
        let network = self.sources.network.borrow_and_update().as_ref().map(NodeNetwork::told);
        let neighbours = NeighbourReport::clone(&self.sources.neighbours.borrow_and_update());
        let own_services = self.sources.own_services.borrow_and_update().clone();
        let holds = self.sources.holds.borrow_and_update().clone();
        let replica = self.sources.replica.borrow_and_update().facts;
        let in_maintenance = projections::in_maintenance(&self.sources.state.borrow(), &self.config.node);
        let unready = in_maintenance.or_else(|| projections::unready(ready, report));
        let own_groups = if roles.has(Role::Director) { groups } else { &[] };
        let (found, found_up) = in_short(self.vote.told(own), self.numberings.told());
        let word = NodeState {
            facts: Facts { roles: roles.clone(), holds, replica, ..self.facts.clone() },
            observations: found.into_iter().chain(own_services.all()).collect(),
            found_up,
            in_place: report.in_place.clone(),
            holding: ownership.clone(),
            obstacles: projections::obstacles(own_groups, &self.config.node, &self.told.absent, refused, unready),
            less_fit: less_fit.clone().unwrap_or_default(),
            moved_off: self.sources.moved_off.borrow_and_update().clone(),
            network,
            neighbours,
            vip_probes: self.sources.vip_probes.borrow_and_update().clone(),
            conditions: self.sources.conditions.borrow_and_update().values().flatten().cloned().collect(),
            revision: report.applied_revision,
            informed: report.informed,
        };
        if *self.sources.withdrawn.borrow_and_update() {
            projections::withdrawn(word, &self.sources.state.borrow(), &self.config)
        } else {
            word
        }
    }

    /// Decides whether this node abstains from voting servers down. Returns true if that changed.
    pub(super) fn judge_vote(
        &mut self,
        heard: &ObserverReports<'_>,
        own: &BTreeMap<Target, Observation>,
        now: BothClocks,
    ) -> bool {
        let runs_late = *self.sources.runs_late.borrow_and_update();
        let me = &self.config.node;
        let others_suffice = others_suffice(me, &self.sources.state.borrow().nodes, heard, self.assigned.most_observers());
        let (assignments, former) = (self.assigned.assignments(), self.vote.lost());
        let findings = OwnFindings { me, own, assignments, heard, runs_late, others_suffice };
        let has_changed = self.vote.step(&findings, now);
        match self.vote.lost() {
            lost if lost == former => {}
            Some(why) => {
                tracing::warn!(why, "this node abstains from voting servers down; other checkers replace it")
            }
            None => tracing::info!("this node votes on server health again"),
        }
        has_changed
    }
}
