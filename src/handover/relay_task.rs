//! Carries the kernel's sync entries to the other directors, over their authenticated connections.
//!
//! ```text
//! master daemon ─▶ lo ─▶ backlog ─▶ one sender for each director ─▶ TLS ─▶ lo ─▶ backup daemon
//! ```
//! A sender repeats a request until it is answered. Entries are lost only when a queue overflows or
//! the relay starts, and the next request then says so.

use super::{copy_io::Handovers, message::Handover, transits::GroupNames};
use lvs_base::errors::with_sources;
use lvs_host::ConditionBoard;
use lvs_kernel::{
    SyncEntry,
    io::{Ipvs, RelayDaemons, RelayError},
};
use lvs_model::{Code, Fault, NodeName, Subject, state::ClusterState};
use lvs_reconcile::RelayPlan;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::broadcast,
    task::{JoinSet, yield_now},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// The pause after a read, in which a busy kernel's messages add up to one request.
const BATCH_TIME: Duration = Duration::from_millis(50);
const CHUNK_BYTES: usize = 16 << 10;
/// The chunks that wait for the slowest director: 8 MB at most, or 25 s of moderate traffic.
const BACKLOG_CHUNKS: usize = 512;
const REQUEST_BYTES: usize = 256 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Neither a stopped daemon nor a dropped message causes a notification.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Entries of the kernel, or `None` in place of some that were dropped.
type Chunk = Option<Arc<[u8]>>;

/// Runs until `shutdown`.
pub async fn run(handovers: Handovers, conditions: ConditionBoard, shutdown: CancellationToken) {
    let mut report = handovers.report.clone();
    // A killed worker leaves its daemons behind.
    stop(&handovers).await;
    while !shutdown.is_cancelled() {
        let plan = report.borrow().relay.clone();
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => {}
            true = async { report.wait_for(|report| report.relay != plan).await.is_ok() } => {}
            () = carry_out(&plan, &handovers, &conditions) => {}
        }
        if plan == RelayPlan::Wanted {
            stop(&handovers).await;
        }
    }
}

/// Returns when the relay should be started again.
async fn carry_out(plan: &RelayPlan, handovers: &Handovers, conditions: &ConditionBoard) {
    let note = match plan {
        RelayPlan::Wanted => return relay(handovers, conditions).await,
        RelayPlan::Unused => None,
        RelayPlan::ForeignServices => {
            Some(off("this machine has IPVS services of another program", "remove them"))
        }
        RelayPlan::OwnSysctl(name) => {
            Some(off(&format!("net.ipv4.vs.{name} is set"), "restore the kernel's default"))
        }
        RelayPlan::MixedFamilies => Some(off(
            "a tunnel leads to the other address family",
            "give each server an address in the family of its VIP",
        )),
    };
    conditions.set("sync", note);
    std::future::pending::<()>().await;
}

fn off(cause: &str, remedy: &str) -> Fault {
    Fault::info(
        Code::SyncOff,
        Subject::ThisNode,
        format!("a director's crash resets open connections: sync is off here, because {cause}"),
        format!("{remedy}, or accept that with `sync = false` in [ipvs]"),
    )
}

async fn relay(handovers: &Handovers, conditions: &ConditionBoard) {
    let publish = |runs: bool| {
        handovers
            .progress
            .send_if_modified(|progress| progress.is_relaying.replace(runs) != Some(runs))
    };
    let daemons = match RelayDaemons::start().await {
        Ok(daemons) => Arc::new(daemons),
        Err(error) => {
            let remedy = match error {
                RelayError::ForeignDaemon => "stop that daemon, or describe it in [ipvs.sync]",
                RelayError::Unprotected(_) => "use Linux 5.12 or later with nf_tables",
                RelayError::ReadOnly => "set the sysctls of connection sync on the host",
                RelayError::Blocked => "let the firewall accept all traffic on lo",
                RelayError::Daemon(_) | RelayError::Socket(_) => "read the kernel's log",
            };
            stop(handovers).await;
            conditions.set("sync", Some(off(&with_sources(&error), remedy)));
            publish(false);
            return sleep(CHECK_INTERVAL).await;
        }
    };
    conditions.set("sync", None::<Fault>);
    handovers.relay.reset(Some(daemons.clone()));
    handovers.note_start(handovers.relay.relayed(&handovers.state()).groups.clone());
    publish(true);
    let backlog = broadcast::Sender::new(BACKLOG_CHUNKS);
    let replace_templates =
        async { while daemons.replace(&handovers.relay.moved_templates().await).await.is_ok() {} };
    // Whichever ends first takes the others with it.
    tokio::select! {
        biased;
        () = run_senders(handovers, &backlog) => {}
        () = read(&daemons, &backlog) => sleep(CHECK_INTERVAL).await,
        () = check(handovers, &daemons, &backlog) => {}
        () = replace_templates => {}
    }
    tracing::info!("restarting the sync daemons");
}

async fn read(daemons: &RelayDaemons, backlog: &broadcast::Sender<Chunk>) {
    while let Ok(entries) = daemons.read(CHUNK_BYTES).await {
        let has_more = entries.len() >= CHUNK_BYTES;
        // This fails only without other directors.
        let _ = backlog.send(Some(entries.into()));
        if has_more { yield_now().await } else { sleep(BATCH_TIME).await }
    }
}

/// Reports dropped messages, until the daemons need a restart.
async fn check(handovers: &Handovers, daemons: &RelayDaemons, backlog: &broadcast::Sender<Chunk>) {
    let mut known = [0; 2];
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some([unread, unwritten]) = daemons.dropped().await else { return };
        let relayed = handovers.relay.relayed(&handovers.state());
        if unread != known[0] {
            let _ = backlog.send(None);
        }
        if unwritten != known[1] {
            handovers.note_loss(&relayed.groups);
        }
        known = [unread, unwritten];
        handovers.relay.prune(&relayed);
    }
}

/// Keeps one sender running for each other director.
async fn run_senders(handovers: &Handovers, backlog: &broadcast::Sender<Chunk>) {
    let others = |state: &ClusterState| -> Vec<NodeName> {
        let names = state.directors().map(|node| &node.name);
        names.filter(|name| **name != handovers.me).cloned().collect()
    };
    let mut states = handovers.raft.state();
    loop {
        let directors = others(&states.borrow());
        let mut senders = JoinSet::new();
        for director in &directors {
            senders.spawn(send_to(handovers.clone(), director.clone(), backlog.subscribe()));
        }
        if states.wait_for(|state| others(state) != directors).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn send_to(
    handovers: Handovers,
    director: NodeName,
    mut backlog: broadcast::Receiver<Chunk>,
) {
    let mut view = handovers.view.clone();
    let mut entries = Vec::new();
    // Nobody has relayed what happened before this start.
    let mut has_lost = true;
    loop {
        while let Some(request) = request(&handovers, &entries, has_lost)
            && handovers.call(&director, &request, REQUEST_TIMEOUT).await.is_err()
        {
            sleep(RETRY_DELAY).await;
            let _ = view.wait_for(|view| view.is_live(&director)).await;
        }
        (entries, has_lost) = next_batch(&mut backlog).await;
    }
}

/// Waits for a chunk, and joins all that are ready. Also returns whether entries were lost.
async fn next_batch(backlog: &mut broadcast::Receiver<Chunk>) -> (Vec<u8>, bool) {
    let mut entries = Vec::new();
    let mut has_lost = false;
    loop {
        match backlog.recv().await {
            Ok(Some(chunk)) => entries.extend_from_slice(&chunk),
            Ok(None) | Err(_) => has_lost = true,
        }
        if backlog.is_empty() || entries.len() >= REQUEST_BYTES {
            return (entries, has_lost);
        }
    }
}

/// Only the groups that this director forwards now are relayed. Once another has a group, late
/// entries could replace its newer ones. Returns `None` if that leaves nothing to say.
fn request(handovers: &Handovers, all: &[u8], has_lost: bool) -> Option<Handover> {
    let state = handovers.state();
    let relayed = handovers.relay.relayed(&state);
    let mut active = relayed.groups.clone();
    let held = handovers.transits.borrow().held().clone();
    active.retain(|group| held.contains(group) || state.rules.mode_of(group).uses_bgp());
    let mut entries = Vec::with_capacity(all.len());
    for entry in SyncEntry::all(all) {
        let group = relayed.movable.group_of(entry.table_address(), &entry.connection());
        if group.is_some_and(|group| active.contains(group)) {
            entries.extend_from_slice(entry.bytes());
        }
    }
    let lost = if has_lost { active } else { GroupNames::new() };
    (!entries.is_empty() || !lost.is_empty()).then_some(Handover::Relay { entries, lost })
}

async fn stop(handovers: &Handovers) {
    handovers.relay.reset(None);
    if let Err(error) = Ipvs::default().stop_private_daemons().await {
        tracing::warn!(error = with_sources(&error), "cannot stop the sync daemons on lo");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn overflowing_backlog_is_reported_as_a_loss() {
        let (sender, mut backlog) = broadcast::channel::<Chunk>(2);
        let send = |bytes: &[u8]| {
            for byte in bytes {
                sender.send(Some([*byte].into())).unwrap();
            }
        };
        send(&[0, 1]);
        assert_eq!(next_batch(&mut backlog).await, (vec![0, 1], false));
        send(&[2, 3, 4]);
        assert_eq!(next_batch(&mut backlog).await, (vec![3, 4], true));
    }
}
