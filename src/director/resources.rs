//! The state of this director's `[[resource]]` units, and its effect on fitness. No I/O.

mod monitor;
mod supervisor;
pub mod task;

pub use supervisor::{Started, UnitAction, UnitInput, UnitSupervisor};

use lvs_config::AgentConfig;
use lvs_model::{
    DegradedGroups, Fitness, HookSubject, Penalties, Penalty, ServiceName, VipName, state::RuleSet,
};
use std::collections::{BTreeMap, BTreeSet};

/// Groups are named as in agent.toml, which may differ from the cluster file in case.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UnitStates {
    /// Groups whose units may be running for a VIP that this director holds or has just lost.
    pub running: BTreeSet<VipName>,
    /// Groups whose units have all started, and are not being stopped.
    pub started: BTreeSet<VipName>,
    /// Groups with a unit that has failed or could not start, and the reasons.
    pub failed: BTreeMap<VipName, String>,
}

impl UnitStates {
    /// A director whose units do not start is a last resort.
    pub fn penalties(&self, rules: &RuleSet) -> Penalties {
        let penalty = |(vip, why): (&VipName, &String)| {
            let vip = rules.vips.keys().find(|known| known.matches(vip))?;
            Some((vip.clone(), Penalty::UnitFailed(why.clone())))
        };
        self.failed.iter().filter_map(penalty).collect()
    }

    /// The degraded groups that the guard may know about. It would give up the others at once, so
    /// it learns of them only when their units have stopped. A VRRP priority is not held back,
    /// since the routers that compare it need not be members.
    pub fn for_guard(&self, degraded: &DegradedGroups, rules: &RuleSet) -> DegradedGroups {
        let mut degraded = degraded.clone();
        degraded.retain(|vip, entry| {
            !self.running.iter().any(|running| running.matches(vip))
                || !is_given_up(rules, vip, entry.fitness, || true)
        });
        degraded
    }
}

/// True if the guard, once it knows this fitness, releases the group by itself.
pub fn is_given_up(
    rules: &RuleSet,
    vip: &VipName,
    fitness: Fitness,
    has_fitter_director: impl FnOnce() -> bool,
) -> bool {
    let is_leased = rules.vips.get(vip).is_some_and(|group| group.vrrp.is_none());
    fitness == Fitness::NONE || is_leased && has_fitter_director()
}

/// The tables of agent.toml that name something which the cluster file lacks.
pub fn without_subject(config: &AgentConfig, rules: &RuleSet) -> Vec<String> {
    let has_vip = |vip: &VipName| rules.vips.keys().any(|known| known.matches(vip));
    let service =
        |name: &ServiceName| rules.services.values().find(|service| service.name.matches(name));
    let exists = |subject: &HookSubject| match subject {
        HookSubject::Vip(vip) => has_vip(vip),
        HookSubject::Sync(sync) => {
            let mut known =
                rules.vips.values().filter_map(|group| group.vrrp.as_ref()?.sync.as_ref());
            known.any(|known| known.matches(sync))
        }
        HookSubject::Service(name) => service(name).is_some(),
        HookSubject::Server(name, server) => service(name)
            .is_some_and(|service| service.servers.keys().any(|known| known.matches(server))),
    };
    let hooks = config.hooks.iter().filter(|hook| !exists(&hook.subject)).map(ToString::to_string);
    let resources = config.resources.iter().filter(|resource| !has_vip(&resource.vip));
    let resources =
        resources.map(|resource| format!("[[resource]] for VIP group {}", resource.vip));
    let tracks = config.tracks.iter().map(|track| ("[[track]]", &track.vips));
    let receivers = config.moves.iter().map(|target| ("[[notify]]", &target.vips));
    let mut others = Vec::new();
    for (table, vips) in tracks.chain(receivers) {
        let unknown = vips.iter().filter(|vip| !has_vip(vip));
        others.extend(unknown.map(|vip| format!("{table} for VIP group {vip}")));
    }
    // Nothing has been applied yet.
    hooks.chain(resources).chain(others).filter(|_| !rules.vips.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Degraded, VrrpInstance,
        state::fixture::{cluster, name},
    };

    #[test]
    fn running_units_hold_back_a_fitness_that_would_move_the_group() {
        let mut state = cluster();
        let told = |running: &[&str], fitness, rules: &RuleSet| {
            let running = running.iter().map(|vip| name(vip)).collect();
            let degraded = [(name("front"), Degraded::reported(fitness, ""))].into();
            !UnitStates { running, ..UnitStates::default() }.for_guard(&degraded, rules).is_empty()
        };
        assert!(
            told(&[], Fitness(500), &state.rules) && !told(&["FRONT"], Fitness(500), &state.rules)
        );
        state.rules.vips.values_mut().for_each(|group| group.vrrp = Some(VrrpInstance::new(51)));
        assert!(told(&["front"], Fitness(500), &state.rules));
        assert!(!told(&["front"], Fitness::NONE, &state.rules));
    }

    #[test]
    fn misspelt_subjects_are_listed() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\nscripts.user = 997\n\
             hook = [{ vip = 'Front', on_master = 'a' }, { service = 'htp', on_up = 'a' }]\n\
             resource = [{ vip = 'back', units = 'a' }]";
        let config = AgentConfig::parse("a", text, "d1").unwrap();
        assert_eq!(
            without_subject(&config, &cluster().rules),
            ["[[hook]] 2 for service htp", "[[resource]] for VIP group back"]
        );
        assert!(without_subject(&config, &RuleSet::default()).is_empty());
    }
}
