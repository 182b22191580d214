//! Detects pools that only this director mostly cannot reach, which points to a fault of its own.
//! No I/O.

use super::{Class, Decision, SharedEvidence, VipsReady, judge};
use lvs_model::{
    ForwardMethod, GroupMode, NodeName, RealServer, Service, ServiceName, VipName,
    state::{ClusterState, FailureKind, Target, Verdict},
    verdict::{
        DynamicWeights, HealthState, Observation, ObserverReports, others_find_up, second_opinion,
        server_fingerprint,
    },
};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const DOWN: &[HealthState] = &[HealthState::Down];
const FAILING: &[HealthState] = &[HealthState::Suspect, HealthState::Down];

/// A pool that only this director mostly cannot reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnreachablePool {
    /// Active servers that it can reach.
    pub reached: usize,
    /// All active servers.
    pub servers: usize,
    /// All unreachable servers pass again, and only await `rise`.
    pub is_recovering: bool,
}

/// The inputs for reachability decisions.
#[derive(Clone, Copy, Debug)]
pub struct ReachInput<'a> {
    pub me: &'a NodeName,
    /// Configuration, committed verdicts and members.
    pub state: &'a ClusterState,
    /// VIP readiness by node, from gossip.
    pub vips_ready: &'a BTreeMap<NodeName, VipsReady>,
    /// Weights reported by checks and local overrides.
    pub weights: &'a DynamicWeights,
    /// This node's own health check results.
    pub own: &'a BTreeMap<Target, Observation>,
    /// The results of all checkers.
    pub checker_reports: &'a ObserverReports<'a>,
}

/// The pools that only this director mostly cannot reach.
///
/// A server counts if it is active: it is checked, healthy and no waiting reserve.
/// It is unreachable if this director finds it down while most other checkers find it up
/// ([`others_find_up`]).
pub fn unreachable_pools(input: &ReachInput<'_>) -> BTreeMap<ServiceName, UnreachablePool> {
    let rules = &input.state.rules;
    let failing = input.own.iter().filter(|(_, own)| FAILING.contains(&own.state));
    // Almost always empty, which makes this cheap.
    let suspects: BTreeSet<&ServiceName> = failing.map(|(target, _)| &target.service).collect();
    let stateless = LazyCell::new(|| stateless_groups(input.state));
    let lost = |name: &ServiceName| {
        let service = rules.services.get(name)?;
        // The first failed probe counts where leaving by mistake breaks no connection.
        let failed = if stateless.contains(&service.vip) { FAILING } else { DOWN };
        Some((name.clone(), unreachable_pool(input, service, failed)?))
    };
    suspects.into_iter().filter_map(lost).collect()
}

/// The anycast groups whose connections any director can continue. Source NAT ties them to one.
/// Only their own director may know the server of sticky clients, and of a drain's connections.
fn stateless_groups(state: &ClusterState) -> BTreeSet<&VipName> {
    let rules = &state.rules;
    let in_maintenance: BTreeSet<&ServiceName> =
        state.maintenance.keys().map(|target| &target.service).collect();
    let is_stateful = |service: &Service| {
        service.persistence.is_some()
            || in_maintenance.contains(&service.name)
            || state.draining.in_service(service).next().is_some()
            || service.servers.values().any(|server| server.forward == ForwardMethod::SourceNat)
    };
    let mut groups: BTreeSet<&VipName> =
        rules.vips.keys().filter(|vip| rules.mode_of(vip) == GroupMode::Anycast).collect();
    for service in rules.services.values() {
        if groups.contains(&service.vip) && is_stateful(service) {
            groups.remove(&service.vip);
        }
    }
    groups
}

/// The pools that would be unreachable if the other checkers found all servers up that this
/// director finds down.
pub fn pools_found_down(input: &ReachInput<'_>) -> BTreeSet<ServiceName> {
    let is_down = |own: &Observation| own.state == HealthState::Down;
    let down = input.own.iter().filter(|(_, own)| is_down(own));
    let suspects: BTreeSet<&ServiceName> = down.map(|(target, _)| &target.service).collect();
    let exceeds_share = |service: &Service| {
        let mut missing = 0;
        let mut reached = 0;
        for (server, decision) in judged(input, service) {
            if !input.own.get(&decision.target).is_some_and(is_down) {
                reached += usize::from(is_active(service, server, &decision));
            } else if decision.class != Class::SetAside {
                missing += usize::from(!server.backup || decision.takes_new());
            }
        }
        service.when_down.path_faults.is_director_fault(missing, missing + reached)
    };
    let services = suspects.into_iter().filter_map(|name| input.state.rules.services.get(name));
    services.filter(|service| exceeds_share(service)).map(|service| service.name.clone()).collect()
}

/// The `path_fault_grace` for each server that this director finds down. It is zero unless the
/// other checkers find the server up, since it is otherwise not a path fault.
pub fn path_graces(input: &ReachInput<'_>) -> BTreeMap<Target, Duration> {
    let down = input.own.iter().filter(|(_, own)| own.state == HealthState::Down);
    let grace = |target: &Target| {
        let service = input.state.rules.services.get(&target.service)?;
        let grace = Some(service.when_down.path_faults.grace).filter(|grace| !grace.is_zero())?;
        let server =
            service.servers.get(&target.server).filter(|server| service.is_checked(server))?;
        // Skip the lookup for servers that are down by verdict. There may be thousands.
        let is_committed =
            input.state.verdicts.get(target).is_some_and(|(verdict, _)| *verdict == Verdict::Down);
        Some(if !is_committed && is_path_fault(input, service, server, DOWN) {
            grace
        } else {
            Duration::ZERO
        })
    };
    down.filter_map(|(target, _)| Some((target.clone(), grace(target)?))).collect()
}

fn unreachable_pool(
    input: &ReachInput<'_>,
    service: &Service,
    failed: &[HealthState],
) -> Option<UnreachablePool> {
    let servers: Vec<&RealServer> = judged(input, service)
        .filter(|(server, decision)| is_active(service, server, decision))
        .map(|(server, _)| server)
        .collect();
    let missing: Vec<Target> = servers
        .iter()
        .filter(|server| is_path_fault(input, service, server, failed))
        .map(|server| Target::for_server(service, server))
        .collect();
    let has_passed = |target| input.own.get(target).is_some_and(|own| own.reason.has_passed());
    let is_lost = service.when_down.path_faults.is_director_fault(missing.len(), servers.len());
    is_lost.then(|| UnreachablePool {
        reached: servers.len() - missing.len(),
        servers: servers.len(),
        is_recovering: missing.iter().all(has_passed),
    })
}

/// Each server with the decision of a director that has no fault of its own.
fn judged<'a>(
    input: &ReachInput<'_>,
    service: &'a Service,
) -> impl Iterator<Item = (&'a RealServer, Decision)> {
    let evidence = SharedEvidence::new(input.state, input.vips_ready, input.weights);
    service.servers.values().zip(judge(&evidence, service).decisions)
}

fn is_active(service: &Service, server: &RealServer, decision: &Decision) -> bool {
    service.is_checked(server) && decision.is_healthy_and_needed()
}

/// Whether this director's result is one of `failed`, while the other checkers find the server up.
fn is_path_fault(
    input: &ReachInput<'_>,
    service: &Service,
    server: &RealServer,
    failed: &[HealthState],
) -> bool {
    // A dead partner's last word on its own server must not delay that server's removal.
    if second_opinion::giver(input.state, service, server).is_some() {
        return false;
    }
    let target = Target::for_server(service, server);
    let is_down = |own: &Observation| {
        failed.contains(&own.state) && server_fingerprint(service, server) == Some(own.fingerprint)
    };
    // A loaded server passes for some checkers, and is too slow for others or turns them away.
    let is_loaded = |own: &Observation| {
        matches!(own.reason.notes().failure, Some(FailureKind::Slow | FailureKind::Unhealthy))
            && own.reason.unconnected().is_none()
            && input.weights.get(&target).is_some_and(|reported| reported.is_busy)
    };
    let own = input.own.get(&target).filter(|own| is_down(own) && !is_loaded(own));
    own.is_some_and(|own| others_find_up(input.me, input.checker_reports, &target, own.fingerprint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{all_vips_ready, cluster, down, name, own, target, vip_name};
    use lvs_model::{
        Maintenance, PathFaults, Persistence, Weight,
        verdict::{Cause, ObserverReport, Reason},
    };

    /// Parses a checker's results for r1, r2 and r3: `+` up, `?` suspect, `-` down, `x` unable, `.`
    /// none.
    fn results(letters: &str) -> BTreeMap<Target, Observation> {
        let finding = |letter| match letter {
            '+' => Some(HealthState::Up),
            '?' => Some(HealthState::Suspect),
            '-' => Some(HealthState::Down),
            'x' => Some(HealthState::Unable),
            _ => None,
        };
        ["r1", "r2", "r3"]
            .into_iter()
            .zip(letters.chars())
            .filter_map(|(server, l)| Some(own(server, finding(l)?)))
            .collect()
    }

    fn lost_in(
        state: &ClusterState,
        vips_ready: &BTreeMap<NodeName, VipsReady>,
        letters: [&str; 3],
    ) -> Option<(usize, usize)> {
        let [d1, d2, w1] = letters.map(results);
        let names = ["d1", "d2", "w1"].map(name::<NodeName>);
        let reports = [&d1, &d2, &w1].map(|observations| ObserverReport {
            live: true,
            observations,
            up_bitmap: None,
        });
        let checker_reports = names.iter().zip(reports).collect();
        let lost = unreachable_pools(&ReachInput {
            me: &names[0],
            weights: &DynamicWeights::new(),
            state,
            vips_ready,
            own: &d1,
            checker_reports: &checker_reports,
        });
        lost.get(&name::<ServiceName>("http")).map(|pool| (pool.reached, pool.servers))
    }

    fn lost(letters: [&str; 3]) -> Option<(usize, usize)> {
        lost_in(&cluster(), &all_vips_ready(), letters)
    }

    #[test]
    fn pool_is_lost_when_most_servers_are_unreachable() {
        assert_eq!(lost(["---", "+++", "+++"]), Some((0, 3)));
        assert_eq!(lost(["--+", "+++", "+++"]), Some((1, 3)));
        assert_eq!(lost(["-++", "+++", "+++"]), None);
        assert_eq!(lost(["+++", "---", "+++"]), None);
    }

    #[test]
    fn pool_recovers_once_all_probes_pass() {
        let is_recovering = |passing: &[&str]| {
            let mut d1 = results("---");
            for server in passing {
                let passed = Reason::from(Cause::PassedIn("200".into(), 1));
                d1.get_mut(&target(server)).unwrap().reason = passed.classified(FailureKind::Slow);
            }
            let d2 = results("+++");
            let names = ["d1", "d2"].map(name::<NodeName>);
            let reports = [&d1, &d2].map(|observations| ObserverReport {
                live: true,
                observations,
                up_bitmap: None,
            });
            let lost = unreachable_pools(&ReachInput {
                me: &names[0],
                weights: &DynamicWeights::new(),
                state: &cluster(),
                vips_ready: &all_vips_ready(),
                own: &d1,
                checker_reports: &names.iter().zip(reports).collect(),
            });
            lost[&name::<ServiceName>("http")].is_recovering
        };
        assert!(!is_recovering(&["r1", "r2"]));
        assert!(is_recovering(&["r1", "r2", "r3"]));
    }

    #[test]
    fn shared_failures_are_not_path_faults() {
        assert_eq!(lost(["---", "---", "+++"]), None);
        assert_eq!(lost(["---", "???", "+++"]), None);
        assert_eq!(lost(["---", "+++", "..."]), Some((0, 3)));
        assert_eq!(lost(["---", "+++", "xxx"]), Some((0, 3)));
        assert_eq!(lost(["---", "+--", "+++"]), None, "only r1 is unreachable from d1 alone");
        assert_eq!(lost(["---", "...", "..."]), None, "no other checker finds them up");
    }

    #[test]
    fn first_failures_count_only_in_an_anycast_group() {
        let mut state = cluster();
        let suspect = ["??+", "+++", "+++"];
        assert_eq!(lost_in(&state, &all_vips_ready(), suspect), None);
        state.rules.vips.get_mut(&vip_name()).unwrap().mode = GroupMode::Anycast;
        assert_eq!(lost_in(&state, &all_vips_ready(), suspect), Some((1, 3)));
    }

    #[test]
    fn source_nat_in_any_service_of_the_group_waits_for_fall() {
        let mut state = cluster();
        state.rules.vips.get_mut(&vip_name()).unwrap().mode = GroupMode::Anycast;
        let mut other = state.rules.services[&name::<ServiceName>("http")].clone();
        other.name = name("other");
        other.servers.get_mut(&name("r3")).unwrap().forward = ForwardMethod::SourceNat;
        state.rules.services.insert(name("other"), other);
        let lost = |own| lost_in(&state, &all_vips_ready(), [own, "+++", "+++"]);
        assert_eq!([lost("??+"), lost("--+")], [None, Some((1, 3))]);
    }

    #[test]
    fn sticky_clients_and_drains_wait_for_fall() {
        let mut sticky = cluster();
        sticky.rules.vips.get_mut(&vip_name()).unwrap().mode = GroupMode::Anycast;
        let mut drained = sticky.clone();
        drained.maintenance.insert(target("r3"), Maintenance::default());
        let timeout = Duration::from_secs(60);
        sticky.rules.services.get_mut(&name::<ServiceName>("http")).unwrap().persistence =
            Some(Persistence { timeout, ipv4_prefix: 32, ipv6_prefix: 128, engine: None });
        for state in [sticky, drained] {
            let lost = |own| lost_in(&state, &all_vips_ready(), [own, "+++", "+++"]);
            assert_eq!([lost("??+"), lost("--+")], [None, Some((1, 3))]);
        }
    }

    #[test]
    fn unprobed_servers_count_as_reachable() {
        assert_eq!(lost(["-..", "+++", "+++"]), None);
        assert_eq!(lost(["--.", "+++", "+++"]), Some((1, 3)));
        assert_eq!(lost(["xxx", "+++", "+++"]), None);
    }

    #[test]
    fn small_pools_are_lost_only_entirely() {
        let mut state = cluster();
        state.verdicts.insert(target("r3"), down());
        assert_eq!(lost_in(&state, &all_vips_ready(), ["--+", "+++", "+++"]), Some((0, 2)));
        assert_eq!(lost_in(&state, &all_vips_ready(), ["-+-", "++-", "++-"]), None);
        state.verdicts.insert(target("r2"), down());
        assert_eq!(lost_in(&state, &all_vips_ready(), ["-++", "+++", "+++"]), Some((0, 1)));
        assert_eq!(lost_in(&state, &all_vips_ready(), ["+--", "+--", "+--"]), None);
    }

    fn with_path_faults(path_faults: PathFaults) -> ClusterState {
        let mut state = cluster();
        state.rules.services.get_mut(&name::<ServiceName>("http")).unwrap().when_down.path_faults =
            path_faults;
        state
    }

    #[test]
    fn path_fault_share_sets_the_threshold() {
        let all = with_path_faults(PathFaults { share: 100, ..PathFaults::default() });
        let lost = |letters: &str| lost_in(&all, &all_vips_ready(), [letters, "+++", "+++"]);
        assert_eq!([lost("--+"), lost("---")], [None, Some((0, 3))]);
        assert!(is_found_down(&cluster(), "--+"));
        assert_eq!([is_found_down(&all, "--+"), is_found_down(&all, "---")], [false, true]);
    }

    fn is_found_down(state: &ClusterState, letters: &str) -> bool {
        let me = &name("d1");
        let vips_ready = &all_vips_ready();
        let own = &results(letters);
        let checker_reports = &ObserverReports::default();
        !pools_found_down(&ReachInput {
            me,
            weights: &DynamicWeights::new(),
            state,
            vips_ready,
            own,
            checker_reports,
        })
        .is_empty()
    }

    #[test]
    fn servers_that_take_no_traffic_do_not_hide_an_outage() {
        let mut state = cluster();
        state.verdicts.insert(target("r1"), down());
        let http = state.rules.services.get_mut(&name::<ServiceName>("http")).unwrap();
        http.servers.get_mut(&name("r2")).unwrap().weight = Weight(0);
        assert!(!is_found_down(&state, "--+"), "r3 is half of the pool");
        state.verdicts.insert(target("r3"), down());
        assert!(is_found_down(&state, "-++"), "r3 is not back in rotation");
    }

    #[test]
    fn grace_applies_only_if_others_reach_the_server() {
        let graces = |state: &ClusterState, d2: Option<&str>| {
            let d1 = results("--+");
            let d2 = d2.map(results);
            let vips_ready = all_vips_ready();
            let names = ["d1", "d2"].map(name::<NodeName>);
            let reports = std::iter::once(&d1).chain(&d2);
            let reports = reports.map(|observations| ObserverReport {
                live: true,
                observations,
                up_bitmap: None,
            });
            let checker_reports = names.iter().zip(reports).collect();
            path_graces(&ReachInput {
                me: &names[0],
                weights: &DynamicWeights::new(),
                state,
                vips_ready: &vips_ready,
                own: &d1,
                checker_reports: &checker_reports,
            })
        };
        let given = |r1, r2| BTreeMap::from([(target("r1"), r1), (target("r2"), r2)]);
        let mut state = cluster();
        let usual = PathFaults::default().grace;
        assert!(!usual.is_zero());
        assert_eq!(graces(&state, Some("++-")), given(usual, usual));
        assert_eq!(
            graces(&state, Some("+?+")),
            given(usual, Duration::ZERO),
            "a server that has really failed does not wait"
        );
        assert_eq!(graces(&state, None), given(Duration::ZERO, Duration::ZERO), "no other checker");
        state.verdicts.insert(target("r1"), down());
        assert_eq!(
            graces(&state, Some("+++")),
            given(Duration::ZERO, usual),
            "r1 is down for the cluster"
        );
        let none = with_path_faults(PathFaults { grace: Duration::ZERO, ..PathFaults::default() });
        assert_eq!(graces(&none, Some("+++")), BTreeMap::new());
    }

    #[test]
    fn servers_that_take_no_traffic_do_not_count() {
        let mut drained = cluster();
        let http = drained.rules.services.get_mut(&name::<ServiceName>("http")).unwrap();
        http.servers.get_mut(&name("r3")).unwrap().weight = Weight(0);
        assert_eq!(lost_in(&drained, &all_vips_ready(), ["-++", "+++", "+++"]), None);
        assert_eq!(lost_in(&drained, &all_vips_ready(), ["--+", "+++", "+++"]), Some((0, 2)));
        let mut vips_ready = all_vips_ready();
        vips_ready.insert(name("r3"), [(vip_name(), Err("withdrawn".to_owned()))].into());
        assert_eq!(lost_in(&cluster(), &vips_ready, ["--+", "+++", "+++"]), Some((0, 2)));
        let mut unjudged = cluster();
        unjudged.verdicts.clear();
        assert_eq!(lost_in(&unjudged, &all_vips_ready(), ["---", "+++", "+++"]), None);
    }

    #[test]
    fn results_for_another_check_are_ignored() {
        let mut d1 = results("---");
        let d2 = results("+++");
        let names = ["d1", "d2"].map(name::<NodeName>);
        let state = cluster();
        let vips_ready = all_vips_ready();
        let count =
            |d1: &BTreeMap<Target, Observation>, d2: &BTreeMap<Target, Observation>, live| {
                let reports = [(d1, true), (d2, live)].map(|(observations, live)| ObserverReport {
                    live,
                    observations,
                    up_bitmap: None,
                });
                let checker_reports = names.iter().zip(reports).collect();
                unreachable_pools(&ReachInput {
                    me: &names[0],
                    weights: &DynamicWeights::new(),
                    state: &state,
                    vips_ready: &vips_ready,
                    own: d1,
                    checker_reports: &checker_reports,
                })
                .len()
            };
        assert_eq!((count(&d1, &d2, true), count(&d1, &d2, false)), (1, 0));
        let mut other = d2.clone();
        other.values_mut().for_each(|results| results.fingerprint += 1);
        assert_eq!(count(&d1, &other, true), 0);
        d1.values_mut().for_each(|results| results.fingerprint += 1);
        assert_eq!(count(&d1, &d2, true), 0);
    }
}
