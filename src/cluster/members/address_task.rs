//! Keeps this node's registered address and zone in sync with `agent.toml`.

use super::{
    clone_check::{CloneError, refuse_running_clone, remember_address},
    join::{JoinSettings, join},
    join_settings::{gossip_seeds, join_settings},
    locate::{Locator, parking_ip},
};
use crate::{io::BootClock, raft::RaftNode};
use lvs_base::{clock::Clock, errors::with_sources, repeats::LogThrottles};
use lvs_config::AgentConfig;
use lvs_model::{
    NodeRecord,
    state::{Command, Joining},
};
use std::{collections::BTreeSet, future::pending, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Delay between attempts; the cluster may lack a quorum.
const RETRY: Duration = Duration::from_secs(5);
/// Timeout per attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between a moved node's searches for the other members.
const LOCATE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a moved node watches its old IP. An original that was down while its clone
/// started regains its place within this time. After it, the machine at the old address is the
/// stale one.
const OLD_ADDRESS_WATCH: Duration = Duration::from_hours(1);

/// Runs until `shutdown`.
///
/// # Errors
/// This machine is a clone. The worker exits, and its successor does not start a member.
pub async fn run(
    config: Arc<AgentConfig>,
    raft: RaftNode,
    shutdown: CancellationToken,
) -> Result<(), CloneError> {
    let task = AddressUpdate { config, raft, displaced: Notify::new() };
    // All waits are cancel-safe: an unfinished request is repeated at the next start.
    shutdown.run_until_cancelled(task.run()).await.unwrap_or(Ok(()))
}

struct AddressUpdate {
    config: Arc<AgentConfig>,
    raft: RaftNode,
    /// Notified when other members have a different address for this node than its own stale
    /// replica.
    displaced: Notify,
}

impl AddressUpdate {
    async fn run(&self) -> Result<(), CloneError> {
        if self.raft.view().wait_for(|view| view.loaded).await.is_err() {
            return pending().await;
        }
        let former =
            self.record().map(|record| record.addr).filter(|addr| *addr != self.config.address);
        if let Some(former) = former {
            refuse_running_clone(&self.config, &self.raft, former).await?;
        }
        // Cancel-safe: only the watch can finish, and it ends the task.
        tokio::select! {
            error = self.watch_for_original(former) => Err(error),
            _ = async { tokio::join!(self.locate(), self.register()) } => Ok(()),
        }
    }

    fn record(&self) -> Option<NodeRecord> {
        self.raft.state().borrow().node_by_id(self.raft.id()).cloned()
    }

    async fn watch_for_original(&self, former: Option<SocketAddr>) -> CloneError {
        let until = Instant::now() + OLD_ADDRESS_WATCH;
        while let Some(former) = former.filter(|_| Instant::now() < until) {
            sleep(RETRY).await;
            if let Err(error) = refuse_running_clone(&self.config, &self.raft, former).await {
                return error;
            }
        }
        pending().await
    }

    /// Searches for the other members while this node has moved or has no quorum.
    async fn locate(&self) {
        let mut locator = Locator::default();
        let mut view = self.raft.view();
        loop {
            let has_moved = self.record().is_some_and(|record| record.addr != self.config.address);
            if has_moved {
                self.raft.directory().note_move(self.raft.id(), self.config.address);
            } else {
                if view.wait_for(|view| !view.quorum).await.is_err() {
                    return pending().await;
                }
                // Give an election time to finish.
                sleep(RETRY).await;
            }
            if has_moved || !view.borrow().quorum {
                let displaced = locator.round(&self.config, &self.raft, has_moved).await;
                if displaced && !has_moved {
                    self.displaced.notify_one();
                }
            }
            sleep(LOCATE_INTERVAL).await;
        }
    }

    async fn register(&self) {
        let config = &self.config;
        let mut state = self.raft.state();
        let id = self.raft.id();
        let differs =
            |record: &NodeRecord| record.zone != config.zone || record.addr != config.address;
        let mut log_throttle = LogThrottles::default();
        let mut failures = 0_u32;
        loop {
            if self.record().is_none_or(|record| !differs(&record)) {
                failures = 0;
                if let Err(error) = remember_address(config) {
                    tracing::warn!(
                        error = with_sources(&error),
                        "cannot record this node's address"
                    );
                }
                // Both arms are cancel-safe.
                tokio::select! {
                    () = self.displaced.notified() => {}
                    Ok(_) = state.wait_for(|state| state.node_by_id(id).is_some_and(differs)) => {}
                }
            }
            if log_throttle.due(&(), "telling", BootClock.now()).is_some() {
                tracing::info!(
                    node = %config.node,
                    address = %config.address,
                    zone = config.zone.as_ref().map(|zone| zone.as_str()),
                    "registering the new address or zone from agent.toml"
                );
            }
            let addr =
                self.parking_address().filter(|_| failures % 3 == 2).unwrap_or(config.address);
            let result = timeout(ATTEMPT_TIMEOUT, self.register_address(addr))
                .await
                .unwrap_or_else(|_| Err("timed out".to_owned()));
            failures = if result.is_ok() { 0 } else { failures.wrapping_add(1) };
            if let Some((why, times)) = result.err().and_then(|why| {
                log_throttle.due(&(), &why, BootClock.now()).map(|times| (why, times))
            }) {
                tracing::warn!(why, times, "the new address or zone is not registered yet");
            }
            sleep(RETRY).await;
        }
    }

    /// Members that have swapped addresses would deadlock. Each frees its old address by first
    /// moving to a reserved one.
    fn parking_address(&self) -> Option<SocketAddr> {
        let own = self.config.address;
        let id = self.raft.id();
        self.raft
            .state()
            .borrow()
            .node_at(own.ip())
            .filter(|owner| owner.id != id && !own.ip().is_loopback())?;
        Some(SocketAddr::new(parking_ip(id, own.ip()), own.port()))
    }

    /// Proposes the change if a leader is reachable, and otherwise asks any member to forward it.
    async fn register_address(&self, addr: SocketAddr) -> Result<(), String> {
        let Self { config, raft, .. } = self;
        let NodeRecord { name, roles, key, .. } =
            self.record().ok_or("this node is no longer a member")?;
        let state = raft.state().borrow().clone();
        if state.nodes.len() > 1 && !raft.view().borrow().quorum {
            // Try the likeliest addresses first: after a renumbering, the registered ones are dead.
            let likely =
                raft.directory().moved().into_values().chain(super::locate::listed_members(config));
            let mut seen = BTreeSet::from([config.address]);
            let seeds: Vec<SocketAddr> = likely
                .chain(gossip_seeds(&state, &name, &[]))
                .filter(|addr| seen.insert(*addr))
                .collect();
            // Keep the roles that the cluster granted, whatever agent.toml requests.
            let settings = JoinSettings { roles, addr, ..join_settings(config, None)? };
            let mut view = raft.view();
            // Both arms are cancel-safe: an abandoned join is harmless, and the change is proposed
            // below.
            tokio::select! {
                joined = join(&seeds, settings) => return joined.map(drop).map_err(|error| with_sources(&error)),
                Ok(_) = view.wait_for(|view| view.quorum) => {}
            }
        }
        let roles = self.record().ok_or("this node is no longer a member")?.roles;
        let joining = Joining {
            name,
            roles,
            addr,
            zone: config.zone.clone(),
            key,
            keeps_id: true,
            token: None,
        };
        raft.propose(Command::NodeJoined(joining), ATTEMPT_TIMEOUT)
            .await
            .map(drop)
            .map_err(|error| with_sources(&error))
    }
}
