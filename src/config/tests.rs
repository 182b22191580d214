//! Validates the files in `examples/`.

mod labels;
mod levels;
mod relabel;
mod succession;
mod typed;

use super::{AgentConfig, Problems, cluster};
use lvs_model::check::CheckKind;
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
