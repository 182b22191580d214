//! Decides whether a director's cluster file or the cluster's configuration is the newer one.

use lvs_model::state::{ClusterState, RuleSet};
use serde::{Deserialize, Serialize};

/// The cluster file that this director has last dealt with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    pub cluster_id: String,
    pub digest: String,
    /// The revision that it became or matched, or else the one at that time.
    pub revision: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Start,
    /// A reload before the start could be dealt with, for lack of a quorum.
    EarlyReload,
    Reload,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    Apply,
    /// The cluster has this configuration.
    InForce,
    /// There is no record, and the file may be old. Only its next edit is applied.
    Remember,
    /// The cluster has changed since the record, and nobody has asked to load an edit.
    Leave,
    /// The cluster has had the file as this revision, and has changed since.
    Stale(u64),
}

/// `wanted` is the configuration of the file with this `digest`.
pub fn decide(
    state: &ClusterState,
    wanted: &RuleSet,
    digest: &str,
    record: Option<&Record>,
    occasion: Occasion,
) -> Decision {
    if *wanted == *state.rules {
        return Decision::InForce;
    }
    if is_blank(state) {
        return Decision::Apply;
    }
    match (record, occasion) {
        (Some(record), _) if record.digest == digest => Decision::Leave,
        (None, Occasion::Start | Occasion::EarlyReload) => {
            if has_never_had(state, |rules| rules == wanted) {
                Decision::Apply
            } else {
                Decision::Remember
            }
        }
        (Some(record), Occasion::Start) if record.revision == state.revision => Decision::Apply,
        (Some(_), Occasion::Start) => Decision::Leave,
        (_, Occasion::Reload | Occasion::EarlyReload) => {
            // Returning to a revision before the record is a deliberate revert.
            let known = record.map_or(0, |record| record.revision);
            let mut since = state.rules_back().take_while(|(revision, _)| *revision >= known);
            match since.find(|(_, rules)| rules == wanted) {
                Some((revision, _)) => Decision::Stale(revision),
                None => Decision::Apply,
            }
        }
    }
}

/// True if the cluster has never had a configuration. Labels make revisions too.
pub fn is_blank(state: &ClusterState) -> bool {
    has_never_had(state, |rules| !rules.vips.is_empty())
}

/// True if the history is complete, and no configuration in it meets the condition.
fn has_never_had(state: &ClusterState, condition: impl Fn(&RuleSet) -> bool) -> bool {
    state.oldest_revision() == 0 && !state.rules_back().any(|(_, rules)| condition(&rules))
}

#[cfg(test)]
mod tests {
    use super::{Decision::*, Occasion::*, *};
    use lvs_model::state::{
        ChangeNote, ChangeSource, Command, HISTORY_LEVEL, Revise,
        fixture::{cluster, name, web},
    };

    fn version(number: u64) -> RuleSet {
        let mut rules = web();
        for group in rules.vips.values_mut() {
            group.interface = format!("eth{number}");
        }
        rules
    }

    /// Revisions 2 to 4 are the versions with those numbers.
    fn history() -> ClusterState {
        history_from(cluster())
    }

    fn history_from(first: ClusterState) -> ClusterState {
        let mut state = ClusterState { level: HISTORY_LEVEL, ..first };
        for number in 2..=4 {
            let note = ChangeNote {
                author: "ann".to_owned(),
                node: name("d1"),
                message: None,
                source: ChangeSource::File,
            };
            let revise =
                Revise::new(state.revision, (&state.rules, &version(number)), note, state.level);
            state.apply(&Command::Revise(revise.unwrap().into())).unwrap();
        }
        state
    }

    #[test]
    fn only_a_newer_file_is_applied() {
        let state = history();
        for (case, file, recorded, occasion, expected) in [
            ("another director came first", 4, Some(3), Reload, InForce),
            ("unchanged", 3, Some(3), Reload, Leave),
            ("edited", 5, Some(3), Reload, Apply),
            ("reverted", 2, Some(4), Reload, Apply),
            ("delivered late", 3, Some(2), Reload, Stale(3)),
            ("edited while stopped", 5, Some(4), Start, Apply),
            ("both changed while stopped", 5, Some(3), Start, Leave),
            ("wiped, with a cut history", 5, None, Start, Remember),
            ("wiped, and reloaded at once", 5, None, EarlyReload, Remember),
            ("new key", 5, None, Reload, Apply),
            ("new key with an old file", 2, None, Reload, Stale(2)),
        ] {
            let record = recorded.map(|revision: u64| Record {
                cluster_id: String::new(),
                digest: revision.to_string(),
                revision,
            });
            let decision =
                decide(&state, &version(file), &file.to_string(), record.as_ref(), occasion);
            assert_eq!(decision, expected, "{case}");
        }
    }

    #[test]
    fn wiped_director_applies_a_file_that_the_cluster_never_had() {
        let state = history_from(ClusterState { revision: 0, ..cluster() });
        assert_eq!(decide(&state, &version(5), "", None, Start), Apply);
        assert_eq!(decide(&state, &version(3), "", None, Start), Remember);
    }

    #[test]
    fn new_cluster_gets_the_file() {
        assert_eq!(decide(&ClusterState::default(), &web(), "", None, Start), Apply);
    }
}
