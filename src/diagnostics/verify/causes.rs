//! Identifies node settings that commonly make a service fail although its servers work.
//!
//! Each of them is harmless on many machines, so `verify` shows them only next to a failure.

use lvs_api::verification::{Finding, Problem, Verification};
use lvs_kernel::io::Firewall;
use lvs_model::{
    ForwardMethod, Listener, NodeName, RealServer, Service, ServiceName,
    state::{ClusterState, join_abbreviated},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The settings of one node that could explain a failure.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Causes {
    /// Settings that affect services in general.
    pub general: Vec<Finding>,
    /// Services whose firewall mark no rule sets.
    pub unmarked: BTreeMap<ServiceName, Finding>,
}

impl Causes {
    /// `strict_interfaces` are those whose reverse path filter can drop clients.
    pub fn detect(
        me: &NodeName,
        state: &ClusterState,
        firewall: &Firewall,
        strict_interfaces: &[String],
    ) -> Self {
        let is_director = state.is_director(me);
        let services = || state.rules.services.values().map(|service| -> &Service { service });
        let servers = || services().flat_map(|service| service.servers.values());
        let is_here =
            |server: &RealServer| state.node_of(server).is_some_and(|node| node.name == *me);
        let is_server = servers().any(is_here);
        let has_nat = servers().any(|server| server.forward.is_nat());
        let has_one_way = servers()
            .any(|server| !matches!(server.forward, ForwardMethod::Nat | ForwardMethod::SourceNat));
        let cause =
            |what: String, fix: String| Finding::new(me, format!("likely cause: {what}"), fix);
        let mut general = Vec::new();
        for chain in firewall.forward_drops.iter().filter(|_| is_director && has_nat) {
            let what = format!(
                "its firewall's FORWARD policy is drop (chain {chain}), and NAT responses pass \
                 that chain"
            );
            general.push(cause(
                what,
                "accept packets from the servers there; Docker sets this policy".to_owned(),
            ));
        }
        for chain in firewall.input_drops.iter().filter(|_| is_director || is_server) {
            let what = format!(
                "its firewall's INPUT policy is drop (chain {chain}), and packets for the VIP \
                 pass that chain"
            );
            general.push(cause(
                what,
                "accept all packets for the services' addresses and ports there".to_owned(),
            ));
        }
        for chain in firewall.invalid_drops.iter().filter(|_| is_director && has_one_way) {
            let what = format!(
                "its firewall drops `invalid` packets (chain {chain}), so it may also refuse the \
                 `new` and `untracked` ones that direct routing and tunnels produce"
            );
            general.push(cause(what, "run `lvs-agent doctor` there".to_owned()));
        }
        if !firewall.legacy_tables.is_empty() && (is_director || is_server) {
            let tables = join_abbreviated(&Vec::from_iter(&firewall.legacy_tables));
            let what = format!(
                "its firewall has iptables-legacy tables ({tables}), which the agent cannot read"
            );
            general.push(cause(
                what,
                "look for a FORWARD or INPUT policy and for INVALID rules in `iptables-legacy -S`"
                    .to_owned(),
            ));
        }
        if !strict_interfaces.is_empty() && (is_director || is_server) {
            let what = format!(
                "rp_filter is strict on {}, which drops clients whose route leaves by another \
                 interface",
                join_abbreviated(strict_interfaces)
            );
            general.push(cause(what, "set net.ipv4.conf.INTERFACE.rp_filter to 2".to_owned()));
        }
        let unmarked = services().filter(|_| is_director).filter_map(|service| {
            let Listener::Mark(mark) = service.listener else { return None };
            let what = format!("no firewall rule sets the mark {mark} of service {}", service.name);
            let fix = format!(
                "add a rule with `meta mark set {mark}` to a prerouting chain on every director"
            );
            firewall.cannot_set(mark).then(|| (service.name.clone(), cause(what, fix)))
        });
        Self { general, unmarked: unmarked.collect() }
    }
}

/// Adds the causes that `node` has found: all of them if something `is_failing`. Otherwise only the
/// missing mark of a service that was not probed counts, and only if another director has a rule
/// for it. Where none has, tc or BPF may set the mark.
pub fn add_causes(
    verification: &mut Verification,
    node: &NodeName,
    causes: Causes,
    is_failing: bool,
    has_rule_elsewhere: impl Fn(&ServiceName) -> bool,
) {
    let general = causes.general.into_iter().filter(|_| is_failing);
    let unmarked = causes.unmarked.into_iter().filter(|(service, _)| {
        is_failing || (verification.unprobed.contains_key(service) && has_rule_elsewhere(service))
    });
    let findings = general.chain(unmarked.map(|(_, finding)| finding));
    verification.problems.extend(
        findings.map(|finding| Problem { finding, seen_by: BTreeSet::from([node.clone()]) }),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name, server_of, service};

    fn hostile() -> Firewall {
        let chain = |name: &str| BTreeSet::from([name.to_owned()]);
        Firewall {
            forward_drops: chain("ip filter FORWARD"),
            invalid_drops: chain("inet fw in"),
            ..Firewall::default()
        }
    }

    fn named(node: &str, state: &ClusterState) -> String {
        Causes::detect(&name(node), state, &hostile(), &[])
            .general
            .iter()
            .map(|cause| cause.what.clone())
            .collect()
    }

    #[test]
    fn causes_follow_the_forwarding_method() {
        let mut state = cluster();
        assert!(
            named("d1", &state).contains("inet fw in") && !named("d1", &state).contains("FORWARD")
        );
        ["r1", "r2"]
            .into_iter()
            .for_each(|server| server_of(&mut state.rules, server).forward = ForwardMethod::Nat);
        assert!(
            named("d1", &state).contains("ip filter FORWARD")
                && !named("d1", &state).contains("invalid")
        );
        assert_eq!(named("r1", &state), "");
    }

    #[test]
    fn mark_is_missing_only_if_no_rule_could_set_it() {
        let mut state = cluster();
        service(&mut state.rules).listener = Listener::Mark(7);
        let missing =
            |firewall: Firewall| Causes::detect(&name("d1"), &state, &firewall, &[]).unmarked.len();
        assert_eq!(missing(Firewall { marks: [8].into(), ..Firewall::default() }), 1);
        assert_eq!(missing(Firewall { marks: [7].into(), ..Firewall::default() }), 0);
        assert_eq!(missing(Firewall { computes_marks: true, ..Firewall::default() }), 0);
    }

    #[test]
    fn working_service_lacks_a_mark_rule_only_if_another_director_has_one() {
        let mut state = cluster();
        service(&mut state.rules).listener = Listener::Mark(7);
        let causes = Causes::detect(&name("d1"), &state, &Firewall::default(), &[]);
        for has_rule in [false, true] {
            let mut verification = Verification::default();
            verification.unprobed.insert(name("http"), "it has a mark".to_owned());
            add_causes(&mut verification, &name("d1"), causes.clone(), false, |_| has_rule);
            assert_eq!(verification.problems.len(), usize::from(has_rule));
        }
    }

    #[test]
    fn causes_are_hidden_without_a_failure() {
        let mut verification = Verification::default();
        let causes = Causes::detect(&name("d1"), &cluster(), &hostile(), &["eth0".to_owned()]);
        add_causes(&mut verification, &name("d1"), causes.clone(), false, |_| true);
        assert_eq!(verification.problems, []);
        add_causes(&mut verification, &name("d1"), causes, true, |_| true);
        assert_eq!(verification.problems.len(), 2);
    }
}
