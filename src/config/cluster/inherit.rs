//! The rules by which a service inherits keys from `[defaults]`, and a server from its pool.

use super::written::inline;
use crate::document::TableReader;
use toml::de::DeValue;

/// Keys, each with those that lose their meaning when its value changes.
const DEPENDENT: [(&str, &[&str]); 10] = [
    ("forward", &["source_nat", "tunnel", "tunnel_port", "tunnel_checksum"]),
    ("tunnel", &["tunnel_port", "tunnel_checksum"]),
    ("scheduler", &["scheduler_flags"]),
    ("quorum", &["quorum_hysteresis"]),
    ("inhibit", &["drain_failed"]),
    ("drain_failed", &["inhibit"]),
    ("floor", &["fail_open"]),
    ("vip", &["addresses"]),
    ("mark", &["port", "protocol"]),
    ("port", &["mark"]),
];

/// The keys for which `false` is a value. A parent's value does not tell: 0 and 1 are numbers too.
const SWITCHES: [&str; 7] =
    ["agentless", "backup", "fail_open", "inhibit", "one_packet", "source_nat", "vip_probe"];

/// Makes `table` take the keys that it lacks from `parent`. With `KEY = false` it has neither its
/// own value nor the parent's, unless the key is a switch.
pub(super) fn inherit<'t>(mut table: TableReader<'t>, parent: &TableReader<'t>) -> TableReader<'t> {
    let mut parent = parent.clone();
    let own: Vec<_> = table.own().collect();
    for (key, value) in own {
        let inherited = parent.peek(key.value);
        let is_switch = SWITCHES.contains(&key.value);
        if value.as_bool() == Some(false) && inherited.is_some() && !is_switch {
            table.hide(key.value);
        }
        let dependent = DEPENDENT.iter().find(|(leading, _)| *leading == key.value);
        let is_same =
            |inherited: &DeValue<'_>| inline(inherited).eq_ignore_ascii_case(&inline(value));
        if let Some((_, dependent)) = dependent.filter(|_| !inherited.is_some_and(is_same)) {
            dependent.iter().for_each(|key| parent.hide(key));
        }
    }
    table.inheriting(&parent)
}
