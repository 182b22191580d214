//! `explain CODE` shows the reference of a condition, and never hides an object of the cluster.

use crate::{output, pages};
use serde_json::Value;
use std::process::Command;

/// The exit code and stdout.
fn without_agent(args: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lvs-agent"));
    command.env_clear().args(["--socket", "/nonexistent", "explain"]).args(args.split(' '));
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn with_agent(args: &str, status: &str) -> Value {
    let args = Vec::from_iter(format!("explain --json {args}").split(' ').map(str::to_owned));
    let text = output::run(&args, status.to_owned());
    serde_json::from_str(text.lines().next().unwrap()).unwrap()
}

#[test]
fn code_is_explained_without_an_agent() {
    let (exit, text) = without_agent("connections_stall");
    assert_eq!(exit, 0);
    for part in ["never complete: see stalled", "may fail", "/conditions.md#stalled-connections"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn other_names_still_need_the_agent() {
    for args in ["web1", "server_down --only server", "http/server_down"] {
        assert_eq!(without_agent(args), (3, String::new()), "{args}");
    }
    assert_eq!(without_agent("web1 --code").0, 2);
    assert_eq!(with_agent("server_down", "not a status")["code"], "failed");
}

#[test]
fn object_named_like_a_code_goes_first() {
    let status = pages::read("tests/manual/responses/status.json");
    for (name, kind) in [("web1", "server"), ("http", "service"), ("web", "vip"), ("lb1", "node")] {
        let status = status.replace(&format!("\"{name}\""), "\"slow_disk\"");
        let explained = with_agent("slow_disk", &status);
        assert!(explained[0]["kind"] == kind && explained[1].is_null(), "{explained}");
        assert_eq!(with_agent("slow_disk --code", &status)[0]["kind"], "condition");
    }
}

#[test]
fn running_agent_adds_the_current_cases() {
    let text = pages::read("tests/manual/responses/critical.json");
    let condition = &serde_json::from_str::<Value>(&text).unwrap()["conditions"][0];
    let explained = with_agent(condition["code"].as_str().unwrap(), &text);
    assert_eq!(explained[0]["current"][0]["fix"], condition["fix"], "{explained}");
    assert_eq!(with_agent("slow_disk", &text)[0]["current"], Value::Array(Vec::new()));
}
