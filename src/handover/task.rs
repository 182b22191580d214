//! Follows the ownership of VIP groups: keeps the handover rules in nftables, and starts the copy
//! after each takeover.

use super::{
    copy_io::Handovers,
    ended::ActiveBefore,
    filter_io::HandoverFilter,
    groups::{Cached, Forwarded, vips},
    inherited_io::{DrainedServers, drained_servers, verify_inherited},
    places::sightings,
    rivals::Rivals,
    stranded_io::Stranded,
    transits::{GroupNames, Transits},
};
use futures_util::future::join_all;
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
    tasks::{blocking, send_if_changed},
};
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_dataplane::kernel::{
    DataPlane, IPVS_SYSCTLS, KernelStep, SettingStep,
    io::{ImportResult, Ipvs, Linux, forget_taken, forget_untranslated, schedules_mid_stream},
};
use lvs_diagnostics::ConditionBoard;
use lvs_director::Resources;
use lvs_model::{NodeName, Ownership, state::ClusterState};
use lvs_vip::guard::GuardHandle;
use std::{
    collections::BTreeSet,
    mem::{replace, take},
    net::SocketAddr,
    path::Path,
    time::Duration,
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// A revision of which the kernel rejects any part never counts as applied.
const PROGRAMMING_TIMEOUT: Duration = Duration::from_secs(10);
/// A new IPv6 address becomes local a moment after it was added.
const ADDRESS_DELAY: Duration = Duration::from_millis(100);

/// Runs until `shutdown`.
pub async fn run(
    handovers: Handovers,
    mut ownership: watch::Receiver<Ownership>,
    mut withdrawn: watch::Receiver<bool>,
    conditions: ConditionBoard,
    shutdown: CancellationToken,
) {
    let mut states = handovers.raft.state();
    let mut view = handovers.view.clone();
    let mut transits = handovers.transits.subscribe();
    let mut groups = Cached::default();
    let mut filter = HandoverFilter::new(conditions);
    let mut copies = JoinSet::new();
    let mut may_have_daemon = false;
    let mut prepared = handovers.prepared.subscribe();
    let mut held_before = GroupNames::new();
    let mut cleanups = JoinSet::new();
    let mut masqueraded = BTreeSet::new();
    let mut drained = DrainedServers::new();
    let mut rivals = Rivals::default();
    let stranded = Stranded::new(handovers.clone());
    let mut reported = handovers.stranded.subscribe();
    loop {
        let state = states.borrow_and_update().clone();
        let seen = view.borrow_and_update().clone();
        let forwarded = groups.get(&state, || Forwarded::new(&state, &handovers.me));
        let own = ownership.borrow_and_update().clone();
        let (held, mut standby) = split(&own, forwarded);
        if held != held_before {
            if !held.is_subset(&held_before) {
                cleanups.spawn(forget_taken(vips(&state, held.difference(&held_before))));
            }
            held_before.clone_from(&held);
        }
        let before = replace(&mut masqueraded, forwarded.masqueraded(&held));
        if !masqueraded.is_subset(&before) {
            cleanups.spawn(admit_early_flows(handovers.clone(), &masqueraded - &before));
        }
        let drained_before = replace(&mut drained, drained_servers(&state, &held));
        if !drained.is_subset(&drained_before) {
            cleanups.spawn(verify_inherited(&state, &(&drained - &drained_before)));
        }
        for (from, taken) in step(&handovers, held, (&state, &seen)) {
            copies.spawn(copy_from_holder(handovers.clone(), from, taken));
        }
        let contested = contest(&handovers, &mut rivals, &own, (&state, &seen));
        if !contested.is_empty() {
            copies.spawn(copy_from_rivals(handovers.clone(), contested));
        }
        stranded.step(sightings(&state, &seen, &handovers.me, &own), &mut cleanups);
        let now = transits.borrow_and_update().clone();
        let arriving = now.arriving();
        let active = now.active();
        let mut in_transit = &active & &forwarded.served;
        if *withdrawn.borrow_and_update() {
            standby.retain(|group| in_transit.contains(group));
        }
        let has_moves = !forwarded.all.is_empty() && state.directors().nth(1).is_some();
        let others = state.directors().filter(|node| node.name != handovers.me);
        let lans =
            others.filter_map(|node| seen.nodes.get(&node.name)).map(|of| &of.neighbours.lans);
        let macs = lans.flat_map(|lans| lans.values().map(|lan| lan.mac)).collect();
        let may_pause = !arriving.is_empty() && schedules_mid_stream();
        let paused = if may_pause { now.paused() } else { GroupNames::new() };
        let mut rules = forwarded.rules(&state, &standby, &arriving, &active, &paused, macs);
        let lent = stranded.places.borrow().lent();
        rules.patient.extend(vips(&state, lent.difference(&forwarded.all)));
        rules.strays = forwarded.strays(&standby, now.held(), &now.recent());
        if !filter.set(rules, has_moves).await {
            in_transit.clear();
        }
        send_if_changed(&handovers.in_transit, in_transit);
        if !arriving.is_empty() || !copies.is_empty() {
            may_have_daemon = true;
        } else if take(&mut may_have_daemon) {
            // The announced move went elsewhere, or has used these.
            *handovers.active_before.lock().await = ActiveBefore::default();
            stop_import_daemon().await;
        }
        let deadline = now.deadline().into_iter().chain(stranded.places.borrow().deadline()).min();
        let due = async {
            match deadline {
                Some(at) => sleep(at - BootClock.now()).await,
                None => std::future::pending().await,
            }
        };
        let directs = state.is_director(&handovers.me);
        // All arms are cancel-safe. A closed watch means that the worker is ending.
        tokio::select! {
            () = shutdown.cancelled() => break,
            Ok(()) = ownership.changed() => {}
            Ok(()) = states.changed() => {}
            Ok(()) = withdrawn.changed() => {}
            Ok(()) = transits.changed() => {}
            Ok(()) = reported.changed() => {}
            Ok(()) = prepared.changed() => may_have_daemon = true,
            Ok(()) = view.changed(), if directs => {}
            Some(_) = copies.join_next() => {}
            Some(_) = cleanups.join_next() => {}
            () = due => {}
        }
    }
    copies.shutdown().await;
    if may_have_daemon {
        stop_import_daemon().await;
    }
}

/// Stops the units and makes the other directors copy the connections, before a stopping guard
/// releases its VIPs.
pub async fn before_stop(
    handovers: Handovers,
    resources: Resources,
    about_to_stop: CancellationToken,
    guard: GuardHandle,
    shutdown: CancellationToken,
) {
    let prepare = async {
        about_to_stop.cancelled().await;
        let units_stopped = resources.pause(None).await;
        handovers.prepare_successors(&handovers.me).await;
        // If the guard is gone, it is not waiting for this.
        let _ = guard.may_stop();
        units_stopped
    };
    let _units_stopped = shutdown.run_until_cancelled(prepare).await;
    shutdown.cancelled().await;
}

/// Multicast sync daemons outlive the agent, and the nftables rules do not. On a director that is a
/// real server too, `backup_only` takes their place until the next agent resets it.
pub async fn after_stop(handovers: &Handovers, data_dir: &Path) {
    let state = handovers.raft.state().borrow().clone();
    if !handovers.is_multicast() || Forwarded::new(&state, &handovers.me).served.is_empty() {
        return;
    }
    let step = KernelStep::Setting(SettingStep::Set(
        format!("{IPVS_SYSCTLS}/backup_only"),
        "1".to_owned(),
    ));
    let error = match Linux::open(data_dir) {
        Ok(mut kernel) => kernel.execute(&[step]).await.pop().map(|failure| failure.to_string()),
        Err(error) => Some(with_sources(&error)),
    };
    error.into_iter().for_each(|error| {
        tracing::warn!(
            error,
            "IPVS may send packets back to the active director while the agent is stopped"
        )
    });
}

/// The groups with services that are held here, and those that are known not to be.
fn split(ownership: &Ownership, forwarded: &Forwarded) -> (GroupNames, GroupNames) {
    let known = forwarded.all.iter().filter(|group| ownership.contains_key(*group));
    known.cloned().partition(|group| ownership[group].is_held())
}

/// The other directors that gossip hears.
fn reachable_directors<'a>(
    state: &'a ClusterState,
    view: &'a ClusterView,
    me: &'a NodeName,
) -> impl Iterator<Item = (&'a NodeName, &'a NodeView)> {
    let others = state.directors().filter(move |record| record.name != *me);
    others.filter_map(|record| view.nodes.get_key_value(&record.name)).filter(|(_, node)| node.live)
}

fn step(
    handovers: &Handovers,
    held: GroupNames,
    (state, view): (&ClusterState, &ClusterView),
) -> Vec<(NodeName, GroupNames)> {
    let elsewhere = reachable_directors(state, view, &handovers.me).flat_map(|(name, node)| {
        node.holding
            .iter()
            .filter(|(_, holding)| holding.is_held())
            .map(move |(group, _)| (group, name))
    });
    let mut taken = Vec::new();
    let mut passed_by = GroupNames::new();
    handovers.transits.send_modify(|transits: &mut Transits| {
        taken.extend(transits.step(held, elsewhere, BootClock.now()));
        passed_by = transits.take_passed_by();
    });
    // The former holder has dropped the entries that it had yet to relay.
    handovers.note_loss(&passed_by);
    taken
}

/// Returns the groups that have become contested.
fn contest(
    handovers: &Handovers,
    rivals: &mut Rivals,
    ownership: &Ownership,
    (state, view): (&ClusterState, &ClusterView),
) -> GroupNames {
    let reachable = reachable_directors(state, view, &handovers.me).map(|(name, _)| name.clone());
    let suspected = rivals.step(ownership, reachable.collect());
    let mut contested = GroupNames::new();
    handovers.transits.send_modify(|transits| {
        transits.contest(&suspected, BootClock.now());
        contested = transits.take_contested();
    });
    contested
}

async fn copy_from_rivals(handovers: Handovers, groups: GroupNames) {
    let state = handovers.raft.state().borrow().clone();
    let mut copies = Vec::new();
    for rival in state.directors().filter(|record| record.name != handovers.me) {
        copies.push(async {
            let released = handovers.released_by(&rival.name, &groups).await.unwrap_or_default();
            if !released.is_empty() {
                copy(&handovers, &rival.name, &released).await;
            }
        });
    }
    join_all(copies).await;
    handovers.transits.send_modify(|transits| transits.arrived(&groups));
}

async fn copy_from_holder(handovers: Handovers, from: NodeName, groups: GroupNames) {
    copy(&handovers, &from, &groups).await;
    handovers.transits.send_modify(|transits| transits.arrived(&groups));
}

async fn copy(handovers: &Handovers, from: &NodeName, groups: &GroupNames) {
    match handovers.copy_after(from, groups).await {
        Ok((ImportResult { known, missing, unconfirmed }, listing)) => {
            tracing::info!(
                %from,
                known,
                missing,
                unconfirmed,
                whole_table = listing.is_complete(),
                "copied connections after a move"
            )
        }
        Err(why) => {
            tracing::info!(
                %from,
                why,
                "could not copy connections from the previous active director"
            )
        }
    }
}

/// Lets source NAT apply to the flows that reached this director before it had these services.
async fn admit_early_flows(mut handovers: Handovers, services: BTreeSet<SocketAddr>) {
    let revision = handovers.raft.state().borrow().revision;
    let programmed = handovers.report.wait_for(|report| report.applied_revision >= revision);
    let _ = timeout(PROGRAMMING_TIMEOUT, programmed).await;
    sleep(ADDRESS_DELAY).await;
    match blocking(move || forget_untranslated(&services)).await {
        Ok((flows, listed)) if !listed.is_complete() => tracing::warn!(
            flows,
            "flows that began earlier may bypass source NAT: too many conntrack entries to list"
        ),
        Ok((0, _)) => {}
        Ok((flows, _)) => {
            tracing::info!(flows, "deleted conntrack entries that bypassed source NAT")
        }
        Err(error) => tracing::info!(
            error = with_sources(&error),
            "flows that began earlier may bypass source NAT: cannot use nf_conntrack_netlink"
        ),
    }
}

async fn stop_import_daemon() {
    if let Err(error) = Ipvs::default().stop_import_daemon().await {
        tracing::warn!(error = with_sources(&error), "cannot stop the sync daemon on lo");
    }
}
