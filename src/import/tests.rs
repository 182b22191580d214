//! Tests of whole imports, and the helpers that they share.

mod comments;
mod defaults;
mod heartbeat;
mod keepalived;
mod ldirectord;
mod merge;
mod preprocess;
mod properties;
mod scripts;

use crate::{Import, ImportError, MemoryFiles, Options, Source, Treatment};
use lvs_base::test_effort::usual_or_full;
use lvs_config::cluster;
use proptest::test_runner::Config;

const MASTER: &str = include_str!("tests/master.conf");
const LDIRECTORD: &str = include_str!("tests/ldirectord.cf");
const HA_CF: &str = include_str!("tests/ha.cf");
const HARESOURCES: &str = include_str!("tests/haresources");

/// The path of the main file.
const MAIN: &str = "/copy/keepalived.conf";

/// For properties that run whole imports.
fn few_cases() -> Config {
    usual_or_full(Config::with_cases(24), Config::default())
}

fn try_keepalived(text: impl AsRef<[u8]>, options: &Options) -> Result<Import, ImportError> {
    crate::keepalived(&[Source::new(MAIN)], options, &MemoryFiles::default().with(MAIN, text))
}

fn from_keepalived(text: &str) -> Import {
    try_keepalived(text, &Options::default()).unwrap()
}

fn try_ldirectord(text: impl AsRef<[u8]>, options: &Options) -> Result<Import, ImportError> {
    let files = MemoryFiles::default().with("ldirectord.cf", text);
    crate::ldirectord(&[Source::new("ldirectord.cf")], options, &files)
}

fn try_heartbeat(ha_cf: &str, haresources: &str) -> Result<Import, ImportError> {
    let files = MemoryFiles::default()
        .with("ha.d/ha.cf", ha_cf)
        .with("ha.d/haresources", haresources)
        .with("ha.d/conf/ldirectord.cf", LDIRECTORD);
    crate::heartbeat("ha.d".as_ref(), &[], &Options::default(), &files)
}

/// An instance with these lines, on one line of its own.
fn instance(name: &str, vrid: u8, lines: &str) -> String {
    format!(
        "vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {vrid}\n\
         virtual_ipaddress {{ 10.0.0.{vrid} }}\n{lines}\n}}\n"
    )
}

/// All output, for a snapshot.
fn everything(import: &Import) -> String {
    let file =
        |(path, text): (std::path::PathBuf, String)| format!("=== {}\n{text}\n", path.display());
    import.files().into_iter().map(file).chain([format!("=== report\n{}", import.report)]).collect()
}

/// The output files without their comments.
fn settings(import: &Import) -> Vec<toml::Table> {
    let agent_files = import.directors.iter().map(|director| &director.agent_file);
    [&import.cluster_file].into_iter().chain(agent_files).map(|it| it.parse().unwrap()).collect()
}

/// Lists each service's listener with its servers' addresses.
fn servers(import: &Import) -> Vec<String> {
    let describe = |service: &lvs_model::Service| {
        let servers: Vec<_> = service.servers.values().map(|it| it.address.to_string()).collect();
        format!("{}: {}", service.listener, servers.join(" "))
    };
    import.rules.services.values().map(|service| describe(service)).collect()
}

/// Asserts that the cluster file or an agent.toml has these lines in a row.
#[track_caller]
fn assert_has(import: &Import, lines: &str) {
    let unindented = |text: &str| -> String {
        text.lines().map(|line| format!("\n{}", line.split("  #").next().unwrap().trim())).collect()
    };
    let all = everything(import);
    assert!(
        (unindented(&all) + "\n").contains(&(unindented(lines) + "\n")),
        "{lines}\nis not in\n{all}"
    );
}

/// Asserts the outcome of the first line that starts with `text`, and a part of its note.
#[track_caller]
fn assert_outcome(import: &Import, text: &str, outcome: Treatment, note: &str) {
    let line = import.report.lines.iter().find(|line| line.text.starts_with(text)).unwrap();
    let has_note = line.note.as_deref().unwrap_or_default().contains(note);
    assert!(line.outcome == outcome && has_note, "{line:?}\n{}", everything(import));
}

/// Asserts what holds for every import.
#[track_caller]
fn assert_sound(import: &Import) {
    let parsed = cluster::parse_to_apply("cluster.toml", &import.cluster_file, true);
    assert_eq!(parsed.as_ref(), Ok(&import.rules));
    let unread = import.report.unsupported().find(|entry| entry.note.contains("no translation"));
    assert_eq!(unread, None, "{}", everything(import));
    assert!(import.report.summary.unsupported == 0 || !import.report.is_complete());
}
