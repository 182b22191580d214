//! The options of a configuration change, and reports on its effect.

use crate::{
    access::Author,
    error::AdminError,
    removal::{self, Removal, RemovalKind},
};
use lvs_base::text::characters::is_unsafe;
use lvs_model::{
    Claim, DurationText, ForwardMethod, ServerName, ServiceName,
    state::{ChangeSource, ClusterState, MAX_DRAIN, RuleSet, Warning},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::RangeInclusive,
    time::Duration,
};

/// Maximum removals named in warnings.
const NAMED: usize = 20;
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
    /// Let removed servers keep all their clients for this many seconds, whatever their service's
    /// `drain_removed` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_s: Option<u64>,
}

/// When the agent refuses a change. By default it makes the change, and returns its warnings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TrafficGuard {
    /// Respond with 409 if the change has any warning.
    #[serde(default)]
    pub strict: bool,
    /// Respond with 428 if the change would stop a service or VIP that clients use, or take an
    /// address that another machine has.
    #[serde(default)]
    pub ask: bool,
    /// The request's body allows removals.
    #[serde(skip)]
    pub prune: bool,
}

impl TrafficGuard {
    /// True if the change may be refused.
    pub fn is_on(self) -> bool {
        self.strict || self.ask
    }

    /// Fails if the change from `state` to `wanted` must not be made. There is only one question, so
    /// it names all that needs consent.
    pub fn check_change(
        self,
        (state, wanted): (&ClusterState, &RuleSet),
        warnings: &[Warning],
        traffic: &TrafficEffect,
    ) -> Result<(), AdminError> {
        let all = warnings.iter().map(ToString::to_string).chain(traffic.warnings());
        self.refuse_if_strict(&Vec::from_iter(all))?;
        let harmful = warnings.iter().filter(|warning| needs_consent(warning, state, wanted));
        self.ask_about(traffic.outages().into_iter().chain(harmful.map(ToString::to_string)))
    }

    /// Fails if a change with this effect must not be made.
    pub fn check(self, traffic: &TrafficEffect) -> Result<(), AdminError> {
        self.refuse_if_strict(&traffic.warnings())?;
        self.ask_about(traffic.outages())
    }

    pub fn refuse_if_strict(self, warnings: &[String]) -> Result<(), AdminError> {
        if !self.strict || warnings.is_empty() {
            return Ok(());
        }
        Err(AdminError::Warned(warnings.iter().map(|line| format!("warning: {line}")).collect()))
    }

    fn ask_about(self, harms: impl IntoIterator<Item = String>) -> Result<(), AdminError> {
        let harms = Vec::from_iter(harms);
        if !self.ask || harms.is_empty() {
            return Ok(());
        }
        Err(AdminError::Unconfirmed(harms.join("; ")))
    }
}

/// True if the change from `state` to `wanted` stops a service or VIP as `warning` says, or takes
/// another machine's address. A fault that the cluster already has needs no consent.
fn needs_consent(warning: &Warning, state: &ClusterState, wanted: &RuleSet) -> bool {
    match warning {
        Warning::VipAnswers { .. } => true,
        Warning::VipIsAHostsAddress { vip, address, node } => {
            let is_shared = wanted.vips.get(vip).is_some_and(|group| {
                let takes_over = group.vrrp.is_some() || group.preference.only.iter().eq([node]);
                group.mode.uses_bgp() || takes_over && state.is_director(node)
            });
            let mut current = state.rules.vips.values().filter(|group| !group.is_external());
            !is_shared && !current.any(|group| group.addresses.contains(address))
        }
        Warning::NoDirectorHasInterface { holder, .. } => holder.is_some(),
        Warning::SourceNatOnBridge { service, .. } => {
            let current = state.rules.services.get(service);
            let mut servers = current.iter().flat_map(|service| service.servers.values());
            !servers.any(|server| server.forward == ForwardMethod::SourceNat)
        }
        _ => false,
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
            drain: drain_time(options.drain_s)?,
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
    /// The warnings that a command prints, one line each.
    pub fn warnings(&self) -> Vec<String> {
        self.lines(Removal::is_warned_of)
    }

    /// Those of the warnings that need consent.
    pub fn outages(&self) -> Vec<String> {
        self.lines(Removal::is_outage)
    }

    /// Lists servers last, since there may be thousands.
    fn lines(&self, is_listed: fn(&Removal) -> bool) -> Vec<String> {
        let mut listed: Vec<_> = self.removed.iter().filter(|one| is_listed(one)).collect();
        listed.sort_by_key(|removal| removal.kind == RemovalKind::Server);
        let more = listed.len().saturating_sub(NAMED);
        let mut lines: Vec<_> = listed.into_iter().take(NAMED).map(removal::removal).collect();
        lines.extend((more > 0).then(|| format!("... and {more} more")));
        lines.extend(removal::at_rollback(&self.emptied_by_rollback));
        lines
    }

    /// Accepts the removal of what `wanted` omits: all of it with `prune`, and otherwise the
    /// services and VIPs that no client uses.
    #[must_use]
    pub fn accepting(mut self, wanted: &RuleSet, prune: bool) -> Self {
        let kept: BTreeSet<_> = wanted.vips.values().flat_map(|group| &group.addresses).collect();
        for removal in &mut self.removed {
            let may_go = prune || !removal.has_traffic;
            removal.is_accepted = match removal.kind {
                RemovalKind::Vip => {
                    may_go && !removal.addresses.iter().any(|vip| kept.contains(vip))
                }
                RemovalKind::Service => may_go,
                RemovalKind::AllServers => {
                    let name = removal.name.parse::<ServiceName>().ok();
                    let service = name.and_then(|name| wanted.services.get(&name));
                    prune && service.is_some_and(|service| service.servers.is_empty())
                }
                RemovalKind::Server => prune && !removal.changes_method,
            };
        }
        self
    }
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
    use lvs_model::state::fixture::{cluster, web};

    fn stopping(kind: RemovalKind, has_traffic: bool) -> TrafficEffect {
        let removal = Removal {
            kind,
            name: "http".to_owned(),
            open_connections: Some(has_traffic.into()),
            has_traffic,
            drain_s: None,
            addresses: Vec::new(),
            changes_method: false,
            is_accepted: false,
        };
        TrafficEffect { removed: vec![removal], ..TrafficEffect::default() }
    }

    #[test]
    fn outage_needs_consent_and_any_warning_fails_strict() {
        use RemovalKind::{AllServers, Server, Service};
        for (kind, has_traffic, prune, expected) in [
            (Service, true, false, [true, true]),
            (Service, true, true, [false, false]),
            (Service, false, false, [false, false]),
            (AllServers, false, true, [true, true]),
            (Server, true, false, [false, true]),
        ] {
            let traffic = stopping(kind, has_traffic).accepting(&web(), prune);
            let refuses = [false, true].map(|strict| {
                let guard = TrafficGuard { strict, ask: true, prune };
                guard.check_change((&cluster(), &web()), &[], &traffic).is_err()
            });
            assert_eq!(refuses, expected, "{kind:?}, traffic {has_traffic}, prune {prune}");
        }
    }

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
    fn times_are_bounded() {
        let is_valid = |confirm_within_s, drain_s| {
            change(ChangeOptions { message: None, confirm_within_s, drain_s }).is_ok()
        };
        assert!(is_valid(Some(1), Some(0)) && is_valid(Some(86_400), Some(604_800)));
        assert!(!is_valid(Some(0), None) && !is_valid(None, Some(u64::MAX)));
    }
}
