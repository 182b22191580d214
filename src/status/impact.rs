//! Works out the servers and VIPs that a change of members or rules takes from clients. Pure.
//!
//! The result is a pair of states, which are compared like those of `apply`.

use lvs_cluster::{
    directors::{Directors, Unable},
    gossip::{ClusterView, NodeView},
};
use lvs_kernel::Listing;
use lvs_model::{
    Holding, MaintenanceChange, NodeName, RealServer, Role, Service, ServiceName, VipGroup,
    VipName, Weight,
    primary::{RoleOf, RoleRecord},
    state::{ClusterState, Command, RuleSet, Target},
    verdict::DynamicWeight,
};
use lvs_probes::Gossiped;
use lvs_reconcile::{PoolEvidence, Removed, RemovedPart, takes_new};
use std::{collections::BTreeSet, net::IpAddr};

/// The cluster before and after a change, each reduced to the servers that IPVS may use.
pub struct Impact {
    pub before: ClusterState,
    pub after: ClusterState,
}

impl Impact {
    pub fn predict(state: &ClusterState, commands: &[Command]) -> Self {
        let mut after = state.clone();
        for command in commands {
            // A refused command has no effect.
            let _ = after.apply(command);
        }
        let is_server = |state: &ClusterState, name: &NodeName| {
            state.nodes.get(name).map(|node| node.roles.has(Role::RealServer))
        };
        let demoted = |name: &&NodeName| {
            (is_server(state, name), is_server(&after, name)) == (Some(true), Some(false))
        };
        let demoted: Vec<&NodeName> = state.nodes.keys().filter(demoted).collect();
        let impact = Self { before: without_orphans(state.clone()), after: without_orphans(after) };
        demoted.into_iter().fold(impact, Self::without_servers_of)
    }

    /// Also takes out the servers that need the agent of `node` to accept their VIP.
    pub fn without_servers_of(mut self, node: &NodeName) -> Self {
        for target in self.after.servers_of(node) {
            if self.after.rules.server(&target).is_some_and(|(_, server)| !server.agentless) {
                self.after
                    .maintenance
                    .entry(target)
                    .or_default()
                    .change(MaintenanceChange::Disable, 0);
            }
        }
        self
    }

    /// The impact of replacing the configuration at `unix_s`. Servers without a member stay, so
    /// that their removal is listed.
    fn of_rules(state: &ClusterState, rules: RuleSet, unix_s: u64) -> Self {
        Self { before: state.clone(), after: state.with_rules(rules, unix_s) }
    }

    /// Also takes away the VIP groups that lose their last able director. The agent of `stopped`
    /// holds none.
    pub fn with_vips(mut self, view: &ClusterView, stopped: Option<&NodeName>) -> Self {
        let has_director = |state: &ClusterState, group: &VipGroup, except: Option<&NodeName>| {
            let directors = Directors::new(state, view);
            let able: Vec<_> = directors.standbys(group).collect();
            let mut names = state.directors().map(|node| &node.name);
            names.any(|name| {
                Some(name) != except
                    && (able.contains(&name)
                        || view.holds(name, &group.name) && group.preference.allows(name)
                        // The change itself has only just allowed it.
                        || directors.unable(name, group) == Some(Unable::Lagging))
            })
        };
        let is_lost = |group: &&VipGroup| {
            let changed = self.after.rules.vips.get(&group.name).filter(|new| !new.is_external());
            changed.is_some_and(|changed| !has_director(&self.after, changed, stopped))
                && !group.is_external()
                && has_director(&self.before, group, None)
                && !has_foreign_master(&self.before, view, &group.name)
        };
        let lost = self.before.rules.vips.values().filter(is_lost);
        let lost: BTreeSet<&VipName> = lost.map(|group| &group.name).collect();
        if lost.is_empty() {
            return self;
        }
        self.after.rules.vips.retain(|name, _| !lost.contains(name));
        self.after.rules.services.retain(|_, service| !lost.contains(&service.vip));
        self
    }

    /// The services that lose all their servers, or all that are in rotation for an address family.
    pub fn emptied_services(
        &self,
        view: &ClusterView,
    ) -> impl Iterator<Item = ServiceName> + use<> {
        removed(&self.before, &self.after, view, &[]).into_iter().filter_map(|one| match one.part {
            RemovedPart::Pool(service) => Some(service),
            RemovedPart::Vip(_)
            | RemovedPart::Service(_)
            | RemovedPart::Server { .. }
            | RemovedPart::Method(_) => None,
        })
    }
}

/// True if a VRRP router outside the cluster serves the group.
fn has_foreign_master(state: &ClusterState, view: &ClusterView, vip: &VipName) -> bool {
    let follows_one = |node: &NodeView| {
        node.live && matches!(node.holding.get(vip), Some(Holding::Backup { master: Some(_), .. }))
    };
    Directors::new(state, view).latest_holder(vip).is_none() && view.nodes.values().any(follows_one)
}

/// The services that go down if the unconfirmed change is rolled back, because none of their former
/// servers can take clients any more. One that the change gave its first servers does not count.
pub fn emptied_by_rollback(state: &ClusterState, view: &ClusterView) -> Vec<ServiceName> {
    let Some(pending) = state.revisions.unconfirmed else { return Vec::new() };
    let Ok(rules) = state.rules_at(pending.revision.saturating_sub(1)) else { return Vec::new() };
    let was_empty = |name: &ServiceName| {
        rules.services.get(name).is_some_and(|one| {
            one.servers.is_empty() && one.written.as_ref().is_none_or(|of| of.selection.is_none())
        })
    };
    let Impact { before, after } = Impact::of_rules(state, rules.clone(), pending.until_unix_s);
    let impact = Impact { before: without_orphans(before), after: without_orphans(after) };
    impact.emptied_services(view).filter(|name| !was_empty(name)).collect()
}

/// The parts of `before` that `after` lacks. `tables` has one listing per director.
pub fn removed(
    before: &ClusterState,
    after: &ClusterState,
    view: &ClusterView,
    tables: &[Listing],
) -> Vec<Removed> {
    let old =
        SideEvidence { gossip: Gossiped::new(before, view), other: after, absent: BTreeSet::new() };
    let new = SideEvidence {
        gossip: Gossiped::new(after, view),
        other: before,
        absent: view.unreachable(),
    };
    lvs_reconcile::removed(&old, &new, tables)
}

/// The evidence on one side of a change.
struct SideEvidence<'a> {
    gossip: Gossiped<'a>,
    other: &'a ClusterState,
    /// The nodes whose agents cannot prepare a new server.
    absent: BTreeSet<NodeName>,
}

impl PoolEvidence for SideEvidence<'_> {
    fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord> {
        self.gossip.role_record(role)
    }

    fn state(&self) -> &ClusterState {
        self.gossip.state()
    }

    fn vip_report(&self, node: &NodeName, service: &Service) -> Option<&Result<(), String>> {
        // Without a check, an absent agent's last report would be the only sign of life.
        let is_stale = service.check.is_none() && self.absent.contains(node);
        self.gossip.vip_report(node, service).filter(|report| !is_stale || report.is_err())
    }

    fn reported_weight(&self, target: &Target) -> DynamicWeight {
        self.gossip.reported_weight(target)
    }

    /// A server that the change adds, edits or takes out is presumed to work, since a new one
    /// cannot have a verdict yet. Any other needs one.
    fn weight_so_far(&self, service: &Service, server: &RealServer) -> Option<Weight> {
        let target = Target::for_server(service, server);
        let is_untouched = self.other.rules.server(&target).is_some_and(|(other_service, same)| {
            same == server
                && other_service.endpoint(same) == service.endpoint(server)
                && other_service.is_checked(same) == service.is_checked(server)
                && takes_new(self.other, &target, same)
        });
        if is_untouched {
            return self.gossip.weight_so_far(service, server);
        }
        let node = self.state().node_of(server).filter(|_| !server.agentless);
        let is_absent = node.is_some_and(|node| {
            self.absent.contains(&node.name) || !node.roles.has(Role::RealServer)
        });
        (!is_absent).then_some(server.weight.max(Weight(1)))
    }
}

/// Drops the servers that need an agent but have no member. They stay in the file, and get no
/// traffic.
fn without_orphans(mut state: ClusterState) -> ClusterState {
    let addresses: BTreeSet<IpAddr> = state.nodes.values().map(|node| node.addr.ip()).collect();
    let is_usable = |server: &RealServer| match &server.node {
        _ if server.agentless => true,
        Some(node) => state.nodes.contains_key(node),
        None => addresses.contains(&server.address),
    };
    for service in state.rules.services.values_mut() {
        // The others stay shared.
        if !service.servers.values().all(is_usable) {
            service.servers.retain(|_, server| is_usable(server));
        }
    }
    state
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{
        Holding,
        state::{
            Verdict,
            fixture::{self, name, server_of, service, verdict_change},
        },
    };

    impl Impact {
        fn emptied_service(&self) -> Option<ServiceName> {
            self.emptied_services(&ClusterView::default()).next()
        }
    }

    /// r1 and r2 are up.
    fn cluster() -> ClusterState {
        let mut state = fixture::cluster();
        let up = ["r1", "r2"].map(|server| verdict_change("http", server, Verdict::Up, "200"));
        state.apply(&Command::Verdicts(up.into())).unwrap();
        state
    }

    fn leaving(state: &ClusterState, nodes: &[&str]) -> Impact {
        let commands: Vec<_> = nodes.iter().map(|node| Command::NodeLeft(name(node))).collect();
        Impact::predict(state, &commands)
    }

    #[test]
    fn listed_servers_go_with_their_nodes_unless_agentless() {
        let mut state = cluster();
        assert_eq!(leaving(&state, &["r1"]).emptied_service(), None);
        assert_eq!(leaving(&state, &["r1", "r2"]).emptied_service(), Some(name("http")));
        server_of(&mut state.rules, "r2").agentless = true;
        assert_eq!(leaving(&state, &["r1", "r2"]).emptied_service(), None);
    }

    #[test]
    fn down_server_does_not_keep_a_service_alive() {
        let mut state = cluster();
        let down = verdict_change("http", "r2", Verdict::Down, "refused");
        state.apply(&Command::Verdicts(vec![down])).unwrap();
        assert_eq!(leaving(&state, &["r1"]).emptied_service(), Some(name("http")));
        assert_eq!(leaving(&state, &["r2"]).emptied_service(), None);
    }

    #[test]
    fn replacement_on_a_departed_node_does_not_keep_a_service_alive() {
        let only = |kept: &str| {
            let mut rules = RuleSet::clone(&cluster().rules);
            service(&mut rules).servers.retain(|server, _| server.as_str() == kept);
            rules
        };
        let emptied = |state: &ClusterState, view: &ClusterView| {
            Impact::of_rules(state, only("r2"), 0).emptied_services(view).next()
        };
        let mut state = cluster().with_rules(only("r1"), 0);
        let view = ClusterView::default();
        assert_eq!(emptied(&state, &view), None);
        state.apply(&Command::NodeLeft(name("r2"))).unwrap();
        assert_eq!(emptied(&state, &view), Some(name("http")));
    }

    #[test]
    fn absent_server_without_a_verdict_does_not_keep_a_service_alive() {
        let mut state = cluster();
        state.apply(&Command::NodeLeft(name("r2"))).unwrap();
        state.verdicts = Default::default();
        let mut rules = RuleSet::clone(&state.rules);
        service(&mut rules).servers.remove(&name("r1"));
        let impact = Impact::of_rules(&state, rules, 0);
        assert_eq!(impact.emptied_service(), Some(name("http")));
    }

    #[test]
    fn vip_goes_with_its_only_able_director() {
        let holding = [(name("front"), Holding::Held { epoch: 1, since_unix_ms: 0 })].into();
        let holder = NodeView { live: true, holding, ..NodeView::default() };
        let view = ClusterView { nodes: [(name("d1"), holder)].into() };
        let keeps_vip = |nodes: &[&str], stopped: Option<NodeName>| {
            let impact = leaving(&cluster(), nodes).with_vips(&view, stopped.as_ref());
            !impact.after.rules.vips.is_empty()
        };
        assert!(keeps_vip(&["d2"], Some(name("r1"))));
        assert!(!keeps_vip(&["d1"], None));
        assert!(!keeps_vip(&[], Some(name("d1"))));
    }

    #[test]
    fn withdrawn_server_is_no_substitute_for_an_overridden_one() {
        let state = cluster();
        let in_place = [(name("front"), Err("withdrawn".to_owned()))].into();
        let withdrawn = ClusterView {
            nodes: [(name("r2"), NodeView { live: true, in_place, ..NodeView::default() })].into(),
        };
        for change in [MaintenanceChange::Drain, MaintenanceChange::Weight(Weight(0))] {
            let commands = [Command::Maintenance { of: name("r1"), change, at_unix_s: 1 }];
            let emptied = |view: &ClusterView| {
                Impact::predict(&state, &commands).emptied_services(view).next()
            };
            assert_eq!(emptied(&ClusterView::default()), None);
            assert_eq!(emptied(&withdrawn), Some(name("http")));
        }
    }
}
