//! Keeps a server in rotation for `path_fault_grace` when only this director cannot reach it.

use lvs_base::clock::BootInstant;
use lvs_model::{state::Target, verdict::Observation};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

/// The servers that this director finds down, in services that have a grace period.
#[derive(Clone, Debug, Default)]
pub struct PathGrace(BTreeMap<Target, GracePeriod>);

#[derive(Clone, Copy, Debug)]
struct GracePeriod {
    /// Since when the server has been found down.
    since: BootInstant,
    /// The end of the grace period; `None` once it is over.
    until: Option<BootInstant>,
    /// The server stays in: until that end, and afterwards while it passes and awaits `rise`.
    keeps_server: bool,
}

impl PathGrace {
    /// Updates the servers found down, each with its grace period, counted from the start of its
    /// fault. `own` has this director's results.
    pub fn step(
        &mut self,
        graces: BTreeMap<Target, Duration>,
        own: &BTreeMap<Target, Observation>,
        now: BootInstant,
    ) {
        let former = take(&mut self.0);
        for (target, grace) in graces {
            let before = former.get(&target);
            let since = before.map_or(now, |fault| fault.since);
            let until = Some(since + grace).filter(|until| now < *until);
            let was_kept = before.is_some_and(|fault| fault.keeps_server);
            let passes = own.get(&target).is_some_and(|result| result.reason.has_passed());
            let keeps_server = until.is_some() || (was_kept && passes && !grace.is_zero());
            self.0.insert(target, GracePeriod { since, until, keeps_server });
        }
    }

    /// The servers that are within their grace period.
    pub fn servers(&self) -> BTreeSet<Target> {
        self.0
            .iter()
            .filter(|(_, fault)| fault.keeps_server)
            .map(|(target, _)| target.clone())
            .collect()
    }

    /// The time at which [`PathGrace::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().filter_map(|fault| fault.until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        state::fixture::target,
        verdict::{Cause, HealthState},
    };

    fn at(second: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100 + second))
    }

    #[test]
    fn grace_ends_on_timeout_or_when_peers_agree() {
        let mut path_grace = PathGrace::default();
        let mut step = |graces: &[(&str, u64)], second| {
            let graces = graces
                .iter()
                .map(|(server, grace)| (target("http", server), Duration::from_secs(*grace)));
            path_grace.step(graces.collect(), &BTreeMap::new(), at(second));
            let servers: Vec<String> =
                path_grace.servers().iter().map(|target| target.server.to_string()).collect();
            (servers.join(" "), path_grace.deadline())
        };
        let sent_to = |servers: &str, until: Option<u64>| (servers.to_owned(), until.map(at));
        assert_eq!(step(&[], 0), sent_to("", None));
        assert_eq!(step(&[("r1", 5)], 1), sent_to("r1", Some(6)));
        assert_eq!(step(&[("r1", 5), ("r2", 5)], 3), sent_to("r1 r2", Some(6)));
        assert_eq!(
            step(&[("r1", 5), ("r2", 0)], 4),
            sent_to("r1", Some(6)),
            "the others no longer find r2 up"
        );
        assert_eq!(
            step(&[("r1", 5), ("r2", 5)], 6),
            sent_to("r2", Some(8)),
            "they do again, so the rest of its grace applies"
        );
        assert_eq!(step(&[("r1", 5), ("r2", 5)], 8), sent_to("", None));
        assert_eq!(step(&[("r2", 5)], 9), sent_to("", None), "r1 is reachable again");
        assert_eq!(
            step(&[("r1", 5), ("r2", 5)], 10),
            sent_to("r1", Some(15)),
            "a new fault gets a new grace period"
        );
    }

    #[test]
    fn grace_lasts_while_the_server_awaits_rise() {
        let mut path_grace = PathGrace::default();
        let mut is_kept = |passes: bool, second| {
            let reason =
                if passes { Cause::PassedIn("200".into(), 1).into() } else { "refused".into() };
            let result = Observation {
                state: HealthState::Down,
                reason,
                weight: None,
                since_unix_ms: 0,
                fingerprint: 0,
            };
            let graces = [(target("http", "r1"), Duration::from_secs(3))].into();
            path_grace.step(graces, &[(target("http", "r1"), result)].into(), at(second));
            (!path_grace.servers().is_empty(), path_grace.deadline())
        };
        assert_eq!(is_kept(false, 0), (true, Some(at(3))));
        assert_eq!(is_kept(true, 2), (true, Some(at(3))));
        assert_eq!(is_kept(true, 3), (true, None));
        assert_eq!(is_kept(false, 4), (false, None), "a failed probe ends it");
        assert_eq!(is_kept(true, 5), (false, None), "then only `rise` brings it back");
    }
}
