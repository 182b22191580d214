//! The state on which this node acts: the committed one, without a maintenance of its own that an
//! administrator has ended while nothing could be committed.

use lvs_model::{
    Claim, NodeName,
    state::{ClusterState, Command},
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::sync::watch;

/// The uncommitted end of one particular maintenance. It does not apply to a later one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct MaintenanceEnd {
    node: NodeName,
    since_unix_s: u64,
    claims: Vec<Claim>,
    at_unix_s: u64,
}

impl MaintenanceEnd {
    /// Returns `None` if the node is not in maintenance.
    pub fn new(state: &ClusterState, node: &NodeName, at_unix_s: u64) -> Option<Self> {
        let maintenance = state.nodes_in_maintenance.get(node)?;
        Some(Self {
            node: node.clone(),
            since_unix_s: maintenance.since_unix_s,
            claims: maintenance.claims.clone(),
            at_unix_s,
        })
    }

    pub fn applies_to(&self, state: &ClusterState) -> bool {
        Self::new(state, &self.node, self.at_unix_s).as_ref() == Some(self)
    }

    pub fn command(&self) -> Command {
        let name = self.node.clone();
        Command::NodeMaintenance { name, on: false, force: false, at_unix_s: self.at_unix_s }
    }
}

#[derive(Default)]
pub(in crate::raft) struct ActingInputs {
    committed: Arc<ClusterState>,
    pub end: Option<MaintenanceEnd>,
}

/// Publishes that state. Clones share it.
#[derive(Clone, Default)]
pub(in crate::raft) struct ActingState {
    sources: watch::Sender<ActingInputs>,
    state: watch::Sender<Arc<ClusterState>>,
}

impl ActingState {
    pub fn subscribe(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.state.subscribe()
    }

    /// Is woken only when the end changes.
    pub fn sources(&self) -> watch::Receiver<ActingInputs> {
        self.sources.subscribe()
    }

    pub fn set_committed(&self, committed: &Arc<ClusterState>) {
        self.sources.send_if_modified(|sources| {
            if !Arc::ptr_eq(&sources.committed, committed) {
                sources.committed = committed.clone();
                self.publish(sources);
            }
            false
        });
    }

    pub fn set_end(&self, end: Option<MaintenanceEnd>) {
        self.sources.send_modify(|sources| {
            sources.end = end;
            self.publish(sources);
        });
    }

    fn publish(&self, ActingInputs { committed, end }: &ActingInputs) {
        let mut state = committed.clone();
        if let Some(end) = end.as_ref().filter(|end| end.applies_to(committed)) {
            // It is refused only for a node that is no member.
            let _ = Arc::make_mut(&mut state).apply(&end.command());
        }
        self.state.send_replace(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name};

    fn in_maintenance_since(at_unix_s: u64) -> Arc<ClusterState> {
        let mut state = cluster();
        let begin = Command::NodeMaintenance { name: name("r1"), on: true, force: true, at_unix_s };
        state.apply(&begin).unwrap();
        state.into()
    }

    #[test]
    fn released_file_still_opens() {
        let file = "cluster-tests/releases/d68edf08/rare-files/maintenance-ended.json";
        let json = std::fs::read(lvs_base::io::scratch::repository_root().join(file)).unwrap();
        let end: MaintenanceEnd = serde_json::from_slice(&json).unwrap();
        assert_eq!((end.node, end.claims.len()), (name("d2"), 1));
    }

    #[test]
    fn end_lifts_its_maintenance_and_drains_but_no_later_one() {
        let acting = ActingState::default();
        let state = acting.subscribe();
        let first = in_maintenance_since(1);
        assert!(!first.maintenance.is_empty());
        acting.set_end(MaintenanceEnd::new(&first, &name("r1"), 2));
        acting.set_committed(&first);
        assert!(!state.borrow().is_in_maintenance(&name("r1")));
        assert!(state.borrow().maintenance.is_empty());
        let later = in_maintenance_since(3);
        acting.set_committed(&later);
        assert_eq!(*state.borrow(), later);
    }
}
