//! Tells what a recovery discards and restores.

use super::{backup::Backup, recovery_plan::RecoveryPlan};
use crate::{
    overrides::{administration_lacking_in, overrides, overrides_lacking_in},
    raft::LogPosition,
};
use lvs_config::diff;
use lvs_model::{
    DurationText, NodeName, VipName,
    state::{ClusterState, join_abbreviated},
};
use std::{collections::BTreeMap, time::Duration};

/// The most lines of one kind.
const MAX_LINES: usize = 50;

/// What another member says about its replica. A recovery only repeats what a non-director says.
#[derive(Clone, Debug)]
pub struct ReplicaAnswer {
    pub node: NodeName,
    pub is_director: bool,
    pub position: LogPosition,
    pub revision: u64,
    /// It follows a leader that has a quorum.
    pub has_quorum: bool,
    /// Its state, if that was fetched.
    pub state: Option<ClusterState>,
}

/// The effects of a recovery, in lines for the operator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryReport {
    /// The other members, each with its revision if it has answered.
    pub members: BTreeMap<NodeName, Option<u64>>,
    pub discards: Vec<String>,
    pub restores: Vec<String>,
    pub warnings: Vec<String>,
}

/// The inputs and the result of a recovery.
pub(super) struct RecoverySources<'a> {
    pub me: &'a NodeName,
    /// This node's replica, if that is usable.
    pub own: Option<&'a ClusterState>,
    pub backup: Option<&'a Backup>,
    pub answers: &'a [ReplicaAnswer],
    pub plan: &'a RecoveryPlan,
}

impl RecoverySources<'_> {
    pub fn report(&self, unix_s: u64) -> RecoveryReport {
        let revision = |name: &NodeName| {
            self.answers.iter().find(|answer| answer.node == *name).map(|answer| answer.revision)
        };
        let others = self.plan.state.nodes.keys().filter(|name| *name != self.me);
        RecoveryReport {
            members: others.map(|name| (name.clone(), revision(name))).collect(),
            discards: self.discards(),
            restores: self.restores(unix_s),
            warnings: self.warnings(),
        }
    }

    fn newer(&self) -> impl Iterator<Item = &ReplicaAnswer> {
        self.answers.iter().filter(|answer| answer.position > self.plan.position)
    }

    fn discards(&self) -> Vec<String> {
        let new = &self.plan.state;
        let own = self.own.map_or_default(|own| losses(own, new));
        let mut lines = own.clone();
        for answer in self.newer() {
            let theirs = answer.state.iter().flat_map(|theirs| losses(theirs, new));
            let only_theirs = theirs.filter(|line| !own.contains(line));
            lines.extend(only_theirs.map(|line| format!("{line} (reported by {})", answer.node)));
        }
        lines
    }

    fn restores(&self, unix_s: u64) -> Vec<String> {
        let new = &self.plan.state;
        let mut lines = vec![format!(
            "the configuration as revision {} (VIP groups: {}, services: {})",
            new.revision,
            new.rules.vips.len(),
            new.rules.services.len()
        )];
        let changes = self.own.map_or_default(|own| diff(&own.rules, &new.rules));
        lines.extend(limited(changes.iter().map(ToString::to_string)));
        lines.extend(limited(overrides(new)));
        lines.extend(limited(removed_servers(new)));
        lines.extend(new.revisions.unconfirmed.iter().map(|pending| {
            let when = match pending.until_unix_s.saturating_sub(unix_s) {
                0 => "at once, because its deadline has passed".to_owned(),
                left => format!(
                    "in {} unless you run `lvs-agent confirm`",
                    DurationText(Duration::from_secs(left))
                ),
            };
            format!("the unconfirmed revision {}, which is rolled back {when}", pending.revision)
        }));
        lines
    }

    fn warnings(&self) -> Vec<String> {
        let Self { me, backup, answers, plan, .. } = *self;
        let new = &plan.state;
        let mut lines = Vec::new();
        let barred: Vec<&VipName> = groups_without(new, me).collect();
        if !barred.is_empty() {
            lines.push(format!(
                "{me} will not serve VIP group {}, whose `only` lists other directors: if they are \
                 lost, change the cluster file afterwards",
                join_abbreviated(&barred)
            ));
        }
        let following = answers.iter().filter(|answer| answer.has_quorum);
        let following: Vec<_> = following.map(|answer| &answer.node).collect();
        if !following.is_empty() {
            lines.push(format!(
                "the other voters may be alive, and a VIP may get two holders: a leader with a \
                 quorum is reported by {}",
                join_abbreviated(&following)
            ));
        }
        let newest = self.newer().max_by_key(|answer| answer.position);
        lines.extend(newest.map(|ReplicaAnswer { node, revision, .. }| {
            format!(
                "{node} reports a newer state, at revision {revision}. Only a director's state is \
                 used: `lvs-agent export` on {node} prints its configuration"
            )
        }));
        if let Some(Backup { state: saved, .. }) = backup {
            if saved.is_in_maintenance(me) && !new.is_in_maintenance(me) {
                lines.push(format!(
                    "{me} stays in service, although the backup has it in maintenance"
                ));
            }
            let is_kept_for_good = new.revisions.unconfirmed.is_none()
                && self.own.is_none_or(|own| own.rules != new.rules);
            if saved.revisions.unconfirmed.is_some() && is_kept_for_good {
                lines.push(format!(
                    "the backup's revision {} was still unconfirmed, and is restored without a \
                     deadline: check it, since it may have been rolled back",
                    saved.revision
                ));
            }
        }
        lines
    }
}

/// The VIP groups that `director` may not hold.
pub(super) fn groups_without<'a>(
    state: &'a ClusterState,
    director: &'a NodeName,
) -> impl Iterator<Item = &'a VipName> {
    let groups = state.rules.vips.values().map(|group| (&group.name, &group.preference.only));
    groups.filter(|(_, only)| !only.is_empty() && !only.contains(director)).map(|(name, _)| name)
}

/// Everything that `old` has and `new` lacks.
fn losses(old: &ClusterState, new: &ClusterState) -> Vec<String> {
    let revision = |number: u64| match old.revisions.iter().find(|kept| kept.number == number) {
        Some(kept) => format!("revision {number}: {} by {}", kept.note.source, kept.note.author),
        None => format!("revision {number}"),
    };
    let mut lines = limited(old.revisions_lacking_in(new).into_iter().map(revision));
    lines.extend(limited(overrides_lacking_in(old, new)));
    let kept = removed_servers(new);
    lines.extend(limited(removed_servers(old).into_iter().filter(|line| !kept.contains(line))));
    let pending = |state: &ClusterState| state.revisions.unconfirmed.as_ref().map(|of| of.revision);
    if let Some(ours) = pending(old).filter(|ours| pending(new) != Some(*ours)) {
        lines.push(format!("the pending confirmation of revision {ours}"));
    }
    lines.extend(limited(administration_lacking_in(old, new)));
    lines
}

fn removed_servers(state: &ClusterState) -> Vec<String> {
    let all = state.draining.by_service().iter().flat_map(|(service, servers)| {
        servers.iter().map(move |draining| (service, &draining.server.name))
    });
    all.map(|(service, server)| format!("the drain of the removed server {service}/{server}"))
        .collect()
}

fn limited(lines: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut lines = lines.into_iter();
    let mut shown: Vec<String> = lines.by_ref().take(MAX_LINES).collect();
    let more = lines.count();
    shown.extend((more > 0).then(|| format!("and {more} more")));
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Level, MaintenanceChange,
        state::{
            Command, RuleSet,
            fixture::{cluster, name, revise},
        },
    };

    fn report(own: &ClusterState, answers: &[ReplicaAnswer], unix_s: u64) -> RecoveryReport {
        let me = name("d1");
        let plan = RecoveryPlan {
            state: own.clone(),
            me: own.nodes[&me].id,
            position: LogPosition { term: 2, index: 20 },
        };
        RecoverySources { me: &me, own: Some(own), backup: None, answers, plan: &plan }
            .report(unix_s)
    }

    fn drained(mut state: ClusterState, server: &str) -> ClusterState {
        let of = server.parse().unwrap();
        let change = MaintenanceChange::Drain;
        state.apply(&Command::Maintenance { of, change, at_unix_s: 1 }).unwrap();
        state
    }

    #[test]
    fn newer_state_of_a_real_server_is_named() {
        let shared = ClusterState { level: Level::MAX, ..cluster() };
        let mut theirs = shared.clone();
        let mut rules = RuleSet::clone(&theirs.rules);
        rules.remove_servers_after = Some(Duration::from_secs(600));
        theirs.apply(&Command::Revise(revise(&theirs, &rules).into())).unwrap();
        let answer = ReplicaAnswer {
            node: name("r1"),
            is_director: false,
            position: LogPosition { term: 2, index: 23 },
            revision: 2,
            has_quorum: false,
            state: Some(drained(theirs, "r2")),
        };
        let report = report(&drained(shared, "r1"), &[answer], 0);
        assert_eq!(report.members[&name("r1")], Some(2));
        assert!(report.discards[0].starts_with("revision 2: apply by"), "{report:?}");
        assert_eq!(
            report.discards[1..],
            [
                "the drain of http/r2 (reported by r1)",
                "the end of the drain of http/r1 (reported by r1)"
            ]
        );
        assert_eq!(report.restores[1..], ["the drain of http/r1"]);
        assert!(report.warnings[0].starts_with("r1 reports a newer state, at revision 2"));
    }

    #[test]
    fn unconfirmed_change_is_listed_with_its_deadline() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        let mut change = revise(&state, &RuleSet::default());
        change.confirm_within = Some(Duration::from_secs(60));
        state.apply_at(&Command::Revise(change.into()), 100).unwrap();
        let last = |unix_s| report(&state, &[], unix_s).restores.pop().unwrap();
        assert!(last(130).contains("revision 2, which is rolled back in 30s"), "{}", last(130));
        assert!(last(999).contains("rolled back at once"));
    }
}
