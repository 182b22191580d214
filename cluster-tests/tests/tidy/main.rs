//! Checks the conventions of the repository that neither the compiler nor clippy can.

mod builds;
mod checks;
mod circles;
mod conventions;
mod documents;
mod scenario_library;
mod scenarios;
mod source;
mod threat_model;

use lvs_base::io::scratch::repository_root;
use source::Source;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Lists every file below `folder`, except build results, npm's packages and git's own.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a readable folder").flatten() {
        let path = entry.path();
        if [".git", ".vagrant", "target", "node_modules"]
            .iter()
            .any(|skipped| entry.file_name() == *skipped)
        {
            continue;
        }
        if path.is_dir() { files.extend(files_below(&path)) } else { files.push(path) }
    }
    files
}

/// Reads every text file of the repository whose path ends with `suffix`.
fn sources(suffix: &str) -> Vec<Source> {
    let root = repository_root();
    let read = |path: PathBuf| {
        let relative =
            path.strip_prefix(&root).ok()?.to_str().filter(|name| name.ends_with(suffix))?;
        Some(Source::new(relative, &fs::read_to_string(&path).ok()?))
    };
    let sources: Vec<Source> = files_below(&root).into_iter().filter_map(read).collect();
    assert!(!sources.is_empty(), "no *{suffix} below {}", root.display());
    sources
}

fn read(path: &str) -> String {
    fs::read_to_string(repository_root().join(path))
        .unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[track_caller]
fn assert_none(violations: impl IntoIterator<Item = String>) {
    let violations: Vec<String> = violations.into_iter().collect();
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn rust_files_follow_the_conventions() {
    assert_none(sources(".rs").iter().flat_map(conventions::check_rust));
}

#[test]
fn exceptions_name_existing_files() {
    let stale = conventions::exceptions().filter(|path| !repository_root().join(path).exists());
    assert_none(stale.map(|path| format!("{path} does not exist")));
}

#[test]
fn no_machine_specific_paths() {
    assert_none(sources("").iter().flat_map(conventions::check_machine_paths));
}

#[test]
fn no_executables_are_committed() {
    let is_elf = |path: &PathBuf| fs::read(path).is_ok_and(|bytes| bytes.starts_with(b"\x7fELF"));
    let executables = files_below(&repository_root()).into_iter().filter(is_elf);
    assert_none(executables.map(|path| path.display().to_string()));
}

#[test]
fn slow_scenarios_give_a_reason() {
    let seconds = read("cluster-tests/scenario-seconds");
    assert_none(scenarios::check_durations(&scenarios::find(&sources(".sh")), &seconds));
}

#[test]
fn scenarios_lie_in_topics_that_ci_covers() {
    let topics = read("cluster-tests/scenario-topics");
    assert_none(scenarios::check_topics(&scenarios::find(&sources(".sh")), &topics));
}

#[test]
fn scenarios_discard_no_result() {
    assert_none(sources(".sh").iter().flat_map(checks::check));
}

#[test]
fn scenarios_bind_no_ephemeral_port() {
    assert_none(sources(".sh").iter().flat_map(scenarios::check_ports));
}

#[test]
fn scenarios_install_only_missing_packages() {
    assert_none(scenarios::find(&sources(".sh")).iter().flat_map(scenarios::check_packages));
}

#[test]
fn no_import_circles() {
    assert_none(circles::find(&sources(".rs")).iter().map(|circle| circle.join("\n") + "\n"));
}

#[test]
fn no_circles_between_the_modules_of_large_crates() {
    for name in ["api", "config", "diagnostics", "probes", "worker"] {
        let mut files = sources(".rs");
        files.retain(|source| source.path.starts_with(&format!("src/{name}/")));
        assert_none(
            circles::find_between_modules(&files).iter().map(|circle| circle.join("\n") + "\n"),
        );
    }
}

#[test]
fn references_to_files_and_headings_resolve() {
    let code: Vec<Source> = [".rs", ".sh", ".toml"].into_iter().flat_map(sources).collect();
    let exists = |path: &str| repository_root().join(path).exists();
    let names: Vec<&str> = scenarios::find(&code).iter().map(|scenario| scenario.name).collect();
    assert_none(documents::check(&documents::Tree {
        documents: &sources(".md"),
        code: &code,
        scenarios: &names,
        exists: &exists,
    }));
}

#[test]
fn threat_model_names_existing_tests() {
    let rust = sources(".rs");
    let scripts = sources(".sh");
    let mut names: Vec<&str> = scenarios::find(&scripts).iter().map(|it| it.name).collect();
    names.extend(rust.iter().flat_map(|source| threat_model::test_names(&source.text)));
    let guide = read("docs/security.md");
    let design = read("docs/internals/security.md");
    assert_none(threat_model::check(&guide, &design, |name| names.contains(&name)));
}
