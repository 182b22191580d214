//! Renders the result of `configure`.

use super::text::clean;
use lvs_config::{agent::DEFAULT_FILE, agent_file::short_address};
use lvs_kernel::own_address::AddressSource;
use lvs_model::{NodeName, Role, Roles};
use serde::Serialize;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// The action that `configure` took on the systemd service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ServiceOutcome {
    Started,
    /// Restarted to pick up the new file.
    Restarted,
    /// Already running with an unchanged file.
    Running,
    /// The unit is not installed.
    NotInstalled,
    /// systemd is not the init system.
    NoSystemd,
    /// The unit reads a different configuration file.
    OtherFile,
    /// Skipped because of `--no-service` or `--dry-run`.
    LeftAlone,
}

/// The result of `configure`, which is also its JSON output.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct ConfigureReport {
    /// The path of agent.toml.
    pub(crate) config: PathBuf,
    pub(crate) node: NodeName,
    pub(crate) roles: Roles,
    pub(crate) address: SocketAddr,
    /// The interface that currently has the address, if any.
    pub(crate) interface: Option<String>,
    /// How the address was chosen.
    pub(crate) taken_from: AddressSource,
    /// False if the file was up to date, or for a dry run.
    pub(crate) written: bool,
    /// The backup of the previous file.
    pub(crate) backup: Option<PathBuf>,
    pub(crate) service: ServiceOutcome,
    /// The cluster that the node already belongs to.
    pub(crate) member_of: Option<String>,
    pub(crate) warnings: Vec<String>,
}

/// Renders the chosen node name, roles and address.
pub(crate) fn chosen_settings(done: &ConfigureReport) -> String {
    let from = match (done.taken_from, &done.interface) {
        (AddressSource::DefaultRoute, Some(interface)) => {
            format!("from the default route on {interface}")
        }
        (AddressSource::Interface, Some(interface)) => format!("the first address of {interface}"),
        (AddressSource::OnlyAddress, Some(interface)) => {
            format!("this machine's only address, on {interface}")
        }
        (_, Some(interface)) => format!("as given, on {interface}"),
        (_, None) => "as given, not yet on any interface".to_owned(),
    };
    format!(
        "node {}: {}\naddress {}, {}\n",
        done.node,
        done.roles,
        short_address(done.address),
        clean(&from)
    )
}

pub(crate) fn configured(done: &ConfigureReport) -> String {
    let path = done.config.display();
    let file = match (&done.backup, done.written) {
        (Some(backup), true) => {
            format!("wrote {path}; the previous file is {}\n", backup.display())
        }
        (_, true) => format!("wrote {path}\n"),
        (_, false) => format!("{path} already has these settings\n"),
    };
    let is_default = done.config == Path::new(DEFAULT_FILE);
    let run = if is_default {
        "lvs-agent run".to_owned()
    } else {
        format!("lvs-agent --config {path} run")
    };
    let start = if is_default {
        "`systemctl enable lvs-agent && systemctl restart lvs-agent`"
    } else {
        "it reads a different file"
    };
    let (service, is_running) = match done.service {
        ServiceOutcome::Started => {
            ("lvs-agent.service is enabled and was started\n".to_owned(), true)
        }
        ServiceOutcome::Restarted => {
            ("lvs-agent.service is enabled and was restarted\n".to_owned(), true)
        }
        ServiceOutcome::Running => ("lvs-agent.service is enabled and running\n".to_owned(), true),
        ServiceOutcome::NotInstalled => (
            format!(
                "lvs-agent.service is not installed: install the package, or run `{run}` from your \
                 own unit\n"
            ),
            false,
        ),
        ServiceOutcome::NoSystemd => {
            (format!("systemd is not running: have your service manager run `{run}`\n"), false)
        }
        ServiceOutcome::OtherFile => {
            (format!("lvs-agent.service reads a different file: run `{run}`\n"), false)
        }
        ServiceOutcome::LeftAlone => {
            (format!("lvs-agent.service was not touched: {start}\n"), false)
        }
    };
    format!("{}{file}{service}{}", chosen_settings(done), next_step(done, is_running))
}

/// Renders the next step for a node that is not in a cluster.
fn next_step(done: &ConfigureReport, is_running: bool) -> String {
    let when = if is_running { "Next" } else { "Next, once the agent is running" };
    let join = "lvs-agent join SEED --token-file FILE";
    match (&done.member_of, done.roles.has(Role::Director)) {
        (Some(_), _) => String::new(),
        (None, true) => format!(
            "\n{when}:\n  lvs-agent init    # create a cluster\n  {join}    # or join one\n"
        ),
        (None, false) => format!("\n{when}:\n  {join}\n"),
    }
}

/// Renders warnings, one per line.
pub(crate) fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("warning: {}\n", clean(warning))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done() -> ConfigureReport {
        ConfigureReport {
            config: DEFAULT_FILE.into(),
            node: "d1".parse().unwrap(),
            roles: Roles::new([Role::Director]).unwrap(),
            address: "10.0.0.11:7400".parse().unwrap(),
            interface: Some("eth0".to_owned()),
            taken_from: AddressSource::DefaultRoute,
            written: true,
            backup: None,
            service: ServiceOutcome::Started,
            member_of: None,
            warnings: vec!["odd\u{1b}".to_owned()],
        }
    }

    #[test]
    fn output_shows_choices_and_next_step() {
        assert_eq!(
            configured(&done()),
            "node d1: director\naddress 10.0.0.11, from the default route on eth0\n\
             wrote /etc/lvs-agent/agent.toml\n\
             lvs-agent.service is enabled and was started\n\n\
             Next:\n  lvs-agent init    # create a cluster\n  lvs-agent join SEED --token-file FILE    \
             # or join one\n"
        );
        let again = ConfigureReport {
            written: false,
            member_of: Some("0123".to_owned()),
            service: ServiceOutcome::Running,
            ..done()
        };
        assert!(configured(&again).ends_with(
            "agent.toml already has these settings\nlvs-agent.service is enabled and running\n"
        ));
        let late = ConfigureReport {
            interface: None,
            taken_from: AddressSource::Given,
            address: "10.0.0.11:7500".parse().unwrap(),
            roles: Roles::new([Role::Witness]).unwrap(),
            service: ServiceOutcome::NoSystemd,
            ..done()
        };
        let text = configured(&late);
        assert!(
            text.contains("address 10.0.0.11:7500, as given, not yet on any interface\n"),
            "{text}"
        );
        assert!(
            text.ends_with(
                "run `lvs-agent run`\n\nNext, once the agent is running:\n  lvs-agent join SEED \
                 --token-file FILE\n"
            ),
            "{text}"
        );
        assert_eq!(warning_lines(&done().warnings), "warning: odd?\n");
    }

    #[test]
    fn names_in_json_are_stable() {
        let json = serde_json::to_value(done()).unwrap();
        for (field, value) in [
            ("taken_from", "default-route"),
            ("service", "started"),
            ("address", "10.0.0.11:7400"),
            ("interface", "eth0"),
        ] {
            assert_eq!(json[field], value);
        }
        assert_eq!(
            serde_json::to_value([ServiceOutcome::NotInstalled, ServiceOutcome::NoSystemd])
                .unwrap(),
            serde_json::json!(["not-installed", "no-systemd"])
        );
    }
}
