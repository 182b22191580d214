//! Single edits: adds, changes or removes one VIP group, service, pool or server.
//!
//! An edit changes the item's exported text and parses the result. It therefore accepts exactly the
//! keys and values that a cluster file does.

mod error;
mod item;
mod references;
mod revision;
mod settings;

use crate::Problems;
pub use error::EditError;
pub use item::{Item, ItemKind};
use lvs_model::state::RuleSet;
use revision::EditedConfig;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use settings::fault;
use std::collections::BTreeMap;
use toml::Table;

/// Maximum keys that one edit sets and unsets.
const MAX_KEYS: usize = 128;
/// Maximum problems reported for one edit.
const MAX_SHOWN: usize = 5;

/// The operation of an edit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EditAction {
    /// Creates it. An existing item with the same settings is left alone.
    Add,
    /// Changes some of its keys.
    Set,
    Remove,
}

/// A change of one item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SingleEdit {
    pub action: EditAction,
    pub item: Item,
    /// Values by dotted key, as typed on a command line.
    pub set: BTreeMap<String, String>,
    /// Dotted keys that return to their defaults.
    pub unset: Vec<String>,
    /// Removing an item or unsetting a key that does not exist is no error.
    pub if_exists: bool,
}

impl SingleEdit {
    /// The configuration after the edit. Like a parsed file, it may lack the
    /// members that pools select.
    ///
    /// # Errors
    /// The item does not allow the action, or the result would be invalid.
    pub fn apply(&self, rules: &RuleSet) -> Result<RuleSet, EditError> {
        self.apply_with(rules, |revision| {
            let quick = (!self.set.contains_key("name")).then(|| revision.parse_affected());
            quick.flatten().map_or_else(|| revision.parse_all(), Ok)
        })
    }

    /// The edit's item, spelt as in `rules`.
    pub fn item_in(&self, rules: &RuleSet) -> Item {
        self.item.resolve(rules).map_or_else(|_| self.item.clone(), |(item, _)| item)
    }

    fn apply_with(
        &self,
        rules: &RuleSet,
        parse: impl FnOnce(&EditedConfig<'_>) -> Result<RuleSet, Problems>,
    ) -> Result<RuleSet, EditError> {
        self.check_keys()?;
        let (item, near) = self.item.resolve(rules)?;
        let current = item.text(rules);
        let table = match (self.action, &current) {
            (EditAction::Add, _) => {
                Some(Table::from_iter([("name".to_owned(), item.name().to_owned().into())]))
            }
            (EditAction::Set, Some(text)) => Some(settings::table_in(text, item.path())),
            (EditAction::Remove, Some(_)) => {
                let services = item.users(rules);
                if !services.is_empty() && !matches!(item, Item::PoolServer(..)) {
                    return Err(EditError::InUse { item: item.to_string(), services });
                }
                None
            }
            (_, None) if item.is_selected(rules) => {
                return Err(EditError::Selected { item: item.to_string() });
            }
            (EditAction::Remove, None) if self.if_exists => return Ok(rules.clone()),
            (EditAction::Set | EditAction::Remove, None) => {
                return Err(EditError::Missing { item: item.to_string(), near });
            }
        };
        let text = table.map(|table| self.changed_text(table, &item, rules)).transpose()?;
        let renamed = text.as_ref().and_then(|text| references::renamed(rules, &item, text));
        let parsed = parse(&EditedConfig {
            rules: renamed.as_ref().unwrap_or(rules),
            item: &item,
            text: text.as_deref(),
        });
        if self.action == EditAction::Add && current.is_some() {
            let is_same = parsed.is_ok_and(|parsed| item.text(&parsed) == current);
            return if is_same {
                Ok(rules.clone())
            } else {
                Err(EditError::Exists { item: item.to_string() })
            };
        }
        parsed.map_err(|problems| {
            let lines = problems.list.iter().take(MAX_SHOWN);
            let lines = lines.map(|problem| format!("{}: {}", problem.file, problem.message));
            EditError::Invalid { problems: lines.collect() }
        })
    }

    fn check_keys(&self) -> Result<(), EditError> {
        for (count, key) in self.set.keys().chain(&self.unset).enumerate() {
            let why = match key.split('.').next().unwrap_or_default() {
                _ if self.action == EditAction::Remove => "a removal takes no keys".to_owned(),
                _ if count >= MAX_KEYS => format!("an edit has at most {MAX_KEYS} keys"),
                "name" if self.action == EditAction::Add => "the name is already given".to_owned(),
                "server" => "edit servers with `lvs-agent server`".to_owned(),
                _ => continue,
            };
            return Err(fault(key, why));
        }
        Ok(())
    }

    fn changed_text(
        &self,
        mut table: Table,
        item: &Item,
        rules: &RuleSet,
    ) -> Result<String, EditError> {
        let defaults = match item {
            Item::Service(_) => settings::table_in(&rules.definitions.defaults.text, ""),
            Item::Vip(_) | Item::Pool(_) | Item::Server(..) | Item::PoolServer(..) => Table::new(),
        };
        for key in &self.unset {
            if !settings::unset(&mut table, key, &defaults)? && !self.if_exists {
                let keys: Vec<&str> = table.keys().map(String::as_str).collect();
                return Err(fault(
                    key,
                    format!("{item} does not set it, only {}", keys.join(", ")),
                ));
            }
        }
        for (key, value) in &self.set {
            settings::set(&mut table, key, value, &defaults)?;
        }
        Ok(settings::render(&table, item.path()))
    }
}

#[cfg(test)]
mod tests;
