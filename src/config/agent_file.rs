//! Generates the `agent.toml` that `lvs-agent configure` writes, and detects whether an existing
//! one was edited.

use super::{
    agent::AgentConfig,
    document::{Part, PartParser},
    problem::ProblemCollector,
    value::{DEFAULT_PORT, quoted},
};
use data_encoding::HEXLOWER;
use lvs_model::{NodeName, Roles, TimingProfile, ZoneName};
use std::{collections::BTreeSet, net::SocketAddr};

/// The file that the package installs: every key, commented out.
pub const TEMPLATE: &str = include_str!("../../scripts/packaging/debian/agent.toml");

/// Prefix of the last line of a file that `configure` wrote.
const CHECKSUM: &str = "# checksum ";
/// The checksum only detects edits. It is not a security measure.
const CHECKSUM_BYTES: usize = 8;

/// The settings that `configure` writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AgentFile {
    pub roles: Roles,
    pub address: SocketAddr,
    pub node: Option<NodeName>,
    pub seeds: Vec<SocketAddr>,
    pub interface: Option<String>,
    pub zone: Option<ZoneName>,
    pub timing: Option<TimingProfile>,
}

/// The author of an existing `agent.toml`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileOrigin {
    /// The file contains only comments, like the package's template.
    SetsNothing,
    /// Written by `configure` and not edited since.
    Configure,
    /// Written or edited by hand or by another program.
    Edited,
}

impl AgentFile {
    pub fn text(&self) -> String {
        let address = short_address(self.address);
        let port = self.address.port();
        let guard = self.address.port().saturating_add(1);
        let roles: Vec<String> = self.roles.iter().map(|role| quoted(&role.to_string())).collect();
        let seeds: Vec<String> =
            self.seeds.iter().map(|seed| quoted(&short_address(*seed))).collect();
        let seeds = (!seeds.is_empty()).then(|| format!("[{}]", seeds.join(", ")));
        let node = self.node.as_ref().map(|node| quoted(node.as_str()));
        let zone = self.zone.as_ref().map(|zone| quoted(zone.as_str()));
        let timing = self.timing.map(|timing| quoted(&timing.to_string()));
        let text = [
            "# This node's configuration, written by `lvs-agent configure`. See agent.toml(5) for \
             all keys.\n# After editing, run `systemctl reload lvs-agent`. `configure` replaces \
             an edited file only with --force.\n"
                .to_owned(),
            key(
                "The node's roles: any of \"director\", \"real-server\", \"witness\".",
                "roles",
                &format!("[{}]", roles.join(", ")),
            ),
            key(
                &format!(
                    "The address that other nodes connect to: port {port} (UDP and TCP) and \
                     {guard} (UDP)."
                ),
                "address",
                &quoted(&address),
            ),
            key_or(
                "The node's name, unique in the cluster. It cannot change while the node is a \
                 member.",
                "node",
                node,
                "\"d1\"",
            ),
            key_or(
                "Members that `lvs-agent join` contacts when none is given.",
                "seeds",
                seeds,
                "[\"10.0.0.11\"]",
            ),
            key_or(
                "On a director: the local name of the VIP interface, if it differs from the \
                 cluster file.",
                "interface",
                self.interface.as_deref().map(quoted),
                "\"eth0\"",
            ),
            key_or(
                "The node's failure domain, such as a rack, room or power feed.",
                "zone",
                zone,
                "\"rack-1\"",
            ),
            key_or(
                "The timing profile, used by `lvs-agent init`: fast, lan or wan.",
                "timing",
                timing,
                "\"lan\"",
            ),
        ];
        let text = text.join("\n");
        format!(
            "{text}\n{CHECKSUM}{}: shows `lvs-agent configure` whether this file was edited\n",
            checksum(&text)
        )
    }

    /// True if `config` already has all these settings. It may also set keys that are unset here.
    pub fn is_satisfied_by(&self, config: &AgentConfig) -> bool {
        self.roles == config.roles
            && self.address == config.address
            && self.node.as_ref().is_none_or(|node| *node == config.node)
            && (self.seeds.is_empty() || self.seeds == config.seeds)
            && (self.interface.is_none() || self.interface == config.interface)
            && (self.zone.is_none() || self.zone == config.zone)
            && self.timing.is_none_or(|timing| timing == config.timing)
    }
}

impl FileOrigin {
    pub fn detect(text: &str) -> Self {
        match keys(text) {
            Some(keys) if keys.is_empty() => FileOrigin::SetsNothing,
            Some(_) if checksum_matches(text) => FileOrigin::Configure,
            Some(_) | None => FileOrigin::Edited,
        }
    }
}

/// The top-level keys and tables of a file; `None` if it is not valid TOML.
pub fn keys(text: &str) -> Option<BTreeSet<String>> {
    let whole = Part::whole(text, &mut ProblemCollector::new("", text))?;
    PartParser::new(text).parse(&whole, |document, _| {
        document.iter().map(|(key, _)| key.get_ref().to_string()).collect()
    })
}

fn checksum_matches(text: &str) -> bool {
    let Some(at) = text.rfind(CHECKSUM).filter(|at| text[..*at].ends_with('\n')) else {
        return false;
    };
    let (before, line) = text.split_at(at);
    let line = &line[CHECKSUM.len()..];
    // The blank line before the checksum line is not part of the sum.
    let summed = &before[..before.len() - 1];
    line.split_once(':').is_some_and(|(sum, _)| sum == checksum(summed))
        && line.trim_end_matches('\n').lines().count() == 1
}

fn checksum(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    HEXLOWER.encode(&digest.as_ref()[..CHECKSUM_BYTES])
}

fn key(comment: &str, name: &str, value: &str) -> String {
    format!("# {comment}\n{name} = {value}\n")
}

/// An unset key is written as a commented-out example.
fn key_or(comment: &str, name: &str, value: Option<String>, example: &str) -> String {
    match value {
        Some(value) => key(comment, name, &value),
        None => format!("# {comment}\n#{name} = {example}\n"),
    }
}

/// Formats an address, omitting the default port.
pub fn short_address(address: SocketAddr) -> String {
    if address.port() == DEFAULT_PORT { address.ip().to_string() } else { address.to_string() }
}

#[cfg(test)]
mod tests;
