//! Runs the scenarios' lib.sh with mock commands, to show that each kind of check can fail.

use lvs_base::io::scratch::{Scratch, repository_root};
use std::process::Command;

/// The agent of `up` answers with an empty result, and that of `down` is silent. That of `late`
/// answers after 200 ms. The clock advances only in `sleep`.
const MOCKS: &str = r#"
mktemp() { echo "$FOLDER"; }
. cluster-tests/lib.sh
CLOCK=0
now_ms() { printf -v "$1" %s $CLOCK; }
sleep() { CLOCK=$((CLOCK + 100)); }
on() { [[ $1 = up || ($1 = late && $CLOCK -ge 200) ]] || return 3; }
jq() { [ "$2" != mistyped ] || return 3; }
"#;

#[track_caller]
fn assert_ends(script: &str, status: i32, words: &str) {
    let scratch = Scratch::new();
    let logs = Scratch::new();
    let output = Command::new("bash")
        .args(["-c", &format!("{MOCKS}{script}")])
        .current_dir(repository_root())
        .env("FOLDER", scratch.path())
        .env("LVS_LAB_LOG", logs.path())
        .env("LVS_LAB_SEED", "7")
        .output()
        .expect("bash runs");
    assert_eq!(output.status.code(), Some(status), "{script}: {output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains(words), "{script}: {output:?}");
}

#[test]
fn negative_checks_need_an_answer() {
    for check in [
        "expect it not problem HOST slow",
        "expect it not knows HOST r3",
        "expect it eval '! problems HOST | grep slow'",
        "expect it fitness_is HOST ''",
        r#"expect_eq it "$(unreachable_nodes HOST)" """#,
        r#"before=$(members HOST); wait_until 1 true; expect_eq it "$(members up)" "$before""#,
        r#"expect_le it "$(ask HOST export | grep -c r3)" 0"#,
        "expect it wait_until 1 not problem HOST slow",
        "expect it not wait_until 1 problem HOST slow",
        "expect it true; not knows HOST r3 || give_up known",
    ] {
        assert_ends(&check.replace("HOST", "up"), 0, "ok   it");
        assert_ends(&check.replace("HOST", "down"), 1, "no answer from down");
    }
}

#[test]
fn mistyped_query_fails() {
    assert_ends(r#"expect_eq it "$(status up mistyped)" """#, 1, "jq cannot");
}

#[test]
fn poll_waits_for_an_answer() {
    assert_ends("expect it wait_until 1 not knows late r3; figure ms $WAITED", 0, "ms 200");
}

#[test]
fn brief_silence_fails_a_watch() {
    assert_ends("expect it not wait_until 1 not fitness_is late ''", 1, "no answer from late");
}

#[test]
fn silence_fails_only_the_next_check() {
    assert_ends("members down; expect it true; expect it true", 1, "1 of 2 checks failed");
}

#[test]
fn second_run_can_fail() {
    assert_ends("expect it twice true", 0, "ok   it");
    assert_ends(r#"expect it twice mkdir "$SCRATCH/once""#, 1, "FAIL it");
}

#[test]
fn panic_fails_the_scenario() {
    let panic = r#"panic() { echo "thread 'a' panicked at b" >"$LVS_LAB_LOG/d1.agent.log"; }"#;
    for steps in ["panic", "panic; clear_log d1", "at_exit panic"] {
        assert_ends(&format!("{panic}; expect it true; {steps}"), 1, "FAIL no agent panicked");
    }
}

#[test]
fn cleanup_keeps_the_exit_status() {
    let hooks = "at_exit echo 'a  b'; at_exit false; at_exit echo c; expect it true";
    assert_ends(hooks, 0, "c\na  b\n");
    assert_ends(&format!("{hooks}; exit 5"), 5, "c\na  b\nFAIL");
}

#[test]
fn scenario_without_checks_fails() {
    assert_ends("", 1, "0 of 0");
}

#[test]
fn failure_shows_the_seed() {
    assert_ends("expect it false", 1, "LVS_LAB_SEED=7");
    assert_ends("expect it true; exit 5", 5, "LVS_LAB_SEED=7");
}
