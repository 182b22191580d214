//! Rules for single files: the header, and where I/O, clocks, spawning and printing may appear.

use crate::source::Source;
use std::path::Path;

/// Code that may wait or read a clock, besides the files that [`may_wait`] knows by their names.
/// All other code is pure.
const ASYNC_CODE: &[(&str, &str)] = &[
    ("src/main.rs", "starts the runtime"),
    ("src/api", "the HTTP server and client"),
    ("src/cli", "waits for the agent"),
    ("src/base/tasks.rs", "task supervision"),
    ("src/cluster/members/admit.rs", "serves join requests"),
    ("src/cluster/members/certify.rs", "serves and sends certificate requests"),
    ("src/cluster/members/clone_check.rs", "probes the old address"),
    ("src/cluster/members/handler.rs", "the RPC handler"),
    ("src/cluster/members/init.rs", "writes the first log"),
    ("src/cluster/members/join.rs", "calls the seeds"),
    ("src/cluster/members/locate.rs", "calls other members"),
    ("src/cluster/members/member", "starts a member, and tests whole clusters"),
    ("src/cluster/members/recover.rs", "probes the other directors"),
    ("src/cluster/members/rejoin.rs", "calls the directors"),
    ("src/cluster/raft/node.rs", "the handle to openraft"),
    ("src/cluster/raft/proposer.rs", "waits for commits"),
    ("src/kernel/fake.rs", "simulates a slow kernel"),
    ("src/kernel/remnants", "consists of kernel requests"),
    ("src/takeover", "waits for keepalived, the agent and the kernel"),
    ("src/vip/guard/event_loop.rs", "the guard's event loop"),
    ("src/vip/guard/executor.rs", "carries out the state machines' effects"),
    ("src/vip/guard.rs", "starts and stops the guard"),
    ("src/worker/admin", "API handlers"),
    ("src/worker/lifecycle", "starts and stops the member"),
    ("src/worker/process.rs", "the worker's main loop"),
    ("src/host/board.rs", "publishes on a watch channel"),
    ("src/worker/dispatch/wait.rs", "timers of the dispatch tasks"),
];

/// Code that spawns a task without `Tasks`, and why the end of that task is still noticed.
const DIRECT_SPAWNS: &[(&str, &str)] = &[
    ("src/base/tasks.rs", "implements `Tasks`"),
    ("src/kernel/addresses/io/address.rs", "the next request replaces a dead netlink socket"),
    ("src/cluster/raft/task.rs", "the shutdown task reports its own end"),
    ("src/cluster/rpc/io/server.rs", "serves one connection"),
    ("src/cluster/rpc/io/pool.rs", "callers are notified when their connection closes"),
    ("src/worker/lifecycle/requests.rs", "one response, with a deadline"),
    ("src/api/handler.rs", "one request; a panic becomes an error response"),
    ("src/api/client/connect.rs", "one request of the command line"),
    ("src/health/script_runner/io/server/child.rs", "discards a daemon's output until it exits"),
    ("src/vip/guard/io/worker.rs", "the guard sees the channel close"),
];

/// Split, so that this file passes its own check.
const MACHINE_PATHS: [&str; 4] =
    [concat!("/ho", "me/"), concat!("/ro", "ot/"), concat!("/tmp/", "wt"), concat!("/wo", "rk/")];

/// The files and folders that are exempt from some rule.
pub fn exceptions() -> impl Iterator<Item = &'static str> {
    ASYNC_CODE.iter().chain(DIRECT_SPAWNS).map(|(path, _)| *path)
}

fn is_listed(list: &[(&str, &str)], path: &str) -> bool {
    // A folder includes the file of its module.
    let module = path.trim_end_matches(".rs");
    list.iter().any(|(listed, _)| module == *listed || Path::new(path).starts_with(listed))
}

fn may_wait(path: &str) -> bool {
    let is_named = |kind: &str| {
        [format!("/{kind}.rs"), format!("_{kind}.rs"), format!("/{kind}/")]
            .iter()
            .any(|part| path.contains(part))
    };
    is_named("task") || is_named("io") || is_listed(ASYNC_CODE, path)
}

fn awaits(code: &str) -> bool {
    // `.awaited` is an ordinary field.
    let is_keyword =
        |rest: &str| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
    code.contains("tokio::") || code.split(".await").skip(1).any(is_keyword)
}

pub fn check_rust(source: &Source) -> Vec<String> {
    let path = source.path.as_str();
    let mut violations = Vec::new();
    if !source.text.starts_with("//!") {
        violations.push(format!("{path}:1: start with a `//!` line that names the file's job"));
    }
    let is_agent = path.starts_with("src/");
    let is_pure = is_agent && !may_wait(path);
    let may_spawn = !is_agent || is_listed(DIRECT_SPAWNS, path);
    let may_print = path.starts_with("src/cli/") || path == "src/main.rs";
    for line in source.lines() {
        let has = |patterns: &[&str]| patterns.iter().any(|pattern| line.code.contains(pattern));
        let mut report =
            |advice: &str| violations.push(format!("{path}:{}: {advice}", line.number));
        if is_pure && has(&["::now()"]) {
            report("pure code takes the time as a parameter");
        }
        if line.is_test {
            continue;
        }
        if is_pure && awaits(line.code) {
            report("async code belongs in *_task.rs if it runs a task, or else in *_io.rs or io/");
        }
        if !may_spawn && has(&["tokio::spawn(", "task::spawn(", "TaskTracker"]) {
            report("spawn through `Tasks`, which notices when a task ends");
        }
        if !may_print && has(&["println!(", "print!(", "dbg!("]) {
            report("only the CLI prints");
        }
    }
    violations
}

pub fn check_machine_paths(source: &Source) -> Vec<String> {
    let violation = |(index, line): (usize, &str)| {
        let path = MACHINE_PATHS.iter().find(|path| line.contains(**path))?;
        Some(format!("{}:{}: {path} is specific to one machine", source.path, index + 1))
    };
    source.text.lines().enumerate().filter_map(violation).collect()
}

#[test]
fn each_rule_reports_its_violation() {
    for (path, text, expected) in [
        ("src/model/a.rs", "use std::fmt;", "a.rs:1: start with"),
        ("src/vip/a.rs", "//! a\nfn f() { x().await }", "a.rs:2: async code"),
        ("src/vip/a.rs", "//! a\nuse tokio::time;", "a.rs:2: async code"),
        ("src/vip/a.rs", "//! a\n#[cfg(test)]\nmod b;\nuse tokio::time;", "a.rs:4: async code"),
        ("src/base/a.rs", "//! a\n#[cfg(test)]\nmod tests { I::now(); }", "a.rs:3: pure code"),
        ("src/model/a.rs", "//! a\nfn f() { println!(\"x\") }", "only the CLI prints"),
        ("cluster-tests/src/lab/a.rs", "//! a\nfn f() { eprintln!(\"x\") }", "only the CLI prints"),
        ("src/worker/a_task.rs", "//! a\nfn f() { tokio::spawn(g()); }", "spawn through"),
    ] {
        let violations = check_rust(&Source::new(path, text));
        assert!(
            violations.len() == 1 && violations[0].contains(expected),
            "{text}: {violations:?}"
        );
    }
    let violations = check_machine_paths(&Source::new("README.md", concat!("see\n/ho", "me/me")));
    assert!(violations[0].starts_with("README.md:2:"), "{violations:?}");
}

#[test]
fn tasks_io_and_tests_may_wait() {
    let waits = "//! a\nasync fn f() { tokio::time::sleep(x).await; I::now(); }";
    for (path, text) in [
        ("src/health/task.rs", waits),
        ("src/worker/a_task.rs", waits),
        ("src/handover/a_io.rs", waits),
        ("src/kernel/io/a.rs", waits),
        ("src/api/a.rs", waits),
        ("src/model/a.rs", "//! a\n#[cfg(test)]\nmod tests { async fn f() { x().await } }"),
    ] {
        assert_eq!(check_rust(&Source::new(path, text)), [""; 0], "{path}");
    }
}
