//! Validates the files in `examples/` and the examples in the manual.

mod typed;

use super::{AgentConfig, Problems, cluster};
use crate::check::{CheckKind, protocol::AppProtocol};
use std::{
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    lvs_base::io::scratch::repository_root()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Agent,
    Cluster,
}

fn read(kind: Kind, place: &str, text: &str) -> Result<(), Problems> {
    match kind {
        Kind::Agent => AgentConfig::parse(place, text, "lb1").map(drop),
        Kind::Cluster => cluster::parse_to_apply(place, text, false).map(drop),
    }
}

fn examples() -> Vec<(Kind, PathBuf)> {
    let entries = fs::read_dir(root().join("examples")).unwrap().map(|entry| entry.unwrap().path());
    let files = entries.filter(|path| path.extension().is_some_and(|ending| ending == "toml"));
    let kind = |path: &Path| match path.file_name().unwrap().to_str().unwrap() {
        name if name.starts_with("agent-") => Kind::Agent,
        name if name.starts_with("cluster-") => Kind::Cluster,
        name => panic!("{name} must start with agent- or cluster-"),
    };
    files.map(|path| (kind(&path), path)).collect()
}

/// The TOML code blocks of a Markdown document, unindented.
fn blocks(text: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(indent) = line.strip_suffix("```toml") {
            let inside = lines.by_ref().take_while(|line| line.trim() != "```");
            blocks.push(
                inside
                    .map(|line| line.strip_prefix(indent).unwrap_or(line).to_owned() + "\n")
                    .collect(),
            );
        }
    }
    blocks
}

/// The kind of file that a block is; `None` for an excerpt.
fn kind_of(block: &str) -> Option<Kind> {
    if block.contains("[[vip]]") {
        Some(Kind::Cluster)
    } else {
        block.lines().any(|line| line.starts_with("roles = ")).then_some(Kind::Agent)
    }
}

#[test]
fn every_example_is_valid() {
    let examples = examples();
    for wanted in [Kind::Agent, Kind::Cluster] {
        assert!(examples.iter().any(|(kind, _)| *kind == wanted), "no example of {wanted:?}");
    }
    for (kind, path) in examples {
        let text = fs::read_to_string(&path).unwrap();
        read(kind, &path.display().to_string(), &text)
            .unwrap_or_else(|problems| panic!("{}", problems.lines().join("\n")));
    }
}

#[test]
fn example_scripts_exist() {
    let mut found = 0;
    for (_, path) in examples().into_iter().filter(|(kind, _)| *kind == Kind::Cluster) {
        let rules = cluster::parse("cluster.toml", &fs::read_to_string(&path).unwrap()).unwrap();
        for check in rules.services.values().filter_map(|service| service.check.as_ref()) {
            if let CheckKind::Script { script, .. } = &check.kind {
                found += 1;
                let file = root().join("examples/checks").join(script.as_str());
                assert!(
                    file.is_file(),
                    "{} names {script}, which is not in examples/checks",
                    path.display()
                );
            }
        }
    }
    assert!(found > 0, "no example has a script check");
}

#[test]
fn documented_checks_are_valid_and_cover_all_types() {
    let service = "[[vip]]\nname = \"v\"\ninterface = \"eth0\"\naddresses = [\"10.0.0.100\"]\n[[service]]\nname = \"s\"\nvip = \"v\"\nport = 80\n";
    let servers = "server = [{ name = \"r1\", address = \"10.0.0.21\" }, { name = \"r2\", address = \"10.0.0.22\" }]\n";
    let mut shown = std::collections::BTreeSet::new();
    for block in blocks(&fs::read_to_string(root().join("docs/checks.md")).unwrap()) {
        let servers = if block.contains("[[service.server]]") { "" } else { servers };
        let rules = cluster::parse("docs/checks.md", &format!("{service}{servers}{block}"));
        let rules =
            rules.unwrap_or_else(|problems| panic!("{}\n{block}", problems.lines().join("\n")));
        let checks = rules.services.values().flat_map(|service| service.all_checks());
        shown.extend(checks.map(|check| check.kind.keys().0));
    }
    let protocols = AppProtocol::ALL.map(AppProtocol::name);
    for wanted in ["ping", "tcp", "udp", "http", "dns", "process", "script", "file"]
        .into_iter()
        .chain(protocols)
    {
        assert!(shown.contains(wanted), "docs/checks.md has no example of {wanted}");
    }
}

#[test]
fn documented_files_are_valid() {
    let mut found = Vec::new();
    for place in
        ["README.md", "docs/configuration.md", "docs/cluster-file.md", "docs/forwarding.md"]
    {
        for block in blocks(&fs::read_to_string(root().join(place)).unwrap()) {
            if let Some(kind) = kind_of(&block) {
                found.push(kind);
                read(kind, place, &block)
                    .unwrap_or_else(|problems| panic!("{}\n{block}", problems.lines().join("\n")));
            }
        }
    }
    assert!(found.contains(&Kind::Agent) && found.contains(&Kind::Cluster), "{found:?}");
}
