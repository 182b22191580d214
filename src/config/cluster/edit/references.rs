//! Makes services and defaults follow a VIP group or pool that an edit renames.

use super::{item::Item, settings::table_in};
use lvs_model::{Keys, VipName, check::quoted, state::RuleSet};

/// Returns `rules` with the references to `item` changed to the name in `text`, its new table.
/// `None` if there are none to change. The result is only fit to be written and parsed again.
pub(super) fn renamed(rules: &RuleSet, item: &Item, text: &str) -> Option<RuleSet> {
    let key = match item {
        Item::Vip(_) | Item::Pool(_) => item.path(),
        Item::Service(_) | Item::Server(..) | Item::PoolServer(..) => return None,
    };
    let table = table_in(text, key);
    let old = item.name();
    let new = table.get("name")?.as_str()?;
    // The parser reports a bad name once, for the item itself.
    let name: VipName = new.parse().ok().filter(|_| new != old)?;
    let from = format!("{key} = {}", quoted(old));
    let to = format!("{key} = {}", quoted(new));
    let follow = |keys: &mut Keys| {
        let line = |line| if from.eq_ignore_ascii_case(line) { to.as_str() } else { line };
        keys.text = keys.text.lines().flat_map(|text| [line(text), "\n"]).collect();
    };
    let mut renamed = rules.clone();
    follow(&mut renamed.definitions.defaults);
    for user in item.users(rules) {
        let service = renamed.services.get_mut(&user)?;
        match &mut service.written {
            Some(written) => follow(&mut written.keys),
            // A service with a pool is always written.
            None => service.vip = name.clone(),
        }
    }
    Some(renamed)
}
