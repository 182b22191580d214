//! The evidence on pools that gossip gives any member. Pure.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    NodeName, RealServer, Service, Weight,
    primary::{RoleOf, RoleRecord},
    state::{ClusterState, Target},
    verdict::{DynamicWeight, ObserverReports, is_busy, weight_by_checks, weight_by_own_agent},
};
use lvs_reconcile::PoolEvidence;
use std::cell::OnceCell;

/// Reads the view on demand, so that judging one service of a large cluster is cheap.
pub struct Gossiped<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
    reports: OnceCell<ObserverReports<'a>>,
}

impl<'a> Gossiped<'a> {
    pub const fn new(state: &'a ClusterState, view: &'a ClusterView) -> Self {
        Self { state, view, reports: OnceCell::new() }
    }

    fn weight_by_checks(&self, service: &Service, server: &RealServer) -> Option<Weight> {
        service.checks_of(server).find(|check| check.kind.reports_weight())?;
        weight_by_checks(self.state, self.reports(), service, server)
    }

    fn reports(&self) -> &ObserverReports<'a> {
        self.reports.get_or_init(|| self.view.observer_reports())
    }

    fn weight_by_own_agent(&self, service: &Service, server: &RealServer) -> Option<Weight> {
        let node = self.state.node_of(server)?;
        let peer = self.view.nodes.get(&node.name).filter(|peer| peer.live)?;
        weight_by_own_agent(
            service,
            server,
            peer.observations.get(&Target::for_server(service, server))?,
        )
    }
}

impl PoolEvidence for Gossiped<'_> {
    fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord> {
        self.view.role_record(role)
    }

    fn state(&self) -> &ClusterState {
        self.state
    }

    fn vip_report(&self, node: &NodeName, service: &Service) -> Option<&Result<(), String>> {
        self.view.nodes.get(node)?.in_place.get(&service.vip)
    }

    fn reported_weight(&self, target: &Target) -> DynamicWeight {
        let Some((service, server)) = self.state.rules.server(target) else {
            return DynamicWeight::default();
        };
        DynamicWeight {
            by_checks: self.weight_by_checks(service, server),
            by_own_agent: self.weight_by_own_agent(service, server),
            is_busy: is_busy(self.state, self.reports(), target),
        }
    }

    /// A director keeps a server in rotation until its agent objects, but needs a first verdict.
    fn weight_so_far(&self, service: &Service, server: &RealServer) -> Option<Weight> {
        let is_known = !service.is_checked(server)
            || self.verdict(&Target::for_server(service, server)).is_some();
        is_known.then_some(server.weight.max(Weight(1)))
    }
}
