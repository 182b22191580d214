//! Adds to an outage what an operator has done that may explain or end it: a recent change, and
//! healthy servers that are out of service.

use crate::StatusInput;
use lvs_model::{
    Claim, Code, Condition, Effect, Halt, Scope, Service, ServiceName, Severity, VipGroup, VipName,
    state::{ClusterState, Revision, RulesEdit, Target, Verdict},
};
use std::cell::OnceCell;

/// An outage names a change that it has followed within this time.
const RECENT_S: u64 = 600;
/// The revision's time is from the leader's clock.
const CLOCK_SKEW_S: u64 = 2;
/// The revisions that are examined. Each may have to be unpacked.
const EXAMINED: usize = 10;
/// Maximum servers named.
const NAMED: usize = 3;

pub(super) struct OutageHints<'a> {
    input: &'a StatusInput<'a>,
    /// The latest revisions, newest first, each with the edit that undoes it.
    latest: Vec<(&'a Revision, OnceCell<Option<RulesEdit>>)>,
}

impl<'a> OutageHints<'a> {
    pub(super) fn new(input: &'a StatusInput<'a>) -> Self {
        // A rollback of the first configuration would leave nothing.
        let revisions = input.state.revisions.iter().rev().filter(|revision| revision.number > 1);
        let latest = revisions.take(EXAMINED).map(|revision| (revision, OnceCell::new()));
        Self { input, latest: latest.collect() }
    }

    pub(super) fn add_to(&self, condition: &mut Condition) {
        let effect = condition.known_code().map(|code| code.entry().effect);
        if condition.severity != Severity::Critical
            || !matches!(effect, Some(Effect::ServiceDown | Effect::VipDown))
        {
            return;
        }
        let Some((group, service)) = subject(self.input.state, condition) else { return };
        if let Some(service) = service.filter(|_| condition.is(Code::ServiceDown)) {
            self.add_halted_servers(condition, service);
        }
        if let Some(revision) = self.last_change(group, service, condition.since_unix_ms / 1000) {
            condition.fix = format!("{}; {}", self.undo_advice(revision), condition.fix);
        }
    }

    /// The last revision that changed the service or its group shortly before the outage began.
    fn last_change(
        &self,
        group: &VipGroup,
        service: Option<&Service>,
        began_unix_s: u64,
    ) -> Option<&Revision> {
        let recent = began_unix_s.saturating_sub(RECENT_S)..=began_unix_s + CLOCK_SKEW_S;
        let mut revisions = self.latest.iter().filter(|(one, _)| recent.contains(&one.unix_s));
        let (revision, _) = revisions.find(|(revision, undoing)| {
            let Some(edit) = undoing.get_or_init(|| revision.undoing()) else { return false };
            let is_changed = |service: &Service| {
                edit.changes_service(&service.name)
                    || service.selection().is_some() && !revision.labels.is_empty()
            };
            edit.changes_group(group) || service.is_some_and(is_changed)
        })?;
        Some(revision)
    }

    fn undo_advice(&self, revision: &Revision) -> String {
        let Revision { number, note, .. } = revision;
        // A plain `rollback` undoes only the last revision, and never a rollback.
        let is_plain = *number == self.input.state.revision && note.source.rollback_to().is_none();
        let to = if is_plain { String::new() } else { format!(" {}", revision.previous()) };
        format!(
            "revision {number} ({} by {}) had just changed it: if that is the cause, run \
             `lvs-agent rollback{to}`",
            note.source, note.author
        )
    }

    fn add_halted_servers(&self, condition: &mut Condition, service: &Service) {
        let state = self.input.state;
        let mut named = Vec::new();
        for server in service.servers.values() {
            let target = Target::for_server(service, server);
            let Some(halt) = state.maintenance.get(&target).and_then(|set| set.halt) else {
                continue;
            };
            let is_healthy = match state.verdicts.get(&target) {
                Some((verdict, _)) => *verdict == Verdict::Up,
                None => !service.is_checked(server),
            };
            // That is how a former primary is kept from getting writes.
            let is_fenced = halt.value == Halt::Disabled && service.selects_role(server);
            if is_healthy && !is_fenced && named.len() < NAMED {
                let by = Claim::suffix(state.claims_on(&target));
                condition.message += &format!("; {target} could serve, but was {}{by}", halt.value);
                named.push(target);
            }
        }
        let Some(first) = named.first() else { return };
        let command = match state.drained_by_node(first) {
            Some(node) => format!("maintenance off {node}"),
            None => format!("enable {first}"),
        };
        condition.fix = format!("run `lvs-agent {command}` if it is ready; {}", condition.fix);
    }
}

/// The VIP group of a condition, and its service if it has one.
fn subject<'s>(
    state: &'s ClusterState,
    condition: &Condition,
) -> Option<(&'s VipGroup, Option<&'s Service>)> {
    let rules = &state.rules;
    match condition.scope {
        Scope::Vip => Some((rules.vips.get(&condition.subject.parse::<VipName>().ok()?)?, None)),
        Scope::Service => {
            let service = rules.services.get(&condition.subject.parse::<ServiceName>().ok()?)?;
            Some((rules.vips.get(&service.vip)?, Some(service)))
        }
        Scope::Cluster | Scope::Node | Scope::Server => None,
    }
}
