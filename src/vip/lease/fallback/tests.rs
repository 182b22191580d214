//! Fallback tests with a single director. The fallback simulation runs several together.

use super::*;
use std::{assert_matches, time::Duration};

const ME: NodeId = NodeId(2);
const BETTER: NodeId = NodeId(1);
const WORSE: NodeId = NodeId(3);

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
}

/// The second of three candidates with `lan` timing, without a response since 0 ms.
struct Director {
    fallback: Fallback,
    context: FallbackContext,
    /// Otherwise a neighbour answers each solicitation, which is then left out of the effects.
    is_deaf: bool,
}

impl Director {
    fn unanswered() -> Self {
        let mut fallback = Fallback::new(ME, LeaseTiming::from_ttl(Duration::from_millis(300)));
        fallback.set_candidates(vec![BETTER, ME, WORSE]);
        let context = FallbackContext {
            eligible: Some(Fitness::FULL),
            lease: LeaseSide::Free,
            unanswered_since: Some(at(0)),
            was_answered: true,
            waits_until: None,
        };
        Self { fallback, context, is_deaf: false }
    }

    fn step(&mut self, event: FallbackEvent, millis: u64) -> Vec<FallbackEffect> {
        let mut effects = self.fallback.step(event, self.context, at(millis));
        if !self.is_deaf && effects.contains(&FallbackEffect::Solicit) {
            effects.retain(|effect| *effect != FallbackEffect::Solicit);
            self.fallback.heard(at(millis));
        }
        effects
    }

    fn tick(&mut self, millis: u64) -> Vec<FallbackEffect> {
        self.step(FallbackEvent::Tick, millis)
    }

    fn advert_from(
        &mut self,
        from: NodeId,
        state: AdvertState,
        millis: u64,
    ) -> Vec<FallbackEffect> {
        self.step(FallbackEvent::Advert { from, state, fitness: Fitness::FULL }, millis)
    }

    /// Runs all deadlines up to `until` and returns the effects with their times.
    fn run(&mut self, until: u64) -> Vec<(u64, FallbackEffect)> {
        let mut done = Vec::new();
        while let Some(due) = self.fallback.deadline().filter(|due| *due <= at(until)) {
            let millis = u64::try_from((due - at(0)).as_micros()).unwrap().div_ceil(1000);
            done.extend(self.tick(millis).into_iter().map(|effect| (millis, effect)));
        }
        done
    }

    fn holding() -> Self {
        let mut director = Self::unanswered();
        director.tick(0);
        director.run(800);
        assert!(director.fallback.until().is_some());
        director
    }
}

fn to_both(state: AdvertState) -> [FallbackEffect; 2] {
    [FallbackEffect::Send { to: BETTER, state }, FallbackEffect::Send { to: WORSE, state }]
}

#[test]
fn quorum_loss_probes_three_times_then_claims() {
    let mut director = Director::unanswered();
    assert_eq!(director.tick(0), []);
    let done = director.run(800);
    let looks = to_both(AdvertState::Probing);
    let takes = to_both(AdvertState::Fallback);
    let probe = FallbackEffect::Probe { all: true };
    let take = FallbackEffect::Hold { until: at(788 + 300), fresh: true };
    let effects: Vec<FallbackEffect> = done.iter().map(|(_, effect)| *effect).collect();
    assert_eq!(effects, [probe, probe, probe, looks[0], looks[1], take, takes[0], takes[1]]);
    // Half an advert interval after the first candidate, then 50 ms after each probe.
    let times: Vec<u64> = done.iter().map(|(millis, _)| *millis).collect();
    assert_eq!([times[0], times[1], times[2], times[5]], [638, 688, 738, 788]);
}

#[test]
fn inactive_with_quorum_lease_or_when_ineligible() {
    for change in [
        |context: &mut FallbackContext| context.unanswered_since = None,
        |context: &mut FallbackContext| context.eligible = None,
        |context: &mut FallbackContext| context.lease = LeaseSide::Holds,
        |context: &mut FallbackContext| context.lease = LeaseSide::Busy,
    ] {
        let mut director = Director::unanswered();
        change(&mut director.context);
        director.tick(0);
        assert_eq!(director.fallback.deadline(), None);
        director.tick(5000);
        assert!(!director.fallback.is_active(), "{:?}", director.context);
    }
}

#[test]
fn late_voters_are_enough_to_continue_a_lease() {
    let Director { mut fallback, context, .. } = Director::unanswered();
    assert!(!fallback.continue_lease(context, false, at(285)), "nothing was received");
    assert!(fallback.continue_lease(context, true, at(285)));
    assert_eq!(fallback.until(), Some(at(585)));
}

#[test]
fn late_answer_restarts_the_wait_for_a_holder() {
    let mut director = Director::unanswered();
    director.fallback.set_failover_wait(Duration::from_millis(2600));
    director.context.waits_until = Some(at(1000));
    director.run(1100);
    director.step(FallbackEvent::Arp(ArpKind::Claim), 1100);
    assert_eq!(director.run(3600), []);
    assert_ne!(director.run(3800), []);
}

#[test]
fn waits_ten_ttl_if_quorum_never_responded() {
    let mut director = Director::unanswered();
    director.context.was_answered = false;
    director.tick(0);
    assert_eq!(director.fallback.deadline(), Some(at(3000)));
}

#[test]
fn answered_probe_backs_off_and_retries() {
    let mut director = Director::unanswered();
    director.tick(0);
    director.run(640);
    assert_eq!(director.step(FallbackEvent::Arp(ArpKind::Claim), 641), []);
    assert_eq!(director.run(900), []);
    let again = director.run(990);
    assert_eq!(
        again.iter().map(|(_, effect)| *effect).collect::<Vec<_>>(),
        [FallbackEffect::Probe { all: true }]
    );
}

#[test]
fn failed_probe_claims_nothing() {
    let mut director = Director::unanswered();
    director.tick(0);
    director.run(740);
    assert_eq!(director.step(FallbackEvent::ProbeFailed, 741), []);
    assert_eq!(director.run(1040), []);
    let again = director.run(1042);
    assert_eq!(
        again.iter().map(|(_, effect)| *effect).collect::<Vec<_>>(),
        [FallbackEffect::Probe { all: true }]
    );
}

#[test]
fn deaf_director_only_solicits_until_it_hears() {
    // It goes deaf before the first, second or third probe.
    for deaf_from in [600, 650, 700] {
        let mut director = Director::unanswered();
        director.tick(0);
        director.run(deaf_from);
        director.is_deaf = true;
        // The second probe follows a response, so it has no solicitation.
        director.run(if deaf_from == 650 { 750 } else { deaf_from + 50 });
        let done = director.run(5000);
        assert!(done.iter().all(|(_, effect)| *effect == FallbackEffect::Solicit), "{done:?}");
        director.is_deaf = false;
        let done = director.run(5250);
        let is_probe = |(_, effect): &&(_, _)| *effect == FallbackEffect::Probe { all: true };
        assert_eq!(done.iter().filter(is_probe).count(), 3, "earlier probes do not count");
        assert!(director.fallback.until().is_some());
    }
}

#[test]
fn deaf_holder_releases_and_stays_out() {
    let mut director = Director::holding();
    director.run(5000);
    assert!(director.fallback.until().is_some(), "a quiet network is no reason to release");
    director.fallback.heard(at(5000));
    director.is_deaf = true;
    director.run(5899);
    assert!(director.fallback.until().is_some());
    let why = "nothing is received on the VIP's network";
    assert_matches!(director.run(5975)[..], [(_, last)] if last == FallbackEffect::Remove { why });
    assert_eq!(director.step(FallbackEvent::Removed, 5976), to_both(AdvertState::Released));
    assert!(director.run(9000).iter().all(|(_, effect)| *effect == FallbackEffect::Solicit));
}

#[test]
fn simultaneous_probes_back_off_by_rank() {
    let mut second = Director::unanswered();
    second.tick(0);
    second.run(640);
    second.step(FallbackEvent::Arp(ArpKind::Probe), 650);
    assert_eq!(
        second.fallback.deadline(),
        Some(at(850)),
        "backs off for one director's probe time"
    );
    let mut first = Director::unanswered();
    first.fallback.set_candidates(vec![ME, BETTER, WORSE]);
    first.tick(0);
    first.run(610);
    first.step(FallbackEvent::Arp(ArpKind::Probe), 620);
    assert_eq!(first.fallback.deadline(), Some(at(650)));
    // A degraded director waits for all three candidates, plus the one ranked before it.
    let mut degraded = Director::unanswered();
    degraded.context.eligible = Some(Fitness(500));
    degraded.tick(0);
    degraded.run(750);
    degraded.step(FallbackEvent::Arp(ArpKind::Probe), 751);
    assert_eq!(degraded.fallback.deadline(), Some(at(751 + 4 * 200)));
}

#[test]
fn holder_renews_and_probes_every_quarter_ttl() {
    let mut director = Director::holding();
    let done = director.run(865);
    assert!(matches!(done[0], (863, FallbackEffect::Hold { fresh: false, .. })), "{done:?}");
    assert_eq!(
        done[1..].iter().map(|(_, effect)| *effect).collect::<Vec<_>>(),
        [
            to_both(AdvertState::Fallback)[0],
            to_both(AdvertState::Fallback)[1],
            FallbackEffect::Probe { all: false },
        ]
    );
}

#[test]
fn late_wakeup_removes_vip_first() {
    let mut director = Director::holding();
    assert_eq!(director.tick(1080), [FallbackEffect::Remove { why: "fallback hold expired" }]);
    assert!(!director.fallback.is_idle());
    director.step(FallbackEvent::Removed, 1081);
    assert!(director.fallback.is_idle());
}

#[test]
fn holder_yields_to_lease_arp_and_better_holder() {
    let removes = |why| vec![FallbackEffect::Remove { why }];
    assert_eq!(
        Director::holding().advert_from(WORSE, AdvertState::Leased, 800),
        removes("another director holds the lease")
    );
    assert_eq!(
        Director::holding().step(FallbackEvent::Arp(ArpKind::Claim), 800),
        removes("another host answers for the VIP")
    );
    let better = removes("a higher-ranked director holds the VIP in fallback mode");
    assert_eq!(Director::holding().advert_from(BETTER, AdvertState::Fallback, 800), better);
    let answer = FallbackEffect::Send { to: WORSE, state: AdvertState::Fallback };
    assert_eq!(
        Director::holding().advert_from(WORSE, AdvertState::Fallback, 800),
        [answer, FallbackEffect::Announce]
    );
    assert_eq!(Director::holding().advert_from(WORSE, AdvertState::Probing, 800), [answer]);
    let mut degraded = Director::holding();
    degraded.context.eligible = Some(Fitness(500));
    assert_eq!(degraded.advert_from(WORSE, AdvertState::Fallback, 800), better);
    // Adverts from non-candidates are ignored.
    assert_eq!(Director::holding().advert_from(NodeId(9), AdvertState::Leased, 800), []);
}

#[test]
fn standby_does_not_preempt_holder() {
    let mut director = Director::unanswered();
    director.tick(0);
    director.run(600);
    for millis in (610..2000).step_by(75) {
        assert_eq!(director.advert_from(WORSE, AdvertState::Fallback, millis), []);
        assert_eq!(director.run(millis + 75), []);
    }
    director.advert_from(WORSE, AdvertState::Released, 2000);
    assert_eq!(director.run(2038).len(), 1, "probes after only its skew");
}

#[test]
fn winning_the_lease_keeps_the_vip() {
    let mut director = Director::holding();
    director.context =
        FallbackContext { lease: LeaseSide::Holds, unanswered_since: None, ..director.context };
    assert_eq!(director.tick(800), to_both(AdvertState::Leased));
    assert_eq!((director.fallback.until(), director.fallback.deadline()), (None, None));
    // The lease holder now answers fallback adverts.
    assert_eq!(
        director.advert_from(BETTER, AdvertState::Fallback, 900),
        [FallbackEffect::Send { to: BETTER, state: AdvertState::Leased }, FallbackEffect::Announce]
    );
    assert_eq!(
        director.advert_from(WORSE, AdvertState::Probing, 900),
        [FallbackEffect::Send { to: WORSE, state: AdvertState::Leased }]
    );
}

#[test]
fn ineligible_holder_releases_and_advertises_it() {
    let mut director = Director::holding();
    director.context.eligible = None;
    assert_eq!(
        director.tick(800),
        [FallbackEffect::Remove { why: "this node is no longer eligible" }]
    );
    assert_eq!(director.step(FallbackEvent::Removed, 801), to_both(AdvertState::Released));
}

#[test]
fn holder_releases_if_quorum_grants_no_lease() {
    let mut director = Director::holding();
    director.context.unanswered_since = None;
    director.tick(800);
    assert!(
        director
            .run(1999)
            .iter()
            .all(|(_, effect)| !matches!(effect, FallbackEffect::Remove { .. }))
    );
    let done = director.run(2100);
    let why = "quorum is back, but the lease was not granted";
    assert!(
        matches!(done.last(), Some((_, FallbackEffect::Remove { why: reason })) if *reason == why),
        "{done:?}"
    );
}

#[test]
fn standby_defers_lease_to_fallback_holder() {
    let mut director = Director::unanswered();
    director.tick(0);
    director.run(600);
    assert!(director.fallback.pre_vote_until() > at(1_000_000));
    director.context.unanswered_since = None;
    director.tick(1000);
    assert_eq!(director.fallback.pre_vote_until(), at(1112) + Duration::from_micros(500));
    director.advert_from(WORSE, AdvertState::Fallback, 1050);
    assert_eq!(director.fallback.pre_vote_until(), at(1162) + Duration::from_micros(500));
    for millis in (1100..6000).step_by(75) {
        director.advert_from(WORSE, AdvertState::Fallback, millis);
    }
    assert_eq!(director.fallback.pre_vote_until(), at(4000), "capped at ten ttl");
    // The holder itself sends real requests.
    assert_eq!(Director::holding().fallback.pre_vote_until(), BootInstant::default());
}

#[test]
fn held_back_probes_claim_nothing() {
    let mut director = Director::unanswered();
    director.tick(0);
    director.run(600);
    for millis in (640..2000).step_by(50) {
        assert_eq!(director.tick(millis), [FallbackEffect::Probe { all: true }]);
        director.fallback.probe_held_back();
    }
    director.run(2189);
    assert_eq!(director.fallback.until(), None);
    director.run(2190);
    assert!(director.fallback.until().is_some());
}

#[test]
fn held_back_solicitations_release_nothing() {
    let mut director = Director::holding();
    director.is_deaf = true;
    for millis in (863..3000).step_by(75) {
        director.tick(millis);
        director.fallback.solicitation_held_back();
    }
    director.run(3100);
    assert!(director.fallback.until().is_some());
    director.run(3200);
    assert_eq!(director.fallback.until(), None);
}
