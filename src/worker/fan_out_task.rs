//! Routes the output of each task to the tasks that need it.
//!
//! Each output is derived from the inputs, recomputed when one of its inputs changes, and sent only
//! if it differs.

mod director_links;
mod fit;
mod heard_task;
mod interfaces;
mod numbering_task;
mod orders;
mod readiness_task;
mod sources;
mod word;

pub use interfaces::interface_problems;
pub use sources::Sources;

use interfaces::{below_virtual_macs, interfaces};

use super::{
    assigned::Assigned, fitness::OwnFitness, hearings::FirstRound, observers_task::SharedObservers, path_grace::PathGrace,
    projections,
};
use lvs_base::{rest::rest, clock::{BootClock, BothClocks, Clock}, tasks::{send_news, sleep_until_some}};
use lvs_model::{config::AgentConfig, LessFitGroups, NodeName, Ownership, state::security::PeerKeys, verdict::{HeardVerdicts, Leaderless, Numberings, ToldWeights, Witnesses}};
use lvs_cluster::{gossip::{Facts, NodeState}, members::gossip_seeds};
use lvs_vip::guard::{GuardGone, GuardHandle, protocol::GroupOrder};
use lvs_health::{HealthInputs, own_vote::OwnVote, track::TrackFindings};
use lvs_dataplane::reconcile::{ReconcileInputs, VipsReady};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch::{self, error::RecvError},
    task::yield_now,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// Time a director waits for its first health result before deferring to other directors. Results
/// normally arrive within a few gossip rounds.
const PATIENCE: Duration = Duration::from_secs(5);

/// The inputs of the other tasks.
pub struct Sinks {
    /// Reachable nodes, for Raft.
    pub live: watch::Sender<BTreeSet<NodeName>>,
    /// Seed addresses, for gossip.
    pub seeds: watch::Sender<BTreeSet<SocketAddr>>,
    /// Authorised peers and their keys, for gossip.
    pub speakers: watch::Sender<Arc<PeerKeys>>,
    /// This node's state, for gossip.
    pub word: watch::Sender<Arc<NodeState>>,
    /// Target indexes with which gossip decodes other nodes' bitmaps.
    pub numberings: watch::Sender<Numberings>,
    /// Check assignments, for the health task.
    pub health: watch::Sender<HealthInputs>,
    pub reconcile: watch::Sender<ReconcileInputs>,
    pub guard: GuardHandle,
}

/// The routing task of one member.
pub struct FanOut {
    pub config: Arc<AgentConfig>,
    /// Static information that this node gossips about itself.
    pub facts: Facts,
    pub sources: Sources,
    pub sinks: Sinks,
    /// The values last sent to the guard.
    pub told: Told,
    /// Since when the kernel has been programmed without any health result being known.
    pub uninformed_since: Option<Instant>,
    /// The observers of each target.
    pub observers: SharedObservers,
    pub assigned: Assigned,
    /// Tracks whether a Raft leader can commit verdicts.
    pub leaderless: Leaderless,
    /// This director's fitness for each VIP group.
    pub fitness: OwnFitness,
    /// Covers connections that can only be learnt from sync messages.
    pub first_round: FirstRound,
    /// Servers that stay in rotation although only this director cannot reach them.
    pub path_grace: PathGrace,
    /// Decides when this node abstains from voting servers down.
    pub vote: OwnVote,
    /// Target indexes for the bitmap of healthy servers.
    pub numberings: Numberings,
    /// `None` before the first pass.
    pub kept: Option<Kept>,
    /// Per-server changes are debounced until this time.
    pub rests_until: Instant,
}

/// Cached projections, valid until an input changes.
pub struct Kept {
    groups: Arc<Vec<GroupOrder>>,
    in_place: Arc<BTreeMap<NodeName, VipsReady>>,
    weights: Arc<ToldWeights>,
    heard_verdicts: Option<Arc<HeardVerdicts>>,
    ready: Option<bool>,
    less_fit: Option<LessFitGroups>,
    /// Set when interfaces have appeared or disappeared.
    is_stale: bool,
}

/// Poll interval for the presence of the VIP groups' interfaces.
const LOOK: Duration = Duration::from_millis(500);

/// The values last sent to the guard, so that only changes are sent.
#[derive(Default)]
pub struct Told {
    speakers: Option<Arc<PeerKeys>>,
    groups: Option<Vec<GroupOrder>>,
    /// The inputs from which `groups` was derived.
    weighed: Option<(Arc<Vec<GroupOrder>>, Arc<TrackFindings>, Ownership)>,
    ready: Option<bool>,
    less_fit: Option<LessFitGroups>,
    absent: BTreeSet<String>,
}

impl FanOut {
    /// Runs until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), GuardGone> {
        let mut look = interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.pass_on().await?;
            self.rests_until = Instant::now() + rest(self.sources.own.borrow().len());
            let (config, seen, rests_until) = (&self.config, &self.told.absent, &self.rests_until);
            let patience_ends = self.uninformed_since.map(|since| since + PATIENCE).filter(|end| *end > Instant::now());
            let judged = [self.fitness.deadline(), self.path_grace.deadline(), self.vote.deadline(), self.leaderless.deadline()];
            let judged = judged.into_iter().chain([self.numberings.deadline(), self.first_round.deadline()]);
            let judged = judged.flatten().map(|at| Instant::now() + (at - BootClock.now()));
            let due = patience_ends.into_iter().chain(judged).min();
            let Sources {
                state,
                raft,
                view,
                own,
                own_services,
                runs_late,
                ownership,
                refused,
                network,
                neighbours,
                report,
                tracks,
                refilled,
                moved_off,
                holds,
                replica,
                vip_probes,
                conditions,
                withdrawn,
            } = &mut self.sources;
            let now = state.borrow().clone();
            // Interfaces are polled; all other inputs are event-driven.
            let interfaces_change = async {
                if !now.is_director(&config.node) {
                    return pending().await;
                }
                loop {
                    look.tick().await;
                    if interfaces(&now, config).1 != *seen {
                        return;
                    }
                }
            };
            // Debounced, because these change constantly when many of thousands of servers fail.
            // The reconciler receives new verdicts directly.
            let of_servers = async {
                if *rests_until > Instant::now() {
                    sleep_until(*rests_until).await;
                }
                tokio::select! {
                    changed = again(state) => changed,
                    changed = raft.changed() => changed,
                    changed = again(view) => changed,
                    changed = again(own) => changed,
                    changed = again(report) => changed,
                }
            };
            // All arms are cancel-safe: a watch stays marked as changed until the next pass reads
            // it, and a missed tick comes again.
            let changed = tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                () = interfaces_change => {
                    self.kept.iter_mut().for_each(|kept| kept.is_stale = true);
                    Ok(())
                }
                changed = of_servers => changed,
                changed = again(own_services) => changed,
                changed = runs_late.changed() => changed,
                changed = again(ownership) => changed,
                changed = again(refused) => changed,
                changed = again(network) => changed,
                changed = again(neighbours) => changed,
                changed = tracks.changed() => changed,
                changed = refilled.changed() => changed,
                changed = again(moved_off) => changed,
                changed = again(holds) => changed,
                changed = again(replica) => changed,
                changed = again(vip_probes) => changed,
                changed = again(conditions) => changed,
                changed = again(withdrawn) => changed,
                () = sleep_until_some(due) => Ok(()),
            };
            if changed.is_err() {
                return Ok(());
            }
        }
    }

    /// Updates the outputs affected by changed inputs. The reconciler comes first, since it affects
    /// traffic.
    async fn pass_on(&mut self) -> Result<(), GuardGone> {
        let me = &self.config.node.clone();
        let news = self.sources.news(self.kept.is_none());
        let state = self.sources.state.borrow_and_update().clone();
        let loaded = self.sources.raft.borrow_and_update().loaded && self.sources.replica.borrow().checked;
        let view = self.sources.view.borrow_and_update().clone();
        let own = self.sources.own.borrow_and_update().clone();
        let ownership = self.sources.ownership.borrow_and_update().clone();
        let report = self.sources.report.borrow_and_update().clone();
        let heard = view.observer_reports();
        let former = self.kept.take();
        let (in_place, weights) = match &former {
            Some(kept) if !news.state && !news.view => (kept.in_place.clone(), kept.weights.clone()),
            _ => (Arc::new(projections::in_place(&view)), self.observers.weights(&state, &heard).await),
        };
        let known = former.as_ref().filter(|_| !news.state && !news.view).and_then(|kept| kept.heard_verdicts.as_ref());
        let heard_verdicts = self.heard_verdicts(&state, &heard, known, BootClock.now()).await;
        let (less_fit, kept_whole) = self.fit((&state, &view, &own, &in_place), &heard, &report, BootClock.now());
        let roles = state.nodes.get(me).map_or_else(|| self.config.roles.clone(), |node| node.roles.clone());
        let inputs = ReconcileInputs {
            loaded,
            roles: roles.clone(),
            address: self.config.address.ip(),
            state: state.clone(),
            in_place: in_place.clone(),
            weights: weights.clone(),
            own: own.clone(),
            heard_verdicts: heard_verdicts.clone().unwrap_or_default(),
            is_leaderless: heard_verdicts.is_some(),
            ownership: ownership.clone(),
            in_transit: BTreeSet::new(),
            kept_whole,
            in_grace: self.path_grace.servers(),
            sync_interface: projections::sync_interface(&state, &self.config),
            below_virtual_macs: below_virtual_macs(&state, &self.config),
            directors: director_links::director_links(&roles, &state, &view),
        };
        send_news(&self.sinks.reconcile, inputs);
        let groups = match &former {
            Some(kept) if !news.state && !kept.is_stale => kept.groups.clone(),
            _ => Arc::new(self.groups(&state)),
        };
        // A VIP must be removed before its services.
        self.tell_groups(loaded, &groups)?;
        if news.state {
            // The rest is slow with many servers, so let other tasks run first.
            yield_now().await;
            let speakers = Arc::new(projections::speakers(&state));
            self.tell_guard_who_speaks(&speakers)?;
            send_news(&self.sinks.speakers, speakers);
            send_news(&self.sinks.seeds, gossip_seeds(&state, me, &self.config.seeds));
        }
        if news.state || news.view {
            let witnesses = Witnesses::heard(&state, &heard);
            let observers = self.observers.of(&state, &witnesses).await;
            let assignments = self.assigned.to(me, &state, &witnesses, &observers).clone();
            let peer_alarms = lvs_health::peer_alarms(me, &heard, &assignments);
            let (silent, held) = (view.silent(), projections::held(&view));
            let inputs = HealthInputs { assignments, peer_alarms, silent, in_place: in_place.clone(), held };
            send_news(&self.sinks.health, inputs);
            send_news(&self.sinks.live, witnesses.live);
        }
        let ready = self.readiness(&state, &view, &report);
        let now = BothClocks { boot: BootClock.now(), unix: BootClock.unix_now() };
        let is_renumbered = self.renumber(loaded, &state, now.boot).await;
        let news_of_word = self.judge_vote(&heard, &own, now)
            || is_renumbered
            || news.state
            || news.word
            || former.as_ref().is_none_or(|kept| kept.is_stale || kept.ready != ready || kept.less_fit != less_fit);
        if news_of_word {
            let word = self.word(&roles, &groups, (ready, &less_fit), (&own, &ownership, &report));
            send_news(&self.sinks.word, Arc::new(word));
        }
        if loaded {
            self.told.standing(&self.sinks.guard, ready, less_fit.as_ref())?;
        }
        self.kept = Some(Kept { groups, in_place, weights, heard_verdicts, ready, less_fit, is_stale: false });
        Ok(())
    }
}

/// Waits for a change but leaves it marked as unseen, for the next pass to detect.
async fn again<T>(source: &mut watch::Receiver<T>) -> Result<(), RecvError> {
    let changed = source.changed().await;
    source.mark_changed();
    changed
}
