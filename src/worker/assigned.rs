//! Caches this node's health check assignments until the configuration, membership or reachability
//! changes.

use lvs_health::Assignments;
use lvs_model::{NodeName, state::ClusterState, verdict::{self, TargetObservers, Witnesses}};
use std::sync::Arc;

/// The current assignments and the observer sets they were derived from.
#[derive(Default)]
pub struct Assigned {
    from: Arc<TargetObservers>,
    assignments: Arc<Assignments>,
    most_observers: usize,
}

impl Assigned {
    /// Returns the result of `health::assignments`, as the same `Arc` for as long as it is
    /// unchanged.
    ///
    /// `observers` must come from the observer cache for this state and pool. That `Arc` changes
    /// only with the configuration, the members or the pool, so a new verdict costs nothing here.
    pub fn to(
        &mut self,
        me: &NodeName,
        state: &ClusterState,
        witnesses: &Witnesses,
        observers: &Arc<TargetObservers>,
    ) -> &Arc<Assignments> {
        if !Arc::ptr_eq(&self.from, observers) {
            self.most_observers = verdict::most_observers(observers);
            let mut asking = observers.clone();
            for target in witnesses.unable.iter().filter(|(_, unable)| unable.contains(me)).map(|(target, _)| target) {
                let tries_on = verdict::tries_on(state, witnesses, &asking, target, me);
                if tries_on && let Some(chosen) = Arc::make_mut(&mut asking).get_mut(target) {
                    chosen.names.insert(me.clone());
                }
            }
            let assignments = lvs_health::assignments(me, state, &asking);
            if *self.assignments != assignments {
                self.assignments = Arc::new(assignments);
            }
            self.from = observers.clone();
        }
        &self.assignments
    }

    /// The most recent assignments.
    pub fn assignments(&self) -> &Assignments {
        &self.assignments
    }

    /// The largest number of observers of any target, as of the last update.
    pub fn most_observers(&self) -> usize {
        self.most_observers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Role, Roles, Weight, state::{Command, fixture::{cluster, joined, name, server_of, target}}, verdict::{KnownObservers, observers_of_targets}};

    /// Combines the cache with the observer cache, as the node's tasks do.
    #[derive(Default)]
    struct Remembered {
        known: KnownObservers,
        assigned: Assigned,
    }

    impl Remembered {
        fn to(&mut self, me: &str, state: &ClusterState, witnesses: &Witnesses) -> Arc<Assignments> {
            let known = self.known.get(state, witnesses);
            let observers = known.unwrap_or_else(|| self.known.put(state, witnesses, observers_of_targets(state, witnesses)));
            self.assigned.to(&name(me), state, witnesses, &observers).clone()
        }
    }

    fn all_heard(state: &ClusterState) -> Witnesses {
        Witnesses { live: state.nodes.keys().cloned().collect(), ..Witnesses::default() }
    }

    #[test]
    fn cache_matches_fresh_result_and_reuses_arc() {
        let mut former = cluster();
        let mut now = former.clone();
        now.revision += 1;
        server_of(&mut former.rules, "r1").port = Some(81);
        let mut heavier = former.clone();
        heavier.revision -= 1;
        server_of(&mut heavier.rules, "r2").weight = Weight(7);
        let (all, some) = (all_heard(&now), Witnesses { live: ["d1", "r2"].map(name).into(), ..Witnesses::default() });
        let mut remembered = Remembered::default();
        for (state, live) in [(&former, &all), (&former, &all), (&now, &all), (&now, &some), (&former, &some), (&now, &all)] {
            let assigned = remembered.to("d1", state, live);
            assert_eq!(*assigned, lvs_health::assignments(&name("d1"), state, &observers_of_targets(state, live)));
            assert_eq!(assigned.len(), 2, "d1 checks both servers");
        }
        let first = remembered.to("d1", &former, &all);
        assert!(Arc::ptr_eq(&first, &remembered.to("d1", &heavier, &all)), "a weight change does not affect checks");
        assert!(!Arc::ptr_eq(&first, &remembered.to("d1", &now, &all)));
    }

    #[test]
    fn membership_changes_invalidate_but_verdicts_do_not() {
        let (mut state, mut remembered) = (cluster(), Remembered::default());
        let mut former = remembered.to("r2", &state, &all_heard(&state));
        for change in [
            joined("d3", 13, Role::Director),
            Command::NodeRoles { name: name("r2"), roles: Roles::new([Role::Director]).unwrap() },
            Command::NodeLeft(name("d3")),
            Command::NodeLeft(name("r1")),
        ] {
            state.apply(&change).unwrap();
            let (all, now) = (all_heard(&state), remembered.to("r2", &state, &all_heard(&state)));
            assert_eq!(*now, lvs_health::assignments(&name("r2"), &state, &observers_of_targets(&state, &all)), "{change}");
            assert_ne!(now, former, "{change}");
            former = now;
        }
        // The configuration never changes without a new revision. Here it does, to prove that it is
        // not read.
        let judged = ClusterState { verdicts: Default::default(), rules: Default::default(), ..state.clone() };
        assert!(Arc::ptr_eq(&former, &remembered.to("r2", &judged, &all_heard(&state))));
    }

    #[test]
    fn unable_observer_is_replaced_but_keeps_trying() {
        let mut state = cluster();
        let target = target("http", "r1");
        let observers = |state: &ClusterState, witnesses: &Witnesses| {
            let names = &observers_of_targets(state, witnesses)[&target].names;
            names.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(observers(&state, &all_heard(&state)), ["d1", "d2", "r2"]);
        state.apply(&joined("r3", 23, Role::RealServer)).unwrap();
        let mut witnesses = all_heard(&state);
        witnesses.unable.insert(target.clone(), ["d1"].map(name).into());
        assert_eq!(observers(&state, &witnesses), ["d2", "r2", "r3"]);
        let asks = |node, witnesses: &Witnesses| Remembered::default().to(node, &state, witnesses).contains_key(&target);
        for (node, expected) in [("d1", true), ("d2", true), ("r1", false), ("r2", true), ("r3", true)] {
            assert_eq!(asks(node, &witnesses), expected, "{node}");
        }
        witnesses.unable.insert(target.clone(), ["d1", "r3"].map(name).into());
        assert!(asks("r3", &witnesses), "its replacement keeps trying too");
    }
}
