//! The packages refuse to replace the running agent of any release but the previous one.

use crate::fixtures::{previous_release, releases, text};
use lvs_base::io::scratch::{Scratch, repository_root};
use lvs_model::Level;
use serde_json::{Value, json};
use std::{fs, process::Command};

/// Runs the packages' check beside an agent with this status. Returns its refusal.
fn refusal(status: &Value) -> Option<String> {
    let dir = Scratch::new();
    let version = json!({ "agent": status["version"], "agent_level": status["cluster"]["level"] });
    fs::write(dir.path().join("version"), version.to_string()).unwrap();
    fs::write(dir.path().join("status"), status.to_string()).unwrap();
    let script = r#"
        . "$1/scripts/lib/common.sh"
        eval "$(fill_in "$1/scripts/packaging/lifecycle.sh" "$2" 9.9.9)"
        lvs-agent() { cat "$1"; }
        check_compatible"#;
    let mut bash = Command::new("bash");
    bash.args(["-ec", script, "-"]).arg(repository_root());
    bash.arg(json!({ "max_level": Level::MAX }).to_string()).current_dir(dir.path());
    let output = bash.output().unwrap();
    (!output.status.success()).then(|| String::from_utf8(output.stderr).unwrap())
}

fn status_of(release: &std::path::Path) -> Value {
    serde_json::from_str(&text(&release.join("states/log-d1/status.json.zst"))).unwrap()
}

#[track_caller]
fn assert_names_both_ways(status: &Value, cause: &str) {
    let message = refusal(status).expect("the package is refused");
    for phrase in [cause, "nothing was changed", "upgrade finish", "stop all agents"] {
        assert!(message.contains(phrase), "{phrase} is not in {message}");
    }
}

#[test]
fn only_the_previous_release_is_replaced() {
    for release in releases() {
        if release == previous_release() {
            assert_eq!(refusal(&status_of(&release)), None);
        } else {
            assert_names_both_ways(&status_of(&release), "a member runs 0.");
        }
    }
}

#[test]
fn unfinished_upgrade_to_the_previous_release_is_refused() {
    let mut status = status_of(&previous_release());
    status["cluster"]["level"] = json!(Level::MIN.0 - 1);
    assert_names_both_ways(&status, "still at level");
    let mut status = status_of(&previous_release());
    status["nodes"][1]["version"] = json!("0.5.0");
    assert_names_both_ways(&status, "a member runs 0.5.0");
}

#[test]
fn old_agent_outside_a_cluster_is_replaced() {
    assert_eq!(refusal(&json!({ "version": "0.1.0", "cluster": null, "nodes": [] })), None);
}
