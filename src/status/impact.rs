//! Works out the servers and VIPs that a change of members or rules takes from clients. Pure.
//!
//! The result is a pair of states, which are compared like those of `apply`.

use lvs_cluster::{directors::Directors, gossip::ClusterView};
use lvs_dataplane::reconcile::{RemovedPart, removed, takes_new};
use lvs_model::{
    MaintenanceChange, NodeName, RealServer, Role, Service, ServiceName, VipGroup, VipName, Weight,
    state::{ClusterState, Command, RuleSet, Target, Verdict},
    verdict::{self, ObserverPool},
};
use std::{collections::BTreeSet, net::IpAddr};

/// The cluster before and after a change, each reduced to the servers that IPVS may use.
pub struct Impact {
    pub before: ClusterState,
    pub after: ClusterState,
}

impl Impact {
    pub fn of(state: &ClusterState, commands: &[Command]) -> Self {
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

    /// Discounts the servers that the log counts on, but that get no clients: their node is
    /// withdrawn or lacks the VIP, they report weight 0, or they still await their first verdict.
    pub fn with_reports(mut self, view: &ClusterView) -> Self {
        let (before, after) = (&self.before, &self.after);
        let overridden = after
            .maintenance
            .iter()
            .chain(before.maintenance.iter())
            .map(|(target, _)| &target.service);
        let overridden: BTreeSet<&ServiceName> = overridden.collect();
        // A large cluster has too many servers to examine all for one edit.
        let is_touched = |name: &ServiceName| {
            overridden.contains(name)
                || before.rules.services.get(name) != after.rules.services.get(name)
        };
        let reports = view.observer_reports();
        let idle_in = |state: &ClusterState| -> Vec<Target> {
            let touched = state.rules.services.values().filter(|service| is_touched(&service.name));
            let servers: Vec<(&Service, &RealServer)> = touched
                .flat_map(|service| {
                    service.servers.values().map(move |server| (&**service, server))
                })
                .collect();
            let mut checks = servers.iter().flat_map(|(service, server)| service.checks_of(server));
            let observers = checks.any(|check| check.kind.reports_weight()).then(|| {
                verdict::observers_of_targets(state, &ObserverPool::from_reports(state, &reports))
            });
            let weights = verdict::dynamic_weights(state, &reports, &observers.unwrap_or_default());
            let idle = |&(service, server): &(&Service, &RealServer)| {
                let target = Target { service: service.name.clone(), server: server.name.clone() };
                let reported = weights.get(&target).copied().unwrap_or_default();
                let is_fixed =
                    state.maintenance.get(&target).is_some_and(|set| set.weight.is_some());
                let is_weightless = reported.by_own_agent == Some(Weight(0))
                    || (reported.by_checks == Some(Weight(0)) && !is_fixed);
                let is_undecided = before.verdicts.get(&target).is_none()
                    && service.is_checked(server)
                    && [before, after].iter().all(|state| {
                        state
                            .rules
                            .server(&target)
                            .is_some_and(|(of, same)| same == server && of.is_checked(same))
                            && takes_new(state, &target, server)
                    });
                (is_weightless || is_undecided || lacks_vip(state, view, service, server))
                    .then_some(target)
            };
            servers.iter().filter_map(idle).collect()
        };
        let idle = [idle_in(before), idle_in(after)];
        for (state, idle) in [&mut self.before, &mut self.after].into_iter().zip(idle) {
            for target in idle {
                state.verdicts.insert(target, (Verdict::Down, Default::default()));
            }
        }
        self.without_absent_arrivals(view)
    }

    /// The impact of replacing the configuration at `unix_s`. Servers without a member stay, so
    /// that their removal is listed.
    pub fn of_rules(state: &ClusterState, rules: RuleSet, unix_s: u64) -> Self {
        Self { before: state.clone(), after: state.with_rules(rules, unix_s) }
    }

    /// Takes away the added servers that need an agent which is absent or unreachable. They have
    /// no verdict yet, and would otherwise pass for replacements. Those that an earlier change has
    /// just added get weight 0 instead, so that they are not listed as removed.
    fn without_absent_arrivals(mut self, view: &ClusterView) -> Self {
        let unreachable = view.unreachable();
        let mut absent = Vec::new();
        for (name, service) in &self.after.rules.services {
            let former = self.before.rules.services.get(name);
            let Some(former) = former.filter(|former| !former.is_same(service)) else { continue };
            let known: BTreeSet<_> =
                former.servers.values().map(|one| former.endpoint(one)).collect();
            let is_absent = |server: &&RealServer| {
                !server.agentless
                    && self
                        .after
                        .node_of(server)
                        .is_none_or(|node| unreachable.contains(&node.name))
            };
            absent.extend(service.servers.values().filter(is_absent).map(|server| {
                let target = Target { service: name.clone(), server: server.name.clone() };
                (target, known.contains(&service.endpoint(server)))
            }));
        }
        for (target, is_known) in absent {
            let Some(service) = self.after.rules.services.get_mut(&target.service) else {
                continue;
            };
            if !is_known {
                service.servers.remove(&target.server);
            } else if self.after.verdicts.get(&target).is_none()
                && let Some(server) = service.servers.get_mut(&target.server)
            {
                server.weight = Weight(0);
            }
        }
        self
    }

    /// Also takes away the VIP groups that lose their last able director. The agent of `stopped`
    /// holds none.
    pub fn with_vips(mut self, view: &ClusterView, stopped: Option<&NodeName>) -> Self {
        let has_director = |state: &ClusterState, group: &VipGroup, except: Option<&NodeName>| {
            let able: Vec<_> = Directors::of(state, view).standbys(group).collect();
            let mut names = state.directors().map(|node| &node.name);
            names.any(|name| {
                Some(name) != except && (able.contains(&name) || view.holds(name, &group.name))
            })
        };
        let groups = self.before.rules.vips.values().filter(|group| !group.is_external());
        let lost = groups.filter(|group| {
            has_director(&self.before, group, None) && !has_director(&self.after, group, stopped)
        });
        let lost: BTreeSet<&VipName> = lost.map(|group| &group.name).collect();
        self.after.rules.vips.retain(|name, _| !lost.contains(name));
        self.after.rules.services.retain(|_, service| !lost.contains(&service.vip));
        self
    }

    /// A service that loses all its servers, or all that are in rotation.
    pub fn emptied_service(&self) -> Option<ServiceName> {
        self.emptied_services().next()
    }

    /// Every such service.
    pub fn emptied_services(&self) -> impl Iterator<Item = ServiceName> + use<> {
        removed(&self.before, &self.after, &[]).into_iter().filter_map(|one| match one.part {
            RemovedPart::Pool(service) => Some(service),
            RemovedPart::Vip(_)
            | RemovedPart::Service(_)
            | RemovedPart::Server { .. }
            | RemovedPart::Method(_) => None,
        })
    }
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
    let impact = Impact::of_rules(state, rules.clone(), pending.until_unix_s);
    let Impact { before, after } = impact.without_absent_arrivals(view);
    let impact = Impact { before: without_orphans(before), after: without_orphans(after) };
    impact.emptied_services().filter(|name| !was_empty(name)).collect()
}

/// True if the server needs an agent, and has none or one that reports the VIP as not ready.
fn lacks_vip(
    state: &ClusterState,
    view: &ClusterView,
    service: &Service,
    server: &RealServer,
) -> bool {
    !server.agentless
        && state.node_of(server).is_none_or(|node| {
            let ready = view.nodes.get(&node.name).and_then(|peer| peer.in_place.get(&service.vip));
            matches!(ready, Some(Err(_)))
        })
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
        state::fixture::{cluster, name, server_of, service, verdict_change},
    };

    fn leaving(state: &ClusterState, nodes: &[&str]) -> Impact {
        let commands: Vec<_> = nodes.iter().map(|node| Command::NodeLeft(name(node))).collect();
        Impact::of(state, &commands)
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
            Impact::of_rules(state, only("r2"), 0).without_absent_arrivals(view).emptied_service()
        };
        let (mut state, view) = (cluster().with_rules(only("r1"), 0), ClusterView::default());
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
        let impact =
            Impact::of_rules(&state, rules, 0).without_absent_arrivals(&ClusterView::default());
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
        let mut state = cluster();
        let up = ["r1", "r2"].map(|server| verdict_change("http", server, Verdict::Up, "200"));
        state.apply(&Command::Verdicts(up.into())).unwrap();
        let in_place = [(name("front"), Err("withdrawn".to_owned()))].into();
        let withdrawn = ClusterView {
            nodes: [(name("r2"), NodeView { live: true, in_place, ..NodeView::default() })].into(),
        };
        for change in [MaintenanceChange::Drain, MaintenanceChange::Weight(Weight(0))] {
            let commands = [Command::Maintenance { of: name("r1"), change, at_unix_s: 1 }];
            let emptied = |view: &ClusterView| {
                Impact::of(&state, &commands).with_reports(view).emptied_service()
            };
            assert_eq!(emptied(&ClusterView::default()), None);
            assert_eq!(emptied(&withdrawn), Some(name("http")));
        }
    }
}
