//! One VIP group on this node: its holder, fallback or virtual router, its installed addresses and
//! its announcements.

use super::{
    arp::AnnounceSchedule,
    effect::{Effect, HeldBy},
    placement::{Placement, VirtualLink},
    protocol::GroupSpec,
};
use crate::{
    lease::{Fallback, Holder, HolderEffect, HolderState, LeaseMessage},
    vrrp::RouterState,
};
use lvs_base::clock::{BootInstant, unix_ms};
use lvs_dataplane::kernel::RoutingEntry;
use lvs_model::{Holding, NodeId, VipName};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

mod fallback;
mod pending;
mod places;
mod release;
mod transfer;
mod virtual_router;
mod vrrp;

pub use fallback::FallbackRole;
pub use release::LINGER_TIME;
use virtual_router::VirtualRouter;
pub use virtual_router::{Participation, ReceivedAdvertisement, VrrpEvent};

/// Retry interval for a failed removal. Nothing is released until it succeeds; the address lifetime
/// runs out meanwhile.
const REMOVAL_RETRY: Duration = Duration::from_millis(50);
/// Minimum time by which an address lifetime outlasts the lease. The kernel may remove an address
/// 20 ms early (`ADDRCONF_TIMER_FUZZ_MINUS` in include/net/addrconf.h), and uses its own clock.
const LIFETIME_MARGIN: Duration = Duration::from_millis(100);
/// The margin used when the driver grants longer lifetimes. It covers another program holding
/// `rtnl_lock` when a refresh is due.
const STALL_MARGIN: Duration = Duration::from_millis(1500);

/// Translates the decisions of a group's state machines into kernel effects, and tracks their
/// progress.
#[derive(Clone, Debug)]
pub struct GroupState {
    spec: GroupSpec,
    holder_mut: Holder,
    fallback: Fallback,
    /// `None` for a leased group.
    virtual_router: Option<VirtualRouter>,
    /// Number of fallback probes so far. Selects the next address to probe.
    probe_count: usize,
    /// The kernel's error from the last failed installation.
    install_error: Option<String>,
    /// The group is no longer configured and keeps only its installed addresses.
    is_leaving: bool,
    /// Addresses moving to another group on this node. They stay until that group holds them.
    transferring: BTreeSet<IpAddr>,
    /// Addresses that this group may have on interfaces.
    placed: BTreeSet<Placement>,
    /// Time to remove addresses that have left the group.
    stale_due: Option<BootInstant>,
    /// The installed lifetimes cover leases that expire up to this time.
    valid_until: Option<BootInstant>,
    /// The pending [`Effect::Install`].
    installing: Option<Installing>,
    /// Another installation is needed once the pending request completes.
    needs_install: bool,
    /// The kernel was too slow, so the group was given up. Cleared when the removal is confirmed.
    given_up: bool,
    held: Option<Held>,
    /// The pending or scheduled [`Effect::Remove`].
    removing: Option<Removing>,
    /// A reason why this node cannot hold the group, more specific than the holder's own.
    blocker: Option<&'static str>,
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
    schedule: AnnounceSchedule,
}

#[derive(Clone, Copy, Debug)]
struct Removing {
    why: &'static str,
    epoch: Option<u64>,
    retry_at: Option<BootInstant>,
    closing: release::FenceClose,
    /// Set if the group was won again and waits for this removal: the first expiry of the new
    /// lease.
    done_by: Option<BootInstant>,
}

/// An action requested by a group.
#[derive(Debug)]
pub enum GroupEffect {
    Send(NodeId, LeaseMessage),
    Effect(Effect),
}

impl GroupState {
    pub fn new(spec: GroupSpec, holder: Holder, mut fallback: Fallback) -> Self {
        fallback.set_candidates(spec.candidates.clone());
        Self {
            virtual_router: VirtualRouter::from_spec(&spec),
            spec,
            holder_mut: holder,
            fallback,
            probe_count: 0,
            install_error: None,
            is_leaving: false,
            transferring: BTreeSet::new(),
            placed: BTreeSet::new(),
            stale_due: None,
            valid_until: None,
            installing: None,
            needs_install: false,
            given_up: false,
            held: None,
            removing: None,
            blocker: None,
        }
    }

    pub fn holder_mut(&mut self) -> &mut Holder {
        &mut self.holder_mut
    }

    pub fn holder(&self) -> &Holder {
        &self.holder_mut
    }

    pub fn leased(&self) -> &BTreeSet<IpAddr> {
        self.holder_mut.leased()
    }

    pub fn holder_deadline(&self) -> Option<BootInstant> {
        self.holder_mut.deadline()
    }

    pub fn state(&self) -> HolderState {
        self.holder_mut.state()
    }

    /// Applies a changed configuration. Dropped addresses are removed at the next tick, which
    /// becomes due. New ones are added once a majority grants them.
    pub fn set_spec(&mut self, spec: GroupSpec) {
        if self.spec.group != spec.group {
            self.install_error = None;
            self.needs_install |=
                self.held.is_some() && self.spec.group.routing != spec.group.routing;
        }
        self.fallback.set_candidates(spec.candidates.clone());
        self.virtual_router.iter_mut().for_each(|router| router.set_spec(&spec));
        (self.spec, self.is_leaving) = (spec, false);
        self.schedule_stale_removal();
    }

    /// Returns true if this node holds the lease.
    pub fn holds(&self) -> bool {
        matches!(self.holder_mut.state(), HolderState::Holding { .. })
    }

    /// Time until which the installed addresses may stay. `None` if the group is not held or is
    /// being removed.
    pub fn expiry(&self) -> Option<BootInstant> {
        self.current_hold().map(|(until, _)| until).filter(|_| self.removing.is_none())
    }

    /// Addresses that this group may have on interfaces.
    pub fn placed(&self) -> &BTreeSet<Placement> {
        &self.placed
    }

    /// The kernel's error from the last failed installation.
    pub fn install_error(&self) -> Option<&str> {
        self.install_error.as_deref()
    }

    /// Sets or clears the reason why this node cannot hold the group.
    pub fn set_blocker(&mut self, blocker: Option<&'static str>) {
        self.blocker = blocker;
    }

    /// Placements that this group may legitimately occupy. Empty while it is idle.
    pub fn claims(&self) -> BTreeSet<Placement> {
        let is_idle = self.held.is_none()
            && self.installing.is_none()
            && self.removing.is_none()
            && self.placed.is_empty();
        if is_idle { BTreeSet::new() } else { self.places() }
    }

    /// The installed addresses, if the group is held and no change is pending.
    pub fn settled_places(&self) -> Option<&BTreeSet<Placement>> {
        self.held_places().filter(|_| self.installing.is_none() && self.removing.is_none())
    }

    /// Reinstalls and announces held addresses that another program removed.
    pub fn restore(&mut self) -> Option<Effect> {
        let (until, epoch) = self.current_hold()?;
        self.settled_places()?;
        Some(self.install_and_announce(until, epoch))
    }

    /// The state reported to the worker.
    pub fn holding(&self) -> Holding {
        if let Some((priority, state, master, rivals)) = self.vrrp_status() {
            return match (self.held, state) {
                (Some(Held { since_unix_ms, .. }), _) => {
                    Holding::Master { since_unix_ms, priority, rivals }
                }
                (None, RouterState::Backup) if self.install_error.is_none() => {
                    Holding::Backup { priority, master }
                }
                (None, RouterState::Backup | RouterState::Down | RouterState::Master) => {
                    Holding::NotHeld
                }
            };
        }
        match self.held {
            Some(Held { epoch, since_unix_ms, by_lease: true, .. }) => {
                Holding::Held { epoch, since_unix_ms }
            }
            Some(Held { since_unix_ms, by_lease: false, .. }) => {
                Holding::Fallback { since_unix_ms }
            }
            None => Holding::NotHeld,
        }
    }

    /// All configured and installed placements.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.configured_places().chain(self.placed.iter().cloned()).collect()
    }

    /// The earliest deadline of this group.
    pub fn deadline(&self) -> Option<BootInstant> {
        let retry = self.removing.and_then(|removing| removing.retry_at);
        let announcement = self.held.map(|held| held.schedule.deadline());
        let install = self.install_due().or(self.install_deadline());
        [
            self.holder_mut.deadline(),
            self.fallback.deadline(),
            self.vrrp_deadline(),
            retry,
            install,
            announcement,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns a due removal retry, installation or announcement.
    pub fn take_due(&mut self, now: BootInstant) -> Option<Effect> {
        if self.removing.and_then(|removing| removing.retry_at).is_some_and(|at| now >= at) {
            return self.start_removal();
        }
        if self.install_due().is_some_and(|at| now >= at) {
            (self.needs_install, self.stale_due) = (false, None);
            if let Some((until, epoch)) = self.current_hold() {
                return Some(self.install_effect(until, self.held.is_none(), epoch));
            }
        }
        let held = self.held.as_mut()?;
        // A group without addresses has nothing to announce.
        held.schedule
            .take_due(now)
            .then(|| self.announce_effect())
            .filter(|_| !self.placed.is_empty())
    }

    /// Translates a holder effect into a message or a kernel effect.
    pub fn translate(&mut self, effect: HolderEffect) -> Option<GroupEffect> {
        match effect {
            HolderEffect::Send { to, message } => Some(GroupEffect::Send(to, message)),
            HolderEffect::Extend { until, .. } if self.is_settled_until(until) => None,
            HolderEffect::Extend { until, epoch } => {
                self.translate(HolderEffect::Install { until, fresh: false, epoch })
            }
            HolderEffect::Install { until, fresh, epoch } if self.is_pending() => {
                let upgraded = fresh && self.upgrade_to_lease(epoch);
                self.install_later(until, upgraded, epoch);
                None
            }
            HolderEffect::Install { until, .. } if self.is_lingering() => {
                self.restart_after_linger(until)
            }
            HolderEffect::Install { until, fresh: true, epoch } if self.upgrade_to_lease(epoch) => {
                Some(GroupEffect::Effect(self.install_and_announce(until, epoch)))
            }
            // A renewal within the address lifetimes needs only `Effect::Extend`, which covers all
            // groups.
            HolderEffect::Install { until, fresh, epoch } => (fresh || !self.outlasts(until))
                .then(|| GroupEffect::Effect(self.install_effect(until, fresh, epoch))),
            HolderEffect::Remove { why } => self.release(why, None),
            HolderEffect::HandOver { why, by } => self.release(why, Some(by)),
        }
    }

    /// Completes [`Effect::Install`]. The kernel keeps the addresses until at least `valid_until`,
    /// and failed to remove those in `left`.
    pub fn installed(
        &mut self,
        now: BootInstant,
        unix: Duration,
        valid_until: BootInstant,
        left: BTreeSet<Placement>,
    ) {
        let Some(Installing { epoch, by_lease, announce, stale, until }) = self.installing.take()
        else {
            return;
        };
        self.install_error = None;
        let margin =
            if valid_until > until + STALL_MARGIN { STALL_MARGIN } else { LIFETIME_MARGIN };
        self.valid_until = Some(valid_until.saturating_sub(margin));
        self.placed.retain(|place| !stale.contains(place) || left.contains(place));
        // The configuration may have changed in the meantime.
        self.stale_due =
            self.has_stale().then(|| if left.is_empty() { now } else { now + REMOVAL_RETRY });
        let schedule = AnnounceSchedule::start(now);
        match &mut self.held {
            None => {
                let since_unix_ms = unix_ms(unix);
                self.held = Some(Held { epoch, by_lease, since_unix_ms, schedule });
            }
            Some(held) if announce => held.schedule = schedule,
            Some(_) => (),
        }
    }

    /// Records a failed [`Effect::Install`]. Returns false if it was already cancelled.
    pub fn install_failed(&mut self, why: String) -> bool {
        let is_wanted = self.installing.take().is_some();
        if is_wanted {
            self.install_error = Some(why);
        }
        is_wanted
    }

    /// Completes [`Effect::Remove`].
    pub fn removed(&mut self) {
        self.placed.clear();
        self.transferring.clear();
        self.valid_until = None;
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
        self.spec.group.name.clone()
    }

    fn install_and_announce(&mut self, until: BootInstant, epoch: u64) -> Effect {
        let effect = self.install_effect(until, false, epoch);
        self.installing.iter_mut().for_each(|installing| installing.announce = true);
        effect
    }

    fn install_effect(&mut self, until: BootInstant, fresh: bool, epoch: u64) -> Effect {
        let places: BTreeSet<Placement> = self.wanted().collect();
        let stale: BTreeSet<Placement> = self.placed.difference(&places).cloned().collect();
        let kept = if fresh || self.held.is_none() {
            BTreeSet::new()
        } else {
            self.placed.intersection(&places).cloned().collect()
        };
        let by_lease = self.holds();
        // Cancel any scheduled removal.
        self.removing = None;
        let announce = fresh || !places.is_subset(&self.placed);
        self.installing =
            Some(Installing { epoch, by_lease, announce, stale: stale.clone(), until });
        // They may be present from now on, even if the installation fails.
        self.placed.extend(places.iter().cloned());
        let routing = RoutingEntry::for_group(&self.spec.group, |address| {
            places.iter().any(|(_, placed)| *placed == address)
        });
        Effect::Install {
            group: self.name(),
            places,
            link: VirtualLink::for_group(&self.spec.group),
            kept,
            stale,
            until,
            fresh,
            epoch,
            by: if by_lease {
                HeldBy::Lease
            } else if self.uses_vrrp() {
                HeldBy::Vrrp
            } else {
                HeldBy::Fallback
            },
            packets: self.spec.packets,
            routing,
        }
    }

    fn remove_effect(&self) -> Option<Effect> {
        let Removing { why, epoch, .. } = self.removing?;
        // A held group can have only its placed addresses, and the removal must be fast.
        let places = if epoch.is_some() { self.placed.clone() } else { self.places() };
        Some(Effect::Remove { group: self.name(), places, why, epoch })
    }

    fn announce_effect(&self) -> Effect {
        Effect::Announce {
            group: self.name(),
            places: self.configured_places().filter(|place| self.may_have(place.1)).collect(),
        }
    }
}
