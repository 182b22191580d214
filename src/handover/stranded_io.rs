//! Ends the connections that cannot follow a VIP, because they end on its former holder.

use super::{
    copy_io::Handovers,
    groups::{Forwarded, vips},
    places::{GRACE, Place, Places},
    transits::GroupNames,
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    tasks::blocking,
};
use lvs_kernel::io::{Ends, MovedVips, PromptKind, Remnants, prompt};
use std::{mem::take, time::Duration};
use tokio::{sync::watch, task::JoinSet, time::sleep};

/// Every prompted client will connect again, so prompts are paced to 10,000 a second.
const BURST: usize = 100;
const BURST_GAP: Duration = Duration::from_millis(10);
/// After this time, a new holder's addresses are usable and its neighbours know of the move.
pub(super) const SETTLE_DELAY: Duration = Duration::from_millis(300);
/// Longer than a round trip, and than Linux's pause between two replies to invalid segments.
pub(super) const REPLY_TIME: Duration = Duration::from_millis(700);

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Stranded {
    handovers: Handovers,
    pub places: watch::Sender<Places>,
}

impl Stranded {
    pub fn new(handovers: Handovers) -> Self {
        Self { handovers, places: watch::Sender::default() }
    }

    /// Looks at the connections of groups that have left, or have come back.
    pub fn end(&self, groups: GroupNames, now: BootInstant, work: &mut JoinSet<()>) {
        work.spawn(verify_sockets(self.vips_at(Place::Here, &groups, now)));
        work.spawn(self.clone().clean_up(groups, now));
    }

    /// Takes over the connections that former holders have reported.
    pub fn prompt_reported(&self, work: &mut JoinSet<()>) {
        let mut reported = Vec::new();
        self.handovers.stranded.send_if_modified(|queue| {
            reported = take(queue);
            false
        });
        if !reported.is_empty() {
            work.spawn(self.clone().prompt_as_holder(reported));
        }
    }

    /// The former holder's part. Each step leaves out the groups that have come back.
    async fn clean_up(self, groups: GroupNames, since: BootInstant) {
        let away = || self.vips_at(Place::Elsewhere, &groups, since);
        let still_away = |mut connections: Vec<Ends>| {
            let vips = away();
            connections.retain(|ends| vips.contains_key(&ends.local.ip()));
            connections
        };
        loop {
            let remnants = Remnants::find(&away()).await;
            let is_complete = remnants.is_complete();
            if !is_complete {
                tracing::info!("listed only some connections of a VIP that has moved");
            }
            if remnants.is_empty() {
                return;
            }
            tokio::join!(self.handovers.report_stranded(remnants.connections()), sleep(GRACE));
            // The holder may be keepalived, which prompts nobody.
            prompt_paced(&still_away(remnants.sockets()), PromptKind::Ack).await;
            sleep(GRACE).await;
            // An entry with NAT would change the port of its prompt, which then leaves a new entry.
            let flows = remnants.delete_flows(&away()).await;
            prompt_paced(&still_away(remnants.connections()), PromptKind::Ack).await;
            remnants.delete_flows(&away()).await;
            let sockets = remnants.abort_sockets(&away()).await;
            if sockets + flows > 0 {
                tracing::info!(sockets, flows, "ended the connections of a VIP that has moved");
            }
            // Another listing gets further only if this round has removed something.
            if is_complete || sockets + flows == 0 {
                return;
            }
        }
    }

    /// The new holder's part. It prompts twice, since a packet may be lost.
    async fn prompt_as_holder(self, connections: Vec<Ends>) {
        for _ in 0..2 {
            sleep(GRACE).await;
            // Resets are withheld until then. The sender is in `self`, so the wait cannot fail.
            let _ = self
                .handovers
                .transits
                .subscribe()
                .wait_for(|transits| transits.arriving().is_empty())
                .await;
            let groups = self.places.borrow().stayed(Place::Here, BootClock.now());
            let held = vips(&self.handovers.state(), groups.iter());
            let own: Vec<Ends> = connections
                .iter()
                .filter(|ends| held.contains(&ends.local.ip()))
                .copied()
                .collect();
            prompt_paced(&own, PromptKind::Ack).await;
        }
    }

    fn vips_at(&self, place: Place, groups: &GroupNames, since: BootInstant) -> MovedVips {
        let groups = groups & &self.places.borrow().stayed(place, since);
        if groups.is_empty() {
            return MovedVips::new();
        }
        let state = self.handovers.state();
        Forwarded::new(&state, &self.handovers.me).moved_vips(&state, &groups)
    }
}

/// Ends this machine's own sockets on VIPs that have returned, if their clients have moved on.
async fn verify_sockets(vips: MovedVips) {
    let remnants = Remnants::find_sockets(&vips).await;
    let sockets = remnants.sockets();
    if sockets.is_empty() {
        return;
    }
    // This ends those whose client was reset, also on a kernel that cannot abort sockets.
    let reversed: Vec<Ends> =
        sockets.iter().map(|ends| Ends { local: ends.peer, peer: ends.local }).collect();
    sleep(SETTLE_DELAY).await;
    prompt_paced(&reversed, PromptKind::Ack).await;
    // A client may have connected again from the same port, to the holder in between. Its segments
    // are then invalid here. So is a keepalive probe, which is why one round proves nothing.
    let mut half_open = remnants.look_again().await;
    for _ in 0..2 {
        sleep(REPLY_TIME).await;
        prompt_paced(&half_open.sockets(), PromptKind::Ack).await;
        sleep(REPLY_TIME).await;
        half_open = half_open.that_reject_segments().await;
    }
    let aborted = half_open.sockets();
    if half_open.abort_all_sockets().await > 0 {
        tracing::info!(sockets = aborted.len(), "ended old connections of a VIP that has returned");
        prompt_paced(&aborted, PromptKind::Ack).await;
    }
}

pub(super) async fn prompt_paced(connections: &[Ends], kind: PromptKind) {
    for burst in connections.chunks(BURST).map(<[Ends]>::to_vec) {
        if let Err(error) = blocking(move || prompt(&burst, kind)).await {
            tracing::debug!(%error, "cannot prompt the clients of a VIP that has moved");
        }
        sleep(BURST_GAP).await;
    }
}
