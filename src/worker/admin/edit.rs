//! Commits single edits, and finds the warnings that they cause.

use super::{
    renamed_groups::RenamedGroup,
    revise::{outage_effect, revise},
    vip_conflicts::vip_conflicts,
};
use crate::lifecycle::member::Member;
use lvs_api::{AdminError, ApplyOutcome, ApplyResponse, Change, TrafficEffect};
use lvs_base::tasks::blocking;
use lvs_cluster::gossip::ClusterView;
use lvs_config::{
    cluster::{Item, SingleEdit},
    diff, pitfalls,
};
use lvs_model::{
    Service,
    shared::Shared,
    state::{ClusterState, RuleSet, Warning},
};
use lvs_status::warnings;

/// An edit's result for one configuration.
struct EditAttempt {
    before: Shared<RuleSet>,
    after: Result<RuleSet, AdminError>,
}

impl EditAttempt {
    fn new(edit: &SingleEdit, state: &ClusterState) -> Self {
        let after = edit.apply(&state.rules).map(|rules| state.with_members(rules));
        Self { before: state.rules.clone(), after: after.map_err(AdminError::from) }
    }
}

/// Applies the edit to the newest configuration.
pub(super) async fn edit(
    member: &Member,
    edit: SingleEdit,
    base: Option<u64>,
    change: Change,
) -> Result<ApplyResponse, AdminError> {
    let state = member.state();
    let view = member.view();
    let mut attempt = {
        let edit = edit.clone();
        let state = state.clone();
        blocking(move || EditAttempt::new(&edit, &state)).await
    };
    let renamed = attempt.after.iter();
    let config = member.loaded();
    let renamed: Vec<_> =
        renamed.flat_map(|after| RenamedGroup::find(&config, &state.rules, after)).collect();
    if let Some(group) = renamed.iter().find(|group| group.stops_units()) {
        let remedy = "Nothing was changed: rename it with `lvs-agent apply` when you are ready";
        return Err(AdminError::Refused(format!("{group}. {remedy}")));
    }
    let renamed: Vec<String> = renamed.iter().map(ToString::to_string).collect();
    // A new VIP must be probed before a director answers for it.
    let answering = match (&edit.item, &attempt.after) {
        (Item::Vip(_), Ok(after)) => {
            vip_conflicts(member.raft().name(), after, &state, &view, &[]).await
        }
        _ => Vec::new(),
    };
    let traffic = match &attempt.after {
        Ok(after) => {
            outage_effect(member, after.clone(), change.drain).await.accepting(after, false)
        }
        Err(_) => TrafficEffect::default(),
    };
    if change.guard.is_on()
        && let Ok(after) = &attempt.after
    {
        let (state, view, wanted) = (state.clone(), view.clone(), after.clone());
        let mut found = blocking(move || new_warnings(&state.rules, &wanted, &state, &view)).await;
        found.extend(answering.iter().cloned());
        change.guard.check_change((&member.state(), after), &found, &traffic)?;
    }
    let ApplyOutcome { revision, changed, confirm_within_s } =
        revise(member, &change, base, |state| {
            if !attempt.before.is_same(&state.rules) {
                attempt = EditAttempt::new(&edit, state);
            }
            // This node may not know yet of an edit that this one builds on. Proposing no change in
            // place of a refusal finds that out.
            Ok(attempt.after.as_ref().unwrap_or(&state.rules).clone())
        })
        .await?;
    let before = attempt.before;
    let after = attempt.after?;
    let describe = move || {
        let mut found = new_warnings(&before, &after, &state, &view);
        found.extend(answering);
        ApplyResponse {
            revision,
            changed,
            changes: diff(&before, &after),
            warnings: found,
            notes: [emptied_services(&before, &after), renamed].concat(),
            traffic,
            confirm_within_s,
        }
    };
    Ok(blocking(describe).await)
}

/// The warnings that `after` has and `before` lacks.
fn new_warnings(
    before: &RuleSet,
    after: &RuleSet,
    state: &ClusterState,
    view: &ClusterView,
) -> Vec<Warning> {
    let known = warnings(&changed_part(before, after), state, view);
    let mut found = warnings(&changed_part(after, before), state, view);
    found.retain(|warning| !known.contains(warning));
    let known = pitfalls(before);
    found.extend(pitfalls(after).into_iter().filter(|pitfall| !known.contains(pitfall)));
    found
}

/// `rules` without the services and servers that `other` has too. Warnings about those are not
/// this edit's, and take long to find.
fn changed_part(rules: &RuleSet, other: &RuleSet) -> RuleSet {
    let mut part = rules.clone();
    part.services.retain(|name, service| other.services.get(name) != Some(&*service));
    for service in part.services.values_mut() {
        let is_checked_alike =
            |other: &&Shared<Service>| other.common_checks().eq(service.common_checks());
        if let Some(other) = other.services.get(&service.name).filter(is_checked_alike) {
            service.servers.retain(|name, server| other.servers.get(name) != Some(&*server));
        }
    }
    part
}

fn emptied_services(before: &RuleSet, after: &RuleSet) -> Vec<String> {
    let is_emptied = |service: &&Shared<Service>| {
        let had_servers = |before: &Shared<Service>| !before.servers.is_empty();
        service.servers.is_empty() && before.services.get(&service.name).is_some_and(had_servers)
    };
    let emptied = after.services.values().filter(is_emptied);
    emptied.map(|service| format!("service {} has no servers left", service.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Weight,
        state::fixture::{server_of, service, web},
    };

    #[test]
    fn changed_part_has_only_the_edited_server() {
        let mut after = web();
        server_of(&mut after, "r2").weight = Weight(3);
        let part = changed_part(&after, &web());
        let targets: Vec<_> = part.targets().map(|(target, ..)| target.to_string()).collect();
        assert_eq!(targets, ["http/r2"]);
        assert!(changed_part(&after, &after).services.is_empty());
    }

    #[test]
    fn losing_the_last_server_is_noted_once() {
        let mut empty = web();
        service(&mut empty).servers.clear();
        assert_eq!(emptied_services(&web(), &empty), ["service http has no servers left"]);
        assert_eq!(emptied_services(&empty, &empty), [""; 0]);
    }
}
