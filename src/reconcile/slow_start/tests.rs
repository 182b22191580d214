//! Tests of when slow start applies and how it progresses.

use super::*;
use crate::{
    Class,
    fixture::{cluster, name, target},
};
use proptest::prelude::*;

const IN: Presence = Presence::In { weight: Weight(1) };
const DRAINED: Presence = Presence::In { weight: Weight(0) };

fn out(why: OutReason) -> Presence {
    Presence::Out(why)
}

fn down() -> Presence {
    out(OutReason::Down("2 of 3 say down".to_owned()))
}

/// r1's weight percentages for these decisions, one per second.
fn percents(duration: u64, decided: &[Presence]) -> Vec<u8> {
    let mut rules = cluster().rules.clone();
    rules
        .services
        .values_mut()
        .for_each(|service| service.when_down.slow_start = Some(Duration::from_secs(duration)));
    let service = rules.services[&name("http")].clone();
    let mut slow_start = SlowStart::default();
    let at = |second: usize| BootInstant::from_boot(Duration::from_secs(100 + second as u64));
    let percents = decided.iter().enumerate().map(|(second, presence)| {
        let decision = Decision::new(target("r1"), Class::Healthy, presence.clone());
        let percent = slow_start.percent(&service, &decision, at(second));
        slow_start.record(&rules, &[decision].into_iter().collect(), at(second));
        assert!(!slow_start.is_due(at(second)));
        percent.unwrap_or(100)
    });
    percents.collect()
}

#[test]
fn recovered_server_ramps_up_in_steps() {
    assert_eq!(
        percents(4, &[IN, down(), IN, IN, IN, IN, IN, IN]),
        [100, 100, 10, 20, 50, 70, 100, 100]
    );
    let mut service = cluster().rules.services[&name("http")].clone();
    assert_eq!(weight_in_kernel(&service, None, 3), 3);
    service.when_down.slow_start = Some(Duration::from_secs(30));
    let in_kernel = [(None, 3), (Some(10), 3), (Some(70), 1), (Some(10), 65535), (Some(10), 0)];
    assert_eq!(
        in_kernel.map(|(percent, weight)| weight_in_kernel(&service, percent, weight)),
        [30, 3, 7, 65535, 0]
    );
}

#[test]
fn every_kind_of_outage_triggers_slow_start() {
    for reason in [
        down(),
        DRAINED,
        out(OutReason::Disabled),
        out(OutReason::PathFault(String::new())),
        out(OutReason::VipNotReady(String::new())),
        Presence::Floor { weight: Weight(1) },
    ] {
        assert_eq!(percents(9, &[IN, reason.clone(), IN]), [100, 100, 10], "{reason:?}");
    }
}

#[test]
fn service_start_and_takeover_use_full_weights() {
    let starting = [
        out(OutReason::NoVerdict),
        out(OutReason::NoReport(name("r1"))),
        out(OutReason::VipNotReady(String::new())),
    ];
    assert_eq!(percents(9, &[starting.to_vec(), vec![IN]].concat()), [100; 4]);
    assert_eq!(percents(9, &[IN, out(OutReason::NotHolder), IN]), [100; 3]);
    assert_eq!(percents(9, &[down(), out(OutReason::NotHolder), IN]), [100; 3]);
    // A briefly unknown state neither ends nor starts a ramp.
    let kept = Presence::Kept { weight: Weight(1) };
    assert_eq!(percents(5, &[IN, down(), IN, kept, IN]), [100, 100, 10, 20, 40]);
}

#[test]
fn restart_resumes_from_the_kernel_weight() {
    let mut rules = cluster().rules.clone();
    rules
        .services
        .values_mut()
        .for_each(|service| service.when_down.slow_start = Some(Duration::from_secs(20)));
    let service = rules.services[&name("http")].clone();
    let mut slow_start = SlowStart::default();
    let in_kernel = [(3, 9), (1, 10), (1, 0), (1, 99), (0, 5)];
    let percents = in_kernel
        .map(|(weight, in_kernel)| percent_from_kernel(&service, Weight(weight), in_kernel));
    assert_eq!(percents, [Some(30), None, None, None, None]);
    let at = |second: u64| BootInstant::from_boot(Duration::from_secs(100 + second));
    let decision =
        Decision { slow_start: Some(30), ..Decision::new(target("r1"), Class::Healthy, IN) };
    assert!(slow_start.is_new());
    slow_start.record(&rules, &[decision.clone()].into_iter().collect(), at(0));
    assert!(!slow_start.is_new());
    let percents =
        [0, 1, 2, 13, 14].map(|second| slow_start.percent(&service, &decision, at(second)));
    assert_eq!(percents, [Some(30), Some(30), Some(40), Some(90), None]);
}

#[test]
fn fast_path_outage_triggers_slow_start() {
    let mut rules = cluster().rules.clone();
    rules
        .services
        .values_mut()
        .for_each(|service| service.when_down.slow_start = Some(Duration::from_secs(20)));
    let at = |second: u64| BootInstant::from_boot(Duration::from_secs(100 + second));
    let decided = |presence| [Decision::new(target("r1"), Class::Healthy, presence)];
    let mut slow_start = SlowStart::default();
    slow_start.record(&rules, &decided(IN).into_iter().collect(), at(0));
    slow_start.record_few(&rules, &decided(down()), at(1));
    assert!(!slow_start.any_ramping());
    slow_start.record_few(&rules, &decided(IN), at(2));
    assert!(slow_start.any_ramping());
    slow_start.record(&rules, &decided(IN).into_iter().collect(), at(2));
    let percents = [2, 6].map(|second| {
        slow_start.percent(&rules.services[&name("http")], &decided(IN)[0], at(second))
    });
    assert_eq!(percents, [Some(10), Some(20)]);
}

fn some_presence() -> impl Strategy<Value = Presence> {
    prop::sample::select(vec![
        IN,
        IN,
        IN,
        DRAINED,
        down(),
        out(OutReason::NoVerdict),
        out(OutReason::NotHolder),
    ])
}

proptest! {
    #[test]
    fn weight_rises_monotonically_and_finishes_in_time(
        before in prop::collection::vec(some_presence(), 0..9), duration in 1_u64..40
    ) {
        let stays = vec![IN; usize::try_from(duration).unwrap() + 1];
        let percents = percents(duration, &[before.clone(), stays].concat());
        let rising = &percents[before.len()..];
        prop_assert!(rising.is_sorted());
        prop_assert!(percents.iter().all(|percent| (10..=100).contains(percent)));
        prop_assert_eq!(rising.last(), Some(&100));
    }

    #[test]
    fn weight_changes_at_most_once_a_second(
        duration in 1_u64..4000,
        ms in 0_u64..4_000_000,
        less in 0_u64..1000,
    ) {
        let phase = Phase::Ramping {
            since: BootInstant::default(),
            duration: Duration::from_secs(duration),
            resumed_at: None,
        };
        let at = |ms| phase.percent(BootInstant::from_boot(Duration::from_millis(ms)));
        let whole = ms / 1000 * 1000;
        prop_assert_eq!(at(whole + less), at(whole));
    }
}
