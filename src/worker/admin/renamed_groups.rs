//! Finds the tables of agent.toml that a renamed VIP group leaves behind. The cluster cannot change
//! that file, and knows only this node's.

use lvs_config::AgentConfig;
use lvs_director::renamed_to;
use lvs_model::{HookSubject, VipGroup, VipName, state::RuleSet};
use std::fmt;

const RESOURCE: &str = "[[resource]]";

/// A VIP group that agent.toml names, and whose addresses stay under another name.
pub struct RenamedGroup<'a> {
    config: &'a AgentConfig,
    name: &'a VipName,
    tables: Vec<&'static str>,
}

impl<'a> RenamedGroup<'a> {
    pub fn find(config: &'a AgentConfig, before: &'a RuleSet, after: &RuleSet) -> Vec<Self> {
        let is_renamed = |old: &&VipGroup| renamed_to(old, &before.vips, &after.vips).is_some();
        let renamed = before.vips.values().filter(is_renamed).map(|VipGroup { name, .. }| Self {
            config,
            name,
            tables: tables_naming(config, name),
        });
        renamed.filter(|group| !group.tables.is_empty()).collect()
    }

    pub fn stops_units(&self) -> bool {
        self.tables.contains(&RESOURCE)
    }
}

impl fmt::Display for RenamedGroup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.stops_units() {
            "units that serve its clients stop following it"
        } else {
            "its local settings stop applying"
        };
        write!(
            f,
            "when VIP group {} is renamed, {effect} at the agent's next start: agent.toml on {} \
             names it in {}. Change that file on every director, and reload the agents",
            self.name,
            self.config.node,
            self.tables.join(", ")
        )
    }
}

fn tables_naming(config: &AgentConfig, group: &VipName) -> Vec<&'static str> {
    let is_it = |name: &VipName| name.matches(group);
    let is_subject = |subject: &HookSubject| matches!(subject, HookSubject::Vip(vip) if is_it(vip));
    let tables = [
        (RESOURCE, config.resources.iter().any(|resource| is_it(&resource.vip))),
        ("[[hook]]", config.hooks.iter().any(|hook| is_subject(&hook.subject))),
        ("[[track]]", config.tracks.iter().flat_map(|track| &track.vips).any(is_it)),
        ("[[notify]]", config.moves.iter().flat_map(|target| &target.vips).any(is_it)),
    ];
    tables.into_iter().filter_map(|(table, names_it)| names_it.then_some(table)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{name, vip, web};

    #[test]
    fn only_a_new_name_for_the_same_addresses_is_reported() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\n\
             hook = [{ vip = 'Front', on_master = 'a', user = 'root' }]\n\
             resource = [{ vip = 'front', units = 'a' }]";
        let config = AgentConfig::parse("a", text, "d1").unwrap();
        let before = web();
        let tables = |group: &str, number| {
            let after = RuleSet { vips: [(name(group), vip(group, number))].into(), ..web() };
            let found = RenamedGroup::find(&config, &before, &after);
            found.into_iter().flat_map(|group| group.tables).collect::<Vec<_>>()
        };
        assert_eq!(tables("www", 100), [RESOURCE, "[[hook]]"]);
        assert_eq!([tables("FRONT", 100), tables("www", 101)], [[""; 0]; 2]);
    }
}
