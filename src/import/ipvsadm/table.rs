//! Applies ipvsadm's commands to a table.

use super::line::{AddedRule, RemovedRules};
use lvs_kernel::{IpvsService, ServiceKey};
use std::collections::BTreeMap;

/// The services of a file, with their destinations.
pub type ImportedTable = BTreeMap<ServiceKey, IpvsService>;

/// Whether the table has exactly this rule.
pub(super) fn has(table: &ImportedTable, addition: &AddedRule) -> bool {
    match addition {
        AddedRule::Service(key, options) => {
            table.get(key).is_some_and(|service| service.options == *options)
        }
        AddedRule::Dest(key, dest, to) => {
            table.get(key).is_some_and(|service| service.dests.get(dest) == Some(to))
        }
    }
}

/// Adds a rule. Repeating one changes nothing.
pub(super) fn add(table: &mut ImportedTable, addition: AddedRule) -> Result<(), String> {
    match addition {
        AddedRule::Service(key, options) => {
            let service = table.entry(key).or_insert_with(|| IpvsService {
                options: options.clone(),
                dests: BTreeMap::new(),
            });
            if service.options != options {
                return Err(format!("service {key} already exists with different options"));
            }
        }
        AddedRule::Dest(key, dest, to) => {
            let service = table
                .get_mut(&key)
                .ok_or_else(|| format!("service {key} is not added by an earlier line"))?;
            if dest.address.is_loopback()
                && let Some(other) = service
                    .dests
                    .keys()
                    .find(|other| other.address.is_loopback() && **other != dest)
            {
                return Err(format!(
                    "{dest} is the director itself, which {key} already has as {other}: remove one \
                     of the two lines"
                ));
            }
            if *service.dests.entry(dest).or_insert(to) != to {
                return Err(format!(
                    "destination {dest} of {key} already exists with different options"
                ));
            }
        }
    }
    Ok(())
}

/// Removes rules. Missing ones are ignored, since scripts often delete before they add.
pub(super) fn remove(table: &mut ImportedTable, removal: RemovedRules) {
    match removal {
        RemovedRules::All => table.clear(),
        RemovedRules::Service(key) => drop(table.remove(&key)),
        RemovedRules::Dest(key, dest) => {
            if let Some(service) = table.get_mut(&key) {
                service.dests.remove(&dest);
            }
        }
    }
}
