//! Checks recorded messages and the JSON comparison. The submodules check the other fixtures.

mod backups;
mod interface;
mod layout;
mod migration;
mod package;
mod state;

use super::{
    fixtures::{assert_none, losses, previous_release, releases, text},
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

/// Messages that the previous release knows, but does not send in a cluster at its own level.
const RETIRED: [&str; 2] = [r#""kind":"voters-"#, r#"{"Table":"#];

/// Gossip keys of the previous release that are accepted, and ignored.
const RETIRED_GOSSIP_KEYS: [&str; 2] = ["gossip-keys.used/", "gossip-keys.net.bond_failover_ms"];

/// Names are not sent, so a field or variant of a message may be renamed.
fn is_rename(problem: &str, current: &str) -> bool {
    let former_value =
        problem.split_once(" was ").and_then(|(_, rest)| rest.split_once(" and is "));
    match former_value {
        Some((value, _)) => value.starts_with('"') && !current.contains(value),
        None => problem.contains('.') && problem.ends_with(" is gone"),
    }
}

#[test]
fn messages_of_the_previous_release_keep_their_bytes_and_content() {
    let release = previous_release();
    let recorded = text(&release.join("messages.jsonl.zst"));
    let is_sent = |line: &&str| !RETIRED.iter().any(|retired| line.contains(retired));
    let sent: Vec<&str> = recorded.lines().filter(is_sent).collect();
    let current = messages::record();
    let mut problems = message_problems(&sent.join("\n"));
    problems.retain(|problem| !RETIRED_GOSSIP_KEYS.iter().any(|key| problem.starts_with(key)));
    problems.retain(|problem| !is_rename(problem, &current));
    assert_none(&release, problems);
}

#[test]
fn stored_commands_of_every_release_keep_their_bytes_and_content() {
    // The log of 2ff94a5 is converted instead.
    for release in releases().into_iter().filter(|release| !release.ends_with("2ff94a5c")) {
        let recorded = text(&release.join("messages.jsonl.zst"));
        let is_command = |line: &&str| line.starts_with(r#"{"kind":"command"#);
        let commands: Vec<&str> = recorded.lines().filter(is_command).collect();
        assert!(commands.len() > 50, "{}", release.display());
        assert_none(&release, message_problems(&commands.join("\n")));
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
