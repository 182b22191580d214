//! Merges the reconciler's inputs: the replicated state directly, and the slower inputs that the
//! dispatcher derives from it.

use crate::ReconcileInputs;
use lvs_model::{VipName, state::ClusterState};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::watch::{self, error::RecvError},
    time::timeout,
};

/// The wait for the dispatcher to pass on a new state, which is usually immediate. After it the
/// previous state stays in force.
const DISPATCH_TIMEOUT: Duration = Duration::from_millis(500);

/// The source of [`ReconcileInputs`].
#[derive(Clone)]
pub struct InputSource {
    inputs: watch::Receiver<ReconcileInputs>,
    state: watch::Receiver<Arc<ClusterState>>,
    in_transit: watch::Receiver<BTreeSet<VipName>>,
    /// The state returned last.
    last_state: Arc<ClusterState>,
}

impl InputSource {
    /// `inputs` come from the dispatcher. `state` is the replicated state, which is never older
    /// than theirs.
    pub fn new(
        inputs: watch::Receiver<ReconcileInputs>,
        state: watch::Receiver<Arc<ClusterState>>,
    ) -> Self {
        let last_state = inputs.borrow().state.clone();
        Self { inputs, state, in_transit: watch::channel(BTreeSet::new()).1, last_state }
    }

    /// Sets the source of [`ReconcileInputs::in_transit`], which bypasses the dispatcher.
    pub fn with_transits(self, in_transit: watch::Receiver<BTreeSet<VipName>>) -> Self {
        Self { in_transit, ..self }
    }

    /// Returns the inputs with the newest state. If the guard must see that state first, waits for
    /// the dispatcher to pass it to both. Cancel-safe.
    pub(super) async fn take(&mut self) -> ReconcileInputs {
        let inputs = self.take_dispatched().await;
        ReconcileInputs { in_transit: self.in_transit.borrow_and_update().clone(), ..inputs }
    }

    async fn take_dispatched(&mut self) -> ReconcileInputs {
        let Self { inputs, state, last_state, .. } = self;
        let mut newest = state.borrow().clone();
        let dispatched = inputs.wait_for(|inputs| {
            // The state may have changed again.
            newest = state.borrow_and_update().clone();
            inputs.is_compatible_with(&newest)
        });
        if let Ok(Ok(inputs)) = timeout(DISPATCH_TIMEOUT, dispatched).await {
            last_state.clone_from(&newest);
            return ReconcileInputs { state: newest, ..inputs.clone() };
        }
        let inputs = inputs.borrow_and_update().clone();
        // The dispatcher may still be behind the state returned last. Do not go back: that could
        // return a down server to rotation.
        if !inputs.is_compatible_with(last_state) {
            last_state.clone_from(&inputs.state);
        }
        ReconcileInputs { state: last_state.clone(), ..inputs }
    }

    /// Waits for a change. Fails once the dispatcher is gone. Cancel-safe.
    pub(super) async fn changed(&mut self) -> Result<(), RecvError> {
        tokio::select! {
            changed = self.inputs.changed() => changed,
            // Raft may shut down first.
            Ok(()) = self.state.changed() => Ok(()),
            Ok(()) = self.in_transit.changed() => Ok(()),
        }
    }

    /// Waits for a change and returns the inputs. If cancelled, [`Self::take`] still returns the
    /// change. Fails once the dispatcher is gone.
    pub(super) async fn next(&mut self) -> Result<ReconcileInputs, RecvError> {
        self.changed().await?;
        Ok(self.take().await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{director, down, host, name, target};

    /// Returns true if a director at this address applies the change ahead of the dispatcher.
    fn goes_ahead(address: u8, change: impl FnOnce(&mut ClusterState)) -> bool {
        goes_ahead_of(&ReconcileInputs { address: host(address), ..director() }, change)
    }

    fn goes_ahead_of(inputs: &ReconcileInputs, change: impl FnOnce(&mut ClusterState)) -> bool {
        let mut newer = ClusterState::clone(&inputs.state);
        change(&mut newer);
        inputs.is_compatible_with(&newer)
    }

    #[test]
    fn only_changes_unrelated_to_the_guard_go_ahead() {
        let heavier = |state: &mut ClusterState| {
            let service = state.rules.services.values_mut().next().unwrap();
            service.servers.values_mut().for_each(|server| server.weight.0 += 1);
        };
        assert!(goes_ahead(11, heavier));
        assert!(goes_ahead(11, |state| drop(state.verdicts.insert(target("r1"), down()))));
        assert!(!goes_ahead(21, heavier), "this node is one of the service's servers");
        assert!(!goes_ahead(11, |state| state.rules.services.clear()));
        assert!(!goes_ahead(11, |state| state.rules.vips.clear()));
        assert!(!goes_ahead(11, |state| drop(
            state.nodes.remove(&name::<lvs_model::NodeName>("r1"))
        )));
    }

    #[test]
    fn verdicts_wait_after_a_leaderless_period() {
        let leaderless = ReconcileInputs { is_leaderless: true, ..director() };
        assert!(!goes_ahead_of(&leaderless, |state| drop(
            state.verdicts.insert(target("r1"), down())
        )));
        assert!(goes_ahead_of(&leaderless, |state| state.revision += 1));
    }

    #[tokio::test(start_paused = true)]
    async fn state_never_regresses_when_the_dispatcher_lags() {
        let first = director();
        let (inputs, inputs_rx) = watch::channel(first.clone());
        let (state, state_rx) = watch::channel(first.state.clone());
        let mut source = InputSource::new(inputs_rx, state_rx);
        state.send_modify(|state| drop(Arc::make_mut(state).verdicts.insert(target("r1"), down())));
        let ahead = source.take().await;
        assert_eq!(ahead.state, *state.borrow());

        state.send_modify(|state| Arc::make_mut(state).rules.vips.clear());
        assert_eq!(source.take().await, ahead, "the guard has not seen the VIP change");
        // The dispatcher sends inputs based on the old state.
        inputs.send_modify(|inputs| inputs.kept_whole = [name("http")].into());
        assert_eq!(
            source.take().await,
            ReconcileInputs { state: ahead.state, ..inputs.borrow().clone() }
        );
        inputs.send_modify(|inputs| inputs.state = state.borrow().clone());
        assert_eq!(source.take().await, *inputs.borrow());
    }

    #[tokio::test(start_paused = true)]
    async fn newest_state_is_taken_alone_or_with_its_inputs() {
        let first = director();
        let (inputs, inputs_rx) = watch::channel(first.clone());
        let (state, state_rx) = watch::channel(first.state.clone());
        let mut source = InputSource::new(inputs_rx, state_rx);
        assert_eq!(source.take().await, first);

        state.send_modify(|state| drop(Arc::make_mut(state).verdicts.insert(target("r1"), down())));
        source.changed().await.unwrap();
        assert_eq!(
            source.take().await,
            ReconcileInputs { state: state.borrow().clone(), ..first.clone() }
        );

        state.send_modify(|state| Arc::make_mut(state).rules.vips.clear());
        let all = ReconcileInputs {
            state: state.borrow().clone(),
            kept_whole: [name("http")].into(),
            ..first
        };
        let (last_state, ()) =
            tokio::join!(source.take(), async { drop(inputs.send_replace(all.clone())) });
        assert_eq!(last_state, all);
        drop(state);
        assert!(
            timeout(Duration::from_millis(1), source.changed()).await.is_err(),
            "nothing has changed"
        );
        drop(inputs);
        assert!(source.changed().await.is_err());
    }
}
