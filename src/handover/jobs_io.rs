//! Runs the jobs of a plan, side by side.

use super::{
    copy_io::Handovers, ended::ActiveBefore, inherited_io::verify_inherited, plan::Job,
    stranded_io::Stranded, transits::GroupNames,
};
use futures_util::future::join_all;
use lvs_base::{clock::BootInstant, errors::with_sources, tasks::blocking};
use lvs_kernel::io::{Ends, ImportResult, Ipvs, forget_taken, forget_untranslated};
use lvs_model::NodeName;
use std::{collections::BTreeSet, mem::take, net::SocketAddr, time::Duration};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

/// A revision of which the kernel rejects any part never counts as applied, so the wait is bounded.
const PROGRAMMING_TIMEOUT: Duration = Duration::from_secs(10);
/// A new IPv6 address becomes local a moment after it was added.
const ADDRESS_DELAY: Duration = Duration::from_millis(100);

pub(super) struct Jobs {
    handovers: Handovers,
    pub stranded: Stranded,
    copies: JoinSet<()>,
    cleanups: JoinSet<()>,
    /// A copy starts a sync daemon on `lo` if none runs.
    may_have_daemon: bool,
    /// Changes after a copy that another director has asked for before a move.
    prepared: watch::Receiver<()>,
    /// The connections that have ended on former holders.
    reported: watch::Receiver<Vec<Ends>>,
}

impl Jobs {
    pub fn new(handovers: &Handovers) -> Self {
        let mut reported = handovers.stranded.subscribe();
        reported.mark_changed();
        Self {
            handovers: handovers.clone(),
            stranded: Stranded::new(handovers.clone()),
            copies: JoinSet::new(),
            cleanups: JoinSet::new(),
            may_have_daemon: false,
            prepared: handovers.prepared.subscribe(),
            reported,
        }
    }

    pub fn start(&mut self, job: Job, now: BootInstant) {
        let handovers = self.handovers.clone();
        match job {
            Job::ForgetFlows(vips) => {
                self.cleanups.spawn(forget_taken(vips));
            }
            Job::TranslateEarlyFlows(services) => {
                self.cleanups.spawn(translate_early_flows(handovers, services));
            }
            Job::VerifyInherited(servers) => {
                self.cleanups.spawn(verify_inherited(&handovers.state(), &servers));
            }
            Job::CopyFromHolder(from, groups) => {
                self.copies.spawn(copy_from_holder(handovers, from, groups));
            }
            Job::CopyFromRivals(groups) => {
                self.copies.spawn(copy_from_rivals(handovers, groups));
            }
            Job::NoteLoss(groups) => handovers.note_loss(&groups),
            Job::EndStranded(groups) => self.stranded.end(groups, now, &mut self.cleanups),
        }
    }

    /// Removes what the copies have left behind, once no group arrives and no copy runs.
    pub async fn tidy_up(&mut self) {
        let is_arriving = !self.handovers.transits.borrow().arriving().is_empty();
        if is_arriving || !self.copies.is_empty() {
            self.may_have_daemon = true;
        } else if take(&mut self.may_have_daemon) {
            // The announced move went elsewhere, or has used these.
            *self.handovers.active_before.lock().await = ActiveBefore::default();
            stop_import_daemon().await;
        }
    }

    /// Waits until a job has ended, or another director's request has been served. Cancel-safe.
    pub async fn changed(&mut self) {
        // `self` owns senders of both watches, so those arms stay enabled.
        tokio::select! {
            Some(_) = self.copies.join_next() => {}
            Some(_) = self.cleanups.join_next() => {}
            Ok(()) = self.prepared.changed() => self.may_have_daemon = true,
            Ok(()) = self.reported.changed() => self.stranded.prompt_reported(&mut self.cleanups),
        }
    }

    pub async fn stop(mut self) {
        self.copies.shutdown().await;
        if self.may_have_daemon {
            stop_import_daemon().await;
        }
    }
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
async fn translate_early_flows(mut handovers: Handovers, services: BTreeSet<SocketAddr>) {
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
