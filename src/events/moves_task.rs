//! Sends this node's VIP state changes to its `move_script` and `fifo` receivers. Each receiver
//! gets changes in order, and none can delay another or a failover.

use super::{
    io::fifo::Fifo,
    moves::{MoveStates, Told, note},
};
use lvs_base::{errors::with_sources, io::durable};
use lvs_health::io::script::ScriptRunner;
use lvs_model::{GroupMove, MoveReceiver, MoveState, MoveSubject, MoveTarget, Obstacles, Ownership, ScriptName, VipName, state::ClusterState};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// Poll interval for a FIFO without a reader.
const LOOK: Duration = Duration::from_secs(1);
/// Initial delay before rerunning a failed script. It doubles after each failure.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A script that still fails after this time is not retried.
const GIVE_UP: Duration = Duration::from_secs(600);
/// Time allowed for final notifications when the agent stops, as in keepalived.
const LAST_WORDS: Duration = Duration::from_millis(900);
/// Larger than the saved state of the maximum number of groups.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Failing scripts and FIFOs, with their errors.
pub type Troubles = BTreeMap<String, String>;

/// The inputs of the task.
pub struct MoveSources {
    /// The groups that this node's guard holds.
    pub ownership: watch::Receiver<Ownership>,
    /// The groups that it cannot take, with reasons.
    pub obstacles: watch::Receiver<Obstacles>,
    /// The replicated state, which defines the sync groups.
    pub state: watch::Receiver<Arc<ClusterState>>,
    /// Whether the node is out of service.
    pub withdrawn: watch::Receiver<bool>,
    /// Fires when the agent stops or the node leaves its cluster, before the worker's tasks are
    /// cancelled.
    pub ending: CancellationToken,
}

/// Sends changes to scripts and FIFOs.
pub struct MoveTeller {
    pub scripts: ScriptRunner,
    /// A runtime directory that records the last state sent to each script, until reboot.
    pub directory: PathBuf,
    /// Publishes delivery errors for `status`.
    pub troubles: watch::Sender<Troubles>,
}

/// Sends changes until `shutdown`, then briefly sends the final ones.
pub async fn run(targets: Vec<MoveTarget>, sources: MoveSources, teller: MoveTeller, shutdown: CancellationToken) {
    if targets.is_empty() {
        return shutdown.cancelled().await;
    }
    let (states, seen) = watch::channel(MoveStates::default());
    let ending = sources.ending.clone();
    let watching = async {
        // Cancel-safe: nothing is sent afterwards.
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = look(sources, &states) => {}
        }
        let for_good = ending.is_cancelled();
        states.send_modify(|states| states.end(for_good));
        // On a worker restart, the next worker sends the rest. Do not delay it: Raft waits for this
        // worker's tasks.
        if for_good {
            sleep(LAST_WORDS).await;
        }
    };
    let (teller, seen) = (&teller, &seen);
    let telling = targets.iter().map(|MoveTarget { receiver, vips }| async move {
        match receiver {
            MoveReceiver::Script(script, limit) => teller.by_script((script, *limit), vips, seen.clone()).await,
            MoveReceiver::Fifo(path) => teller.by_fifo(path, vips, seen.clone()).await,
        }
    });
    // A running script finishes by itself. Its outcome is unknown, so the state is resent after a
    // restart.
    tokio::select! {
        () = watching => {}
        _ = join_all(telling) => {}
    }
}

/// Updates `states` from the guard's reports, starting with the first.
async fn look(sources: MoveSources, states: &watch::Sender<MoveStates>) {
    let MoveSources { mut ownership, obstacles, mut state, mut withdrawn, .. } = sources;
    let mut has_spoken = false;
    loop {
        // Watches keep unseen values, so all arms are cancel-safe.
        let changed = tokio::select! {
            changed = ownership.changed() => changed,
            changed = withdrawn.changed() => changed,
            changed = state.changed(), if has_spoken => changed,
        };
        if changed.is_err() {
            // The guard is gone, so the worker is about to stop.
            return std::future::pending().await;
        }
        let is_withdrawn = *withdrawn.borrow();
        let mut held = ownership.borrow_and_update().clone();
        if is_withdrawn {
            // The guard takes a moment to release the VIPs. Report them as held until then.
            held.retain(|_, holding| holding.is_held());
        }
        has_spoken = true;
        let cluster = state.borrow_and_update().clone();
        states.send_modify(|states| states.are(&held, &obstacles.borrow(), &cluster.rules.vips));
    }
}

/// A change for which a script failed.
struct Refused {
    what: GroupMove,
    since: Instant,
    /// Time of the next attempt.
    next: Instant,
    /// The current backoff.
    pause: Duration,
}

/// A script's failed changes, per group. Each has its own backoff, so that none delays another.
#[derive(Default)]
struct Retries(BTreeMap<MoveSubject, Refused>);

impl Retries {
    /// Returns the retry that is due first.
    fn first(&self) -> Option<&Refused> {
        self.0.values().min_by_key(|refused| refused.next)
    }

    /// Records the result of running the script for `change`.
    fn note(&mut self, what: &GroupMove, is_taken: bool, now: Instant) {
        let before = self.0.remove(&what.subject).filter(|refused| refused.what == *what);
        let (since, pause) = before.map_or((now, FIRST_PAUSE), |refused| (refused.since, (refused.pause * 2).min(LONGEST_PAUSE)));
        if !is_taken && now - since < GIVE_UP {
            self.0.insert(what.subject.clone(), Refused { what: what.clone(), since, next: now + pause, pause });
        }
    }

    /// Returns the state to save for the next worker. The outcome of a failed or `in_flight` change
    /// is unknown, so it is saved as a value that matches no real state, which makes the next
    /// worker resend the current one.
    fn noted(&self, told: &Told, under_way: Option<&GroupMove>) -> Told {
        let mut noted = told.clone();
        let unsure = self.0.values().map(|refused| &refused.what).chain(under_way);
        noted.extend(unsure.map(|what| {
            let nothing_known = GroupMove { state: MoveState::Backup, since_unix_ms: u64::MAX, ..what.clone() };
            (what.subject.clone(), nothing_known)
        }));
        noted
    }
}

impl MoveTeller {
    async fn by_script(
        &self,
        (script, limit): (&ScriptName, Duration),
        vips: &BTreeSet<VipName>,
        mut states: watch::Receiver<MoveStates>,
    ) {
        let file = self.directory.join(format!("moves-{script}.json"));
        let name = format!("script {script}");
        let mut told = load(&file);
        let mut refused = Retries::default();
        loop {
            let (next, is_last) = {
                let states = states.borrow_and_update();
                (states.next(&told, vips), states.is_last())
            };
            let what = match next {
                Some(next) => next,
                None if is_last => return,
                None => {
                    let again = async {
                        match refused.first() {
                            Some(Refused { what, next, .. }) => {
                                sleep_until(*next).await;
                                what.clone()
                            }
                            None => std::future::pending().await,
                        }
                    };
                    // A watch keeps unseen values, so both arms are cancel-safe.
                    tokio::select! {
                        changed = states.changed() => match changed {
                            Ok(()) => continue,
                            Err(_) => return,
                        },
                        again = again => again,
                    }
                }
            };
            save(&file, refused.noted(&told, Some(&what))).await;
            let result = self.scripts.tell_move(script, &what, limit).await;
            refused.note(&what, result.is_ok(), Instant::now());
            if let Err(why) = &result {
                self.say(&name, Some(format!("failed for `{what}`: {why}")));
            } else if refused.0.is_empty() {
                self.say(&name, None);
            }
            note(&mut told, what);
            save(&file, refused.noted(&told, None)).await;
        }
    }

    async fn by_fifo(&self, path: &Path, vips: &BTreeSet<VipName>, mut states: watch::Receiver<MoveStates>) {
        let name = path.display().to_string();
        loop {
            let opened = Fifo::open(path);
            self.say(&name, opened.as_ref().err().map(|error| format!("cannot be written: {}", with_sources(error))));
            let Ok(Some(fifo)) = opened else {
                if states.borrow().is_last() {
                    return;
                }
                // Cancel-safe: both arms only trigger another attempt.
                tokio::select! {
                    () = sleep(LOOK) => {}
                    _ = states.changed() => {}
                }
                continue;
            };
            // A new reader gets the current state of every group.
            let mut told = Told::new();
            loop {
                let (next, is_last) = {
                    let states = states.borrow_and_update();
                    (states.next(&told, vips), states.is_last())
                };
                let goes_on = match next {
                    Some(next) => {
                        let written = fifo.write(&next.to_string()).await.is_ok();
                        note(&mut told, next);
                        written
                    }
                    None if is_last => return,
                    // Both arms are cancel-safe.
                    None => tokio::select! {
                        changed = states.changed() => changed.is_ok(),
                        () = fifo.left() => false,
                    },
                };
                if !goes_on {
                    break;
                }
            }
        }
    }

    /// Sets or clears a receiver's error, and logs any change.
    fn say(&self, receiver: &str, trouble: Option<String>) {
        self.troubles.send_if_modified(|troubles| {
            let before = match &trouble {
                Some(trouble) => troubles.insert(receiver.to_owned(), trouble.clone()),
                None => troubles.remove(receiver),
            };
            if before == trouble {
                return false;
            }
            match &trouble {
                Some(why) => tracing::warn!(receiver, why, "cannot send a VIP state change"),
                None => tracing::info!(receiver, "sending VIP state changes works again"),
            }
            true
        });
    }
}

fn load(file: &Path) -> Told {
    let read = durable::read(file, MAX_FILE_BYTES).unwrap_or_else(|error| {
        tracing::warn!(error = %with_sources(&error), "cannot read the VIP states last sent to a script");
        None
    });
    let told: Vec<GroupMove> = read.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
    told.into_iter().map(|what| (what.subject.clone(), what)).collect()
}

async fn save(file: &Path, told: Told) {
    let told: Vec<GroupMove> = told.into_values().collect();
    let (path, text) = (file.to_owned(), serde_json::to_vec(&told).expect("a move is always serialisable"));
    if let Ok(Err(error)) = spawn_blocking(move || durable::write(&path, &text)).await {
        tracing::warn!(error = %with_sources(&error), "cannot save the VIP states sent to a script; it may get them again after a restart");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Holding;

    #[test]
    fn failed_groups_back_off_independently() {
        let of = |vip: &str| GroupMove {
            subject: MoveSubject::Vip(vip.parse().unwrap()),
            state: MoveState::Backup,
            priority: 100,
            epoch: None,
            since_unix_ms: 0,
            rivals: 0,
        };
        let (mut refused, begun) = (Retries::default(), Instant::now());
        refused.note(&of("a"), false, begun);
        refused.note(&of("b"), false, begun + Duration::from_millis(1));
        let mut turns = Vec::new();
        for _ in 0..5 {
            let Some(Refused { what, next, pause, .. }) = refused.first() else { panic!("no retry is pending") };
            let (what, next) = (what.clone(), *next);
            turns.push((what.args()[1].clone(), pause.as_secs()));
            refused.note(&what, false, next);
        }
        assert_eq!(turns, [("a", 1), ("b", 1), ("a", 2), ("b", 2), ("a", 4)].map(|(vip, pause)| (vip.to_owned(), pause)));
        refused.note(&of("a"), true, begun);
        assert!(refused.first().is_some_and(|refused| refused.what == of("b")));
        refused.note(&of("b"), false, begun + GIVE_UP * 2);
        assert!(refused.first().is_none());
    }

    #[test]
    fn next_worker_resends_after_an_in_flight_script() {
        let vip: VipName = "web".parse().unwrap();
        let (state, epoch) = (MoveState::Master, Some(5));
        let subject = MoveSubject::Vip(vip.clone());
        let under_way = GroupMove { subject, state, priority: 100, epoch, since_unix_ms: 1000, rivals: 0 };
        let noted = Retries::default().noted(&Told::new(), Some(&under_way));
        let next = |ownership: Ownership| {
            let mut states = MoveStates::default();
            states.are(&ownership, &Obstacles::new(), &BTreeMap::new());
            states.next(&noted, &BTreeSet::new()).map(|next| (next.state, next.epoch))
        };
        assert_eq!(next([(vip.clone(), Holding::NotHeld)].into()), Some((MoveState::Backup, epoch)));
        assert_eq!(next([(vip, Holding::Held { epoch: 5, since_unix_ms: 1000 })].into()), Some((MoveState::Master, epoch)));
        assert_eq!(next(Ownership::new()), Some((MoveState::Stop, epoch)));
    }
}
