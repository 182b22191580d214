//! Watches the processes that this node's servers need, and reports an exit immediately.

use super::{
    io::processes::{Process, WatchedProcess, find},
    own_processes::{OwnProcesses, ProcessState, own_processes, words},
    own_services::{OfRules, OwnWords},
};
use lvs_base::{clock::{BootInstant, Clock}, tasks::blocking};
use lvs_model::{check::process::ProcessCheck, state::{ClusterState, Target}, verdict::Observation};
use futures_util::future::select_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::IpAddr,
    sync::Arc,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// The pause between searches is at least this multiple of a search's duration, which limits them
/// to 1% of the time.
const SHARE: u32 = 100;

/// Publishes the results of this node's process checks on `out`.
pub async fn run(
    own: IpAddr,
    mut state: watch::Receiver<Arc<ClusterState>>,
    out: watch::Sender<OwnWords>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let mut services = OfRules::<BTreeMap<Target, OwnProcesses>>::default();
    let mut processes = Processes::default();
    loop {
        let current = state.borrow_and_update().clone();
        services.renew(&current, || own_processes(&current, own));
        processes.look(&services.made, &*clock).await;
        let former = out.borrow().processes.clone();
        let words = words(&services.made, &processes.states, &former, clock.unix_now());
        for (target, Observation { seen: to, reason: why, .. }) in &words {
            if former.get(target).is_none_or(|word| word.seen != *to) {
                tracing::info!(service = %target.service, real_server = %target.server, ?to, why = why.to_string(), "process check state changed");
            }
        }
        out.send_if_modified(|told| {
            let is_news = *told.processes != words;
            if is_news {
                told.processes = Arc::new(words);
            }
            is_news
        });
        // All arms are cancel-safe: an exited process stays exited.
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = state.changed() => if changed.is_err() { return },
            ended = processes.ended() => processes.forget(&ended),
            () = sleep_until(&*clock, processes.next_look) => {}
        }
    }
}

/// Sleeps until `at`, or forever if it is `None`. Cancel-safe.
async fn sleep_until(clock: &dyn Clock, at: Option<BootInstant>) {
    match at {
        Some(at) => sleep(at - clock.now()).await,
        None => pending().await,
    }
}

/// The state of all required processes.
#[derive(Default)]
struct Processes {
    /// A process without an entry is searched for immediately.
    states: BTreeMap<ProcessCheck, ProcessState>,
    running: BTreeMap<ProcessCheck, WatchedProcess>,
    /// Time of the next search for missing processes.
    next_look: Option<BootInstant>,
}

impl Processes {
    /// Searches for processes without a state, and for missing ones if that is due.
    async fn look(&mut self, services: &BTreeMap<Target, OwnProcesses>, clock: &dyn Clock) {
        let needed: BTreeSet<&ProcessCheck> = services.values().flat_map(|own| &own.needed).map(|(process, _)| process).collect();
        self.states.retain(|process, _| needed.contains(process));
        self.running.retain(|process, _| needed.contains(process));
        let begun = clock.now();
        let is_due = self.next_look.is_some_and(|due| due <= begun);
        let is_wanted = |process: &&ProcessCheck| match self.states.get(*process) {
            None => true,
            Some(state) => is_due && !matches!(state, ProcessState::Runs(_)),
        };
        let wanted: BTreeSet<ProcessCheck> = needed.into_iter().filter(is_wanted).cloned().collect();
        if !wanted.is_empty() {
            for (process, found) in blocking(move || find(wanted)).await {
                self.take(process, found);
            }
        }
        let missing = services.values().flat_map(|own| &own.needed).filter(|(process, _)| !self.running.contains_key(process));
        let interval = missing.map(|(_, interval)| *interval).min();
        let took = clock.now().saturating_since(begun);
        let next = interval.map(|interval| begun + interval.max(took * SHARE));
        // Wakeups for other reasons do not postpone the search.
        self.next_look = next.map(|next| self.next_look.filter(|due| *due > begun).map_or(next, |due| due.min(next)));
    }

    fn take(&mut self, process: ProcessCheck, found: Result<Process, ProcessState>) {
        let watched = found.and_then(|found| {
            let number = found.number;
            let watched =
                found.watch().map_err(|error| ProcessState::Hidden(format!("cannot watch process {number}: {error}")))?;
            Ok((number, watched))
        });
        let state = match watched {
            Ok((number, watched)) => {
                self.running.insert(process.clone(), watched);
                ProcessState::Runs(number)
            }
            Err(state) => state,
        };
        self.states.insert(process, state);
    }

    /// Waits for the first process to exit. Cancel-safe.
    async fn ended(&self) -> ProcessCheck {
        let end = |(process, running)| {
            Box::pin(async move {
                WatchedProcess::ended(running).await;
                ProcessCheck::clone(process)
            })
        };
        let ends: Vec<_> = self.running.iter().map(end).collect();
        if ends.is_empty() { pending().await } else { select_all(ends).await.0 }
    }

    /// Triggers a new search, since another process may have replaced this one.
    fn forget(&mut self, process: &ProcessCheck) {
        self.running.remove(process);
        self.states.remove(process);
    }
}
