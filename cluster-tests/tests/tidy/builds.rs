//! Checks what cargo selects: the lab and the tests share one build, `cargo test` covers every
//! crate, and `cargo build` compiles no test code into the agent.

use lvs_base::io::scratch::repository_root;
use std::{collections::BTreeSet, process::Command};

/// The packages that cargo would compile with these options, each followed by its features.
fn packages(options: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--color", "never", "--prefix", "none", "--format", "{p} [{f}]"])
        .args(options.split_whitespace())
        .current_dir(repository_root())
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_reuse_the_build_of_the_lab() {
    let lab = packages("--workspace --edges no-dev --features shared-build");
    let tests = packages("--workspace");
    let rebuilt: Vec<&String> = lab.difference(&tests).collect();
    assert!(rebuilt.is_empty(), "add the features that these lack to `shared-build`: {rebuilt:#?}");
}

#[test]
fn simulations_reuse_the_optimised_build_of_the_lab() {
    let programs = "-p cluster-tests -p lvs-agent -p lvs-fuzz -p lvs-robustness";
    let lab = packages(&format!("{programs} --edges no-dev --features testing"));
    let simulations = packages("-p cluster-tests");
    let rebuilt: Vec<&String> = simulations.difference(&lab).collect();
    assert!(rebuilt.is_empty(), "the lab has these with other features: {rebuilt:#?}");
}

#[test]
fn plain_cargo_test_covers_every_crate() {
    // The fuzzer has no tests, and would need a C++ compiler.
    assert_eq!(packages("--depth 0"), packages("--depth 0 --workspace --exclude lvs-fuzz"));
}

#[test]
fn plain_cargo_build_has_no_test_features() {
    for package in packages("--edges no-dev") {
        let (_, features) = package.rsplit_once('[').unwrap_or_default();
        assert!(!features.contains("testing") && !features.contains("test-util"), "{package}");
    }
}
