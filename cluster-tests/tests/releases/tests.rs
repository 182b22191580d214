//! Checks recorded messages and the JSON comparison. The submodules check the other fixtures.

mod backups;
mod interface;
mod layout;
mod migration;
mod state;

use super::{
    fixtures::{assert_none, losses, releases, text},
    messages::{self, KINDS, Sample},
};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};

fn message_problems(recorded: &str) -> Vec<String> {
    let problems = |line: &str| {
        let Sample { kind, bytes, content } = serde_json::from_str(line).unwrap();
        let Some(current_kind) = KINDS.iter().find(|known| known.name == kind) else {
            return vec![format!("{kind} is gone")];
        };
        match (current_kind.decode)(&HEXLOWER.decode(bytes.as_bytes()).unwrap()) {
            Ok(current) => losses(&kind, &content, &current, Value::eq),
            Err(why) => vec![format!("{kind} {bytes:.80}: {why:.200}")],
        }
    };
    recorded.lines().flat_map(problems).collect()
}

#[test]
fn recorded_messages_keep_their_bytes_and_content() {
    // 2ff94a5 never shares a cluster with a later build.
    for release in releases().into_iter().filter(|release| !release.ends_with("2ff94a5c")) {
        assert_none(&release, message_problems(&text(&release.join("messages.jsonl.zst"))));
    }
}

#[test]
fn this_build_can_be_recorded() {
    assert_eq!(message_problems(&messages::record()), Vec::<String>::new());
}

#[test]
fn added_fields_pass_and_lost_ones_are_named() {
    let recorded = json!({ "a": [{ "b": 1, "c": null }] });
    let compare = |current| losses("x", &recorded, &current, Value::eq);
    assert!(compare(json!({ "a": [{ "b": 1, "c": null, "d": 2 }], "e": 3 })).is_empty());
    assert_eq!(
        compare(json!({ "a": [{ "b": "1" }] })),
        ["x.a[].b was 1 and is \"1\"", "x.a[].c is gone"]
    );
    assert_eq!(compare(json!({ "a": [] })).len(), 1);
}
