//! Collects a status's conditions, dates them, and derives `problems` and `notes` from them.

mod cluster;
pub(crate) mod node;
pub(crate) mod note;
mod service;
mod vip;

pub(super) use service::PoolProblems;

use super::{StatusInput, maintenance, majority, relocation, server_warnings, upgrade, vip_probe};
use crate::neighbours::disagreement::disagreements;
use lvs_api::status::{Health, Status};
use lvs_base::clock::unix_ms;
use lvs_cluster::raft::RaftView;
use lvs_model::{Condition, ConditionKey, Problem, Severity, state::ClusterState};
use note::Note;
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// The start times of the conditions that a node has seen, in Unix milliseconds.
pub type StartTimes = BTreeMap<ConditionKey, u64>;

/// The longest [`Problem::grace`].
pub const LONGEST_GRACE: Duration = Duration::from_secs(5);

/// Fills in `conditions`, `health`, `problems` and `notes`.
pub(super) fn add_to(status: &mut Status, input: &StatusInput<'_>, pools: PoolProblems) {
    (status.conditions, status.problems) = (Vec::new(), Vec::new());
    let (nodes, vips) = (node::problems(input, status), vip::problems(input, &status.vips));
    let rules = vip::rule_problems(input, &status.vips);
    let misplaced: Vec<Note> =
        status.vips.iter().filter_map(|vip| relocation::note(input, vip)).collect();
    let mut list = List { input, status: &mut *status };
    list.derived(cluster::problems(input));
    list.derived(nodes);
    list.derived(node::own_problems(input));
    list.derived(input.interfaces.iter().cloned());
    list.derived(vips);
    list.derived(rules);
    list.derived(disagreements(input.state, input.view));
    let (services, servers) = pools.finish(input.state);
    list.derived(services);
    list.derived(vip_probe::problems(input.state, input.view));
    list.derived(server_warnings::problems(input));
    list.derived(notes(input.state, input.raft));
    list.derived(change_notes(input.state));
    list.derived(misplaced);
    list.derived(upgrade::note(input.state, input.view));
    list.posted();
    // `problems` has never listed single servers, and monitoring that pages on it must not start
    // to.
    let listed = list.status.problems.len();
    list.derived(servers);
    status.problems.truncate(listed);
    status.conditions.sort_by_key(|condition| Reverse(condition.severity));
    status.health = Health::from_conditions(&status.conditions);
}

/// The notes that `plan` and `apply` repeat.
pub fn notes(state: &ClusterState, raft: &RaftView) -> Vec<Note> {
    let maintained = maintenance::note_of_nodes(state).into_iter().chain(maintenance::note(state));
    majority::note(state, &raft.voters).into_iter().chain(maintained).collect()
}

/// The parts of the last changes that are still in progress.
fn change_notes(state: &ClusterState) -> impl Iterator<Item = Note> {
    let draining = state.draining.by_service().iter().flat_map(|(service, servers)| {
        servers.iter().map(move |draining| format!("{service}/{}", draining.server.name))
    });
    let draining: Vec<String> = draining.collect();
    let draining = (!draining.is_empty()).then_some(Note::RemovedServersDraining(draining));
    state.revisions.unconfirmed.map(Note::ChangeUnconfirmed).into_iter().chain(draining)
}

/// The start times to pass to the next status.
pub fn start_times(conditions: &[Condition]) -> StartTimes {
    conditions.iter().map(|condition| (condition.key(), condition.since_unix_ms)).collect()
}

struct List<'a, 'b> {
    input: &'a StatusInput<'b>,
    status: &'a mut Status,
}

impl List<'_, '_> {
    /// Adds problems that this node derives from the replicated state and from gossip.
    fn derived<P: Problem>(&mut self, problems: impl IntoIterator<Item = P>) {
        let now = unix_ms(self.input.unix_now);
        for problem in problems {
            let mut condition = Condition::new(&problem, self.input.me, now);
            if problem.since_unix_ms().is_none() {
                condition.since_unix_ms = self
                    .input
                    .start_times
                    .get(&condition.key())
                    .map_or(now, |since| now.min(*since));
            }
            self.status.add_line(&condition);
            if Duration::from_millis(now.saturating_sub(condition.since_unix_ms)) < problem.grace()
            {
                condition.severity = Severity::Info;
            }
            self.status.conditions.push(condition);
        }
    }

    /// Adds the conditions that each reachable member has found on its own machine.
    fn posted(&mut self) {
        let StatusInput { me, state, view, posted, .. } = self.input;
        let members = view.others(me).filter(|(name, _)| state.nodes.contains_key(*name));
        let remote = members.flat_map(|(name, node)| {
            let located = move |remote_condition: &Condition| Condition {
                message: format!("on {name}: {}", remote_condition.message),
                ..remote_condition.clone()
            };
            node.conditions.iter().map(located)
        });
        for condition in posted.iter().cloned().chain(remote) {
            self.status.add_line(&condition);
            self.status.conditions.push(condition);
        }
    }
}
