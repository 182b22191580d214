//! A deterministic simulation of fallback mode. It runs the real `Fallback` of several directors
//! with drifting clocks, while the agents' network and the VIP's LAN partition independently and
//! directors go deaf. The lease is abstracted: any director that reaches a majority may win it.

use super::rng::SimRng;
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};
use lvs_vip::guard::{ArpBudget, ProbeForm, ProbePacer, Urgency};
use lvs_vip::lease::{
    AdvertState, ArpKind, Fallback, FallbackContext, FallbackEffect, FallbackEvent, LeaseSide,
    LeaseTiming,
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

/// Simulator time in microseconds.
type Micros = u64;

const TTL: Duration = Duration::from_millis(300);
const STEP: Micros = 1_000;
/// The lease duration after the last renewal, and the request interval.
const LEASE: Micros = 280_000;
const REQUEST_INTERVAL: Micros = 75_000;
/// Maximum time for which two machines on one LAN may both have the VIP after the LAN changes: one
/// renewal probe, its reply and the removal.
pub const BOUND: Micros = 85_000;
/// The same behind ARP inspection: a second in which the budget is used up, a probe that the switch
/// drops, and the next one.
const INSPECTED_BOUND: Micros = 1_020_000 + 225_000 + BOUND;
const INTERFACE: u32 = 1;
const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100));
/// Everything must have converged after this long without a change.
const SETTLED: Micros = 4_000_000;
/// Offsets of the gratuitous ARP burst after a takeover.
const ANNOUNCED: [Micros; 6] = [0, 30_000, 100_000, 300_000, 1_000_000, 3_000_000];

const FOREVER: BootInstant = BootInstant::from_boot(Duration::MAX);

/// Switching off any one rule must produce a violation.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A director whose ARP probe is answered does not take the VIP.
    pub probe: bool,
    /// A fallback holder yields when ARP shows that another machine has the VIP.
    pub conflict: bool,
    /// It yields to a reachable lease holder.
    pub lease: bool,
    /// It yields to a better reachable fallback holder.
    pub better: bool,
    /// Of several directors probing at once, the better one goes first.
    pub rank: bool,
    /// Other directors leave the lease to the fallback holder.
    pub deference: bool,
    /// A director claims the VIP only while it receives frames.
    pub hears_to_claim: bool,
    /// A fallback holder that receives nothing releases the VIP.
    pub hears_to_hold: bool,
}

impl Rules {
    pub const ON: Self = Self {
        probe: true,
        conflict: true,
        lease: true,
        better: true,
        rank: true,
        deference: true,
        hears_to_claim: true,
        hears_to_hold: true,
    };
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// Two directors have the VIP on one LAN that has not changed recently.
    DoubleTakeover,
    /// Two directors had it for longer than [`BOUND`].
    LongConflict,
    /// After convergence, a director without quorum neither holds the VIP nor sees a holder.
    Unserved,
    /// After convergence, a fallback holder can reach another holder.
    NotYielded,
    /// The lease went to another director although the fallback holder could have won it.
    Moved,
    /// A director claimed the VIP after it had been deaf for longer than [`BOUND`].
    DeafClaim,
    /// After convergence, a deaf director has the VIP.
    DeafHolder,
}

/// A director that can send but not receive on the VIP's LAN. No majority reaches it.
#[derive(Clone, Copy)]
struct Deafness {
    since: Micros,
    /// The agents use the same interface.
    misses_adverts: bool,
}

struct Director {
    fallback: Fallback,
    budget: ArpBudget,
    pacer: ProbePacer,
    fitness: Fitness,
    /// Clock drift in parts per million.
    drift: i64,
    offset: u64,
    reaches: bool,
    reached_at: Micros,
    deafness: Option<Deafness>,
    /// Simulator time since which no majority has responded.
    unanswered: Option<Micros>,
    next_request_at: Micros,
    lease_until: Option<Micros>,
    /// Set while the VIP is configured: since when, and its fallback expiry on the local clock.
    vip: Option<(Micros, BootInstant)>,
    /// Pending kernel requests: at the given time, add the VIP with this expiry, or remove it.
    kernel: Vec<(Micros, Option<BootInstant>)>,
    last_poll: u64,
}

impl Director {
    /// The kernel handles requests in order.
    fn queue(&mut self, at: Micros, what: Option<BootInstant>) {
        let last = self.kernel.last().map_or(0, |(last, _)| *last);
        self.kernel.push((at.max(last), what));
    }
}

enum Arrival {
    Advert {
        from: usize,
        standing: AdvertState,
        fitness: Fitness,
    },
    Seen(ArpKind),
    /// The response to a solicitation. Every partition of the LAN has a client or a router.
    Response,
}

pub struct World {
    now: Micros,
    dice: SimRng,
    rules: Rules,
    is_inspected: bool,
    directors: Vec<Director>,
    /// Each director's partition on the agents' network and on the VIP's LAN.
    agents: Vec<usize>,
    segments: Vec<usize>,
    changed: Micros,
    segments_changed: Micros,
    agents_changed: Micros,
    in_flight: BTreeMap<Micros, Vec<(usize, Arrival)>>,
    both_since: Option<Micros>,
    /// Number of takeovers in fallback mode.
    pub taken: u64,
}

impl World {
    /// Initially every director reaches the majority.
    pub fn new(seed: u64, rules: Rules) -> Self {
        let mut dice = SimRng::new(seed);
        let count = dice.between(2, 4) as usize;
        let candidates: Vec<NodeId> = (0..count).map(|n| NodeId(n as u64)).collect();
        let directors = (0..count).map(|me| {
            let mut fallback = Fallback::new(candidates[me], LeaseTiming::from_ttl(TTL));
            let first =
                candidates.iter().copied().filter(|node| rules.rank || *node == candidates[me]);
            let others =
                candidates.iter().copied().filter(|node| !rules.rank && *node != candidates[me]);
            fallback.set_candidates(first.chain(others).collect());
            let mut budget = ArpBudget::default();
            budget.configured = Some(0);
            Director {
                fallback,
                budget,
                pacer: ProbePacer::default(),
                fitness: Fitness::FULL,
                drift: dice.between(0, 20_000) as i64 - 10_000,
                offset: dice.below(1_000_000_000),
                reaches: true,
                reached_at: 0,
                deafness: None,
                unanswered: None,
                next_request_at: dice.below(REQUEST_INTERVAL),
                lease_until: None,
                vip: None,
                kernel: Vec::new(),
                last_poll: 0,
            }
        });
        let directors = directors.collect();
        let together = vec![0; count];
        Self {
            now: 0,
            dice,
            rules,
            is_inspected: false,
            directors,
            agents: together.clone(),
            segments: together,
            changed: 0,
            segments_changed: 0,
            agents_changed: 0,
            in_flight: BTreeMap::new(),
            both_since: None,
            taken: 0,
        }
    }

    /// The directors keep to the default ARP limit, and the switch drops probes without a sender.
    #[must_use]
    pub fn with_arp_inspection(mut self) -> Self {
        self.is_inspected = true;
        for director in &mut self.directors {
            director.budget.configured = None;
        }
        self
    }

    /// Applies `changes` random changes, mostly in quick succession and sometimes after
    /// convergence.
    pub fn run(&mut self, changes: u64) -> Result<(), Violation> {
        for _ in 0..changes {
            let pause = if self.dice.chance(400) {
                SETTLED + 500_000
            } else {
                self.dice.between(1_000, 2_500_000)
            };
            let until = self.now + pause;
            while self.now < until {
                self.step()?;
            }
            self.change();
        }
        Ok(())
    }

    fn change(&mut self) {
        self.changed = self.now;
        let count = self.directors.len() as u64;
        match self.dice.below(7) {
            0 => {
                self.segments = (0..count).map(|_| self.dice.below(2) as usize).collect();
                self.segments_changed = self.now;
            }
            1 => {
                self.segments = vec![0; count as usize];
                self.segments_changed = self.now;
            }
            2 => {
                self.agents = (0..count).map(|_| self.dice.below(2) as usize).collect();
                self.agents_changed = self.now;
            }
            3 => {
                self.agents = vec![0; count as usize];
                self.agents_changed = self.now;
            }
            4 => {
                let all = self.dice.chance(600);
                let reaches = self.dice.chance(400);
                let one = self.dice.below(count) as usize;
                (0..self.directors.len())
                    .filter(|n| all || *n == one)
                    .for_each(|n| self.set_reachable(n, reaches));
            }
            5 => {
                let one = self.dice.below(count) as usize;
                let deafness = Deafness { since: self.now, misses_adverts: self.dice.chance(500) };
                let director = &mut self.directors[one];
                director.deafness = director.deafness.is_none().then_some(deafness);
                self.segments_changed = self.now;
                self.agents_changed = self.now;
                self.set_reachable(one, false);
            }
            _ => {
                let one = self.dice.below(count) as usize;
                self.directors[one].fitness = self
                    .dice
                    .pick(&[Fitness::FULL, Fitness(500), Fitness::LAST_RESORT])
                    .unwrap_or(Fitness::FULL);
            }
        }
    }

    fn set_reachable(&mut self, node: usize, reaches: bool) {
        let jitter = self.dice.below(4 * REQUEST_INTERVAL);
        let director = &mut self.directors[node];
        let reaches = reaches && director.deafness.is_none();
        if director.reaches && !reaches {
            let waits = if director.lease_until.is_some() { jitter / 4 } else { jitter };
            director.unanswered = Some(self.now + waits);
        } else if !director.reaches && reaches {
            director.next_request_at = self.now + jitter / 4;
            director.reached_at = self.now;
        }
        director.reaches = reaches;
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now += STEP;
        self.step_leases()?;
        while let Some(entry) =
            self.in_flight.first_entry().filter(|entry| *entry.key() <= self.now)
        {
            for (to, arrival) in entry.remove() {
                self.deliver(to, arrival);
            }
        }
        for node in 0..self.directors.len() {
            self.kernel(node);
            let due =
                self.directors[node].fallback.deadline().is_some_and(|at| at <= self.clock(node));
            if due || self.directors[node].last_poll != self.now / REQUEST_INTERVAL {
                self.directors[node].last_poll = self.now / REQUEST_INTERVAL;
                self.feed(node, FallbackEvent::Tick);
            }
        }
        self.check()
    }

    fn clock(&self, node: usize) -> BootInstant {
        self.clock_at(node, self.now)
    }

    fn clock_at(&self, node: usize, at: Micros) -> BootInstant {
        let Director { drift, offset, .. } = self.directors[node];
        let drifted = (at as i64 * (1_000_000 + drift) / 1_000_000) as u64;
        BootInstant::from_boot(Duration::from_micros(offset + drifted))
    }

    /// Acquires, renews and expires leases.
    fn step_leases(&mut self) -> Result<(), Violation> {
        for node in 0..self.directors.len() {
            let own = self.clock(node);
            let now = self.now;
            let leased = self.directors.iter().any(|director| director.lease_until.is_some());
            let director = &mut self.directors[node];
            match director.lease_until {
                Some(_) if director.reaches => director.lease_until = Some(now + LEASE),
                Some(until) if now >= until => {
                    director.lease_until = None;
                    director.queue(now, None);
                    self.feed(node, FallbackEvent::Tick);
                }
                Some(_) => {}
                None if director.reaches && now >= director.next_request_at => {
                    director.next_request_at = now + REQUEST_INTERVAL;
                    let was_unanswered = director.unanswered.take().is_some();
                    let dry = self.rules.deference && own < director.fallback.pre_vote_until();
                    if was_unanswered {
                        self.feed(node, FallbackEvent::Tick);
                    }
                    if !leased && !dry {
                        self.win(node)?;
                    }
                }
                None => {}
            }
        }
        Ok(())
    }

    fn win(&mut self, node: usize) -> Result<(), Violation> {
        let mine = &self.directors[node];
        let other_could = |(other, director): (usize, &Director)| {
            let hears = self.agents[other] == self.agents[node];
            let has_held_long =
                director.vip.is_some_and(|(since, _)| since + BOUND < mine.reached_at)
                    && director.fallback.until().is_some();
            let could_as_early = director.reaches && director.reached_at <= mine.reached_at;
            other != node
                && hears
                && self.agents_changed + BOUND < mine.reached_at
                && has_held_long
                && could_as_early
        };
        let has = mine.fallback.until().is_some();
        if !has && self.directors.iter().enumerate().any(other_could) {
            return Err(Violation::Moved);
        }
        let now = self.now;
        let director = &mut self.directors[node];
        director.lease_until = Some(now + LEASE);
        director.unanswered = None;
        if !has {
            director.queue(now + STEP, Some(FOREVER));
        }
        if let Some((_, until)) = &mut director.vip {
            *until = FOREVER;
        }
        self.feed(node, FallbackEvent::Tick);
        Ok(())
    }

    fn deliver(&mut self, to: usize, arrival: Arrival) {
        let now = self.clock(to);
        let director = &mut self.directors[to];
        let holds = director.fallback.until().is_some();
        let is_advert = matches!(arrival, Arrival::Advert { .. });
        if director.deafness.is_some_and(|deafness| deafness.misses_adverts || !is_advert) {
            return;
        }
        // The guard listens to ARP only in fallback mode.
        if !is_advert && director.fallback.is_active() {
            director.fallback.heard(now);
        }
        if let Arrival::Seen(ArpKind::Claim) = arrival {
            director.pacer.answered(VIP);
        }
        let event = match arrival {
            Arrival::Advert { standing: AdvertState::Leased, .. } if !self.rules.lease => return,
            Arrival::Advert { standing: AdvertState::Fallback, .. }
                if !self.rules.better && holds =>
            {
                return;
            }
            Arrival::Advert { from, standing, fitness } => {
                FallbackEvent::Advert { from: NodeId(from as u64), state: standing, fitness }
            }
            Arrival::Response => return,
            Arrival::Seen(_) if !director.fallback.is_active() => return,
            Arrival::Seen(ArpKind::Claim)
                if holds && !self.rules.conflict || !holds && !self.rules.probe =>
            {
                return;
            }
            Arrival::Seen(seen) => FallbackEvent::Arp(seen),
        };
        self.feed(to, event);
    }

    fn feed(&mut self, node: usize, event: FallbackEvent) {
        let now = self.clock(node);
        let director = &self.directors[node];
        let removing = director.lease_until.is_none()
            && director.vip.is_some_and(|(_, until)| until == FOREVER);
        let lease = match director.lease_until {
            Some(_) => LeaseSide::Holds,
            None if removing => LeaseSide::Busy,
            None => LeaseSide::Free,
        };
        let unanswered = director.unanswered.filter(|since| *since <= self.now);
        let circumstances = FallbackContext {
            waits_until: None,
            eligible: Some(director.fitness),
            lease,
            unanswered_since: unanswered.map(|since| self.clock_at(node, since)),
            was_answered: true,
        };
        for effect in self.directors[node].fallback.step(event, circumstances, now) {
            self.perform(node, effect);
        }
    }

    fn perform(&mut self, node: usize, effect: FallbackEffect) {
        let soon = self.now + self.dice.between(100, 2_000);
        match effect {
            FallbackEffect::Send { to, state: standing } => {
                let to = to.0 as usize;
                let fitness = self.directors[node].fitness;
                if self.agents[to] == self.agents[node] {
                    self.in_flight
                        .entry(soon)
                        .or_default()
                        .push((to, Arrival::Advert { from: node, standing, fitness }));
                }
            }
            FallbackEffect::Probe { all } => {
                let now = self.clock(node);
                let Director { fallback, budget, pacer, .. } = &mut self.directors[node];
                let urgency = if all { Urgency::Needed } else { Urgency::Routine };
                match pacer.take((INTERFACE, VIP), urgency, budget, now) {
                    None => return fallback.probe_held_back(),
                    Some(ProbeForm::NoAddress) if self.is_inspected => return,
                    Some(_) => {}
                }
                for other in self.neighbours(node) {
                    let deliver = self.now + self.dice.between(50, 500);
                    self.in_flight
                        .entry(deliver)
                        .or_default()
                        .push((other, Arrival::Seen(ArpKind::Probe)));
                    // The kernel replies to the probe.
                    if self.answers(other) {
                        self.in_flight
                            .entry(deliver + 300)
                            .or_default()
                            .push((node, Arrival::Seen(ArpKind::Claim)));
                    }
                }
            }
            FallbackEffect::Solicit => {
                let now = self.clock(node);
                let Director { fallback, budget, .. } = &mut self.directors[node];
                if !budget.take(INTERFACE, Urgency::Needed, now) {
                    return fallback.solicitation_held_back();
                }
                let Rules { hears_to_claim, hears_to_hold, .. } = self.rules;
                let needs = if fallback.until().is_some() { hears_to_hold } else { hears_to_claim };
                if needs {
                    self.in_flight.entry(soon).or_default().push((node, Arrival::Response));
                } else {
                    fallback.heard(now);
                }
            }
            FallbackEffect::Announce => {
                for other in self.neighbours(node) {
                    let deliver = self.now + self.dice.between(50, 500);
                    self.in_flight
                        .entry(deliver)
                        .or_default()
                        .push((other, Arrival::Seen(ArpKind::Claim)));
                }
            }
            FallbackEffect::Hold { until, fresh } => {
                self.taken += u64::from(fresh);
                match &mut self.directors[node].vip {
                    Some((_, lasts)) if !fresh => *lasts = until,
                    Some(_) | None => self.directors[node].queue(soon, Some(until)),
                }
            }
            FallbackEffect::Remove { .. } => self.directors[node].queue(soon, None),
        }
    }

    fn kernel(&mut self, node: usize) {
        let now = self.now;
        let own = self.clock(node);
        let due: Vec<_> =
            self.directors[node].kernel.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, what) in due {
            match what {
                Some(until) => self.directors[node].vip = Some((now, until)),
                None => {
                    self.directors[node].vip = None;
                    self.feed(node, FallbackEvent::Removed);
                }
            }
        }
        let Some((since, until)) = self.directors[node].vip else { return };
        if own >= until {
            self.directors[node].vip = None;
        } else if ANNOUNCED.iter().any(|after| since + after == now) {
            for other in self.neighbours(node) {
                self.in_flight
                    .entry(now + 200)
                    .or_default()
                    .push((other, Arrival::Seen(ArpKind::Claim)));
            }
        }
    }

    fn neighbours(&self, node: usize) -> Vec<usize> {
        (0..self.directors.len())
            .filter(|other| *other != node && self.segments[*other] == self.segments[node])
            .collect()
    }

    /// Returns true if the director answers ARP for the VIP.
    fn answers(&self, node: usize) -> bool {
        self.directors[node].vip.is_some() && self.directors[node].deafness.is_none()
    }

    fn check_deaf(&self) -> Result<(), Violation> {
        for director in &self.directors {
            let Some((deafness, (held_since, _))) = director.deafness.zip(director.vip) else {
                continue;
            };
            if held_since > deafness.since + BOUND {
                return Err(Violation::DeafClaim);
            }
            if self.now >= self.changed + SETTLED {
                return Err(Violation::DeafHolder);
            }
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), Violation> {
        self.check_deaf()?;
        let having: Vec<usize> =
            (0..self.directors.len()).filter(|node| self.answers(*node)).collect();
        let by_lease = |node: usize| self.directors[node].lease_until.is_some();
        let pairs = || {
            having.iter().flat_map(|a| having.iter().filter(move |b| a < *b).map(move |b| (*a, *b)))
        };
        let both =
            pairs().filter(|(a, b)| self.segments[*a] == self.segments[*b]).collect::<Vec<_>>();
        if both.is_empty() {
            self.both_since = None;
        } else {
            let since = *self.both_since.get_or_insert(self.now);
            let bound = if self.is_inspected { INSPECTED_BOUND } else { BOUND };
            // A lease winner does not probe for another holder first.
            let no_lease = both.iter().any(|(a, b)| !by_lease(*a) && !by_lease(*b));
            if no_lease && self.now > self.segments_changed + bound {
                return Err(Violation::DoubleTakeover);
            }
            if self.now > since.max(self.segments_changed) + bound {
                return Err(Violation::LongConflict);
            }
        }
        if self.now < self.changed + SETTLED {
            return Ok(());
        }
        let sees = |a: usize, b: usize| {
            self.segments[a] == self.segments[b] || self.agents[a] == self.agents[b]
        };
        let served =
            |node: usize| having.iter().any(|holder| *holder == node || sees(node, *holder));
        let must_serve =
            |node: usize| !self.directors[node].reaches && self.directors[node].deafness.is_none();
        if (0..self.directors.len()).any(|node| must_serve(node) && !served(node)) {
            return Err(Violation::Unserved);
        }
        let not_yielded = |(a, b): (usize, usize)| {
            self.agents[a] == self.agents[b] && !(by_lease(a) && by_lease(b))
        };
        if pairs().any(not_yielded) { Err(Violation::NotYielded) } else { Ok(()) }
    }
}
