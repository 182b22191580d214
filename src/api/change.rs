//! The options of a configuration change, and reports on its effect.

use crate::{access::Author, describe, error::AdminError};
use lvs_base::text::characters::is_unsafe;
use lvs_model::{
    Claim, DurationText, ServerName, ServiceName,
    state::{ChangeSource, MAX_DRAIN, Warning},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::SocketAddr, ops::RangeInclusive, time::Duration};

const MAX_MESSAGE_CHARS: usize = 500;
const CONFIRM_WITHIN: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);

/// Options of any request that changes the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeOptions {
    /// The reason for the change, for the history: 500 characters at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Roll the change back unless it is confirmed within this many seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_within_s: Option<u64>,
    /// Let removed servers keep their connections for this many seconds, whatever their service's
    /// `drain_removed` is. For a rollback the default is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_s: Option<u64>,
}

/// The response to a change that would stop a service or VIP. By default it is made, with a warning.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TrafficGuard {
    /// Respond with 409 if a service or VIP would stop, or if the change concerns someone else's
    /// drain or maintenance.
    #[serde(default)]
    pub strict: bool,
    /// Respond with 428 if a service or VIP would stop, or a warning foresees other harm, so that a
    /// person can be asked.
    #[serde(default)]
    pub ask: bool,
}

impl TrafficGuard {
    /// True if the change may be refused.
    pub fn is_on(self) -> bool {
        self.strict || self.ask
    }

    /// Fails if a person must first agree to `warnings`. There is only one question, so it also
    /// names the outages in `traffic`.
    pub fn ask_about(
        self,
        warnings: &[Warning],
        traffic: &TrafficEffect,
    ) -> Result<(), AdminError> {
        if !self.ask || !warnings.iter().any(Warning::needs_consent) {
            return Ok(());
        }
        let outages = traffic.removed.iter().filter(|removal| removal.is_outage());
        let mut lines: Vec<String> = outages.map(describe::removal).collect();
        lines.extend(warnings.iter().map(ToString::to_string));
        Err(AdminError::Unconfirmed(lines.join("; ")))
    }
}

/// The validated circumstances of a configuration change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub author: String,
    pub source: ChangeSource,
    /// One line, not empty.
    pub message: Option<String>,
    pub confirm_within: Option<Duration>,
    pub drain: Option<Duration>,
    pub guard: TrafficGuard,
}

impl Change {
    pub(crate) fn new(
        Author(author): Author,
        source: ChangeSource,
        options: ChangeOptions,
    ) -> Result<Self, AdminError> {
        Ok(Self {
            author,
            guard: TrafficGuard::default(),
            drain: drain_time(options.drain_s)?.or(source.default_drain()),
            source,
            message: one_line("message", &options.message.unwrap_or_default(), MAX_MESSAGE_CHARS)?,
            confirm_within: time("confirmation", options.confirm_within_s, CONFIRM_WITHIN)?,
        })
    }
}

/// Joins the lines of a message, which is often that of a commit.
fn one_line(noun: &str, message: &str, limit: usize) -> Result<Option<String>, AdminError> {
    let length = message.chars().count();
    if length > limit {
        return Err(AdminError::Invalid(format!(
            "the {noun} has {length} characters: shorten it to {limit}"
        )));
    }
    let line = message.split_whitespace().collect::<Vec<_>>().join(" ").replace(is_unsafe, "?");
    Ok((!line.is_empty()).then_some(line))
}

/// Validates the reason for a drain or maintenance.
pub(crate) fn reason(given: Option<String>) -> Result<Option<String>, AdminError> {
    one_line("reason", &given.unwrap_or_default(), Claim::MAX_REASON_CHARS)
}

pub(crate) fn drain_time(seconds: Option<u64>) -> Result<Option<Duration>, AdminError> {
    time("draining", seconds, Duration::ZERO..=MAX_DRAIN)
}

fn time(
    purpose: &str,
    seconds: Option<u64>,
    range: RangeInclusive<Duration>,
) -> Result<Option<Duration>, AdminError> {
    match seconds {
        Some(seconds) if !range.contains(&Duration::from_secs(seconds)) => {
            Err(AdminError::Invalid(format!(
                "{seconds}s is out of range for {purpose}: use {}s to {}",
                range.start().as_secs(),
                DurationText(*range.end())
            )))
        }
        seconds => Ok(seconds.map(Duration::from_secs)),
    }
}

/// The effect of a change on clients.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TrafficEffect {
    /// Everything that stops serving. A service whose port changes counts, a renamed one does not.
    pub removed: Vec<Removal>,
    /// The open connections that end at once. Null if a director did not respond.
    pub connections_ended: Option<u64>,
    /// The services that will have no server in rotation if the unconfirmed change is rolled back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub emptied_by_rollback: Vec<ServiceName>,
}

impl TrafficEffect {
    /// True if a person should confirm the change.
    pub fn needs_consent(&self) -> bool {
        self.removed.iter().any(Removal::is_outage) || !self.emptied_by_rollback.is_empty()
    }
}

/// A part of the configuration that stops serving.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Removal {
    pub kind: RemovalKind,
    /// `SERVICE/SERVER` for a server.
    pub name: String,
    /// Null if a director did not respond, and for a VIP without services.
    pub open_connections: Option<u64>,
    /// False only if no client has used it in the last minutes.
    pub has_traffic: bool,
    /// A server keeps its connections for this many seconds.
    pub drain_s: Option<u64>,
    /// The addresses that a VIP group loses, or at which a service loses its servers while it
    /// keeps them at others. Empty from older agents.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<std::net::IpAddr>,
    /// The server stays, with a method of forwarding that its open connections do not have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changes_method: bool,
}

impl Removal {
    /// True for a service that loses its last server, and for a service or VIP in use that stops.
    pub fn is_outage(&self) -> bool {
        match self.kind {
            RemovalKind::AllServers => true,
            RemovalKind::Vip | RemovalKind::Service => self.has_traffic,
            RemovalKind::Server => false,
        }
    }
}

/// The kind of a [`Removal`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RemovalKind {
    /// Addresses of a VIP group.
    Vip,
    /// Addresses or ports of a service.
    Service,
    /// All servers of a service that remains, or all that are in rotation.
    AllServers,
    /// One server of a service that remains.
    Server,
}

/// The progress of a revision through the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    pub revision: u64,
    /// Empty once the revision is in force everywhere.
    pub pending: Vec<PendingPart>,
    /// The revision is rolled back unless it is confirmed within this many seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_within_s: Option<u64>,
    /// The revision that has undone it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone_by: Option<u64>,
}

/// A node, VIP group or service that does not have a revision in force.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PendingPart {
    /// For example `node r1`.
    pub subject: String,
    pub why: String,
}

/// One round of probes through the VIPs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ServiceProbes {
    /// The revision that was probed.
    pub revision: u64,
    /// The time that health checks need to notice a fault in the services that it changed.
    pub settle_ms: u64,
    /// The longest timeout of those checks, within which a working server passes.
    #[serde(default)]
    pub check_timeout_ms: u64,
    pub services: BTreeMap<ServiceName, ServiceProbe>,
}

/// The result for one service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceProbe {
    /// Its ports and addresses, which identify it across a rename.
    pub listens: String,
    pub result: ProbeResult,
    /// The reason, unless it passed.
    pub why: String,
    /// Its servers, except those that are set to take no new connections. While a change awaits
    /// confirmation, only those that it touched.
    #[serde(default)]
    pub servers: BTreeMap<ServerName, ServerProbe>,
}

/// The result for one server: its health checks, and a probe of the ports that clients reach.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServerProbe {
    pub address: SocketAddr,
    pub result: ProbeResult,
    /// It failed, and gets clients all the same.
    pub fails_clients: bool,
    /// The reason, unless it passed.
    pub why: String,
}

/// Whether a service or server works.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeResult {
    /// A probe passed; for a service, through its VIP.
    Passed,
    /// It is healthy, but no node can probe it.
    Unprobed,
    /// It is too early to tell.
    Pending,
    /// A probe failed, or it is not healthy.
    Failed,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(options: ChangeOptions) -> Result<Change, AdminError> {
        Change::new(Author("ann".to_owned()), ChangeSource::File, options)
    }

    #[test]
    fn message_becomes_one_harmless_line() {
        let message = |text: &str| {
            change(ChangeOptions { message: Some(text.to_owned()), ..ChangeOptions::default() })
                .map(|change| change.message)
        };
        assert_eq!(message(" 扩容\r\n\nr4 \x1b[2J"), Ok(Some("扩容 r4 ?[2J".to_owned())));
        assert_eq!(message(" \n"), Ok(None));
        assert!(message(&"é".repeat(500)).is_ok() && message(&"é".repeat(501)).is_err());
    }

    #[test]
    fn rollback_drains_only_on_request() {
        let drain = |source, drain_s| {
            let options = ChangeOptions { drain_s, ..ChangeOptions::default() };
            let change = Change::new(Author("ann".to_owned()), source, options).unwrap();
            change.drain.map(|time| time.as_secs())
        };
        assert_eq!(drain(ChangeSource::File, None), None);
        assert_eq!(drain(ChangeSource::Rollback { to: 1 }, None), Some(0));
        assert_eq!(drain(ChangeSource::Rollback { to: 1 }, Some(5)), Some(5));
    }

    #[test]
    fn times_are_bounded() {
        let is_valid = |confirm_within_s, drain_s| {
            change(ChangeOptions { message: None, confirm_within_s, drain_s }).is_ok()
        };
        assert!(is_valid(Some(1), Some(0)) && is_valid(Some(86_400), Some(604_800)));
        assert!(!is_valid(Some(0), None) && !is_valid(None, Some(u64::MAX)));
    }
}
