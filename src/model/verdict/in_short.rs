//! Splits observations into a bitmap of healthy servers and full records for the rest.
//!
//! "Up" is the common case and takes one bit. Other states need their reason, and their age for
//! alarms. A target without a result for its current check is in neither part.

use crate::{state::Target, verdict::{Finding, FoundUp, Numbering, Observation}};
use std::collections::BTreeMap;

/// Splits observations into full records and a bitmap. Targets missing from the index keep their
/// full record.
pub fn in_short(
    found: impl IntoIterator<Item = (Target, Observation)>,
    numbering: &Numbering,
) -> (BTreeMap<Target, Observation>, FoundUp) {
    let mut found_up = FoundUp::default();
    let mut is_told_in_bits = |target: &Target, found: &Observation| {
        let is_all = found.seen == Finding::Up && found.weight.is_none() && found.reason.notes().is_empty();
        is_all && found_up.insert(numbering, target, found.fingerprint)
    };
    let words = found.into_iter().filter(|(target, found)| !is_told_in_bits(target, found)).collect();
    (words, found_up)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeName, Weight, state::{ClusterState, Verdict, fixture::{cluster, name, server_of, target}}, verdict::{Cause, CertificateEnd, ChosenObservers, ObserverReport, TargetObservers, asked_if_checked, ballots, heard_verdicts, verdict_changes}};
    use std::collections::BTreeSet;

    /// An observation of r1 or r2 with the fingerprint of this configuration.
    fn found(state: &ClusterState, server: &str, seen: Finding) -> (Target, Observation) {
        let (target, service) = (target("http", server), &state.rules.services[&name("http")]);
        let fingerprint = asked_if_checked(service, &service.servers[&name(server)]);
        (target, Observation { seen, reason: "200 in 1 ms".into(), weight: None, since_unix_ms: 7, fingerprint })
    }

    /// Makes these nodes the observers of r1. r2 has none.
    fn observing(state: &ClusterState, names: &[NodeName; 3]) -> TargetObservers {
        let asked = found(state, "r1", Finding::Up).1.fingerprint;
        TargetObservers::from([(target("http", "r1"), ChosenObservers { asked, names: BTreeSet::from(names.clone()).into() })])
    }

    /// The votes of d1, d2 and r2 on r1, one letter each, as read with the reader's configuration.
    fn votes(reader: &ClusterState, told: &(BTreeMap<Target, Observation>, FoundUp)) -> String {
        let (numbering, names) = (Numbering::of(&reader.rules), ["d1", "d2", "r2"].map(name::<NodeName>));
        let report = ObserverReport { live: true, observations: &told.0, found_up: Some((Some(&numbering), &told.1)) };
        let heard = names.iter().map(|node| (node, report)).collect();
        let observers = observing(reader, &names);
        let ballots = ballots(reader, &heard, &observers, &target("http", "r1"));
        let letter = |vote| match vote {
            None => '.',
            Some(Verdict::Up) => '+',
            Some(Verdict::Down) => '-',
        };
        ballots.iter().map(|ballot| letter(ballot.vote())).collect()
    }

    #[test]
    fn only_plain_up_results_become_bits() {
        let state = cluster();
        let numbering = Numbering::of(&state.rules);
        let in_words = |found: (Target, Observation)| in_short([found], &numbering).0.len();
        let (target, up) = found(&state, "r1", Finding::Up);
        assert_eq!(in_words((target.clone(), up.clone())), 0);
        for seen in [Finding::Suspect, Finding::Down, Finding::Unable] {
            assert_eq!(in_words(found(&state, "r1", seen)), 1, "{seen:?}");
        }
        assert_eq!(in_words((target.clone(), Observation { weight: Some(Weight(0)), ..up.clone() })), 1);
        let reason = Cause::Certificate(CertificateEnd::InDays(12));
        assert_eq!(
            in_words((target.clone(), Observation { reason: reason.into(), ..up.clone() })),
            1,
            "certificate expires soon"
        );
        let reason = Cause::NoReturnPath;
        assert_eq!(
            in_words((target.clone(), Observation { reason: reason.into(), ..up.clone() })),
            1,
            "no NAT return path"
        );
        assert_eq!(in_short([(target, up)], &Numbering::default()).0.len(), 1, "no index yet");
    }

    #[test]
    fn missing_result_is_no_vote() {
        let state = cluster();
        let numbering = Numbering::of(&state.rules);
        assert_eq!(votes(&state, &in_short([found(&state, "r1", Finding::Up)], &numbering)), "+++");
        assert_eq!(votes(&state, &in_short([found(&state, "r2", Finding::Up)], &numbering)), "...");
        // An agent that just started has no results.
        assert_eq!(votes(&state, &in_short([], &numbering)), "...");
        assert_eq!(votes(&state, &in_short([found(&state, "r1", Finding::Unable)], &numbering)), "...");
    }

    #[test]
    fn bitmap_of_other_configuration_is_no_vote() {
        let state = cluster();
        let told = in_short([found(&state, "r1", Finding::Up)], &Numbering::of(&state.rules));
        let mut moved = state.clone();
        server_of(&mut moved.rules, "r1").port = Some(81);
        assert_eq!(votes(&moved, &told), "...");
        // A target missing from the sender's index is sent in full, and is readable with the new
        // configuration.
        let told = in_short([found(&moved, "r1", Finding::Up)], &Numbering::of(&state.rules));
        assert_eq!((votes(&moved, &told), votes(&state, &told)), ("+++".to_owned(), "...".to_owned()));
    }

    /// A director cut off from Raft has an old configuration, so it can read only the full records
    /// of failures.
    #[test]
    fn unreadable_observer_decides_nothing() {
        let mut state = cluster();
        state.verdicts.clear();
        let mut newer = state.clone();
        server_of(&mut newer.rules, "r2").port = Some(81);
        let (numbering, names) = (Numbering::of(&newer.rules), ["d1", "d2", "w1"].map(name::<NodeName>));
        let (words, found_up) = in_short([found(&state, "r1", Finding::Down), found(&newer, "r2", Finding::Up)], &numbering);
        assert_eq!((words.len(), found_up.count()), (1, 1));
        let observers = observing(&state, &names);
        let decided = |known: Option<&Numbering>| {
            let report = ObserverReport { live: true, observations: &words, found_up: Some((known, &found_up)) };
            heard_verdicts(&names[0], &state, &[(&names[1], report)].into(), &observers).len()
        };
        assert_eq!([decided(Some(&numbering)), decided(None)], [1, 0]);
    }

    #[test]
    fn bits_and_full_records_decide_alike() {
        let mut state = cluster();
        state.verdicts.clear();
        let (numbering, names) = (Numbering::of(&state.rules), ["d1", "d2", "r2"].map(name::<NodeName>));
        let observers = observing(&state, &names);
        let decided = |numbering: &Numbering, seen: [Finding; 3]| {
            let told = seen.map(|seen| in_short([found(&state, "r1", seen)], numbering));
            let reports = told.iter().map(|(words, found_up)| {
                let found_up = Some((Some(numbering), found_up));
                ObserverReport { live: true, observations: words, found_up }
            });
            let heard = names.iter().zip(reports).collect();
            let committed = verdict_changes(&state, &heard, &observers, &BTreeSet::new()).pop().map(|change| change.to);
            let by_itself = heard_verdicts(&names[0], &state, &heard, &observers).pop_first().map(|(_, (to, _))| to);
            (committed, by_itself)
        };
        let (up, suspect, down) = (Finding::Up, Finding::Suspect, Finding::Down);
        for seen in [[up, up, down], [up, down, down], [up, suspect, down], [up; 3], [down; 3]] {
            assert_eq!(decided(&numbering, seen), decided(&Numbering::default(), seen), "{seen:?}");
        }
        assert_eq!(decided(&numbering, [up, up, down]).0, Some(Verdict::Up));
    }
}
