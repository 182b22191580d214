//! Copies connections between directors around the move of VIP groups, and after a gap in sync.

use super::{
    ended::ActiveBefore,
    gaps::Gaps,
    groups::{Forwarded, Movable, services_of, table_address, table_addresses},
    listing_rules::{
        FULL_LISTING_TIMEOUT, QUICK_LISTING_TIMEOUT, receiver_timeout, sender_timeout,
    },
    message::{Extent, Handover, HandoverAnswer},
    relay_io::Relay,
    transits::{GroupNames, LEAVING_FOR, Transits},
    turns_io::Turns,
};
use futures_util::future::{join, join_all};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
    tasks::blocking,
};
use lvs_cluster::{
    gossip::ClusterView,
    raft::RaftNode,
    rpc::{CallError, Rpc},
};
use lvs_director::SyncProgress;
use lvs_kernel::{
    Completeness, ConnectionList, ImportMode, MAX_COPIED_CONNECTIONS, SyncedConnection,
    io::{Ends, ImportResult, Ipvs, MAX_REMNANTS, Remnants, connections_to, import_connections},
};
use lvs_model::{GroupMode, NodeName, SyncMode, state::ClusterState};
use lvs_queries::PackedConnections;
use lvs_reconcile::{Decision, OutReason, Presence, ReconcileReport};
use std::{mem::take, sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, sleep_until, timeout},
};

/// A move waits this long for the copy at most. The rest is copied afterwards.
const PREPARE_TIMEOUT: Duration = Duration::from_millis(2500);
/// The end of that time, which is left for the last entries to be sent.
const PREPARE_MARGIN: Duration = Duration::from_millis(200);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// A former holder that gossip has not heard this long after a takeover is considered dead. That
/// allows for an absence of 3 s.
const RETURN_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The former holder keeps forwarding for 100 ms after the release, and may accept connections.
const FORWARDING_TAIL: Duration = Duration::from_millis(120);
/// The former holder of a routed group forwards until the routers have the new route.
const ROUTING_TAIL: Duration = Duration::from_millis(800);
/// A copy that is later than this after a takeover replaces no entry.
const MAX_COPY_LAG: Duration = Duration::from_secs(1);
/// A director that is a real server too adds or removes its services within this time.
const SERVICES_TIMEOUT: Duration = Duration::from_millis(500);
/// A stopping worker waits this long for its successors. The guard kills it after 3 s.
const LINGER_TIMEOUT: Duration = Duration::from_millis(1200);
/// Room for a former holder's listings: the sockets of two families, and conntrack.
const MAX_STRANDED: usize = 3 * MAX_REMNANTS;

/// This director's side of moves. Clones share their state.
#[derive(Clone)]
pub struct Handovers {
    pub me: NodeName,
    pub raft: RaftNode,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub report: watch::Receiver<ReconcileReport>,
    pub(super) transits: watch::Sender<Transits>,
    /// The groups whose services the reconciler must keep in IPVS during a move.
    pub in_transit: watch::Sender<GroupNames>,
    pub progress: watch::Sender<SyncProgress>,
    pub(super) relay: Relay,
    pub(super) gaps: watch::Sender<Gaps>,
    imports: Turns,
    pub(super) active_before: Arc<Mutex<ActiveBefore>>,
    /// Changes when a copy before a move has ended, which may be after the move.
    pub(super) prepared: watch::Sender<()>,
    /// The connections that former holders have reported, until the task takes them.
    pub(super) stranded: watch::Sender<Vec<Ends>>,
}

impl Handovers {
    pub fn new(
        me: NodeName,
        raft: RaftNode,
        view: watch::Receiver<Arc<ClusterView>>,
        report: watch::Receiver<ReconcileReport>,
    ) -> Self {
        let (transits, in_transit, progress, gaps, imports, active_before, prepared) =
            Default::default();
        Self {
            relay: Relay::new(me.clone()),
            me,
            raft,
            view,
            report,
            transits,
            in_transit,
            progress,
            gaps,
            imports,
            active_before,
            prepared,
            stranded: watch::Sender::default(),
        }
    }

    /// Call before the first reconcile pass. On a director that is a real server too, that would
    /// remove the services of a crashed holder before its successor has copied their connections.
    pub async fn inherit_services(&self) {
        let state = self.state();
        let mut groups = Forwarded::new(&state, &self.me).served;
        if groups.is_empty() || state.directors().count() < 2 {
            return;
        }
        let Ok(Some(services)) = Ipvs::default().list_services().await else { return };
        let present = services.iter().map(|service| table_address(&service.key)).collect();
        groups.retain(|group| {
            !table_addresses(&state, &[group.clone()].into()).is_disjoint(&present)
        });
        self.transits.send_modify(|transits| transits.inherit(&groups, BootClock.now()));
        let mut kept = self.in_transit.subscribe();
        let _ = timeout(SERVICES_TIMEOUT, kept.wait_for(|kept| groups.is_subset(kept))).await;
    }

    /// Makes `to` copy the connections of groups that `from` holds. A failure does not stop the
    /// move.
    pub async fn prepare(&self, from: &NodeName, to: &NodeName, groups: GroupNames) {
        if services_of(&self.state(), &groups).next().is_none() {
            return;
        }
        let request = Handover::Prepare { from: from.clone(), groups };
        let time_limit = PREPARE_TIMEOUT + Duration::from_millis(200);
        let prepared = if *to == self.me {
            self.answer(request).await
        } else {
            self.call(to, &request, time_limit).await
        };
        if let Err(error) = prepared {
            tracing::warn!(%from, %to, error, "connections were not copied before the move");
        }
    }

    /// Prepares every director that may succeed `holder`, for a move with no fixed destination.
    pub async fn prepare_successors(&self, holder: &NodeName) {
        let state = self.state();
        let view = self.view.borrow().clone();
        let held: GroupNames =
            state.rules.vips.keys().filter(|group| view.holds(holder, group)).cloned().collect();
        let successors = successors(&state, &view, holder);
        join_all(successors.iter().map(|to| self.prepare(holder, to, held.clone()))).await;
    }

    /// After this director has given up its groups: waits until their new holders have its table,
    /// and know the clients that it leaves behind.
    pub async fn linger(&self) {
        let served = self.in_transit.borrow().clone();
        let has_successors = !successors(&self.state(), &self.view.borrow(), &self.me).is_empty();
        if has_successors {
            let relieved = async {
                let _ = self.transits.subscribe().wait_for(Transits::is_relieved).await;
            };
            let _ = timeout(LINGER_TIMEOUT, join(relieved, self.report_all_stranded())).await;
        }
        // Once the worker and its nftables rules are gone, a standby that is also a real server
        // must not have these services in IPVS.
        self.transits.send_modify(|transits| transits.collected(&served));
        let state = self.state();
        let is_gone = |report: &ReconcileReport| {
            let mut own = services_of(&state, &served).filter(|service| {
                let here = state.nodes.get(&self.me).map(|node| node.addr.ip());
                state.connected_servers(service).any(|server| {
                    server.forward.needs_vip()
                        && here.is_some_and(|ip| state.is_server_at(server, ip))
                })
            });
            own.all(|service| {
                report.decisions.for_service(&service.name).iter().all(is_left_to_holder)
            })
        };
        let _ = timeout(SERVICES_TIMEOUT, self.report.clone().wait_for(is_gone)).await;
    }

    async fn report_all_stranded(&self) {
        let state = self.state();
        if state.is_director(&self.me) {
            let groups = state.rules.vips.keys().cloned().collect();
            let vips = Forwarded::new(&state, &self.me).moved_vips(&state, &groups);
            self.report_stranded(Remnants::find(&vips).await.connections()).await;
        }
    }

    /// Tells the other directors of connections that ended here. This one may be about to stop, or
    /// unable to send from the VIP.
    pub(super) async fn report_stranded(&self, connections: Vec<Ends>) {
        if connections.is_empty() {
            return;
        }
        let successors = successors(&self.state(), &self.view.borrow(), &self.me);
        let request = Handover::Stranded(connections);
        join_all(successors.iter().map(|node| self.call(node, &request, PING_TIMEOUT))).await;
    }

    pub async fn answer(&self, request: Handover) -> Result<HandoverAnswer, String> {
        match request {
            Handover::Ping => Ok(HandoverAnswer::Running { sends_beacons: false }),
            Handover::Relay { entries, lost } => {
                self.note_loss(&lost);
                let received = self.relay.receive(&self.state(), &entries).await;
                received.map_err(|error| with_sources(&error))?;
                Ok(HandoverAnswer::Prepared)
            }
            Handover::Prepare { from, groups } => {
                self.transits
                    .send_modify(|transits| transits.expect(&from, &groups, BootClock.now()));
                let copied = timeout(PREPARE_TIMEOUT, self.copy_before(&from, &groups)).await;
                self.prepared.send_replace(());
                let ImportResult { known, missing, unconfirmed } =
                    copied.map_err(|_| "the table is too large to copy in time".to_owned())??;
                tracing::info!(%from, known, missing, unconfirmed, "copied connections before a move");
                Ok(HandoverAnswer::Prepared)
            }
            Handover::Stranded(connections) => {
                self.stranded.send_modify(|queue| {
                    queue.extend(connections);
                    queue.truncate(MAX_STRANDED);
                });
                Ok(HandoverAnswer::Prepared)
            }
            Handover::Tenures => {
                let transits = self.transits.borrow();
                Ok(HandoverAnswer::Tenures {
                    held: transits.held().clone(),
                    released: transits.leaving(),
                })
            }
            Handover::Unused => Err("unknown request".to_owned()),
            Handover::List { groups, extent } => {
                let mut list = self.own_table(&groups, extent).await?;
                if extent.is_final() {
                    // These connections may come back with the next failover.
                    list = self.relay.remember(&self.state(), list).await;
                }
                let packed = pack(list.entries).await;
                self.note_listed(&groups, extent);
                Ok(HandoverAnswer::List(packed?, list.completeness))
            }
        }
    }

    async fn own_table(
        &self,
        groups: &GroupNames,
        extent: Extent,
    ) -> Result<ConnectionList, String> {
        let addresses = table_addresses(&self.state(), groups);
        connections_to(
            addresses,
            MAX_COPIED_CONNECTIONS,
            sender_timeout(extent, self.is_multicast()),
        )
        .await
        .map_err(|error| with_sources(&error))
    }

    fn note_listed(&self, groups: &GroupNames, extent: Extent) {
        if extent.is_final() {
            self.transits.send_modify(|transits| {
                transits.collected(groups);
                // Only a director that has taken the groups asks for this.
                transits.contest(groups, BootClock.now());
            });
        }
    }

    async fn copy_before(
        &self,
        from: &NodeName,
        groups: &GroupNames,
    ) -> Result<ImportResult, String> {
        let mut deadline = BootClock.now() + PREPARE_TIMEOUT.saturating_sub(PREPARE_MARGIN);
        self.wait_for_services(groups).await;
        let addresses = table_addresses(&self.state(), groups);
        let has_sync = self.is_multicast() || self.is_relayed(groups);
        let fetch = async {
            self.ping(from).await?;
            self.table(from, groups, Extent::Quick).await
        };
        // Multicast closes the entries here. They may also include idle connections that `from` has
        // not learnt since its boot. The relay drops its last entries when the group moves.
        let stale = async {
            if self.is_multicast() {
                None
            } else {
                self.own_table(groups, Extent::Quick).await.ok()
            }
        };
        let (list, stale) = tokio::join!(fetch, stale);
        let list = list?;
        let mut may_end = stale.map_or_default(|own| own.entries);
        if has_sync && !list.completeness.is_complete() {
            // This import overwrites nothing, and adds too little to be worth a long wait.
            deadline = deadline.min(BootClock.now() + QUICK_LISTING_TIMEOUT);
        } else {
            may_end.extend_from_slice(&list.entries);
        }
        self.active_before.lock().await.record(&addresses, may_end);
        self.import(groups, list, ImportMode::BeforeMove(addresses), deadline).await
    }

    /// Copies what is missing here after a takeover: at once, and again when `from` has stopped
    /// forwarding. Also closes the entries of connections that ended before the takeover. Returns the
    /// last import, and whether `from` listed its whole table for it.
    pub(super) async fn copy_after(
        &self,
        from: &NodeName,
        groups: &GroupNames,
    ) -> Result<(ImportResult, Completeness), String> {
        let taken_at = BootClock.now();
        let state = self.state();
        let last = if self.is_relayed(groups) { Extent::FinalAfterRelay } else { Extent::Final };
        let copies: &[(Extent, Duration)] =
            if groups.iter().any(|group| state.rules.mode_of(group).uses_bgp()) {
                &[
                    (Extent::Quick, Duration::ZERO),
                    (Extent::Quick, FORWARDING_TAIL),
                    (last, ROUTING_TAIL),
                ]
            } else {
                &[(Extent::Quick, Duration::ZERO), (last, FORWARDING_TAIL)]
            };
        let mut before = self.active_before.lock().await.take(&table_addresses(&state, groups));
        let waiting = self.relay.take_waiting(&state, groups);
        // After an announced move, the copy has brought newer entries.
        if before.is_empty() && !waiting.is_empty() {
            before.extend(waiting.iter().filter(|entry| entry.is_active).cloned());
            self.wait_for_services(groups).await;
            let mode = ImportMode::AfterMove { replaces_until: taken_at + MAX_COPY_LAG };
            let deadline = BootClock.now() + receiver_timeout(Extent::Quick);
            self.import(groups, ConnectionList::partial(waiting), mode, deadline).await?;
        }
        self.await_return(from).await?;
        // A director that was away may only now learn of the move.
        let answered_at = Instant::now();
        let mut filled = (ImportResult::default(), Completeness::Partial);
        for &(extent, delay) in copies {
            sleep_until(answered_at + delay).await;
            let list = self.table(from, groups, extent).await?;
            let may_end = if extent.is_final() { take(&mut before) } else { Vec::new() };
            let (closed, list) = blocking(move || (list.ended(may_end), list)).await;
            self.wait_for_services(groups).await;
            let deadline = BootClock.now() + receiver_timeout(extent);
            // This goes first, before clients reuse the ports.
            if !closed.is_empty() {
                let closed = ConnectionList::partial(closed);
                self.import(groups, closed, ImportMode::Closed, deadline).await?;
            }
            let completeness = list.completeness;
            let mode = ImportMode::AfterMove { replaces_until: taken_at + delay + MAX_COPY_LAG };
            let imported = self.import(groups, list, mode, deadline).await?;
            filled = (imported, completeness);
        }
        Ok(filled)
    }

    /// Waits until no group is held both here and by `rival`. Returns those that it has just
    /// released to this director. Its entries for any other group would be stale.
    pub(super) async fn released_by(
        &self,
        rival: &NodeName,
        groups: &GroupNames,
    ) -> Result<GroupNames, String> {
        self.await_return(rival).await?;
        let deadline = Instant::now() + RETURN_TIMEOUT;
        loop {
            let answer = self.call(rival, &Handover::Tenures, PING_TIMEOUT).await?;
            let HandoverAnswer::Tenures { held, released } = answer else {
                return Err("unexpected response".to_owned());
            };
            let own = groups & self.transits.borrow().held();
            if own.is_disjoint(&held) || Instant::now() >= deadline {
                return Ok(&own & &released);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Pings a director until it answers or counts as dead. Its clients wait meanwhile.
    async fn await_return(&self, node: &NodeName) -> Result<(), String> {
        let answered = async {
            let mut view = self.view.clone();
            loop {
                // TCP backs off while a node is away, so a new request is quicker than an old one.
                let has_returned = async {
                    let _ = view.wait_for(|view| !view.is_live(node)).await;
                    view.wait_for(|view| view.is_live(node)).await.is_ok()
                };
                // Both arms are cancel-safe.
                tokio::select! {
                    answer = self.ping(node) => match answer {
                        Ok(_) => return,
                        Err(_) => sleep(RETRY_DELAY).await,
                    },
                    true = has_returned => {}
                }
            }
        };
        let is_dead = async {
            sleep(RETURN_TIMEOUT).await;
            let _ = self.view.clone().wait_for(|view| !view.is_live(node)).await;
        };
        // Both arms are cancel-safe.
        tokio::select! {
            () = answered => Ok(()),
            _ = timeout(LEAVING_FOR, is_dead) => Err("unreachable".to_owned()),
        }
    }

    /// Copies the connections of these groups that sync has missed. Moves go first.
    pub(super) async fn resync(
        &self,
        from: &NodeName,
        groups: &GroupNames,
    ) -> Result<ImportResult, String> {
        let list = self.table(from, groups, Extent::Whole).await?;
        let list = self.relay.remember(&self.state(), list).await;
        let listed = list.entries.len();
        let for_kernel = groups - &self.relay.relayed(&self.state()).served;
        let list = self.movable(&for_kernel, list).await;
        let attempt = || {
            let deadline = BootClock.now() + receiver_timeout(Extent::Whole);
            import(list.clone(), ImportMode::Resync, true, deadline)
        };
        let imported = self.imports.when_idle(attempt).await?;
        Ok(ImportResult { known: listed - imported.missing - imported.unconfirmed, ..imported })
    }

    async fn ping(&self, node: &NodeName) -> Result<HandoverAnswer, String> {
        self.call(node, &Handover::Ping, PING_TIMEOUT).await
    }

    async fn table(
        &self,
        from: &NodeName,
        groups: &GroupNames,
        extent: Extent,
    ) -> Result<ConnectionList, String> {
        let time_limit = FULL_LISTING_TIMEOUT + PREPARE_TIMEOUT;
        let request = Handover::List { groups: groups.clone(), extent };
        let answer = self.call(from, &request, time_limit).await?;
        let HandoverAnswer::List(packed, completeness) = answer else {
            return Err("unexpected response".to_owned());
        };
        Ok(ConnectionList { entries: unpack(packed).await?, completeness })
    }

    /// Keeps the connections of these groups that can survive a move.
    async fn movable(&self, groups: &GroupNames, mut list: ConnectionList) -> ConnectionList {
        let state = self.state();
        let groups = groups.clone();
        blocking(move || {
            let movable = Movable::new(&state, &groups);
            list.entries.retain(|entry| movable.group_of(entry.ends[1].ip(), entry).is_some());
            list
        })
        .await
    }

    /// Imports connections for a move.
    async fn import(
        &self,
        groups: &GroupNames,
        list: ConnectionList,
        mode: ImportMode,
        deadline: BootInstant,
    ) -> Result<ImportResult, String> {
        let list = self.movable(groups, list).await;
        self.imports.urgently(import(list, mode, self.is_relayed(groups), deadline)).await
    }

    /// Waits for the groups' services, since IPVS ignores connections of a service that it lacks.
    async fn wait_for_services(&self, groups: &GroupNames) {
        let state = self.state();
        let are_there = |report: &ReconcileReport| {
            !services_of(&state, groups).any(|service| {
                report.decisions.for_service(&service.name).iter().any(is_left_to_holder)
            })
        };
        let _ = timeout(SERVICES_TIMEOUT, self.report.clone().wait_for(are_there)).await;
    }

    pub(super) async fn call<T, Q: Rpc<Response = Result<T, String>>>(
        &self,
        node: &NodeName,
        request: &Q,
        time_limit: Duration,
    ) -> Result<T, String> {
        let id =
            self.state().nodes.get(node).map(|record| record.id).ok_or("not a cluster member")?;
        let addr = self.raft.directory().address_of(id).ok_or("address unknown")?;
        let deadline = Instant::now() + time_limit;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let result = self.raft.peers().call(Some(id), addr, request, left).await;
            match result {
                // Attempts from the time of its absence still fill the pool. Gossip may not have
                // heard it yet.
                Err(CallError::Connecting { .. }) if left > RETRY_DELAY => sleep(RETRY_DELAY).await,
                result => return result.map_err(|error| error.to_string())?,
            }
        }
    }

    /// Whether the relay has kept this kernel's entries of these groups up to date.
    fn is_relayed(&self, groups: &GroupNames) -> bool {
        self.relay.delivers(groups) && !self.gaps.borrow().has_any(groups)
    }

    /// Sync has started for these groups, so their older connections need a copy. This director
    /// waits for it if no handover would bring them: with anycast, or possibly beside keepalived.
    pub(super) fn note_start(&self, groups: GroupNames) {
        if groups.is_empty() {
            return;
        }
        let state = self.state();
        let mut awaited = groups.clone();
        awaited.retain(|group| {
            self.is_multicast() || state.rules.mode_of(group) == GroupMode::Anycast
        });
        self.gaps.send_modify(|gaps| gaps.note_start(groups));
        self.progress.send_modify(|progress| progress.awaited.extend(awaited));
    }

    /// Some relayed entries of these groups have not arrived.
    pub(super) fn note_loss(&self, groups: &GroupNames) {
        if !groups.is_empty() {
            let lost = groups & &self.relay.relayed(&self.state()).groups;
            self.gaps.send_modify(|gaps| gaps.note_loss(lost));
        }
    }

    pub(super) fn is_multicast(&self) -> bool {
        matches!(self.state().sync_mode(), SyncMode::Multicast(_))
    }

    pub(super) fn state(&self) -> Arc<ClusterState> {
        self.raft.state().borrow().clone()
    }
}

fn successors(state: &ClusterState, view: &ClusterView, holder: &NodeName) -> Vec<NodeName> {
    let others = state.directors().map(|record| &record.name).filter(|name| *name != holder);
    others
        .filter(|name| view.is_live(name) && !state.nodes_in_maintenance.contains_key(*name))
        .cloned()
        .collect()
}

fn is_left_to_holder(decision: &Decision) -> bool {
    decision.presence == Presence::Out(OutReason::NotHolder)
}

/// Cancel-safe: imported entries stay.
async fn import(
    list: ConnectionList,
    mode: ImportMode,
    is_relayed: bool,
    deadline: BootInstant,
) -> Result<ImportResult, String> {
    let imported = import_connections(&mut Ipvs::default(), list, mode, is_relayed, deadline).await;
    imported.map_err(|error| with_sources(&error))
}

async fn pack(entries: Vec<SyncedConnection>) -> Result<PackedConnections, String> {
    blocking(move || PackedConnections::pack(&entries)).await.map_err(|error| with_sources(&error))
}

async fn unpack(packed: PackedConnections) -> Result<Vec<SyncedConnection>, String> {
    blocking(move || packed.unpack()).await.map_err(|error| with_sources(&error))
}
