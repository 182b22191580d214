//! One VIP group on this node: its holder, fallback or virtual router, its installed addresses and
//! its announcements.

use super::{
    arp::Burst,
    effect::{Effect, HeldBy},
    placement::{Placement, VirtualLink},
    protocol::GroupOrder,
};
use lvs_base::clock::{BootInstant, unix_ms};
use lvs_dataplane::kernel::VipWay;
use lvs_model::{Holding, NodeId, VipName};
use crate::{lease::{Fallback, Holder, HolderEffect, HolderState, LeaseMessage}, vrrp::RouterState};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

mod fallback;
mod heirs;
mod letting_go;
mod places;
mod under_way;
mod virtual_router;
mod vrrp;

pub use fallback::FallbackStanding;
pub use letting_go::LINGERS;
use virtual_router::VirtualRouter;
pub use virtual_router::{HeardAdvertisement, Part, VrrpEvent};

/// Retry interval for a failed removal. Nothing is released until it succeeds; the address lifetime
/// runs out meanwhile.
const REMOVAL_RETRY: Duration = Duration::from_millis(50);
/// Minimum time by which an address lifetime outlasts the lease. The kernel may remove an address
/// 20 ms early (`ADDRCONF_TIMER_FUZZ_MINUS` in include/net/addrconf.h), and uses its own clock.
const LIFETIME_MARGIN: Duration = Duration::from_millis(100);
/// The margin used when the driver grants longer lifetimes. It covers another program holding
/// `rtnl_lock` when a refresh is due.
const PATIENCE: Duration = Duration::from_millis(1500);

/// Translates the decisions of a group's state machines into kernel effects, and tracks their
/// progress.
#[derive(Clone, Debug)]
pub struct GroupState {
    order: GroupOrder,
    holder: Holder,
    fallback: Fallback,
    /// `None` for a leased group.
    virtual_router: Option<VirtualRouter>,
    /// Number of fallback probes so far. Selects the next address to probe.
    probed: usize,
    /// The kernel's error from the last failed installation.
    refused: Option<String>,
    /// The group is no longer configured and keeps only its installed addresses.
    is_leaving: bool,
    /// Addresses moving to another group on this node. They stay until that group holds them.
    kept: BTreeSet<IpAddr>,
    /// Addresses that this group may have on interfaces.
    placed: BTreeSet<Placement>,
    /// Time to remove addresses that have left the group.
    stale_due: Option<BootInstant>,
    /// The installed lifetimes cover leases that expire up to this time.
    lasts: Option<BootInstant>,
    /// The pending [`Effect::Install`].
    installing: Option<Installing>,
    /// Another installation is needed once the pending request completes.
    again: bool,
    /// The kernel was too slow, so the group was given up. Cleared when the removal is confirmed.
    given_up: bool,
    held: Option<Held>,
    /// The pending or scheduled [`Effect::Remove`].
    removing: Option<Removing>,
    /// A reason why this node cannot hold the group, more specific than the holder's own.
    barred: Option<&'static str>,
}

#[derive(Clone, Debug)]
struct Installing {
    epoch: u64,
    by_lease: bool,
    /// The installation adds new addresses.
    announce: bool,
    /// Addresses that it removes.
    stale: BTreeSet<Placement>,
    /// Lease expiry when the installation was requested.
    until: BootInstant,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    epoch: u64,
    /// False for fallback and VRRP.
    by_lease: bool,
    since_unix_ms: u64,
    burst: Burst,
}

#[derive(Clone, Copy, Debug)]
struct Removing {
    why: &'static str,
    epoch: Option<u64>,
    retry_at: Option<BootInstant>,
    closing: letting_go::Closing,
    /// Set if the group was won again and waits for this removal: the first expiry of the new
    /// lease.
    over_by: Option<BootInstant>,
}

/// An action requested by a group.
#[derive(Debug)]
pub enum Wish {
    Send(NodeId, LeaseMessage),
    Effect(Effect),
}

impl GroupState {
    pub fn new(order: GroupOrder, holder: Holder, mut fallback: Fallback) -> Self {
        fallback.candidates_are(order.candidates.clone());
        Self {
            virtual_router: VirtualRouter::of(&order),
            order,
            holder,
            fallback,
            probed: 0,
            refused: None,
            is_leaving: false,
            kept: BTreeSet::new(),
            placed: BTreeSet::new(),
            stale_due: None,
            lasts: None,
            installing: None,
            again: false,
            given_up: false,
            held: None,
            removing: None,
            barred: None,
        }
    }

    pub fn holder(&mut self) -> &mut Holder {
        &mut self.holder
    }

    pub fn lease(&self) -> &Holder {
        &self.holder
    }

    pub fn leased(&self) -> &BTreeSet<IpAddr> {
        self.holder.leased()
    }

    pub fn holder_deadline(&self) -> Option<BootInstant> {
        self.holder.deadline()
    }

    pub fn state(&self) -> HolderState {
        self.holder.state()
    }

    /// Applies a changed configuration. Dropped addresses are removed at the next tick, which
    /// becomes due. New ones are added once a majority grants them.
    pub fn set_order(&mut self, order: GroupOrder) {
        if self.order.group != order.group {
            self.refused = None;
            self.again |= self.held.is_some() && self.order.group.routing != order.group.routing;
        }
        self.fallback.candidates_are(order.candidates.clone());
        self.virtual_router.iter_mut().for_each(|router| router.set_order(&order));
        (self.order, self.is_leaving) = (order, false);
        self.look_for_stale();
    }

    /// Returns true if this node holds the lease.
    pub fn holds(&self) -> bool {
        matches!(self.holder.state(), HolderState::Holding { .. })
    }

    /// Time until which the installed addresses may stay. `None` if the group is not held or is
    /// being removed.
    pub fn ends(&self) -> Option<BootInstant> {
        self.tenure().map(|(until, _)| until).filter(|_| self.removing.is_none())
    }

    /// Addresses that this group may have on interfaces.
    pub fn placed(&self) -> &BTreeSet<Placement> {
        &self.placed
    }

    /// The kernel's error from the last failed installation.
    pub fn refused(&self) -> Option<&str> {
        self.refused.as_deref()
    }

    /// Sets or clears the reason why this node cannot hold the group.
    pub fn set_barred(&mut self, barred: Option<&'static str>) {
        self.barred = barred;
    }

    /// Placements that this group may legitimately occupy. Empty while it is idle.
    pub fn claims(&self) -> BTreeSet<Placement> {
        let is_at_rest = self.held.is_none() && self.installing.is_none() && self.removing.is_none() && self.placed.is_empty();
        if is_at_rest { BTreeSet::new() } else { self.places() }
    }

    /// The installed addresses, if the group is held and no change is pending.
    pub fn held_at(&self) -> Option<&BTreeSet<Placement>> {
        self.stays_at().filter(|_| self.installing.is_none() && self.removing.is_none())
    }

    /// Reinstalls and announces held addresses that another program removed.
    pub fn put_back(&mut self) -> Option<Effect> {
        let (until, epoch) = self.tenure()?;
        self.held_at()?;
        Some(self.install_and_announce(until, epoch))
    }

    /// The state reported to the worker.
    pub fn holding(&self) -> Holding {
        if let Some((priority, state, master, rivals)) = self.vrrp_standing() {
            return match (self.held, state) {
                (Some(Held { since_unix_ms, .. }), _) => Holding::Master { since_unix_ms, priority, rivals },
                (None, RouterState::Backup) if self.refused.is_none() => Holding::Backup { priority, master },
                (None, RouterState::Backup | RouterState::Down | RouterState::Master) => Holding::NotHeld,
            };
        }
        match self.held {
            Some(Held { epoch, since_unix_ms, by_lease: true, .. }) => Holding::Held { epoch, since_unix_ms },
            Some(Held { since_unix_ms, by_lease: false, .. }) => Holding::Fallback { since_unix_ms },
            None => Holding::NotHeld,
        }
    }

    /// All configured and installed placements.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.of_the_rules().chain(self.placed.iter().cloned()).collect()
    }

    /// The earliest deadline of this group.
    pub fn deadline(&self) -> Option<BootInstant> {
        let retry = self.removing.and_then(|removing| removing.retry_at);
        let announcement = self.held.map(|held| held.burst.deadline());
        let install = self.install_due().or(self.given_up_at());
        [self.holder.deadline(), self.fallback.deadline(), self.vrrp_deadline(), retry, install, announcement]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns a due removal retry, installation or announcement.
    pub fn due(&mut self, now: BootInstant) -> Option<Effect> {
        if self.removing.and_then(|removing| removing.retry_at).is_some_and(|at| now >= at) {
            return self.take_off();
        }
        if self.install_due().is_some_and(|at| now >= at) {
            (self.again, self.stale_due) = (false, None);
            if let Some((until, epoch)) = self.tenure() {
                return Some(self.install_act(until, self.held.is_none(), epoch));
            }
        }
        let held = self.held.as_mut()?;
        // A group without addresses has nothing to announce.
        held.burst.take_due(now).then(|| self.announce_act()).filter(|_| !self.placed.is_empty())
    }

    /// Translates a holder effect into a message or a kernel effect.
    pub fn translate(&mut self, effect: HolderEffect) -> Option<Wish> {
        match effect {
            HolderEffect::Send { to, message } => Some(Wish::Send(to, message)),
            HolderEffect::Prolong { until, .. } if self.rests_until(until) => None,
            HolderEffect::Prolong { until, epoch } => self.translate(HolderEffect::Install { until, fresh: false, epoch }),
            HolderEffect::Install { until, fresh, epoch } if self.is_under_way() => {
                let goes_on = fresh && self.goes_on_by_lease(epoch);
                self.install_later(until, goes_on, epoch);
                None
            }
            HolderEffect::Install { until, .. } if self.lingers() => self.begin_anew(until),
            HolderEffect::Install { until, fresh: true, epoch } if self.goes_on_by_lease(epoch) => {
                Some(Wish::Effect(self.install_and_announce(until, epoch)))
            }
            // A renewal within the address lifetimes needs only `Effect::Extend`, which covers all
            // groups.
            HolderEffect::Install { until, fresh, epoch } => {
                (fresh || !self.outlasts(until)).then(|| Wish::Effect(self.install_act(until, fresh, epoch)))
            }
            HolderEffect::Remove { why } => self.let_go(why, None),
            HolderEffect::HandOver { why, by } => self.let_go(why, Some(by)),
        }
    }

    /// Completes [`Effect::Install`]. The kernel keeps the addresses until at least `valid_until`,
    /// and failed to remove those in `left`.
    pub fn installed(&mut self, now: BootInstant, unix: Duration, lasts: BootInstant, left: BTreeSet<Placement>) {
        let Some(Installing { epoch, by_lease, announce, stale, until }) = self.installing.take() else { return };
        self.refused = None;
        let margin = if lasts > until + PATIENCE { PATIENCE } else { LIFETIME_MARGIN };
        self.lasts = Some(lasts.saturating_sub(margin));
        self.placed.retain(|place| !stale.contains(place) || left.contains(place));
        // The configuration may have changed in the meantime.
        self.stale_due = self.has_stale().then(|| if left.is_empty() { now } else { now + REMOVAL_RETRY });
        let burst = Burst::start(now);
        match &mut self.held {
            None => {
                let since_unix_ms = unix_ms(unix);
                self.held = Some(Held { epoch, by_lease, since_unix_ms, burst });
            }
            Some(held) if announce => held.burst = burst,
            Some(_) => (),
        }
    }

    /// Records a failed [`Effect::Install`]. Returns false if it was already cancelled.
    pub fn install_failed(&mut self, why: String) -> bool {
        let is_wanted = self.installing.take().is_some();
        if is_wanted {
            self.refused = Some(why);
        }
        is_wanted
    }

    /// Completes [`Effect::Remove`].
    pub fn removed(&mut self) {
        self.placed.clear();
        self.kept.clear();
        self.lasts = None;
        self.removing = None;
        self.given_up = false;
    }

    /// Schedules a retry of a failed [`Effect::Remove`].
    pub fn removal_failed(&mut self, now: BootInstant) {
        if let Some(removing) = &mut self.removing {
            removing.retry_at = Some(now + REMOVAL_RETRY);
        }
    }

    fn name(&self) -> VipName {
        self.order.group.name.clone()
    }

    fn install_and_announce(&mut self, until: BootInstant, epoch: u64) -> Effect {
        let act = self.install_act(until, false, epoch);
        self.installing.iter_mut().for_each(|installing| installing.announce = true);
        act
    }

    fn install_act(&mut self, until: BootInstant, fresh: bool, epoch: u64) -> Effect {
        let places: BTreeSet<Placement> = self.wanted().collect();
        let stale: BTreeSet<Placement> = self.placed.difference(&places).cloned().collect();
        let kept =
            if fresh || self.held.is_none() { BTreeSet::new() } else { self.placed.intersection(&places).cloned().collect() };
        let by_lease = self.holds();
        // Cancel any scheduled removal.
        self.removing = None;
        let announce = fresh || !places.is_subset(&self.placed);
        self.installing = Some(Installing { epoch, by_lease, announce, stale: stale.clone(), until });
        // They may be present from now on, even if the installation fails.
        self.placed.extend(places.iter().cloned());
        let ways = VipWay::of(&self.order.group, |address| places.iter().any(|(_, placed)| *placed == address));
        Effect::Install {
            group: self.name(),
            places,
            link: VirtualLink::of(&self.order.group),
            kept,
            stale,
            until,
            fresh,
            epoch,
            by: if by_lease {
                HeldBy::Lease
            } else if self.is_by_vrrp() {
                HeldBy::Vrrp
            } else {
                HeldBy::Fallback
            },
            packets: self.order.packets,
            ways,
        }
    }

    fn remove_act(&self) -> Option<Effect> {
        let Removing { why, epoch, .. } = self.removing?;
        // A held group can have only its placed addresses, and the removal must be fast.
        let places = if epoch.is_some() { self.placed.clone() } else { self.places() };
        Some(Effect::Remove { group: self.name(), places, why, epoch })
    }

    fn announce_act(&self) -> Effect {
        Effect::Announce { group: self.name(), places: self.of_the_rules().filter(|place| self.may_have(place.1)).collect() }
    }
}
