//! What is new for reconciling: the replicated state itself, and what the fan-out makes of it and of all else, which takes longer.

use super::ReconcileInputs;
use crate::{
    base::shared::Shared,
    model::{Service, VipName},
    rules::ClusterState,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::watch::{self, error::RecvError},
    time::timeout,
};

/// The fan-out mostly passes a state on within moments. After this time the kernel is kept as it was wanted before that state.
const PASSED_ON_WITHIN: Duration = Duration::from_millis(500);

/// Where [`ReconcileInputs`] come from.
#[derive(Clone)]
pub struct ReconcileNews {
    inputs: watch::Receiver<ReconcileInputs>,
    state: watch::Receiver<Arc<ClusterState>>,
    in_transit: watch::Receiver<BTreeSet<VipName>>,
    /// The state that was taken last.
    taken: Arc<ClusterState>,
}

impl ReconcileNews {
    /// `inputs` come from the fan-out. `state` is the replicated state, and no older than that of the inputs.
    pub fn new(inputs: watch::Receiver<ReconcileInputs>, state: watch::Receiver<Arc<ClusterState>>) -> Self {
        let taken = inputs.borrow().state.clone();
        Self { inputs, state, in_transit: watch::channel(BTreeSet::new()).1, taken }
    }

    /// Sets the source of [`ReconcileInputs::in_transit`], which does not pass the fan-out.
    pub fn with_transits(self, in_transit: watch::Receiver<BTreeSet<VipName>>) -> Self {
        Self { in_transit, ..self }
    }

    /// The inputs, with the newest state. A state that the guard is to hear of first is waited for, until the fan-out has told both. Cancel-safe.
    pub(super) async fn take(&mut self) -> ReconcileInputs {
        let inputs = self.take_passed_on().await;
        ReconcileInputs { in_transit: self.in_transit.borrow_and_update().clone(), ..inputs }
    }

    async fn take_passed_on(&mut self) -> ReconcileInputs {
        let Self { inputs, state, taken, .. } = self;
        let mut newest = state.borrow().clone();
        let passed_on = inputs.wait_for(|inputs| {
            // It may have changed again meanwhile.
            newest = state.borrow_and_update().clone();
            inputs.stand_with(&newest)
        });
        if let Ok(Ok(inputs)) = timeout(PASSED_ON_WITHIN, passed_on).await {
            taken.clone_from(&newest);
            return ReconcileInputs { state: newest, ..inputs.clone() };
        }
        let inputs = inputs.borrow_and_update().clone();
        // The fan-out may not even have come to what has gone ahead of it. That is not taken back: a server that is down would be in again.
        if !inputs.stand_with(taken) {
            taken.clone_from(&inputs.state);
        }
        ReconcileInputs { state: taken.clone(), ..inputs }
    }

    /// Returns when something is new. Cancel-safe.
    ///
    /// # Errors
    /// The fan-out is gone.
    pub(super) async fn changed(&mut self) -> Result<(), RecvError> {
        tokio::select! {
            changed = self.inputs.changed() => changed,
            // Raft may end first.
            Ok(()) = self.state.changed() => Ok(()),
            Ok(()) = self.in_transit.changed() => Ok(()),
        }
    }

    /// The inputs, as soon as something in them is new. Where this is dropped before it returns, [`Self::take`] has what was new.
    ///
    /// # Errors
    /// The fan-out is gone.
    pub(super) async fn next(&mut self) -> Result<ReconcileInputs, RecvError> {
        self.changed().await?;
        Ok(self.take().await)
    }
}

impl ReconcileInputs {
    /// Whether the kernel may be changed to `newer` before the fan-out has passed that on. It may not where `newer` concerns the guard, which is to act first: the guard
    /// knows members and VIP groups, which of these have services, and of which this node is a real server. Nor may it by other verdicts after a time without a leader:
    /// the fan-out compares them with what observers find now.
    fn stand_with(&self, newer: &ClusterState) -> bool {
        let (former, was, is) = (&self.state, &self.state.rules, &newer.rules);
        if self.is_leaderless && newer.verdicts != former.verdicts {
            return false;
        }
        let is_here = |service: &Service| service.servers.values().any(|server| newer.is_at(server, self.address));
        let is_alike = |(was, is): (&Shared<Service>, &Shared<Service>)| {
            is.is_same(was) || (&is.name, &is.vip) == (&was.name, &was.vip) && !is_here(is) && !is_here(was)
        };
        (&newer.cluster_id, &newer.nodes) == (&former.cluster_id, &former.nodes)
            && (is.is_same(was)
                || (&is.vips, &is.ipvs) == (&was.vips, &was.ipvs)
                    && is.services.len() == was.services.len()
                    && was.services.values().zip(is.services.values()).all(is_alike))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::fixture::{director, down, host, name, target};

    /// Whether a director that has the fixture's address, or this one, goes by the state ahead of the fan-out once it has changed so.
    fn goes_ahead(address: u8, change: impl FnOnce(&mut ClusterState)) -> bool {
        goes_ahead_of(&ReconcileInputs { address: host(address), ..director() }, change)
    }

    fn goes_ahead_of(inputs: &ReconcileInputs, change: impl FnOnce(&mut ClusterState)) -> bool {
        let mut newer = ClusterState::clone(&inputs.state);
        change(&mut newer);
        inputs.stand_with(&newer)
    }

    #[test]
    fn only_what_the_guard_need_not_hear_first_goes_ahead_of_the_fan_out() {
        let heavier = |state: &mut ClusterState| {
            let service = state.rules.services.values_mut().next().unwrap();
            service.servers.values_mut().for_each(|server| server.weight.0 += 1);
        };
        assert!(goes_ahead(11, heavier));
        assert!(goes_ahead(11, |state| drop(state.verdicts.insert(target("r1"), down()))));
        assert!(!goes_ahead(21, heavier), "this node is one of the service's servers");
        assert!(!goes_ahead(11, |state| state.rules.services.clear()));
        assert!(!goes_ahead(11, |state| state.rules.vips.clear()));
        assert!(!goes_ahead(11, |state| drop(state.nodes.remove(&name::<crate::model::NodeName>("r1")))));
    }

    #[test]
    fn after_a_time_without_a_leader_verdicts_wait_for_what_observers_find() {
        let leaderless = ReconcileInputs { is_leaderless: true, ..director() };
        assert!(!goes_ahead_of(&leaderless, |state| drop(state.verdicts.insert(target("r1"), down()))));
        assert!(goes_ahead_of(&leaderless, |state| state.revision += 1));
    }

    #[tokio::test(start_paused = true)]
    async fn what_has_gone_ahead_is_not_taken_back_while_the_fan_out_is_far_behind() {
        let first = director();
        let (inputs, inputs_rx) = watch::channel(first.clone());
        let (state, state_rx) = watch::channel(first.state.clone());
        let mut news = ReconcileNews::new(inputs_rx, state_rx);
        state.send_modify(|state| drop(Arc::make_mut(state).verdicts.insert(target("r1"), down())));
        let ahead = news.take().await;
        assert_eq!(ahead.state, *state.borrow());

        state.send_modify(|state| Arc::make_mut(state).rules.vips.clear());
        assert_eq!(news.take().await, ahead, "the guard has not heard of the other VIPs");
        // It passes on what it began with long ago.
        inputs.send_modify(|inputs| inputs.kept_whole = [name("http")].into());
        assert_eq!(news.take().await, ReconcileInputs { state: ahead.state, ..inputs.borrow().clone() });
        inputs.send_modify(|inputs| inputs.state = state.borrow().clone());
        assert_eq!(news.take().await, *inputs.borrow());
    }

    #[tokio::test]
    async fn the_newest_state_is_taken_at_once_or_with_the_inputs_that_belong_to_it() {
        let first = director();
        let (inputs, inputs_rx) = watch::channel(first.clone());
        let (state, state_rx) = watch::channel(first.state.clone());
        let mut news = ReconcileNews::new(inputs_rx, state_rx);
        assert_eq!(news.take().await, first);

        state.send_modify(|state| drop(Arc::make_mut(state).verdicts.insert(target("r1"), down())));
        news.changed().await.unwrap();
        assert_eq!(news.take().await, ReconcileInputs { state: state.borrow().clone(), ..first.clone() });

        state.send_modify(|state| Arc::make_mut(state).rules.vips.clear());
        let all = ReconcileInputs { state: state.borrow().clone(), kept_whole: [name("http")].into(), ..first };
        let (taken, ()) = tokio::join!(news.take(), async { drop(inputs.send_replace(all.clone())) });
        assert_eq!(taken, all);
        drop(state);
        assert!(timeout(Duration::from_millis(1), news.changed()).await.is_err(), "nothing is new");
        drop(inputs);
        assert!(news.changed().await.is_err());
    }
}
