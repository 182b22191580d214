//! Fallback tests with a single director. The fallback simulation runs several together.

use super::*;
use std::time::Duration;

const ME: NodeId = NodeId(2);
const BETTER: NodeId = NodeId(1);
const WORSE: NodeId = NodeId(3);

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
}

/// The second of three candidates with `lan` timing, without a response since 0 ms.
struct Director {
    fallback: Fallback,
    circumstances: Circumstances,
}

impl Director {
    fn unanswered() -> Self {
        let mut fallback = Fallback::new(ME, LeaseTiming::of(Duration::from_millis(300)));
        fallback.candidates_are(vec![BETTER, ME, WORSE]);
        let circumstances =
            Circumstances { may: Some(Fitness::WELL), lease: LeaseSide::Free, unanswered_since: Some(at(0)), was_answered: true };
        Self { fallback, circumstances }
    }

    fn step(&mut self, event: FallbackEvent, millis: u64) -> Vec<FallbackEffect> {
        self.fallback.step(event, self.circumstances, at(millis))
    }

    fn look(&mut self, millis: u64) -> Vec<FallbackEffect> {
        self.step(FallbackEvent::Look, millis)
    }

    fn says(&mut self, from: NodeId, standing: Standing, millis: u64) -> Vec<FallbackEffect> {
        self.step(FallbackEvent::Advert { from, standing, fitness: Fitness::WELL }, millis)
    }

    /// Runs all deadlines up to `until` and returns the effects with their times.
    fn run(&mut self, until: u64) -> Vec<(u64, FallbackEffect)> {
        let mut done = Vec::new();
        while let Some(due) = self.fallback.deadline().filter(|due| *due <= at(until)) {
            let millis = u64::try_from((due - at(0)).as_micros()).unwrap().div_ceil(1000);
            done.extend(self.look(millis).into_iter().map(|effect| (millis, effect)));
        }
        done
    }

    fn holding() -> Self {
        let mut director = Self::unanswered();
        director.look(0);
        director.run(800);
        assert!(director.fallback.until().is_some());
        director
    }
}

fn to_both(standing: Standing) -> [FallbackEffect; 2] {
    [FallbackEffect::Send { to: BETTER, standing }, FallbackEffect::Send { to: WORSE, standing }]
}

#[test]
fn quorum_loss_probes_three_times_then_claims() {
    let mut director = Director::unanswered();
    assert_eq!(director.look(0), []);
    let done = director.run(800);
    let (looks, takes) = (to_both(Standing::Looks), to_both(Standing::FallsBack));
    let probe = FallbackEffect::Probe { all: true };
    let take = FallbackEffect::Take { until: at(788 + 300), fresh: true };
    let effects: Vec<FallbackEffect> = done.iter().map(|(_, effect)| *effect).collect();
    assert_eq!(effects, [probe, probe, probe, looks[0], looks[1], take, takes[0], takes[1]]);
    // Half an advert interval after the first candidate, then 50 ms after each probe.
    let times: Vec<u64> = done.iter().map(|(millis, _)| *millis).collect();
    assert_eq!([times[0], times[1], times[2], times[5]], [638, 688, 738, 788]);
}

#[test]
fn inactive_with_quorum_lease_or_when_ineligible() {
    for change in [
        |circumstances: &mut Circumstances| circumstances.unanswered_since = None,
        |circumstances: &mut Circumstances| circumstances.may = None,
        |circumstances: &mut Circumstances| circumstances.lease = LeaseSide::Holds,
        |circumstances: &mut Circumstances| circumstances.lease = LeaseSide::Busy,
    ] {
        let mut director = Director::unanswered();
        change(&mut director.circumstances);
        director.look(0);
        assert_eq!(director.fallback.deadline(), None);
        director.look(5000);
        assert!(!director.fallback.is_active(), "{:?}", director.circumstances);
    }
}

#[test]
fn waits_ten_ttl_if_quorum_never_responded() {
    let mut director = Director::unanswered();
    director.circumstances.was_answered = false;
    director.look(0);
    assert_eq!(director.fallback.deadline(), Some(at(3000)));
}

#[test]
fn answered_probe_backs_off_and_retries() {
    let mut director = Director::unanswered();
    director.look(0);
    director.run(640);
    assert_eq!(director.step(FallbackEvent::Seen(ArpSeen::Claim), 641), []);
    assert_eq!(director.run(900), []);
    let again = director.run(990);
    assert_eq!(again.iter().map(|(_, effect)| *effect).collect::<Vec<_>>(), [FallbackEffect::Probe { all: true }]);
}

#[test]
fn failed_probe_claims_nothing() {
    let mut director = Director::unanswered();
    director.look(0);
    director.run(740);
    assert_eq!(director.step(FallbackEvent::CannotLook, 741), []);
    assert_eq!(director.run(1040), []);
    let again = director.run(1042);
    assert_eq!(again.iter().map(|(_, effect)| *effect).collect::<Vec<_>>(), [FallbackEffect::Probe { all: true }]);
}

#[test]
fn simultaneous_probes_back_off_by_rank() {
    let mut second = Director::unanswered();
    second.look(0);
    second.run(640);
    second.step(FallbackEvent::Seen(ArpSeen::Probe), 650);
    assert_eq!(second.fallback.deadline(), Some(at(850)), "backs off for one director's probe time");
    let mut first = Director::unanswered();
    first.fallback.candidates_are(vec![ME, BETTER, WORSE]);
    first.look(0);
    first.run(610);
    first.step(FallbackEvent::Seen(ArpSeen::Probe), 620);
    assert_eq!(first.fallback.deadline(), Some(at(650)));
    // A degraded director waits for all three candidates, plus the one ranked before it.
    let mut unwell = Director::unanswered();
    unwell.circumstances.may = Some(Fitness(500));
    unwell.look(0);
    unwell.run(750);
    unwell.step(FallbackEvent::Seen(ArpSeen::Probe), 751);
    assert_eq!(unwell.fallback.deadline(), Some(at(751 + 4 * 200)));
}

#[test]
fn holder_renews_and_probes_every_quarter_ttl() {
    let mut director = Director::holding();
    let done = director.run(865);
    assert!(matches!(done[0], (863, FallbackEffect::Take { fresh: false, .. })), "{done:?}");
    assert_eq!(
        done[1..].iter().map(|(_, effect)| *effect).collect::<Vec<_>>(),
        [to_both(Standing::FallsBack)[0], to_both(Standing::FallsBack)[1], FallbackEffect::Probe { all: false },]
    );
}

#[test]
fn late_wakeup_removes_vip_first() {
    let mut director = Director::holding();
    assert_eq!(director.look(1080), [FallbackEffect::Remove { why: "fallback hold expired" }]);
    assert!(!director.fallback.is_at_rest());
    director.step(FallbackEvent::Removed, 1081);
    assert!(director.fallback.is_at_rest());
}

#[test]
fn holder_yields_to_lease_arp_and_better_holder() {
    let removes = |why| vec![FallbackEffect::Remove { why }];
    assert_eq!(Director::holding().says(WORSE, Standing::Leases, 800), removes("another director holds the lease"));
    assert_eq!(Director::holding().step(FallbackEvent::Seen(ArpSeen::Claim), 800), removes("another host answers for the VIP"));
    let better = removes("a higher-ranked director holds the VIP in fallback mode");
    assert_eq!(Director::holding().says(BETTER, Standing::FallsBack, 800), better);
    let answer = FallbackEffect::Send { to: WORSE, standing: Standing::FallsBack };
    assert_eq!(Director::holding().says(WORSE, Standing::FallsBack, 800), [answer, FallbackEffect::Announce]);
    assert_eq!(Director::holding().says(WORSE, Standing::Looks, 800), [answer]);
    let mut unwell = Director::holding();
    unwell.circumstances.may = Some(Fitness(500));
    assert_eq!(unwell.says(WORSE, Standing::FallsBack, 800), better);
    // Adverts from non-candidates are ignored.
    assert_eq!(Director::holding().says(NodeId(9), Standing::Leases, 800), []);
}

#[test]
fn standby_does_not_preempt_holder() {
    let mut director = Director::unanswered();
    director.look(0);
    director.run(600);
    for millis in (610..2000).step_by(75) {
        assert_eq!(director.says(WORSE, Standing::FallsBack, millis), []);
        assert_eq!(director.run(millis + 75), []);
    }
    director.says(WORSE, Standing::LetsGo, 2000);
    assert_eq!(director.run(2038).len(), 1, "probes after only its skew");
}

#[test]
fn winning_the_lease_keeps_the_vip() {
    let mut director = Director::holding();
    director.circumstances = Circumstances { lease: LeaseSide::Holds, unanswered_since: None, ..director.circumstances };
    assert_eq!(director.look(800), to_both(Standing::Leases));
    assert_eq!((director.fallback.until(), director.fallback.deadline()), (None, None));
    // The lease holder now answers fallback adverts.
    assert_eq!(
        director.says(BETTER, Standing::FallsBack, 900),
        [FallbackEffect::Send { to: BETTER, standing: Standing::Leases }, FallbackEffect::Announce]
    );
    assert_eq!(director.says(WORSE, Standing::Looks, 900), [FallbackEffect::Send { to: WORSE, standing: Standing::Leases }]);
}

#[test]
fn ineligible_holder_releases_and_advertises_it() {
    let mut director = Director::holding();
    director.circumstances.may = None;
    assert_eq!(director.look(800), [FallbackEffect::Remove { why: "this node is no longer eligible" }]);
    assert_eq!(director.step(FallbackEvent::Removed, 801), to_both(Standing::LetsGo));
}

#[test]
fn holder_releases_if_quorum_grants_no_lease() {
    let mut director = Director::holding();
    director.circumstances.unanswered_since = None;
    director.look(800);
    assert!(director.run(1999).iter().all(|(_, effect)| !matches!(effect, FallbackEffect::Remove { .. })));
    let done = director.run(2100);
    let why = "quorum is back, but the lease was not granted";
    assert!(matches!(done.last(), Some((_, FallbackEffect::Remove { why: said })) if *said == why), "{done:?}");
}

#[test]
fn standby_defers_lease_to_fallback_holder() {
    let mut director = Director::unanswered();
    director.look(0);
    director.run(600);
    assert!(director.fallback.asks_dry_until() > at(1_000_000));
    director.circumstances.unanswered_since = None;
    director.look(1000);
    assert_eq!(director.fallback.asks_dry_until(), at(1112) + Duration::from_micros(500));
    director.says(WORSE, Standing::FallsBack, 1050);
    assert_eq!(director.fallback.asks_dry_until(), at(1162) + Duration::from_micros(500));
    for millis in (1100..6000).step_by(75) {
        director.says(WORSE, Standing::FallsBack, millis);
    }
    assert_eq!(director.fallback.asks_dry_until(), at(4000), "capped at ten ttl");
    // The holder itself sends real requests.
    assert_eq!(Director::holding().fallback.asks_dry_until(), BootInstant::default());
}
