//! One VIP group on this node: its holder, fallback or virtual router, its installed addresses and
//! its announcements.

mod takeover_check;
mod transition;
mod virtual_router;

pub use virtual_router::{Participation, ReceivedAdvertisement, VrrpEvent};

use self::{
    transition::{ADOPTION_TIME, Transition},
    virtual_router::VirtualRouter,
};
use super::{
    arp::AnnounceSchedule,
    effect::{Effect, HeldBy},
    placement::{Placement, VirtualLink},
    problem::GuardProblem,
    protocol::GroupSpec,
};
use crate::{
    lease::{
        AdvertState, Fallback, FallbackContext, FallbackEffect, FallbackEvent, Holder,
        HolderEffect, HolderState, LeaseMessage, LeaseSide, LeaseTiming,
    },
    vrrp::{Router, RouterEffect, RouterState},
};
use lvs_base::clock::{BootInstant, unix_ms};
use lvs_dataplane::kernel::RoutingEntry;
use lvs_model::{Fitness, Holding, NodeId, OnQuorumLoss, VipName, vrrp_router::RESIGN_PRIORITY};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Retry interval for a failed removal. Nothing is released until it succeeds; the address lifetime
/// runs out meanwhile.
const REMOVAL_RETRY: Duration = Duration::from_millis(50);
/// Minimum time by which an address lifetime outlasts the lease. The kernel may remove an address
/// 20 ms early (`ADDRCONF_TIMER_FUZZ_MINUS` in include/net/addrconf.h), and uses its own clock.
const LIFETIME_MARGIN: Duration = Duration::from_millis(100);
/// The margin used when the driver grants longer lifetimes. It covers another program holding
/// `rtnl_lock` when a refresh is due.
const STALL_MARGIN: Duration = Duration::from_millis(1500);

/// Release reason when the kernel does not install a group in time.
const TOO_SLOW: &str = "the kernel did not add the VIP within one lease period";

/// Time that addresses stay after the release, to take packets in flight. A successor usually takes
/// 5 ms, or 20 ms with VRRP. If it misses a message it retries after ttl/4, which this covers in the `lan`
/// profile.
pub const LINGER_TIME: Duration = Duration::from_millis(100);

/// Delay before a group with IPv6 addresses is announced. A kernel thread makes them local a moment
/// after they were added, and packets that arrive earlier are lost.
const IPV6_DELAY: Duration = Duration::from_millis(2);

/// Translates the decisions of a group's state machines into kernel effects, and tracks their
/// progress.
///
/// ```text
///   idle ──won──▶ installing ──confirmed──▶ held ──handover──▶ closing the fence
///    ▲                │                      │                    │          │ confirmed
///    │ confirmed      │ failed, or too slow  │ lost      no fence │          ▼
///    │                ▼                      ▼           in time  │      lingering
///    ╰──────────── removing ◀────────────────┴────────────────────┴──────────╯ after 100 ms
/// ```
///
/// The fields `installing`, `held` and `removing` hold this state. A held group is also
/// `installing` while its addresses are refreshed or changed.
///
/// Only a removal may follow a pending installation, and nothing may follow a pending removal.
/// Every completion is therefore either for the latest request or obsolete.
#[derive(Clone, Debug)]
pub struct GroupState {
    spec: GroupSpec,
    holder: Holder,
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
    transition: Option<Transition>,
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
    closing: FenceClose,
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

/// Progress of closing the fence for a handover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FenceClose {
    /// No handover.
    Open,
    /// [`Effect::Close`] is pending.
    Requested,
    /// Closed, so another node may have the addresses. Only a new lease reopens it.
    Closed,
}

/// A group's fallback role, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackRole {
    /// No majority responds, and this director takes part in the election.
    Electing,
    /// This director holds the group in fallback mode.
    Holding,
}

impl GroupState {
    pub fn new(spec: GroupSpec, holder: Holder, mut fallback: Fallback) -> Self {
        fallback.set_candidates(spec.candidates.clone());
        Self {
            virtual_router: VirtualRouter::from_spec(&spec),
            spec,
            holder,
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
            transition: None,
        }
    }

    pub fn holder_mut(&mut self) -> &mut Holder {
        &mut self.holder
    }

    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    pub fn spec(&self) -> &GroupSpec {
        &self.spec
    }

    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.holder.set_timing(timing);
        self.fallback.set_timing(timing);
    }

    pub fn holder_deadline(&self) -> Option<BootInstant> {
        self.holder.deadline()
    }

    pub fn state(&self) -> HolderState {
        self.holder.state()
    }

    /// Applies a changed configuration. Dropped addresses are removed at the next tick, which
    /// becomes due. New ones are added once a majority grants them.
    pub fn set_spec(&mut self, spec: GroupSpec) {
        self.take_awaited_lease();
        if self.spec.group != spec.group {
            self.install_error = None;
            let (before, now) = (&self.spec.group, &spec.group);
            self.needs_install |= self.held.is_some()
                && (before.routing != now.routing || before.address_options != now.address_options);
        }
        self.fallback.set_candidates(spec.candidates.clone());
        self.virtual_router.iter_mut().for_each(|router| router.set_spec(&spec));
        (self.spec, self.is_leaving) = (spec, false);
        self.schedule_stale_removal();
    }

    /// Returns true if this node holds the lease.
    pub fn holds(&self) -> bool {
        matches!(self.holder.state(), HolderState::Holding { .. })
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
            && self.placed.is_empty()
            && !self.is_adopting();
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
        if let Some(router) = &self.virtual_router {
            let held_since = self.held.map(|held| held.since_unix_ms);
            return router.holding(held_since, self.install_error.is_some());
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
            self.holder.deadline(),
            self.fallback.deadline(),
            self.vrrp_deadline(),
            self.transition.as_ref().map(Transition::deadline),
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
        let is_due = self.held.as_mut()?.schedule.take_due(now);
        // A group without addresses has nothing to announce.
        let may_announce = !self.placed.is_empty()
            && self.virtual_router.as_ref().is_none_or(VirtualRouter::may_announce);
        (is_due && may_announce).then(|| self.announce_effect())
    }

    /// Translates a holder effect into a message or a kernel effect.
    pub fn translate(&mut self, effect: HolderEffect) -> Option<GroupEffect> {
        let is_won = matches!(effect, HolderEffect::Install { fresh: true, .. }) && self.holds();
        let ends_vrrp = is_won && self.end_vrrp();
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
            // Installed as new, because addresses may move off a virtual MAC link.
            HolderEffect::Install { until, epoch, .. } if ends_vrrp => {
                self.upgrade_to_lease(epoch);
                Some(GroupEffect::Effect(self.install_effect(until, true, epoch)))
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
        let has_ipv6 = self.placed.iter().any(|(_, address)| address.is_ipv6());
        let schedule = AnnounceSchedule::start(if has_ipv6 { now + IPV6_DELAY } else { now });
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
            options: self.spec.group.address_options.clone(),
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

    // --- Wanted and installed addresses ---

    /// Returns true if the lease, if there is one, covers the address.
    fn may_have(&self, address: IpAddr) -> bool {
        !self.holds() || self.holder.leased().contains(&address)
    }

    /// Returns true if the installed `place` should stay.
    fn should_keep(&self, place: &Placement) -> bool {
        ((!self.is_leaving && self.is_configured(place)) || self.transferring.contains(&place.1))
            && self.may_have(place.1)
    }

    /// Returns true if an installed address has left the group.
    fn has_stale(&self) -> bool {
        self.placed.iter().any(|place| !self.should_keep(place))
    }

    /// Schedules an immediate removal of addresses that have left the group.
    fn schedule_stale_removal(&mut self) {
        self.stale_due = (self.held.is_some() && self.has_stale()).then(BootInstant::default);
    }

    pub fn is_configured(&self, (interface, address): &Placement) -> bool {
        let group = &self.spec.group;
        group.addresses.contains(address) && group.interface_of(*address) == interface
    }

    fn configured_places(&self) -> impl Iterator<Item = Placement> + '_ {
        self.spec.group.placements().map(|(interface, address)| (interface.to_owned(), address))
    }

    /// The configured and transferring addresses that the lease covers.
    fn wanted(&self) -> impl Iterator<Item = Placement> + '_ {
        let kept = self.placed.iter().filter(|place| {
            self.transferring.contains(&place.1) && (self.is_leaving || !self.is_configured(place))
        });
        self.configured_places()
            .filter(|_| !self.is_leaving)
            .chain(kept.cloned())
            .filter(|(_, address)| self.may_have(*address))
    }

    /// Returns true if the address lifetimes outlast a lease ending at `until`, so that the renewal
    /// needs no kernel request. Lifetimes are whole seconds, and leases are usually shorter.
    fn outlasts(&self, until: BootInstant) -> bool {
        let kept = self.valid_until.is_some_and(|valid_until| valid_until >= until);
        kept && self.held.is_some() && !self.has_stale() && self.has_placed_all()
    }

    /// Cheaper variant of `outlasts` for a renewal of the same addresses. Any address change has
    /// already been requested.
    fn is_settled_until(&self, until: BootInstant) -> bool {
        let is_settled = self.held.is_some()
            && !self.needs_install
            && self.stale_due.is_none()
            && !self.is_pending();
        is_settled && self.valid_until.is_some_and(|valid_until| valid_until >= until)
    }

    /// Returns true if every configured address that the lease covers is installed.
    fn has_placed_all(&self) -> bool {
        let placed = self
            .placed
            .iter()
            .filter(|place| self.is_configured(place) && self.may_have(place.1))
            .count();
        self.is_leaving
            || placed
                == self
                    .spec
                    .group
                    .addresses
                    .iter()
                    .filter(|address| self.may_have(**address))
                    .count()
    }

    // --- Pending kernel requests ---

    /// The lease expired before the installation finished. It may have been renewed since.
    pub fn install_expired(&mut self) {
        self.needs_install |= self.installing.take().is_some();
    }

    /// Gives the group up if the kernel has not installed it within the first lease, since another
    /// node may succeed. Returns true if so.
    pub fn give_up_if_slow(&mut self, now: BootInstant) -> bool {
        let gives_up = self.install_deadline().is_some_and(|at| now >= at);
        if gives_up {
            (self.given_up, self.install_error) = (true, Some(TOO_SLOW.to_owned()));
        }
        gives_up
    }

    /// Returns true if the group must not be held until the kernel responds.
    pub fn is_given_up(&self) -> bool {
        self.given_up
    }

    /// The installed addresses if the group is held, even while a change is pending.
    pub fn held_places(&self) -> Option<&BTreeSet<Placement>> {
        self.held.is_some().then_some(&self.placed)
    }

    /// Deadline for the first installation. Removing leftovers of the previous hold must fit into
    /// the same time.
    fn install_deadline(&self) -> Option<BootInstant> {
        let installed_by = self.installing.as_ref().map(|installing| installing.until);
        let removed_by =
            self.removing.filter(|_| self.needs_install).and_then(|removing| removing.done_by);
        installed_by.or(removed_by).filter(|_| self.held.is_none() && !self.given_up)
    }

    /// Returns true while a kernel request is pending.
    pub fn is_pending(&self) -> bool {
        self.installing.is_some()
            || self.removing.is_some_and(|removing| removing.retry_at.is_none())
    }

    /// Time of an installation that is needed regardless of holder events.
    fn install_due(&self) -> Option<BootInstant> {
        let due = if self.needs_install { Some(BootInstant::default()) } else { self.stale_due };
        due.filter(|_| !self.is_pending())
    }

    /// Records a lease won or renewed while a request is pending. `upgraded` means that a fallback
    /// hold became this lease.
    fn install_later(&mut self, until: BootInstant, upgraded: bool, epoch: u64) {
        self.needs_install |= upgraded || !self.outlasts(until);
        self.set_removal_deadline(until);
        let by_lease = self.holds();
        if let Some(installing) = &mut self.installing {
            (installing.epoch, installing.by_lease) = (epoch, by_lease);
            installing.announce |= upgraded;
        }
    }

    // --- Release and graceful handover ---

    /// Starts the release. For a handover, `by` is the time to remove the addresses if the fence is
    /// not yet closed.
    fn release(&mut self, why: &'static str, by: Option<BootInstant>) -> Option<GroupEffect> {
        let is_settled = self.installing.is_none();
        let epoch = self.held.take().map(|held| held.epoch);
        (self.installing, self.needs_install) = (None, false);
        if self.is_pending() {
            // A removal is already pending, and nothing was installed since.
            return None;
        }
        let why = self.blocker.or(self.given_up.then_some(TOO_SLOW)).unwrap_or(why);
        self.stale_due = None;
        let by = by.filter(|_| is_settled && epoch.is_some() && self.may_linger());
        let closing = if by.is_some() { FenceClose::Requested } else { FenceClose::Open };
        self.removing = Some(Removing { why, epoch, retry_at: by, closing, done_by: None });
        if by.is_some() {
            return Some(GroupEffect::Effect(Effect::Close {
                group: self.name(),
                places: self.placed.clone(),
            }));
        }
        self.remove_effect().map(GroupEffect::Effect)
    }

    /// Completes [`Effect::Close`]. Returns true if it was still wanted: the group is then
    /// released, and its addresses are removed later.
    pub fn closed(&mut self, now: BootInstant) -> bool {
        let requested =
            self.removing.as_mut().filter(|removing| removing.closing == FenceClose::Requested);
        let Some(removing) = requested else { return false };
        (removing.closing, removing.retry_at) = (FenceClose::Closed, Some(now + LINGER_TIME));
        true
    }

    /// The fence is unavailable, so addresses that rely on it are removed at the next tick, which
    /// becomes due.
    pub fn unfenced(&mut self) {
        let waiting = self
            .removing
            .iter_mut()
            .filter(|removing| removing.closing != FenceClose::Open && removing.retry_at.is_some());
        waiting.for_each(|removing| removing.retry_at = Some(BootInstant::default()));
    }

    /// Returns true if addresses remain that another node may already hold.
    fn is_lingering(&self) -> bool {
        self.removing.is_some_and(|removing| removing.closing == FenceClose::Closed)
    }

    /// The group was won again. Lingering addresses are removed before they are added again, so
    /// that the fence never reopens over an address that another node may have had.
    fn restart_after_linger(&mut self, until: BootInstant) -> Option<GroupEffect> {
        self.needs_install = true;
        self.set_removal_deadline(until);
        self.start_removal().map(GroupEffect::Effect)
    }

    /// Records when a new lease needs the pending removal to be done.
    fn set_removal_deadline(&mut self, until: BootInstant) {
        if let Some(removing) = &mut self.removing {
            removing.done_by.get_or_insert(until);
        }
    }

    /// Starts the scheduled removal.
    fn start_removal(&mut self) -> Option<Effect> {
        let removing = self.removing.as_mut()?;
        removing.retry_at = None;
        if removing.closing == FenceClose::Requested {
            removing.closing = FenceClose::Open;
        }
        self.remove_effect()
    }

    /// Lingering requires that no address moves to another group, or is about to be a gateway.
    fn may_linger(&self) -> bool {
        !self.is_leaving
            && !self.spec.may_be_gateway
            && self.transferring.is_empty()
            && !self.placed.is_empty()
            && self.placed.iter().all(|place| self.is_configured(place))
    }

    // --- Address transfer between groups ---

    /// Returns true if a majority reports that another node holds the group.
    pub fn is_held_elsewhere(&self) -> bool {
        self.holder.is_held_elsewhere()
    }

    /// Returns true if this state can continue under a changed configuration of the same name.
    pub fn is_compatible(&self, spec: &GroupSpec) -> bool {
        let (before, now) = (&self.spec.group, &spec.group);
        let same_kind = before.vrrp.is_some() == now.vrrp.is_some()
            && before.addresses.is_empty() == now.addresses.is_empty();
        let link = |group| VirtualLink::for_group(group).map(|link| (link.mac, link.name));
        same_kind && link(before) == link(now)
    }

    /// Marks the group as deleted, or as changed too much to continue.
    pub fn mark_leaving(&mut self) {
        self.is_leaving = true;
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// The addresses to request: the configured ones, plus any still installed.
    pub fn requested_addresses(&self) -> BTreeSet<IpAddr> {
        let configured = self.spec.group.addresses.iter().copied().filter(|_| !self.is_leaving);
        configured.chain(self.placed.iter().map(|(_, address)| *address)).collect()
    }

    /// Sets the installed addresses that are about to move to another group on this node.
    pub fn keep_for_transfer(&mut self, kept: BTreeSet<IpAddr>) {
        if self.transferring != kept {
            self.transferring = kept;
            self.schedule_stale_removal();
        }
    }

    /// Drops addresses that another group on this node now holds. Returns true if there were any.
    pub fn cede(&mut self, places: &BTreeSet<Placement>) -> bool {
        let before = self.placed.len();
        self.placed.retain(|place| !places.contains(place));
        self.transferring.retain(|address| !places.iter().any(|(_, ceded)| ceded == address));
        self.placed.len() < before
    }

    /// Returns true if it keeps addresses for another group.
    pub fn is_transferring(&self) -> bool {
        !self.transferring.is_empty()
    }

    /// Returns true if this group has installed `place` and will keep it.
    pub fn keeps(&self, place: &Placement) -> bool {
        (self.held.is_some() || self.installing.is_some())
            && self.removing.is_none()
            && self.placed.contains(place)
    }

    /// Makes the next renewal refresh the lifetimes, which another group may have overwritten.
    pub fn refresh_soon(&mut self) {
        self.valid_until = None;
        self.needs_install |= self.installing.is_some();
    }

    // --- Fallback mode ---

    /// Steps the fallback state machine. Also call this after every holder step.
    pub fn step_fallback(&mut self, event: FallbackEvent, now: BootInstant) -> Vec<GroupEffect> {
        let context = self.fallback_context(now);
        let effects = self.fallback.step(event, context, now);
        self.holder.set_pre_vote_until(self.fallback.pre_vote_until());
        let fitness = context.eligible.unwrap_or(Fitness::NONE);
        effects.into_iter().filter_map(|effect| self.translate_fallback(effect, fitness)).collect()
    }

    /// Records frames from other hosts. One of the group's interfaces is enough, since another
    /// holder would answer a probe on each.
    pub fn heard(&mut self, interfaces: &BTreeSet<String>, now: BootInstant) {
        if self.fallback.is_active() && self.is_on(interfaces) {
            self.fallback.heard(now);
        }
    }

    /// Returns true if one of these interfaces carries a VIP of the group.
    pub fn is_on(&self, interfaces: &BTreeSet<String>) -> bool {
        self.vips().any(|(interface, _)| interfaces.contains(interface))
    }

    pub fn fallback_deadline(&self) -> Option<BootInstant> {
        self.fallback.deadline()
    }

    /// Returns `None` outside fallback mode.
    pub fn fallback_role(&self) -> Option<FallbackRole> {
        match self.fallback.until() {
            Some(_) => Some(FallbackRole::Holding),
            None => self.fallback.is_active().then_some(FallbackRole::Electing),
        }
    }

    /// Returns true while the fallback or the virtual router looks for other owners of the VIPs.
    pub fn is_probing(&self) -> bool {
        self.fallback.is_active() || self.is_router_probing()
    }

    /// Returns true if this node must know whether the group's interfaces receive: it holds the
    /// group or is about to, and another node might do better.
    pub fn watches_reception(&self) -> bool {
        let has_others = self.uses_vrrp() || self.spec.candidates.len() > 1;
        (self.held.is_some() || self.is_router_probing()) && has_others
    }

    /// Returns true if the VIPs are installed, and frames from this machine's MAC may name them.
    pub fn answers_from_own_mac(&self) -> bool {
        self.held.is_some()
            && self.expiry().is_some()
            && self.spec.group.virtual_mac().is_none()
            && self.virtual_router.as_ref().is_none_or(VirtualRouter::may_announce)
    }

    /// Returns true once the holder, fallback and virtual router have all released permanently.
    pub fn is_retired(&self) -> bool {
        self.holder.state() == HolderState::Retired
            && self.fallback.is_idle()
            && self.vrrp_is_idle()
            && self.removing.is_none()
    }

    /// Expiry and epoch of the current hold, whether by lease, fallback or VRRP.
    fn current_hold(&self) -> Option<(BootInstant, u64)> {
        match self.holder.state() {
            HolderState::Holding { until, epoch } => Some((until, epoch)),
            HolderState::Idle
            | HolderState::Requesting
            | HolderState::Removing
            | HolderState::Retired => Some((self.fallback.until().or(self.vrrp_until())?, 0)),
        }
    }

    /// Converts a fallback or VRRP hold into the lease just won. Returns false if there was none.
    fn upgrade_to_lease(&mut self, epoch: u64) -> bool {
        match &mut self.held {
            Some(held @ Held { by_lease: false, .. }) => {
                (held.by_lease, held.epoch) = (true, epoch);
                true
            }
            Some(_) | None => false,
        }
    }

    fn fallback_context(&self, now: BootInstant) -> FallbackContext {
        let lease = match self.holder.state() {
            HolderState::Holding { .. } => LeaseSide::Holds,
            HolderState::Idle | HolderState::Requesting => LeaseSide::Free,
            HolderState::Removing | HolderState::Retired => LeaseSide::Busy,
        };
        let eligible = self
            .holder
            .fallback_fitness(now)
            .filter(|_| !self.awaits_lease())
            .filter(|_| self.spec.group.on_quorum_loss == OnQuorumLoss::Fallback);
        let (unanswered_since, was_answered) =
            (self.holder.unanswered_since(), self.holder.has_been_answered());
        FallbackContext { eligible, lease, unanswered_since, was_answered }
    }

    fn translate_fallback(
        &mut self,
        effect: FallbackEffect,
        fitness: Fitness,
    ) -> Option<GroupEffect> {
        match effect {
            FallbackEffect::Send { to, state } => Some(GroupEffect::Send(
                to,
                LeaseMessage::Advert { group: self.name(), state, fitness },
            )),
            FallbackEffect::Probe { all } => Some(GroupEffect::Effect(self.probe_effect(all))),
            FallbackEffect::Solicit => Some(GroupEffect::Effect(self.solicit_effect())),
            FallbackEffect::Announce => Some(GroupEffect::Effect(self.announce_effect())),
            FallbackEffect::Hold { until, fresh } => {
                self.translate(HolderEffect::Install { until, fresh, epoch: 0 })
            }
            FallbackEffect::Remove { why } => self.translate(HolderEffect::Remove { why }),
        }
    }

    /// Probes for all addresses, or for the next one in rotation.
    fn probe_effect(&mut self, all: bool) -> Effect {
        let one = self.probe_count.checked_rem(self.vips().count());
        let vips = self.vips_by_interface(|nth| all || one == Some(nth));
        self.probe_count = self.probe_count.wrapping_add(1);
        Effect::Probe { group: self.name(), vips }
    }

    fn solicit_effect(&self) -> Effect {
        Effect::Solicit { vips: self.vips_by_interface(|_| true), as_holder: false }
    }

    /// The addresses that may be installed, with their interfaces.
    pub fn vips(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.spec.group.placements().filter(|(_, address)| self.may_have(*address))
    }

    /// Those of `vips` whose position is selected.
    fn vips_by_interface(&self, selects: impl Fn(usize) -> bool) -> BTreeMap<String, Vec<IpAddr>> {
        let mut vips = BTreeMap::<String, Vec<IpAddr>>::new();
        for (_, (interface, vip)) in self.vips().enumerate().filter(|(nth, _)| selects(*nth)) {
            vips.entry(interface.to_owned()).or_default().push(vip);
        }
        vips
    }

    // --- VRRP ---

    /// Returns true if the group uses VRRP instead of a lease.
    pub fn uses_vrrp(&self) -> bool {
        self.spec.group.vrrp.is_some()
    }

    /// Steps the virtual router. Also call this after every holder step. `unix` is for signatures.
    pub fn step_vrrp(
        &mut self,
        event: VrrpEvent,
        participation: Participation,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        let Some(mut virtual_router) = self.virtual_router.take() else { return Vec::new() };
        virtual_router.starts_as_master = self.is_adopting();
        // The holder's startup removal must finish first.
        let is_free = matches!(self.holder.state(), HolderState::Idle | HolderState::Requesting);
        // The interface monitor finds no source for a group that is configured with a lease.
        let last_source = self.awaits_lease().then(|| virtual_router.source());
        let participation = Participation {
            eligible: participation.eligible.filter(|_| is_free),
            source: participation.source.or(last_source),
            ..participation
        };
        let mut actions = Vec::new();
        if event == VrrpEvent::Removed && std::mem::take(&mut virtual_router.resign_pending) {
            actions.extend(self.resignation(&mut virtual_router, unix));
        }
        let has_fault = self.blocker.is_some()
            || matches!(event, VrrpEvent::InstallFailed | VrrpEvent::SendFailed { .. });
        let lingers_until =
            virtual_router.until.filter(|until| now < *until && !has_fault && !self.awaits_lease());
        let was_restrained = !virtual_router.may_announce();
        for effect in virtual_router.step(event, participation, &self.spec, now, unix) {
            actions.extend(self.translate_router(effect, &mut virtual_router, lingers_until, unix));
        }
        if let Some(held) = &mut self.held
            && was_restrained
            && virtual_router.may_announce()
        {
            held.schedule = AnnounceSchedule::start(now);
        }
        if std::mem::take(&mut virtual_router.wants_probe) {
            actions
                .extend([self.probe_effect(false), self.solicit_effect()].map(GroupEffect::Effect));
            let question = self.router_advert(AdvertState::Probing, 0);
            let directors = self.spec.candidates.iter();
            actions.extend(directors.map(|to| GroupEffect::Send(*to, question.clone())));
        }
        self.virtual_router = Some(virtual_router);
        actions
    }

    /// `lingers_until` is set if a release may be graceful, and is its deadline.
    fn translate_router(
        &mut self,
        effect: RouterEffect,
        virtual_router: &mut VirtualRouter,
        lingers_until: Option<BootInstant>,
        unix: Duration,
    ) -> Option<GroupEffect> {
        match effect {
            // Priority 0 makes others take over, so it waits until the addresses are released.
            RouterEffect::Send { priority: RESIGN_PRIORITY } if self.removing.is_some() => {
                virtual_router.resign_pending = true;
                None
            }
            RouterEffect::Send { priority } => {
                virtual_router.resign_pending = false;
                virtual_router.clear_send_failure();
                virtual_router.advertise(priority, &self.spec, unix).map(GroupEffect::Effect)
            }
            RouterEffect::Hold { until, fresh } => {
                virtual_router.until = Some(until);
                self.translate(HolderEffect::Install { until, fresh, epoch: 0 })
            }
            RouterEffect::Announce => (self.settled_places().is_some()
                && virtual_router.may_announce())
            .then(|| GroupEffect::Effect(self.announce_effect())),
            RouterEffect::Remove { why } => {
                virtual_router.until = None;
                self.release(why, lingers_until)
            }
            RouterEffect::Discard { .. } => None,
        }
    }

    /// Advertises priority 0, and tells the other directors that they need not wait out their skew.
    fn resignation(&self, virtual_router: &mut VirtualRouter, unix: Duration) -> Vec<GroupEffect> {
        let advertisement = virtual_router.advertise(RESIGN_PRIORITY, &self.spec, unix);
        let message = LeaseMessage::HandOver { group: self.name(), first: None };
        let notices = self.spec.candidates.iter().map(|to| GroupEffect::Send(*to, message.clone()));
        advertisement.map(GroupEffect::Effect).into_iter().chain(notices).collect()
    }

    /// The response to a BACKUP that hears no advertisements, if this node is the MASTER.
    pub fn confirmation(&self) -> Option<LeaseMessage> {
        let priority = self.virtual_router.as_ref()?.priority_as_master()?;
        Some(self.router_advert(AdvertState::Leased, priority))
    }

    /// This node's VRRP priority, as an `Offer` carries it, if it can take over from a MASTER.
    pub fn offered_priority(&self) -> Option<Fitness> {
        Some(Fitness(self.virtual_router.as_ref()?.priority_as_backup()?.into()))
    }

    fn router_advert(&self, state: AdvertState, priority: u8) -> LeaseMessage {
        LeaseMessage::Advert { group: self.name(), state, fitness: Fitness(priority.into()) }
    }

    fn is_router_probing(&self) -> bool {
        self.virtual_router.as_ref().is_some_and(VirtualRouter::is_probing)
    }

    /// See [`VirtualRouter::heard`].
    pub fn router_heard(&mut self, now: BootInstant) {
        self.virtual_router.iter_mut().for_each(|router| router.heard(now));
    }

    /// See [`VirtualRouter::answered`].
    pub fn router_answered(&mut self, now: BootInstant) {
        self.virtual_router.iter_mut().for_each(|router| router.answered(now));
    }

    pub fn vrrp_deadline(&self) -> Option<BootInstant> {
        self.virtual_router.as_ref()?.deadline()
    }

    /// Returns `None` for a leased group.
    pub fn router(&self) -> Option<&Router> {
        self.virtual_router.as_ref().map(VirtualRouter::router)
    }

    /// See [`VirtualRouter::set_sync_ready_at`].
    pub fn set_sync_ready_at(&mut self, at: Option<BootInstant>, now: BootInstant) -> bool {
        self.virtual_router.as_mut().is_some_and(|router| router.set_sync_ready_at(at, now))
    }

    /// The VRRP interface and whether it uses IPv4. `None` for a leased group.
    pub fn vrrp_link(&self) -> Option<(&str, bool)> {
        Some((&self.spec.group.interface, self.virtual_router.as_ref()?.is_ipv4()))
    }

    /// Like `vrrp_link`, but only while the router needs advertisements.
    pub fn listens_on(&self) -> Option<(&str, bool)> {
        let is_listening = self.virtual_router.as_ref()?.is_listening();
        self.vrrp_link().filter(|_| is_listening)
    }

    /// Returns true if an advertisement is for this group's virtual router.
    pub fn concerns(&self, received: &ReceivedAdvertisement) -> bool {
        self.virtual_router.as_ref().is_some_and(|router| router.accepts(received, &self.spec))
    }

    pub fn vrrp_send_problem(&self) -> Option<GuardProblem> {
        self.virtual_router.as_ref()?.send_problem(&self.spec)
    }

    pub fn vrrp_mismatches(&self) -> impl Iterator<Item = GuardProblem> {
        self.virtual_router.iter().flat_map(|router| router.mismatches(&self.spec))
    }

    /// Expiry of the current VRRP hold.
    fn vrrp_until(&self) -> Option<BootInstant> {
        self.virtual_router.as_ref()?.until
    }

    /// Returns true if there is no running virtual router.
    fn vrrp_is_idle(&self) -> bool {
        self.router().is_none_or(|router| router.state() == RouterState::Down)
    }

    // --- Adoption, and the move from VRRP to a lease ---

    /// Starts a new VRRP group as MASTER, without first removing its addresses.
    pub fn adopt(&mut self, now: BootInstant) {
        self.holder.skip_startup_removal();
        self.transition = Some(Transition::Adopting { until: now + ADOPTION_TIME });
    }

    pub fn is_adopting(&self) -> bool {
        matches!(self.transition, Some(Transition::Adopting { .. }))
    }

    /// Returns true if `spec` replaces this group's VRRP with a lease.
    pub fn can_move_to_lease(&self, spec: &GroupSpec) -> bool {
        let keeps_kind = self.spec.group.addresses.is_empty() == spec.group.addresses.is_empty();
        self.uses_vrrp() && spec.group.vrrp.is_none() && keeps_kind && !self.is_leaving
    }

    /// Starts the move from VRRP to a lease, or updates its target.
    pub fn move_to_lease(&mut self, spec: GroupSpec, until: BootInstant) {
        let until = match &self.transition {
            Some(Transition::AwaitingLease { until, .. }) => *until,
            Some(Transition::Adopting { .. } | Transition::Deferring { .. }) | None => until,
        };
        self.transition = Some(Transition::AwaitingLease { spec: Box::new(spec), until });
    }

    pub fn awaits_lease(&self) -> bool {
        matches!(self.transition, Some(Transition::AwaitingLease { .. }))
    }

    /// Returns true if the holder may request the lease.
    pub fn requests_lease(&self) -> bool {
        match self.transition {
            Some(Transition::AwaitingLease { .. }) => self.is_master(),
            Some(Transition::Adopting { .. } | Transition::Deferring { .. }) => false,
            None => !self.uses_vrrp(),
        }
    }

    /// `from` has won the lease or given up the addresses. Ignored unless it may have been MASTER.
    pub fn stop_deferring(&mut self, from: NodeId) {
        if let Some(Transition::Deferring { routers, .. }) = &self.transition
            && (routers.contains(&from) || self.spec.candidates.contains(&from))
        {
            self.transition = None;
        }
    }

    pub fn is_in_transition(&self) -> bool {
        self.transition.is_some()
    }

    /// Ends the transition if it is complete or overdue. `is_ready` is the worker's readiness.
    pub fn advance_transition(
        &mut self,
        is_ready: bool,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        match self.transition {
            Some(Transition::Adopting { until }) => {
                let has_started = !self.vrrp_is_idle();
                if now < until && !(is_ready && has_started && !self.is_pending()) {
                    return Vec::new();
                }
                self.transition = None;
                if has_started {
                    return Vec::new();
                }
                self.release("the adopted VIP cannot be held here", None).into_iter().collect()
            }
            Some(Transition::AwaitingLease { until, .. }) => {
                let was_master = self.is_master();
                if was_master && now < until && !self.holder.is_held_elsewhere() {
                    return Vec::new();
                }
                let effects = self.step_vrrp(VrrpEvent::Tick, Participation::stopped(), now, unix);
                let routers = self.spec.candidates.clone();
                self.end_vrrp();
                self.transition = (!was_master).then_some(Transition::Deferring { until, routers });
                effects
            }
            Some(Transition::Deferring { until, .. }) if now >= until => {
                self.transition = None;
                Vec::new()
            }
            Some(Transition::Deferring { .. }) | None => Vec::new(),
        }
    }

    /// Drops the router without resigning, and applies the lease's configuration. Returns false if
    /// no move was in progress.
    fn end_vrrp(&mut self) -> bool {
        let Some(Transition::AwaitingLease { spec, .. }) = self.take_awaited_lease() else {
            return false;
        };
        self.virtual_router = None;
        self.set_spec(*spec);
        true
    }

    fn take_awaited_lease(&mut self) -> Option<Transition> {
        self.transition.take_if(|transition| matches!(transition, Transition::AwaitingLease { .. }))
    }

    fn is_master(&self) -> bool {
        self.router().is_some_and(|router| router.state() == RouterState::Master)
    }
}
