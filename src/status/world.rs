//! The inputs of a status, for tests.

use super::{
    StatusInput,
    conditions::{Lasted, StartTimes},
    status,
};
use lvs_api::status::{ServerStatus, Status, VipStatus};
use lvs_cluster::{
    fixture::Cluster,
    gossip::{ClusterView, NodeView},
    raft::RaftView,
};
use lvs_model::{
    Condition, Holding, NodeId, NodeName, Role, Roles, ServiceName,
    state::{
        ClusterState, Command, Target, Verdict,
        fixture::{name, target, verdict_change},
    },
    verdict::{self, HealthState, Observation},
};
use lvs_reconcile::{Class, Decision, Presence, ReconcileReport};
use std::{collections::BTreeMap, time::Duration};

pub const NOW_MS: u64 = 10_000;

/// The inputs of a status. Starts as a healthy cluster: d1 holds the VIP, r1 and r2 are up.
pub struct World {
    pub me: NodeName,
    pub state: ClusterState,
    pub view: ClusterView,
    pub raft: RaftView,
    pub report: ReconcileReport,
    pub own: BTreeMap<Target, Observation>,
    pub posted: Vec<Condition>,
    pub start_times: StartTimes,
    pub lasted: Lasted,
}

impl World {
    pub fn healthy() -> Self {
        let Cluster { state, view } = Cluster::healthy();
        let voters = [NodeId(1), NodeId(2), NodeId(3)].into();
        let raft = RaftView {
            leader: Some(NodeId(2)),
            term: 7,
            voters,
            quorum: true,
            loaded: true,
            ..RaftView::default()
        };
        let report = ReconcileReport::default();
        let own = BTreeMap::new();
        Self {
            me: name("d1"),
            state,
            view,
            raft,
            report,
            own,
            posted: Vec::new(),
            start_times: StartTimes::new(),
            lasted: Some(Default::default()),
        }
    }

    pub fn node(&mut self, node: &str) -> &mut NodeView {
        self.view.nodes.entry(name(node)).or_default()
    }

    pub fn holds(&mut self, node: &str, epoch: u64, since_unix_ms: u64) {
        self.node(node).holding.insert(name("front"), Holding::Held { epoch, since_unix_ms });
    }

    pub fn set_vip_ready(&mut self, node: &str, result: Result<(), String>) {
        self.node(node).in_place.insert(name("front"), result);
    }

    /// Sets the check result of `node` for `http/r1`.
    pub fn reports(&mut self, node: &str, seen: HealthState, since_unix_ms: u64) {
        let service = &self.state.rules.services[&name("http")];
        let check = service.check.as_ref().expect("the fixture has it");
        let address = verdict::check_address(service, &service.servers[&name("r1")], check);
        let fingerprint = verdict::check_fingerprint(address, &check.kind, &check.source);
        let result = Observation {
            state: seen,
            reason: format!("{node} says so").into(),
            weight: None,
            since_unix_ms,
            fingerprint,
        };
        self.node(node).observations.insert(target("http", "r1"), result);
    }

    pub fn set_verdict(&mut self, server: &str, to: Verdict) {
        self.state
            .apply(&Command::Verdicts(vec![verdict_change("http", server, to, "2 of 3")]))
            .expect("the fixture has it");
    }

    pub fn set_decision(&mut self, server: &str, presence: Presence) {
        let decision = Decision {
            reason: "as decided".into(),
            ..Decision::new(target("http", server), Class::Healthy, presence)
        };
        self.report.decisions = self.report.decisions.iter().cloned().chain([decision]).collect();
    }

    pub fn status(&self) -> Status {
        self.status_of(None)
    }

    pub fn status_of(&self, service: Option<&ServiceName>) -> Status {
        self.with_service_input(service, status)
    }

    pub fn with_input<T>(&self, with_input: impl FnOnce(&StatusInput<'_>) -> T) -> T {
        self.with_service_input(None, with_input)
    }

    pub fn with_service_input<T>(
        &self,
        service: Option<&ServiceName>,
        with_input: impl FnOnce(&StatusInput<'_>) -> T,
    ) -> T {
        let Self { me, state, view, raft, report, own, posted, start_times, lasted } = self;
        let director = Roles::new([Role::Director]).expect("one role");
        let configured = state.nodes.get(me).map_or(&director, |node| &node.roles);
        let unix_now = Duration::from_millis(NOW_MS);
        with_input(&StatusInput {
            me,
            state,
            view,
            raft,
            report,
            own,
            voters_why: &BTreeMap::new(),
            configured,
            interfaces: &[],
            posted,
            start_times,
            lasted,
            unix_now,
            service,
        })
    }

    pub fn vip(&self) -> VipStatus {
        self.status().vips.remove(0)
    }

    /// The server `r1` or `r2` of `http`.
    pub fn server(&self, server: &str) -> ServerStatus {
        let servers = self.status().services.remove(0).servers;
        servers
            .into_iter()
            .find(|status| status.name.as_str() == server)
            .expect("the fixture has it")
    }

    pub fn problems(&self) -> Vec<String> {
        self.status().problems
    }
}

pub fn names(names: &[&str]) -> Vec<NodeName> {
    names.iter().map(|text| name(text)).collect()
}
