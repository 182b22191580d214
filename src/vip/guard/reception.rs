//! Finds out whether the interfaces of held VIPs still receive. Pure.
//!
//! A director that can send but not receive keeps its carrier, and may keep its lease or its VRRP
//! state, while no client gets through.

use crate::guard::effect::GuardEffect;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// An interface solicits other hosts after this long without a frame, and this often while deaf.
const QUIET: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(25);
/// Unanswered solicitations that make an interface deaf. They are counted rather than timed, so
/// that a paused machine does not take its pause for silence.
const DEAF_AFTER: u32 = 40;
/// Deafness cannot be told from an empty network, so it counts for this long. Spanning tree blocks
/// a port for up to 50 s.
const ALONE_AFTER: Duration = Duration::from_secs(60);

/// What is known about reception, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Hearing {
    /// Frames arrive, or nothing speaks against that.
    Good,
    /// No host has responded for a minute.
    Alone,
    /// No host responds.
    Deaf,
}

/// A VIP of each address family on an interface, with its group.
pub type SampleVips = BTreeMap<IpAddr, VipName>;

/// The watched interfaces.
///
/// ```text
///  Good ──40 solicitations unanswered──▶ Deaf ──a minute──▶ Alone
///   ▲                                     │                   │
///   ╰────────────── any frame ────────────┴───────────────────╯
/// ```
#[derive(Clone, Debug, Default)]
pub struct Reception {
    watches: BTreeMap<String, ReceptionWatch>,
    /// The failover waits of the groups, as numbers of solicitations.
    waits: BTreeSet<u32>,
}

#[derive(Clone, Debug)]
struct ReceptionWatch {
    samples: SampleVips,
    next: BootInstant,
    unanswered: u32,
    /// The ARP budget had no room for the last solicitation.
    is_held_back: bool,
    hearing: Hearing,
    has_heard: bool,
    /// Valid while it is deaf.
    alone_at: BootInstant,
    /// Set for a while after a solicitation went unanswered.
    both_families_until: Option<BootInstant>,
}

impl Reception {
    /// Watches `interface` with this VIP too, unless it has one of that family.
    pub fn add_sample(
        wanted: &mut BTreeMap<String, SampleVips>,
        (interface, vip): (&str, IpAddr),
        group: &VipName,
    ) {
        let is_same_family = |other: &IpAddr| other.is_ipv4() == vip.is_ipv4();
        if !wanted.get(interface).is_some_and(|samples| samples.keys().any(is_same_family)) {
            wanted.entry(interface.to_owned()).or_default().insert(vip, group.clone());
        }
    }

    /// Watches exactly these interfaces.
    pub fn watch(&mut self, wanted: BTreeMap<String, SampleVips>, now: BootInstant) {
        self.watches.retain(|interface, _| wanted.contains_key(interface));
        for (interface, samples) in wanted {
            let watch = self.watches.entry(interface).or_insert_with(|| ReceptionWatch {
                samples: SampleVips::new(),
                next: now + QUIET,
                unanswered: 0,
                is_held_back: false,
                hearing: Hearing::Good,
                has_heard: false,
                alone_at: now,
                both_families_until: None,
            });
            watch.samples = samples;
        }
    }

    pub fn watched(&self) -> impl Iterator<Item = (&String, SampleVips)> {
        self.watches.iter().map(|(interface, watch)| (interface, watch.used_samples()))
    }

    pub fn hearing(&self, interface: &str) -> Hearing {
        self.watches.get(interface).map_or(Hearing::Good, |watch| watch.hearing)
    }

    /// Announces the waits that [`Self::hearing_after`] will be asked about.
    pub fn set_waits(&mut self, waits: impl Iterator<Item = Duration>) {
        self.waits = waits.map(solicitations_in).collect();
    }

    /// Like [`Self::hearing`], but a silence counts only once it has outlasted `wait`.
    pub fn hearing_after(&self, wait: Duration, interface: &str) -> Hearing {
        let watch = self.watches.get(interface);
        let outlasted = watch.filter(|watch| watch.unanswered >= solicitations_in(wait));
        outlasted.map_or(Hearing::Good, |watch| watch.hearing)
    }

    pub fn is_all_good(&self) -> bool {
        self.watches.values().all(|watch| watch.hearing == Hearing::Good)
    }

    /// The interfaces on which other hosts used to respond, and have not for the longest wait.
    pub fn fallen_silent(&self) -> BTreeSet<String> {
        let longest = self.waits.last().copied().unwrap_or(0);
        let is_silent = |watch: &ReceptionWatch| {
            watch.has_heard && watch.hearing != Hearing::Good && watch.unanswered >= longest
        };
        let silent = self.watches.iter().filter(|(_, watch)| is_silent(watch));
        silent.map(|(interface, _)| interface.clone()).collect()
    }

    /// Records frames on these interfaces. Returns true if the hearing of one has changed.
    pub fn heard(&mut self, interfaces: &BTreeSet<String>, now: BootInstant) -> bool {
        let mut has_changed = false;
        for (_, watch) in self.watches.iter_mut().filter(|(name, _)| interfaces.contains(*name)) {
            watch.both_families_until.take_if(|until| *until <= now);
            has_changed |= watch.hearing != Hearing::Good;
            watch.hearing = Hearing::Good;
            watch.has_heard = true;
            watch.unanswered = 0;
            watch.next = now + QUIET;
        }
        has_changed
    }

    /// The last solicitation on these interfaces was not sent, so it does not count.
    pub fn held_back(&mut self, interfaces: &BTreeSet<String>) {
        for (interface, watch) in &mut self.watches {
            watch.is_held_back |= interfaces.contains(interface);
        }
    }

    /// Makes a solicitation due on every interface that has none outstanding.
    pub fn solicit_now(&mut self, now: BootInstant) {
        for watch in self.watches.values_mut().filter(|watch| watch.unanswered == 0) {
            watch.next = now;
        }
    }

    pub fn deadline(&self) -> Option<BootInstant> {
        self.watches.values().map(|watch| watch.next).min()
    }

    /// Returns the solicitations that are due, and whether the hearing of an interface has changed.
    /// `answers_for` says whether this node may name a group's VIPs as its own.
    pub fn tick(
        &mut self,
        answers_for: impl Fn(&VipName) -> bool,
        now: BootInstant,
    ) -> (Vec<GuardEffect>, bool) {
        let mut effects = Vec::new();
        let mut has_changed = false;
        for (interface, watch) in self.watches.iter_mut().filter(|(_, watch)| now >= watch.next) {
            has_changed |= watch.count_unanswered(&self.waits, now);
            effects.push(GuardEffect::Solicit {
                vips: [(interface.clone(), watch.used_samples().into_keys().collect())].into(),
                as_holder: watch.samples.values().all(&answers_for),
            });
        }
        (effects, has_changed)
    }
}

impl ReceptionWatch {
    /// IPv4 alone while that is enough, because a socket for neighbour discovery filters every IPv6
    /// packet.
    fn used_samples(&self) -> SampleVips {
        let count = if self.both_families_until.is_some() { 2 } else { 1 };
        self.samples.iter().take(count).map(|(vip, group)| (*vip, group.clone())).collect()
    }

    /// Returns true if the hearing has changed, or if the silence has just outlasted one of `waits`.
    fn count_unanswered(&mut self, waits: &BTreeSet<u32>, now: BootInstant) -> bool {
        if self.unanswered > 0 {
            self.both_families_until = Some(now + ALONE_AFTER);
        }
        let before = self.hearing;
        let was_held_back = std::mem::take(&mut self.is_held_back);
        let is_awaited = waits.last().is_some_and(|longest| self.unanswered < *longest);
        let mut ends_wait = false;
        match before {
            Hearing::Good if was_held_back => {}
            Hearing::Good if self.unanswered >= DEAF_AFTER => {
                self.hearing = Hearing::Deaf;
                self.alone_at = now + ALONE_AFTER;
            }
            Hearing::Good => self.unanswered += 1,
            Hearing::Deaf | Hearing::Alone if is_awaited => {
                self.unanswered += 1;
                ends_wait = waits.contains(&self.unanswered);
            }
            Hearing::Deaf if now >= self.alone_at => self.hearing = Hearing::Alone,
            Hearing::Deaf | Hearing::Alone => {}
        }
        self.next = now + if self.hearing == Hearing::Good || is_awaited { RETRY } else { QUIET };
        self.hearing != before || ends_wait
    }
}

fn solicitations_in(time: Duration) -> u32 {
    u32::try_from(time.as_millis() / RETRY.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_back_solicitations_make_no_interface_deaf() {
        let samples = SampleVips::from([([192, 0, 2, 100].into(), "web".parse().unwrap())]);
        let mut reception = Reception::default();
        reception.watch([("eth0".to_owned(), samples)].into(), BootInstant::default());
        for _ in 0..DEAF_AFTER * 2 {
            reception.tick(|_| true, reception.deadline().unwrap());
            reception.held_back(&["eth0".to_owned()].into());
        }
        assert_eq!(reception.hearing("eth0"), Hearing::Good);
    }

    #[test]
    fn only_a_network_that_was_heard_falls_silent() {
        let samples = SampleVips::from([([192, 0, 2, 100].into(), "web".parse().unwrap())]);
        let mut reception = Reception::default();
        let wanted = ["eth0", "eth1"].map(|interface| (interface.to_owned(), samples.clone()));
        reception.watch(wanted.into(), BootInstant::default());
        reception.heard(&["eth0".to_owned()].into(), BootInstant::default());
        for _ in 0..=DEAF_AFTER {
            assert_eq!(reception.fallen_silent(), [].into());
            reception.tick(|_| true, reception.deadline().unwrap());
        }
        assert_eq!(reception.hearing("eth1"), Hearing::Deaf);
        assert_eq!(reception.fallen_silent(), ["eth0".to_owned()].into());
    }
}
