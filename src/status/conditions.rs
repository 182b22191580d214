//! Collects a status's conditions, dates them, and derives `problems` and `notes` from them.

mod advice;
mod causes;
mod changes;
mod cluster;
mod effects;
mod new_group;
mod node;
mod outages;
pub(crate) mod own;
mod readiness;
mod service;
mod vip;
mod vrrp_lists;

pub(super) use service::PoolFaults;

use super::{StatusInput, maintenance, majority, placement, server_warnings, upgrade, vip_probe};
use lvs_api::status::{Health, Status};
use lvs_base::clock::unix_ms;
use lvs_cluster::raft::RaftView;
use lvs_model::{Code, Condition, ConditionKey, Fault, NodeName, Severity, state::ClusterState};
use lvs_probes::disagreements;
use std::collections::{BTreeMap, BTreeSet};

/// The start times of the conditions that a node has seen, in Unix milliseconds.
pub type StartTimes = BTreeMap<ConditionKey, u64>;

/// The names of the conditions that have lasted. `None` rates all as if they had.
pub type Lasted = Option<BTreeSet<String>>;

/// Fills in `conditions`, `health`, `problems` and `notes`.
pub(super) fn add_to(status: &mut Status, input: &StatusInput<'_>, pools: PoolFaults) {
    let mut list = ConditionList { input, conditions: Vec::new() };
    list.derived(cluster::faults(input, &status.vips));
    list.derived(node::faults(input, status));
    list.derived(own::faults(input));
    list.derived(input.interfaces.iter().cloned().map(Fault::from));
    list.derived(vip::faults(input, &status.vips));
    list.derived(vip::rule_faults(input, &status.vips));
    list.derived(vrrp_lists::faults(input));
    list.add(readiness::faults(input, &status.vips), LineVisibility::OnceLasted);
    list.derived(disagreements(input.state, input.view));
    let (services, servers) = pools.finish(input.state);
    list.derived(services);
    list.add(vip_probe::faults(input.state, input.view), LineVisibility::OnceLasted);
    list.derived(server_warnings::faults(input));
    list.derived(notes(input.state, input.raft));
    list.derived(changes::faults(input.state, input.view));
    list.derived(status.vips.iter().filter_map(|vip| placement::note(input, vip)));
    list.derived(upgrade::note(input.state, input.view));
    list.posted();
    // `problems` has never listed single servers, and monitoring that pages on it must not start
    // to.
    list.add(servers, LineVisibility::Never);
    list.finish(status);
}

/// The notes that `plan` and `apply` repeat.
pub fn notes(state: &ClusterState, raft: &RaftView) -> Vec<Fault> {
    let maintained = maintenance::note_of_nodes(state).into_iter().chain(maintenance::note(state));
    majority::note(state, &raft.voters).into_iter().chain(maintained).collect()
}

/// The start times for later statuses.
pub fn start_times(conditions: &[Condition]) -> StartTimes {
    conditions.iter().map(|condition| (condition.key(), condition.since_unix_ms)).collect()
}

/// Names the node that has posted a condition, so that its message is the same on every node.
fn located(node: &NodeName, condition: &Condition) -> Condition {
    Condition { message: format!("on {node}: {}", condition.message), ..condition.clone() }
}

/// When a condition has a line in `problems` or `notes`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LineVisibility {
    Always,
    OnceLasted,
    Never,
}

struct ListedCondition {
    /// With the severity that it has once it has lasted.
    condition: Condition,
    is_transient: bool,
    line: LineVisibility,
}

struct ConditionList<'a, 'b> {
    input: &'a StatusInput<'b>,
    conditions: Vec<ListedCondition>,
}

impl ConditionList<'_, '_> {
    fn derived(&mut self, faults: impl IntoIterator<Item = Fault>) {
        self.add(faults, LineVisibility::Always);
    }

    /// Adds faults that this node derives from the replicated state and from gossip.
    fn add(&mut self, faults: impl IntoIterator<Item = Fault>, line: LineVisibility) {
        let now = unix_ms(self.input.unix_now);
        for fault in faults {
            let is_transient = fault.is_transient;
            let knows_start = fault.since_unix_ms.is_some();
            let mut condition = Condition::new(fault, self.input.me, now);
            if !knows_start && let Some(since) = self.input.start_times.get(&condition.key()) {
                condition.since_unix_ms = now.min(*since);
            }
            self.conditions.push(ListedCondition { condition, is_transient, line });
        }
    }

    /// Adds the conditions that each reachable member has found on its own machine.
    fn posted(&mut self) {
        let StatusInput { me, state, view, posted, .. } = self.input;
        let members = view.others(me).filter(|(name, _)| state.nodes.contains_key(*name));
        let reports: Vec<_> =
            members.map(|(name, node)| (name, node.conditions.as_slice())).collect();
        let remote = reports.iter().flat_map(|&(name, conditions)| {
            // Every node derives a withdrawal, since older ones do not post theirs.
            let conditions = conditions.iter().filter(|posted| !posted.is(Code::NodeWithdrawn));
            conditions.map(move |condition| located(name, condition))
        });
        let own = posted.iter().map(|condition| located(me, condition));
        let problems = own.chain(remote).filter(|condition| !condition.advice);
        let advice = advice::merged(reports.iter().copied().chain([(*me, *posted)]));
        for condition in problems.chain(advice) {
            let line = LineVisibility::Always;
            self.conditions.push(ListedCondition { condition, is_transient: false, line });
        }
    }

    fn finish(self, status: &mut Status) {
        let causes = causes::CauseContext::new(self.input, &status.vips);
        let hints = outages::OutageHints::new(self.input);
        let mut conditions = Vec::new();
        status.problems.clear();
        for ListedCondition { mut condition, is_transient, line } in self.conditions {
            let lasted = self.input.lasted.as_ref().filter(|_| is_transient);
            let is_waiting = lasted.is_some_and(|lasted| !lasted.contains(&condition.name()));
            effects::prefix(&mut condition);
            hints.add_to(&mut condition);
            if line == LineVisibility::Always || (line == LineVisibility::OnceLasted && !is_waiting)
            {
                status.add_line(&condition);
            }
            if is_waiting {
                condition.severity = Severity::Info;
            }
            conditions.push(condition);
        }
        causes.mark(&mut conditions);
        effects::sort(&mut conditions);
        status.health = Health::from_conditions(&conditions);
        status.conditions = conditions;
    }
}
