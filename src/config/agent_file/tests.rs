//! Tests that generated files parse back, and that generated, packaged and edited files are
//! distinguished.

use super::*;
use crate::{LoadError, agent, io::parse_agent};
use lvs_model::Role;
use std::{assert_matches, path::Path};

fn file() -> AgentFile {
    AgentFile {
        roles: Roles::new([Role::RealServer, Role::Director]).unwrap(),
        address: "10.0.0.11:7400".parse().unwrap(),
        node: None,
        seeds: Vec::new(),
        interface: None,
        zone: None,
        timing: None,
    }
}

fn full() -> AgentFile {
    AgentFile {
        address: "10.0.0.11:7500".parse().unwrap(),
        node: Some("edge-1".parse().unwrap()),
        seeds: vec!["10.0.0.12:7400".parse().unwrap(), "10.0.0.13:7500".parse().unwrap()],
        interface: Some("e\"th\\0".to_owned()),
        zone: Some("rack-1".parse().unwrap()),
        timing: Some(TimingProfile::Wan),
        ..file()
    }
}

fn parse(text: &str) -> AgentConfig {
    AgentConfig::parse("agent.toml", text, "d1")
        .unwrap_or_else(|problems| panic!("{problems}\n{text}"))
}

#[test]
fn generated_file_parses_back_and_is_recognised() {
    for file in [file(), full()] {
        let text = file.text();
        assert!(file.is_satisfied_by(&parse(&text)), "{text}");
        assert_eq!(FileOrigin::detect(&text), FileOrigin::Configure, "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 130), "{text}");
    }
    assert!(
        file().text().contains("\naddress = \"10.0.0.11\"\n")
            && file().text().contains("\nroles = [\"director\", \"real-server\"]\n")
    );
    assert!(!file().is_satisfied_by(&parse(&full().text())), "another address");
    let longer = AgentFile { zone: Some("rack-1".parse().unwrap()), ..file() };
    assert!(
        file().is_satisfied_by(&parse(&longer.text()))
            && !longer.is_satisfied_by(&parse(&file().text()))
    );
}

#[test]
fn any_edit_is_detected() {
    let text = full().text();
    let edits = [
        text.replace("10.0.0.11", "10.0.0.12"),
        text.replace("#zone", "zone").replace("rack-1", "rack-2"),
        format!("{text}[api]\nlisten = \"10.0.0.11:7443\"\n"),
        format!("# mine\n{text}"),
        format!("{text}\n# mine\n"),
        text.lines()
            .filter(|line| !line.starts_with(CHECKSUM))
            .map(|line| format!("{line}\n"))
            .collect(),
        "roles = [\"director\"]\n".to_owned(),
        "this is no TOML".to_owned(),
    ];
    for edit in edits {
        assert_eq!(FileOrigin::detect(&edit), FileOrigin::Edited, "{edit}");
    }
    assert_eq!(FileOrigin::detect(""), FileOrigin::SetsNothing);
}

/// The template with every key set.
fn uncommented() -> String {
    let set = |line: &str| {
        line.strip_prefix('#')
            .filter(|rest| !rest.is_empty() && !rest.starts_with(' '))
            .unwrap_or(line)
            .to_owned()
    };
    TEMPLATE.lines().map(|line| set(line) + "\n").collect()
}

#[test]
fn unedited_template_is_rejected_with_a_hint() {
    assert_eq!(FileOrigin::detect(TEMPLATE), FileOrigin::SetsNothing);
    let refused = parse_agent(Path::new(agent::DEFAULT_FILE), TEMPLATE).unwrap_err();
    assert_matches!(refused, LoadError::Unconfigured { .. });
    assert_eq!(
        refused.to_string(),
        "/etc/lvs-agent/agent.toml is not configured yet: run `lvs-agent configure --roles \
         director`, or set `roles` and `address` in it"
    );
    let elsewhere = parse_agent(Path::new("/x.toml"), "log = \"info\"\n").unwrap_err();
    assert!(
        elsewhere
            .to_string()
            .contains("run `lvs-agent --config /x.toml configure --roles director`"),
        "{elsewhere}"
    );
    for wrong in
        ["role = [\"director\"]\n", "log = \"loud\"\n", "roles = [\"director\"]\n", "[tls]\n", "="]
    {
        assert!(
            matches!(parse_agent(Path::new("/x.toml"), wrong), Err(LoadError::Invalid(_))),
            "{wrong}"
        );
    }
}

#[test]
fn template_shows_the_defaults() {
    let config = parse(&uncommented());
    assert_eq!(config.data_dir, Path::new(agent::DEFAULT_DATA_DIR));
    assert_eq!(config.socket, Path::new(agent::DEFAULT_SOCKET));
    assert_eq!(
        (config.log.as_str(), config.timing, config.seeds.len()),
        (agent::DEFAULT_LOG, TimingProfile::default(), 0)
    );
    assert_eq!(config.scripts.unwrap().directory, Path::new(agent::DEFAULT_SCRIPTS));
    assert!(
        config.tls.is_some()
            && config.api_listen.is_some()
            && config.zone.is_some()
            && config.interface.is_some()
    );
}
