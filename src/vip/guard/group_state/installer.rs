//! Turns an election's decisions to hold and release a group into kernel requests, and tracks
//! their progress.

use super::addresses::{AllowedAddresses, GroupAddresses};
use crate::guard::{
    arp::{AnnounceSchedule, repeat_interval},
    effect::{GuardEffect, HeldBy},
    placement::{Placement, VirtualLink},
    protocol::GroupSpec,
};
use lvs_base::clock::{BootInstant, unix_ms};
use lvs_kernel::RoutingEntry;
use std::{collections::BTreeSet, mem, net::IpAddr, time::Duration};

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

/// An election's permission to have the addresses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub until: BootInstant,
    /// 0 without a lease.
    pub epoch: u64,
    pub by: HeldBy,
}

/// The addresses of one group in the kernel.
///
/// ```text
///   Idle ──hold──▶ Installing ──confirmed──▶ Held ──handover──▶ Closing the fence
///    ▲                 │                      │                    │          │ confirmed
///    │ confirmed       │ release              │ release   no fence │          ▼
///    │                 ▼                      ▼           in time  │      Lingering
///    ╰───────────── Removing ◀────────────────┴────────────────────┴──────────╯ after 100 ms
///                failed │ ▲
///                       ▼ │
///                    Retrying
/// ```
///
/// Only a removal may follow a pending installation, and nothing may follow a pending removal.
/// Every completion is therefore either for the latest request or obsolete.
#[derive(Clone, Debug, Default)]
pub struct Installer {
    phase: Phase,
    pub(super) addresses: GroupAddresses,
    /// Time to remove addresses that have left the group.
    stale_due: Option<BootInstant>,
    /// The installed lifetimes cover holds that end up to this time.
    valid_until: Option<BootInstant>,
    /// Another installation is needed once the pending request completes.
    needs_install: bool,
    /// The kernel's error from the last failed installation.
    error: Option<String>,
    /// The kernel was too slow, so the group was given up. Cleared when the removal is confirmed.
    given_up: bool,
    /// A reason why this node cannot hold the group, more specific than the election's own.
    pub blocker: Option<&'static str>,
}

#[derive(Clone, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Installing(InstallRequest),
    /// Has a request while the addresses are refreshed or changed.
    Held(Held, Option<InstallRequest>),
    Releasing(Release, ReleaseStage),
}

/// A pending [`GuardEffect::Install`].
#[derive(Clone, Debug)]
struct InstallRequest {
    hold: Hold,
    /// The installation adds new addresses.
    announce: bool,
    /// Addresses that it removes.
    stale: BTreeSet<Placement>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub epoch: u64,
    pub by: HeldBy,
    pub since_unix_ms: u64,
    schedule: AnnounceSchedule,
}

#[derive(Clone, Copy, Debug)]
struct Release {
    why: &'static str,
    /// `None` if the group was not held.
    epoch: Option<u64>,
    /// Set if the group was won again and waits for the removal: the first end of the new hold.
    done_by: Option<BootInstant>,
}

/// Each time is that of the next [`GuardEffect::Remove`].
#[derive(Clone, Copy, Debug)]
enum ReleaseStage {
    /// [`GuardEffect::Close`] is pending.
    Closing(BootInstant),
    /// The fence is closed, so another node may have the addresses.
    Lingering(BootInstant),
    /// [`GuardEffect::Remove`] is pending.
    Removing {
        has_lingered: bool,
    },
    Retrying(BootInstant),
}

impl Installer {
    // --- Decisions of the election ---

    /// The group was won (`fresh`), or its hold was renewed.
    pub(super) fn hold(
        &mut self,
        hold: Hold,
        fresh: bool,
        scope: AllowedAddresses<'_>,
    ) -> Option<GuardEffect> {
        let former = self.change_mechanism(hold);
        if self.is_pending() {
            self.needs_install |= former.is_some() || !self.outlasts(hold.until, scope);
            self.set_removal_deadline(hold.until);
            if let Some(request) = self.request_mut() {
                request.hold = Hold { until: request.hold.until, ..hold };
                request.announce |= former.is_some() && hold.by == HeldBy::Lease;
            }
            return None;
        }
        // The fence must never reopen over an address that another node may have had.
        if let Phase::Releasing(_, ReleaseStage::Lingering(_)) = self.phase {
            self.needs_install = true;
            self.set_removal_deadline(hold.until);
            return self.start_removal(scope.spec);
        }
        match former {
            // Installed as new, because addresses may move off a virtual MAC link.
            Some(HeldBy::Vrrp) => Some(self.install(hold, true, scope)),
            Some(HeldBy::Fallback) => Some(self.install_and_announce(hold, scope)),
            // No announcement, since another director may be about to win the lease.
            Some(HeldBy::Lease) => Some(self.install(hold, false, scope)),
            // This needs only `GuardEffect::Extend`, which covers all groups.
            None if !fresh && self.outlasts(hold.until, scope) => None,
            None => Some(self.install(hold, fresh, scope)),
        }
    }

    /// A cheaper [`Installer::hold`] for a renewal of the same addresses.
    pub(super) fn extend(
        &mut self,
        hold: Hold,
        scope: AllowedAddresses<'_>,
    ) -> Option<GuardEffect> {
        let is_unchanged = self.is_settled() && !self.needs_install && self.stale_due.is_none();
        if is_unchanged && self.valid_until >= Some(hold.until) {
            return None;
        }
        self.hold(hold, false, scope)
    }

    /// Starts the release. For a handover, `by` is the time to remove the addresses if the fence is
    /// not yet closed.
    pub(super) fn release(
        &mut self,
        why: &'static str,
        by: Option<BootInstant>,
        spec: &GroupSpec,
    ) -> Option<GuardEffect> {
        self.needs_install = false;
        if let Phase::Releasing(_, ReleaseStage::Removing { .. }) = self.phase {
            return None;
        }
        self.stale_due = None;
        let release = Release {
            why: self.blocker.or(self.given_up.then_some(TOO_SLOW)).unwrap_or(why),
            epoch: self.held().map(|held| held.epoch),
            done_by: None,
        };
        if let Some(by) = by
            && self.is_settled()
            && self.addresses.may_linger(spec)
        {
            self.phase = Phase::Releasing(release, ReleaseStage::Closing(by));
            let group = spec.group.name.clone();
            return Some(GuardEffect::Close { group, places: self.placed().clone() });
        }
        Some(self.remove(release, false, spec))
    }

    /// Records that the held addresses stay under another mechanism, and returns the former one.
    fn change_mechanism(&mut self, hold: Hold) -> Option<HeldBy> {
        match &mut self.phase {
            Phase::Held(held, _) if held.by != hold.by => {
                held.epoch = hold.epoch;
                Some(mem::replace(&mut held.by, hold.by))
            }
            Phase::Idle | Phase::Installing(_) | Phase::Held(..) | Phase::Releasing(..) => None,
        }
    }

    /// Returns true if a hold until then needs no kernel request. Address lifetimes are whole
    /// seconds, and holds are usually shorter.
    fn outlasts(&self, until: BootInstant, scope: AllowedAddresses<'_>) -> bool {
        self.valid_until >= Some(until) && self.is_held() && self.addresses.are_as_wanted(scope)
    }

    fn set_removal_deadline(&mut self, until: BootInstant) {
        if let Phase::Releasing(release, _) = &mut self.phase {
            release.done_by.get_or_insert(until);
        }
    }

    // --- Kernel requests ---

    pub(super) fn install_and_announce(
        &mut self,
        hold: Hold,
        scope: AllowedAddresses<'_>,
    ) -> GuardEffect {
        let effect = self.install(hold, false, scope);
        if let Some(request) = self.request_mut() {
            request.announce = true;
        }
        effect
    }

    /// Cancels any scheduled removal.
    fn install(&mut self, hold: Hold, fresh: bool, scope: AllowedAddresses<'_>) -> GuardEffect {
        let group = &scope.spec.group;
        let places = self.addresses.wanted(scope);
        let stale = self.placed() - &places;
        let kept = if !fresh && self.is_held() { self.placed() & &places } else { BTreeSet::new() };
        let announce = fresh || !places.is_subset(self.placed());
        let request = InstallRequest { hold, announce, stale: stale.clone() };
        self.phase = match self.held() {
            Some(held) => Phase::Held(*held, Some(request)),
            None => Phase::Installing(request),
        };
        // They may be present from now on, even if the installation fails.
        self.addresses.placed.extend(places.iter().cloned());
        let routing = RoutingEntry::for_group(group, |address| {
            places.iter().any(|(_, placed)| *placed == address)
        });
        GuardEffect::Install {
            group: group.name.clone(),
            places,
            options: group.address_options.clone(),
            link: VirtualLink::for_group(group),
            kept,
            stale,
            until: hold.until,
            fresh,
            epoch: hold.epoch,
            by: hold.by,
            packets: scope.spec.packets,
            routing,
        }
    }

    fn start_removal(&mut self, spec: &GroupSpec) -> Option<GuardEffect> {
        let Phase::Releasing(release, stage) = self.phase else { return None };
        Some(self.remove(release, matches!(stage, ReleaseStage::Lingering(_)), spec))
    }

    fn remove(&mut self, release: Release, has_lingered: bool, spec: &GroupSpec) -> GuardEffect {
        self.phase = Phase::Releasing(release, ReleaseStage::Removing { has_lingered });
        let Release { why, epoch, .. } = release;
        // A held group can have only its placed addresses, and the removal must be fast.
        let places = if epoch.is_some() { self.placed().clone() } else { self.addresses.all(spec) };
        GuardEffect::Remove { group: spec.group.name.clone(), places, why, epoch }
    }

    fn request_mut(&mut self) -> Option<&mut InstallRequest> {
        match &mut self.phase {
            Phase::Installing(request) | Phase::Held(_, Some(request)) => Some(request),
            Phase::Idle | Phase::Held(_, None) | Phase::Releasing(..) => None,
        }
    }

    fn take_request(&mut self) -> Option<InstallRequest> {
        let (phase, request) = match mem::take(&mut self.phase) {
            Phase::Installing(request) => (Phase::Idle, Some(request)),
            Phase::Held(held, request) => (Phase::Held(held, None), request),
            phase @ (Phase::Idle | Phase::Releasing(..)) => (phase, None),
        };
        self.phase = phase;
        request
    }

    // --- Kernel completions ---

    /// Completes [`GuardEffect::Install`]. The kernel keeps the addresses until at least
    /// `valid_until`, and failed to remove those in `left`.
    pub(super) fn installed(
        &mut self,
        valid_until: BootInstant,
        left: &BTreeSet<Placement>,
        scope: AllowedAddresses<'_>,
        now: BootInstant,
        unix: Duration,
    ) {
        let Some(InstallRequest { hold, announce, stale }) = self.take_request() else { return };
        self.error = None;
        let margin =
            if valid_until > hold.until + STALL_MARGIN { STALL_MARGIN } else { LIFETIME_MARGIN };
        self.valid_until = Some(valid_until.saturating_sub(margin));
        self.addresses.placed.retain(|place| !stale.contains(place) || left.contains(place));
        // The configuration may have changed in the meantime.
        let next_try = if left.is_empty() { now } else { now + REMOVAL_RETRY };
        self.stale_due = self.addresses.has_stale(scope).then_some(next_try);
        let has_ipv6 = self.placed().iter().any(|(_, address)| address.is_ipv6());
        let usable_at = if has_ipv6 { now + IPV6_DELAY } else { now };
        if !self.is_held() {
            let held = Held {
                epoch: hold.epoch,
                by: hold.by,
                since_unix_ms: unix_ms(unix),
                schedule: AnnounceSchedule::start(usable_at),
            };
            self.phase = Phase::Held(held, None);
        } else if announce {
            self.restart_announcements(usable_at);
        }
    }

    /// Records a failed [`GuardEffect::Install`]. Returns false if it was already cancelled.
    pub fn install_failed(&mut self, why: String) -> bool {
        let is_wanted = self.take_request().is_some();
        if is_wanted {
            self.error = Some(why);
        }
        is_wanted
    }

    /// The hold ended before the installation finished. It may have been renewed since.
    pub fn install_expired(&mut self) {
        self.needs_install |= self.take_request().is_some();
    }

    /// Completes [`GuardEffect::Close`]. Returns true if it was still wanted: the group is then
    /// released, and its addresses are removed later.
    pub fn closed(&mut self, now: BootInstant) -> bool {
        let Phase::Releasing(_, stage @ ReleaseStage::Closing(_)) = &mut self.phase else {
            return false;
        };
        *stage = ReleaseStage::Lingering(now + LINGER_TIME);
        true
    }

    /// The fence is unavailable, so addresses that rely on it are removed at the next tick, which
    /// becomes due.
    pub fn unfenced(&mut self) {
        if let Phase::Releasing(_, ReleaseStage::Closing(due) | ReleaseStage::Lingering(due)) =
            &mut self.phase
        {
            *due = BootInstant::default();
        }
    }

    /// Completes [`GuardEffect::Remove`].
    pub fn removed(&mut self) {
        self.addresses.placed.clear();
        self.addresses.transferring.clear();
        self.valid_until = None;
        self.given_up = false;
        if self.is_releasing() {
            self.phase = Phase::Idle;
        }
    }

    /// Schedules a retry of a failed [`GuardEffect::Remove`].
    pub fn removal_failed(&mut self, now: BootInstant) {
        if let Phase::Releasing(_, stage) = &mut self.phase
            && let ReleaseStage::Removing { has_lingered } = *stage
        {
            let due = now + REMOVAL_RETRY;
            *stage = if has_lingered {
                ReleaseStage::Lingering(due)
            } else {
                ReleaseStage::Retrying(due)
            };
        }
    }

    // --- Deadlines ---

    pub(super) fn deadline(&self) -> Option<BootInstant> {
        let announcement = self.held().map(|held| held.schedule.deadline());
        let install = self.install_due().or(self.install_deadline());
        [self.removal_due(), install, announcement].into_iter().flatten().min()
    }

    /// Returns a due removal or installation. `hold` is the election's present one.
    pub(super) fn take_due_request(
        &mut self,
        hold: Option<Hold>,
        scope: AllowedAddresses<'_>,
        now: BootInstant,
    ) -> Option<GuardEffect> {
        if self.removal_due().is_some_and(|due| now >= due) {
            return self.start_removal(scope.spec);
        }
        if self.install_due().is_none_or(|due| now < due) {
            return None;
        }
        self.needs_install = false;
        self.stale_due = None;
        Some(self.install(hold?, !self.is_held(), scope))
    }

    /// Returns true once for each due announcement. A group without addresses has none.
    pub(super) fn take_due_announcement(&mut self, spec: &GroupSpec, now: BootInstant) -> bool {
        let Phase::Held(held, _) = &mut self.phase else { return false };
        held.schedule.take_due(repeat_interval(&spec.group), now) && !self.placed().is_empty()
    }

    pub(super) fn restart_announcements(&mut self, from: BootInstant) {
        if let Phase::Held(held, _) = &mut self.phase {
            held.schedule = AnnounceSchedule::start(from);
        }
    }

    /// Gives the group up if the kernel has not installed it within the first hold, since another
    /// node may succeed. Returns true if so.
    pub fn give_up_if_slow(&mut self, now: BootInstant) -> bool {
        let gives_up = self.install_deadline().is_some_and(|deadline| now >= deadline);
        if gives_up {
            self.given_up = true;
            self.error = Some(TOO_SLOW.to_owned());
        }
        gives_up
    }

    fn removal_due(&self) -> Option<BootInstant> {
        let Phase::Releasing(_, stage) = self.phase else { return None };
        match stage {
            ReleaseStage::Closing(due)
            | ReleaseStage::Lingering(due)
            | ReleaseStage::Retrying(due) => Some(due),
            ReleaseStage::Removing { .. } => None,
        }
    }

    /// Time of an installation that is needed regardless of the election.
    fn install_due(&self) -> Option<BootInstant> {
        let due = if self.needs_install { Some(BootInstant::default()) } else { self.stale_due };
        due.filter(|_| !self.is_pending())
    }

    /// Deadline for the first installation. Removing leftovers of the previous hold must fit into
    /// the same time.
    fn install_deadline(&self) -> Option<BootInstant> {
        match &self.phase {
            _ if self.given_up => None,
            Phase::Installing(request) => Some(request.hold.until),
            Phase::Releasing(release, _) if self.needs_install => release.done_by,
            Phase::Idle | Phase::Held(..) | Phase::Releasing(..) => None,
        }
    }

    // --- Changes of the configuration ---

    /// Dropped addresses are removed at the next tick, which becomes due.
    pub(super) fn reconfigure(&mut self, before: &GroupSpec, scope: AllowedAddresses<'_>) {
        let old = &before.group;
        let new = &scope.spec.group;
        if old != new {
            self.error = None;
            self.needs_install |= self.is_held()
                && (old.routing != new.routing || old.address_options != new.address_options);
        }
        self.addresses.is_leaving = false;
        self.schedule_stale_removal(scope);
    }

    /// Sets the installed addresses that are about to move to another group on this node.
    pub(super) fn keep_for_transfer(
        &mut self,
        kept: BTreeSet<IpAddr>,
        scope: AllowedAddresses<'_>,
    ) {
        if self.addresses.transferring != kept {
            self.addresses.transferring = kept;
            self.schedule_stale_removal(scope);
        }
    }

    /// Drops addresses that another group on this node now holds. Returns true if there were any.
    pub fn cede(&mut self, places: &BTreeSet<Placement>) -> bool {
        let mut has_ceded = false;
        for place in places {
            has_ceded |= self.addresses.placed.remove(place);
            self.addresses.transferring.remove(&place.1);
        }
        has_ceded
    }

    /// Makes the next renewal refresh the lifetimes, which another group may have overwritten.
    pub fn refresh_soon(&mut self) {
        self.valid_until = None;
        self.needs_install |= self.request_mut().is_some();
    }

    fn schedule_stale_removal(&mut self, scope: AllowedAddresses<'_>) {
        let has_stale = self.is_held() && self.addresses.has_stale(scope);
        self.stale_due = has_stale.then(BootInstant::default);
    }

    // --- State ---

    pub(super) fn held(&self) -> Option<&Held> {
        match &self.phase {
            Phase::Held(held, _) => Some(held),
            Phase::Idle | Phase::Installing(_) | Phase::Releasing(..) => None,
        }
    }

    pub fn is_held(&self) -> bool {
        self.held().is_some()
    }

    /// Returns true if the group is held and no request is pending.
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Held(_, None))
    }

    /// Returns true while an installation or a removal is pending.
    pub fn is_pending(&self) -> bool {
        matches!(
            self.phase,
            Phase::Installing(_)
                | Phase::Held(_, Some(_))
                | Phase::Releasing(_, ReleaseStage::Removing { .. })
        )
    }

    pub(super) fn is_releasing(&self) -> bool {
        matches!(self.phase, Phase::Releasing(..))
    }

    /// Returns true if the group has nothing in the kernel.
    pub(super) fn is_empty(&self) -> bool {
        matches!(self.phase, Phase::Idle) && self.placed().is_empty()
    }

    /// Addresses that this group may have on interfaces.
    pub fn placed(&self) -> &BTreeSet<Placement> {
        &self.addresses.placed
    }

    /// Returns true if this group has installed `place` and will keep it.
    pub fn keeps(&self, place: &Placement) -> bool {
        matches!(self.phase, Phase::Installing(_) | Phase::Held(..))
            && self.placed().contains(place)
    }

    /// Returns true if it keeps addresses for another group.
    pub fn is_transferring(&self) -> bool {
        !self.addresses.transferring.is_empty()
    }

    /// Returns true if the group must not be held until the kernel responds.
    pub fn is_given_up(&self) -> bool {
        self.given_up
    }

    /// The kernel's error from the last failed installation.
    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }
}
