//! Keeps the cluster's record of this node's address and zone equal to `agent.toml`.

use super::{
    clone_task::{CloneError, refuse_running_clone, remember_address},
    join_settings::{gossip_seeds, join_settings},
    join_task::{JoinSettings, join},
    locate_task::Locator,
};
use crate::{
    base::errors::with_sources,
    clock::{BootClock, Clock},
    config::AgentConfig,
    model::NodeRecord,
    raft::RaftNode,
    repeats::Repeats,
    rules::{Command, Joining},
};
use std::{
    collections::BTreeSet,
    future::pending,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Between two attempts: the cluster may have no quorum now.
const RETRY: Duration = Duration::from_secs(5);
/// One attempt.
const ATTEMPT: Duration = Duration::from_secs(20);
/// Between two rounds of a moved node's search for the others.
const LOCATE_EVERY: Duration = Duration::from_secs(1);
/// How long a moved node watches its former address. An original that was down while its clone
/// started gets its place back in this time; later, the machine at the old address is the stale one.
const WATCH_FORMER: Duration = Duration::from_secs(3600);

/// Runs until `shutdown`.
///
/// # Errors
/// This machine has turned out to be a clone. The worker ends, and the next one does not start a member.
pub async fn run(config: Arc<AgentConfig>, raft: RaftNode, shutdown: CancellationToken) -> Result<(), CloneError> {
    let task = AddressUpdate { config, raft, displaced: Notify::new() };
    // Every wait is cancel-safe: an unfinished request is made again at the next start.
    shutdown.run_until_cancelled(task.run()).await.unwrap_or(Ok(()))
}

struct AddressUpdate {
    config: Arc<AgentConfig>,
    raft: RaftNode,
    /// The others have another address for this node than its own stale replica has.
    displaced: Notify,
}

impl AddressUpdate {
    async fn run(&self) -> Result<(), CloneError> {
        if self.raft.view().wait_for(|view| view.loaded).await.is_err() {
            return pending().await;
        }
        let former = self.record().map(|record| record.addr).filter(|addr| *addr != self.config.address);
        if let Some(former) = former {
            refuse_running_clone(&self.config, &self.raft, former).await?;
        }
        // Cancel-safe: only the watch ever ends, and the task with it.
        tokio::select! {
            error = self.watch(former) => Err(error),
            _ = async { tokio::join!(self.locate(), self.register()) } => Ok(()),
        }
    }

    fn record(&self) -> Option<NodeRecord> {
        self.raft.state().borrow().node_by_id(self.raft.id()).cloned()
    }

    async fn watch(&self, former: Option<SocketAddr>) -> CloneError {
        let until = Instant::now() + WATCH_FORMER;
        while let Some(former) = former.filter(|_| Instant::now() < until) {
            sleep(RETRY).await;
            if let Err(error) = refuse_running_clone(&self.config, &self.raft, former).await {
                return error;
            }
        }
        pending().await
    }

    /// Looks for the others while this node has moved or hears no leader.
    async fn locate(&self) {
        let (mut locator, mut view) = (Locator::default(), self.raft.view());
        loop {
            let has_moved = self.record().is_some_and(|record| record.addr != self.config.address);
            if has_moved {
                self.raft.directory().note_move(self.raft.id(), self.config.address);
            } else {
                if view.wait_for(|view| !view.quorum).await.is_err() {
                    return pending().await;
                }
                // Usually an election ends first.
                sleep(RETRY).await;
            }
            if has_moved || !view.borrow().quorum {
                let displaced = locator.round(&self.config, &self.raft, has_moved).await;
                if displaced && !has_moved {
                    self.displaced.notify_one();
                }
            }
            sleep(LOCATE_EVERY).await;
        }
    }

    async fn register(&self) {
        let (config, mut state, id) = (&self.config, self.raft.state(), self.raft.id());
        let differs = |record: &NodeRecord| record.zone != config.zone || record.addr != config.address;
        let (mut lines, mut failures) = (Repeats::default(), 0_u32);
        loop {
            if self.record().is_none_or(|record| !differs(&record)) {
                failures = 0;
                if let Err(error) = remember_address(config) {
                    tracing::warn!(error = with_sources(&error), "cannot note this node's address");
                }
                // Cancel-safe, both.
                tokio::select! {
                    () = self.displaced.notified() => {}
                    Ok(_) = state.wait_for(|state| state.node_by_id(id).is_some_and(differs)) => {}
                }
            }
            if lines.due(&(), "telling", BootClock.now()).is_some() {
                tracing::info!(node = %config.node, address = %config.address, zone = ?config.zone, "telling the cluster the new address or zone of agent.toml");
            }
            let addr = self.parking_address().filter(|_| failures % 3 == 2).unwrap_or(config.address);
            let told = timeout(ATTEMPT, self.tell(addr)).await.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
            failures = if told.is_ok() { 0 } else { failures.wrapping_add(1) };
            if let Some((why, times)) = told.err().and_then(|why| lines.due(&(), &why, BootClock.now()).map(|times| (why, times)))
            {
                tracing::warn!(why, times, "the cluster does not know the new address or zone yet");
            }
            sleep(RETRY).await;
        }
    }

    /// Members that have swapped addresses would wait for each other for ever. Each frees its old
    /// address by first moving to one that no machine has (RFC 2544, RFC 6666).
    fn parking_address(&self) -> Option<SocketAddr> {
        let (own, id) = (self.config.address, self.raft.id());
        self.raft.state().borrow().node_at(own.ip()).filter(|owner| owner.id != id && !own.ip().is_loopback())?;
        let [.., high, low] = id.0.to_be_bytes();
        let ip = match own.ip() {
            IpAddr::V4(_) => Ipv4Addr::new(198, 19, high, low).into(),
            IpAddr::V6(_) => Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, u16::from_be_bytes([high, low])).into(),
        };
        Some(SocketAddr::new(ip, own.port()))
    }

    /// Proposes the change if a leader reaches this node, and otherwise asks any member to pass it on.
    async fn tell(&self, addr: SocketAddr) -> Result<(), String> {
        let Self { config, raft, .. } = self;
        let NodeRecord { name, roles, key, .. } = self.record().ok_or("this node is no member any more")?;
        let state = raft.state().borrow().clone();
        if state.nodes.len() > 1 && !raft.view().borrow().quorum {
            // The likeliest first: after a renumbering, nobody answers at the recorded addresses.
            let likely = raft.directory().moved().into_values().chain(config.seeds.iter().copied());
            let mut seen = BTreeSet::from([config.address]);
            let seeds: Vec<SocketAddr> =
                likely.chain(gossip_seeds(&state, &name, &[])).filter(|addr| seen.insert(*addr)).collect();
            // The roles that the cluster granted are kept, whatever agent.toml asks for.
            let settings = JoinSettings { roles, addr, ..join_settings(config, None)? };
            let mut view = raft.view();
            // Cancel-safe, both: a join that is abandoned is harmless, and is proposed below.
            tokio::select! {
                joined = join(&seeds, settings) => return joined.map(drop).map_err(|error| with_sources(&error)),
                Ok(_) = view.wait_for(|view| view.quorum) => {}
            }
        }
        let roles = self.record().ok_or("this node is no member any more")?.roles;
        let joining = Joining { name, roles, addr, zone: config.zone.clone(), key, keeps_id: true, token: None };
        raft.propose(Command::NodeJoined(joining), ATTEMPT).await.map(drop).map_err(|error| with_sources(&error))
    }
}
