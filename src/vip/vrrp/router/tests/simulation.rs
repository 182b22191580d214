//! Simulates several routers on a lossy network, with random priorities, startups and shutdowns.

use super::*;
use proptest::prelude::*;

#[derive(Clone, Copy, Debug)]
struct Impairment {
    loss_percent: u64,
    longest_delay_ms: u64,
}

struct Message {
    arrives: BootInstant,
    to: usize,
    event: RouterEvent,
}

impl Message {
    fn is_resignation(&self) -> bool {
        matches!(
            &self.event,
            RouterEvent::Received { advertisement, .. }
                if advertisement.priority == RESIGN_PRIORITY
        )
    }
}

struct Network {
    routers: Vec<Router>,
    in_flight: Vec<Message>,
    impairment: Impairment,
    /// The state of a xorshift generator.
    rng: u64,
    now: BootInstant,
    /// Time at which each router became Master.
    master_since: Vec<Option<BootInstant>>,
    /// The longest time for which the same two routers were both Master.
    longest_overlap: Duration,
    /// A Backup's last message was a resignation (priority 0) although there was a Master.
    had_stale_resignation: bool,
}

impl Network {
    fn new(settings: Vec<RouterSettings>, impairment: Impairment, seed: u64) -> Self {
        let router = |(at, settings)| {
            Router::new(settings, IpAddr::from([10, 9, 0, u8::try_from(at).unwrap() + 1]))
        };
        Self {
            master_since: vec![None; settings.len()],
            routers: settings.into_iter().enumerate().map(router).collect(),
            in_flight: Vec::new(),
            impairment,
            rng: seed | 1,
            now: at(0),
            longest_overlap: Duration::ZERO,
            had_stale_resignation: false,
        }
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        self.rng % limit
    }

    fn masters(&self) -> Vec<&Router> {
        self.routers.iter().filter(|router| router.state() == RouterState::Master).collect()
    }

    fn deliver(&mut self, to: usize, event: RouterEvent) {
        let mut masters: Vec<BootInstant> = self.master_since.iter().copied().flatten().collect();
        masters.sort();
        if let [_, second, ..] = masters[..] {
            self.longest_overlap = self.longest_overlap.max(self.now - second);
        }
        for effect in self.routers[to].step(event, self.now) {
            if let RouterEffect::Send { priority } = effect {
                self.send(to, priority);
            }
        }
        let is_master = self.routers[to].state() == RouterState::Master;
        self.master_since[to] = self.master_since[to].or(Some(self.now)).filter(|_| is_master);
    }

    fn send(&mut self, from: usize, priority: u8) {
        let advertisement = self.routers[from].settings().advertisement(priority);
        for to in (0..self.routers.len()).filter(|to| *to != from) {
            let delay = Duration::from_millis(self.below(self.impairment.longest_delay_ms + 1));
            if self.below(100) >= self.impairment.loss_percent {
                let event = RouterEvent::Received {
                    advertisement: advertisement.clone(),
                    source: self.routers[from].source,
                };
                self.in_flight.push(Message { arrives: self.now + delay, to, event });
            }
        }
    }

    /// Runs until `until`. Messages are delivered before timers with the same deadline.
    fn run(&mut self, until: BootInstant) {
        loop {
            let message = (0..self.in_flight.len()).min_by_key(|at| self.in_flight[*at].arrives);
            let arrives =
                message.map(|at| self.in_flight[at].arrives).filter(|arrives| *arrives <= until);
            let timers = self
                .routers
                .iter()
                .enumerate()
                .filter_map(|(at, router)| Some((router.deadline()?, at)));
            let timer = timers
                .min()
                .filter(|(due, _)| *due <= until && arrives.is_none_or(|arrives| *due < arrives));
            match (timer, message) {
                (Some((due, at)), _) => {
                    self.now = self.now.max(due);
                    self.deliver(at, RouterEvent::Tick);
                }
                (None, Some(at)) if arrives.is_some() => {
                    let message = self.in_flight.swap_remove(at);
                    self.now = self.now.max(message.arrives);
                    self.had_stale_resignation |= self.is_stale_resignation(&message);
                    self.deliver(message.to, message.event);
                }
                (None, _) => break,
            }
        }
        self.now = until;
    }

    /// Whether `message` tells a Backup that there is no Master while there is one, and no
    /// advertisement is in flight to correct that.
    fn is_stale_resignation(&self, message: &Message) -> bool {
        message.is_resignation()
            && self.routers[message.to].state() == RouterState::Backup
            && !self.masters().is_empty()
            && self.in_flight.iter().all(|other| other.to != message.to || other.is_resignation())
    }

    /// The longest time for which VRRP allows two Masters on a network without loss.
    ///
    /// That is one delay, except after a stale resignation: the Backup must then take over after
    /// its skew (RFC 3768 §6.4.2), and a version 2 Master does not answer it (§6.4.3), so both
    /// stay Master until the next regular advertisement. A version 3 Master answers at once
    /// (RFC 9568 §6.4.3), which takes a round trip.
    fn allowed_overlap(&self) -> Duration {
        let delay = Duration::from_millis(self.impairment.longest_delay_ms);
        let settings = self.routers[0].settings();
        match (self.had_stale_resignation, settings.version) {
            (false, _) => delay,
            (true, VrrpVersion::V2(_)) => settings.interval,
            (true, VrrpVersion::V3) => delay * 2,
        }
    }

    /// Starts or stops a random router `changes` intervals, with random pauses below `pause_ms`.
    fn churn(&mut self, changes: u64, pause_ms: impl Fn(u64) -> u64) {
        for change in 0..changes {
            let to = usize::try_from(self.below(self.routers.len() as u64)).unwrap();
            let event = if self.below(3) == 0 { RouterEvent::Shutdown } else { STARTUP };
            self.deliver(to, event);
            let pause = self.below(pause_ms(change));
            self.run(self.now + Duration::from_millis(pause));
        }
    }
}

fn any_routers() -> impl Strategy<Value = (Vec<RouterSettings>, u64)> {
    let priorities = prop::collection::vec(prop_oneof![1..=254_u8, Just(100), Just(101)], 2..=5);
    (priorities, any::<[bool; 3]>(), any::<u64>()).prop_map(
        |(mut priorities, [v2, preempts, has_owner], seed)| {
            priorities[0] = if has_owner { OWNER } else { priorities[0] };
            let settings = settings(if v2 { V2 } else { V3 }).with_preemption(preempts);
            (
                priorities
                    .into_iter()
                    .map(|priority| settings.clone().with_priority(priority).unwrap())
                    .collect(),
                seed,
            )
        },
    )
}

proptest! {
    #[test]
    fn healed_network_elects_one_master(
        (settings, seed) in any_routers(),
        loss_percent in 0..=100_u64,
        longest_delay_ms in 0..3000_u64,
    ) {
        let best = settings.iter().map(|settings| settings.priority).max();
        let preempts = settings[0].preempts;
        let impairment = Impairment { loss_percent, longest_delay_ms };
        let mut network = Network::new(settings, impairment, seed);
        network.churn(10, |_| 6000);
        network.impairment = Impairment { loss_percent: 0, longest_delay_ms: 5 };
        network.in_flight.clear();
        for to in 0..network.routers.len() {
            network.deliver(to, STARTUP);
        }
        network.run(network.now + intervals::master_down(V3, 1, Duration::from_secs(1)) * 3);
        let masters: Vec<u8> = network.masters().iter().map(|master| master.priority).collect();
        prop_assert_eq!(masters.len(), 1);
        prop_assert!(!preempts || masters.first().copied() == best, "{:?} of {:?}", masters, best);
    }

    // Delays are shorter than the minimum skew (3.9 ms), as on a LAN. In a rapid run every second
    // change follows within a few delays, so that resignations and advertisements cross.
    #[test]
    fn lossless_dual_master_is_within_vrrp_bound(
        (settings, seed) in any_routers(), longest_delay_ms in 0..=3_u64, is_rapid: bool,
    ) {
        let impairment = Impairment { loss_percent: 0, longest_delay_ms };
        let mut network = Network::new(settings, impairment, seed);
        network.churn(30, |change| if is_rapid && change % 2 == 0 { 5 } else { 6000 });
        network.run(network.now + Duration::from_secs(10));
        prop_assert!(network.masters().len() <= 1);
        let overlap = network.longest_overlap;
        prop_assert!(overlap <= network.allowed_overlap(), "{:?}", overlap);
    }
}

/// A resignation arrives after the new Master's first advertisement. The router with priority 100
/// takes over after its skew, and gives up at the Master's next advertisement, 390 ms later.
#[test]
fn late_resignation_causes_brief_dual_master() {
    let routers = [OWNER, 100, 50]
        .map(|priority| settings(V2).with_preemption(false).with_priority(priority).unwrap());
    let mut network = Network::new(
        routers.to_vec(),
        Impairment { loss_percent: 0, longest_delay_ms: 2 },
        6_301_003_887_636_025_230,
    );
    network.churn(30, |_| 6000);
    network.run(network.now + Duration::from_secs(10));
    assert!(network.had_stale_resignation);
    let interval = Duration::from_secs(1);
    let until_next_advertisement = interval - intervals::skew(V2, 100, interval);
    assert!(
        network.longest_overlap.abs_diff(until_next_advertisement) <= Duration::from_millis(2),
        "{:?}",
        network.longest_overlap
    );
    assert!(network.masters().len() <= 1);
}
