//! Lets the tables of agent.toml follow a renamed VIP group until that file is reloaded too.
//!
//! The first reload renames the group for the whole cluster. The other directors would otherwise
//! stop its units and ignore its tracks.

pub mod task;

use lvs_config::AgentConfig;
use lvs_model::{HookSubject, VipGroup, VipName};
use std::collections::BTreeMap;

type GroupsByName = BTreeMap<VipName, VipGroup>;

/// The group that continues `old`, if `after` lacks its name: the one with its first remaining
/// address, or a new one if it has no addresses.
pub fn renamed_to<'a>(
    old: &VipGroup,
    before: &GroupsByName,
    after: &'a GroupsByName,
) -> Option<&'a VipName> {
    if after.contains_key(&old.name) || after.keys().any(|name| name.matches(&old.name)) {
        return None;
    }
    let vrid = |group: &VipGroup| group.vrrp.as_ref().map(|instance| instance.vrid);
    let successor = if old.addresses.is_empty() {
        let mut added = after.values().filter(|new| !before.contains_key(&new.name));
        added.find(|new| new.addresses.is_empty() && vrid(new) == vrid(old))
    } else {
        let group_with = |address| after.values().find(|new| new.addresses.contains(address));
        old.addresses.iter().find_map(group_with)
    };
    successor.map(|new| &new.name)
}

/// The present names of the groups that were renamed while this worker ran.
#[derive(Default)]
struct Renames(BTreeMap<VipName, VipName>);

impl Renames {
    fn record(&mut self, before: &GroupsByName, after: &GroupsByName) {
        for old in before.values() {
            let Some(new) = renamed_to(old, before, after) else { continue };
            for present in self.0.values_mut().filter(|present| present.matches(&old.name)) {
                present.clone_from(new);
            }
            self.0.insert(old.name.clone(), new.clone());
        }
        self.0.retain(|former, _| !after.keys().any(|name| name.matches(former)));
    }

    fn present(&self, name: &VipName) -> VipName {
        let renamed = self.0.iter().find(|(former, _)| former.matches(name));
        renamed.map_or(name, |(_, present)| present).clone()
    }

    fn apply(&self, config: &AgentConfig) -> AgentConfig {
        let mut config = config.clone();
        for resource in &mut config.resources {
            resource.vip = self.present(&resource.vip);
        }
        for hook in &mut config.hooks {
            if let HookSubject::Vip(vip) = &mut hook.subject {
                *vip = self.present(vip);
            }
        }
        let of_tracks = config.tracks.iter_mut().map(|track| &mut track.vips);
        for vips in of_tracks.chain(config.moves.iter_mut().map(|target| &mut target.vips)) {
            *vips = vips.iter().map(|vip| self.present(vip)).collect();
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{name, vip};

    #[test]
    fn tables_follow_renames_until_their_name_returns() {
        let config = |group: &str| {
            let text = format!(
                "roles = ['director']\naddress = '10.0.0.11'\n\
                 hook = [{{ vip = '{group}', on_master = 'a', user = 'root' }}]\n\
                 track = [{{ name = 'a', type = 'tcp', port = 1, vips = ['{group}'] }}]\n\
                 resource = [{{ vip = '{group}', units = 'a' }}]"
            );
            AgentConfig::parse("a", &text, "d1").unwrap()
        };
        let mut renames = Renames::default();
        let mut before = GroupsByName::new();
        let steps = [("a", 1, "a"), ("b", 1, "b"), ("c", 1, "c"), ("a", 1, "a"), ("d", 2, "a")];
        for (group, address, followed) in steps {
            let after = [(name(group), vip(group, address))].into();
            renames.record(&before, &after);
            assert_eq!(renames.apply(&config("a")), config(followed));
            before = after;
        }
    }
}
