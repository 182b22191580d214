//! Tests of `drain_failed` and `fail_open`, and of their defaults.

use super::*;
use crate::cluster::{EditAction, Item, ItemKind};
use lvs_model::{DEFAULT_DRAIN_FAILED, state::fixture::without_failure_policies};

const OFF: (Option<Duration>, bool) = (None, false);
const ON: (Option<Duration>, bool) = (Some(DEFAULT_DRAIN_FAILED), true);

/// A service with `keys`, which are its own or in `[defaults]`.
fn file(keys: &str, is_shared: bool) -> String {
    let (defaults, own) = if is_shared { (keys, "") } else { ("", keys) };
    format!(
        "[[vip]]\nname = 'web'\naddresses = ['10.0.0.100']\ninterface = 'eth0'\n\
         [defaults]\n{defaults}\n\
         [[service]]\nname = 'http'\nvip = 'web'\nport = 80\ncheck = {{ type = 'tcp' }}\n{own}\n\
         server = [{{ name = 'r1', address = '10.0.0.21' }}]\n"
    )
}

fn rules_of(text: &str) -> RuleSet {
    parse("c.toml", text).unwrap()
}

fn policy(rules: &RuleSet) -> (Option<Duration>, bool) {
    let when_down = &rules.services.values().next().unwrap().when_down;
    (when_down.drain_failed, when_down.fail_open)
}

#[test]
fn written_keys_keep_their_meaning_and_survive_export() {
    for (keys, expected) in [
        ("", ON),
        ("inhibit = false", (None, true)),
        ("inhibit = true", (None, true)),
        ("floor = 1", (ON.0, false)),
        ("floor = 1\nfail_open = true", ON),
        ("inhibit = false\ndrain_failed = '5m'", ON),
        ("drain_failed = '30s'", (Some(Duration::from_secs(30)), true)),
        ("drain_failed = '0s'\nfail_open = false", OFF),
        ("protocol = 'udp'", (None, true)),
    ] {
        for is_shared in [false, true] {
            let rules = rules_of(&file(keys, is_shared));
            assert_eq!(policy(&rules), expected, "{keys}");
            assert_eq!(rules_of(&to_toml(&rules)), rules, "{keys}");
        }
    }
}

#[test]
fn stored_service_keeps_its_behaviour_through_export_and_edits() {
    for (keys, is_shared) in [("", false), ("scheduler = 'rr'", true), ("floor = 2", true)] {
        let stored = without_failure_policies(rules_of(&file(keys, is_shared)));
        assert_eq!(policy(&stored), OFF);
        let edit = SingleEdit {
            action: EditAction::Set,
            item: Item::parse(ItemKind::Server, "http/r1").unwrap(),
            set: [("weight".to_owned(), "2".to_owned())].into(),
            unset: Vec::new(),
            if_exists: false,
        };
        assert_eq!(rules_of(&to_toml(&stored)), stored, "{keys}");
        assert_eq!(policy(&edit.apply(&stored).unwrap()), OFF, "{keys}");
    }
}

#[test]
fn drain_that_cannot_work_is_refused() {
    for (keys, expected) in [("inhibit = true", "without a limit"), ("protocol = 'udp'", "UDP")] {
        let found = problems(&file(&format!("drain_failed = '1m'\n{keys}"), false));
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}
