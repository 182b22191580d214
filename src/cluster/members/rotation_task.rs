//! On the leader, proposes the next step of a key or CA rotation, and starts one after a node that
//! knows the gossip key or a CA's key has left.

use super::key_inventory::key_inventory;
use crate::{
    gossip::ClusterView,
    io::BootClock,
    raft::{RaftNode, RaftView},
};
use lvs_base::{
    clock::{BootInstant, Clock},
    errors::with_sources,
    repeats::LogThrottles,
};
use lvs_config::AgentConfig;
use lvs_model::{
    Fingerprint, KeyId, NodeName, Secret,
    state::{ClusterState, Command, Security, SecurityChange, rotation, rotation::RotationStep},
};
use lvs_transport::{
    authority::Authority,
    files::{self, FileError},
};
use ring::rand::{SecureRandom, SystemRandom};
use std::{path::Path, sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, watch},
    time::{MissedTickBehavior, interval, sleep},
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// Interval for checking key ages, in addition to waking on changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout per proposal. An uncommitted step is proposed again at the next tick.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay after a failed proposal.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// When this leader first saw the current gossip key and CA in use. A new leader starts over, which
/// only delays the rotation.
#[derive(Default)]
struct Ages {
    key: Option<(KeyId, BootInstant)>,
    authority: Option<(Fingerprint, BootInstant)>,
}

impl Ages {
    fn update(&mut self, security: &Security, now: BootInstant) {
        track(&mut self.key, security.keyring.primary, now);
        track(&mut self.authority, security.authorities.issuing, now);
    }
}

fn track<T: PartialEq>(seen: &mut Option<(T, BootInstant)>, present: Option<T>, now: BootInstant) {
    if seen.as_ref().map(|(id, _)| id) != present.as_ref() {
        *seen = present.map(|id| (id, now));
    }
}

fn age<T>(seen: Option<&(T, BootInstant)>, now: BootInstant) -> Duration {
    seen.map_or(Duration::ZERO, |(_, since)| now.saturating_since(*since))
}

/// Advances rotations while this node leads with a quorum. `key_files` guards the key files.
pub async fn run(
    config: Arc<AgentConfig>,
    key_files: Arc<Mutex<()>>,
    raft: RaftNode,
    mut view: watch::Receiver<Arc<ClusterView>>,
    shutdown: CancellationToken,
) {
    let mut state = raft.state();
    let mut raft_view = raft.view();
    let mut tick = interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut ages = Ages::default();
    let mut failing = LogThrottles::default();
    loop {
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => return,
            // Only the leader needs the timer.
            _ = tick.tick(), if raft.is_leader_with_quorum() => {}
            changed = view.changed() => if changed.is_err() { return },
            changed = state.changed() => if changed.is_err() { return },
            changed = raft_view.changed() => if changed.is_err() { return },
        }
        if !(raft_view.borrow_and_update().loaded && raft.is_leader_with_quorum()) {
            ages = Ages::default();
            continue;
        }
        let now = BootClock.now();
        let known = state.borrow_and_update().clone();
        ages.update(&known.security, now);
        let next_step = next_step(
            &config.node,
            &known,
            &raft_view.borrow(),
            &view.borrow_and_update(),
            &ages,
            now,
        );
        let Some(next_step) = next_step else { continue };
        let proposed = async {
            let _lock = match next_step {
                RotationStep::AddAuthority => Some(key_files.lock().await),
                _ => None,
            };
            propose_step(
                &raft,
                change(next_step, &known, &config.data_dir),
                next_step,
                &mut failing,
            )
            .await;
        };
        tokio::select! {
            // A cancelled proposal may still be committed; the next leader sees it.
            () = shutdown.cancelled() => return,
            () = proposed => {}
        }
    }
}

fn next_step(
    me: &NodeName,
    state: &ClusterState,
    raft_view: &RaftView,
    view: &ClusterView,
    ages: &Ages,
    now: BootInstant,
) -> Option<RotationStep> {
    let live = key_inventory(state, view);
    let followers = || raft_view.voters.iter().chain(&raft_view.learners);
    rotation::next(&rotation::RotationInput {
        security: &state.security,
        me,
        live: &live,
        key_age: age(ages.key.as_ref(), now),
        authority_age: age(ages.authority.as_ref(), now),
        departed_nodes_detached: followers().all(|id| state.node_by_id(*id).is_some()),
        majority_present: raft_view.has_live_majority(state, view),
        all_present: live.len() == state.nodes.len()
            && raft_view.voters.iter().all(|id| state.node_by_id(*id).is_some()),
    })
}

async fn propose_step(
    raft: &RaftNode,
    change: Result<SecurityChange, String>,
    next_step: RotationStep,
    failing: &mut LogThrottles<()>,
) {
    let proposed = async {
        let change = Command::Security(change?);
        tracing::info!(step = %next_step, "next step of the key rotation");
        // Wait until the change is applied, or it would be proposed again.
        raft.propose_and_apply(change, PROPOSAL_TIMEOUT).await.map_err(|error| error.to_string())
    };
    if let Err(error) = proposed.await {
        if let Some(times) = failing.due(&(), &error, BootClock.now()) {
            tracing::warn!(step = %next_step, error, times, "key rotation step failed, retrying");
        }
        sleep(RETRY_DELAY).await;
    }
}

fn change(
    next_step: RotationStep,
    state: &ClusterState,
    data_dir: &Path,
) -> Result<SecurityChange, String> {
    Ok(match next_step {
        RotationStep::AddKey => SecurityChange::KeyAdded {
            key: new_key().ok_or("cannot get random bytes for a new gossip key")?,
            departures: Some(state.security.keyring.departures),
        },
        RotationStep::PromoteKey(id) => SecurityChange::KeyPromoted(id),
        RotationStep::DropKey(id) => SecurityChange::KeyDropped(id),
        RotationStep::AddAuthority => {
            new_authority(&state.cluster_id, data_dir).map_err(|error| with_sources(&error))?
        }
        RotationStep::PromoteAuthority(ca) => SecurityChange::AuthorityPromoted(ca),
        RotationStep::DropAuthority(ca) => SecurityChange::AuthorityDropped(ca),
    })
}

/// Generates a CA, stores its key, and returns the change that adds it. Hold the lock of the key
/// files until this node has applied that, or the renewal task would delete the key as a leftover.
///
/// # Errors
/// The key cannot be written.
pub fn new_authority(cluster_id: &str, data_dir: &Path) -> Result<SecurityChange, FileError> {
    let authority = Authority::generate(cluster_id, BootClock.unix_now());
    files::save_authority(data_dir, &authority)?;
    let fingerprint = authority.fingerprint();
    let der = authority.certificate().to_vec();
    tracing::info!(ca = %fingerprint, "new CA created");
    Ok(SecurityChange::AuthorityAdded { fingerprint, der })
}

/// Generates a gossip key. Returns `None` if the system RNG fails.
pub fn new_key() -> Option<Secret> {
    let mut bytes = Zeroizing::new([0; 32]);
    SystemRandom::new().fill(bytes.as_mut_slice()).ok()?;
    Some(Secret::new(*bytes))
}
