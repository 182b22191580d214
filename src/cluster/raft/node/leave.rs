//! Removes this node from the cluster: the others commit the removal and then revoke its vote.

use super::RaftNode;
use crate::raft::propose::ProposeError;
use lvs_model::state::{Command, CommandRefusal};
use openraft::{ServerState, async_runtime::WatchReceiver};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

impl RaftNode {
    /// Leaves the cluster permanently and waits until the others no longer need this node's vote.
    /// Succeeds if it was already removed.
    ///
    /// # Errors
    /// As [`RaftNode::propose`]. [`ProposeError::Unknown`] if it is still a voter after `within`;
    /// it should then keep running until it is not.
    pub async fn leave(&self, within: Duration) -> Result<(), ProposeError> {
        let until = Instant::now() + within;
        // Members reject a leader that is no longer a member, so another leader must revoke this
        // node's vote.
        self.try_hand_over().await;
        self.set_leaving(true);
        let (mut removed, mut state) = (self.peers().removed(), self.state());
        let name = self.name();
        let gone = tokio::select! {
            // All arms are cancel-safe: a committed proposal shows up in the state.
            gone = self.propose(Command::NodeLeft(name.clone()), within) => gone.map(drop),
            // A removed node may get no response to its proposal.
            Ok(_) = state.wait_for(|state| !state.nodes.is_empty() && !state.nodes.contains_key(name)) => Ok(()),
            Ok(_) = removed.wait_for(Option::is_some) => return Ok(()),
        };
        match gone {
            Ok(()) | Err(ProposeError::Refused(CommandRefusal::NoSuchNode(_))) => {}
            Err(error) => {
                self.set_leaving(false);
                return Err(error);
            }
        }
        self.wait_until_non_voter(until).await
    }

    /// After this node's removal, waits until a majority has committed its demotion, or a member
    /// reports the removal.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] if it still appears to be a voter at `until`.
    pub async fn wait_until_non_voter(&self, until: Instant) -> Result<(), ProposeError> {
        let (mut view, mut removed, me) = (self.view(), self.peers().removed(), self.id());
        let settled = async {
            // Both arms are cancel-safe.
            tokio::select! {
                _ = view.wait_for(|view| !view.voters.contains(&me)) => false,
                Ok(_) = removed.wait_for(Option::is_some) => true,
            }
        };
        match timeout_at(until, settled).await {
            Ok(true) => Ok(()),
            Ok(false) => self.wait_removal_committed(until).await,
            Err(_) => Err(ProposeError::Unknown {
                why: "it is no longer a member, but is still a voter".to_owned(),
            }),
        }
    }

    /// A leader sees its own demotion as soon as it is written, but must stay until it is
    /// committed.
    async fn wait_removal_committed(&self, until: Instant) -> Result<(), ProposeError> {
        let mut metrics = self.raft().metrics();
        let me = self.id().0;
        // A follower that is no longer a voter learned that from a leader, and need not wait.
        while {
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader
                && metrics.committed_membership_config.membership().voter_ids().any(|id| id == me)
        } {
            if !matches!(timeout_at(until, metrics.changed()).await, Ok(Ok(()))) {
                return Err(ProposeError::Unknown {
                    why: "its removal is not committed yet".to_owned(),
                });
            }
        }
        Ok(())
    }
}
