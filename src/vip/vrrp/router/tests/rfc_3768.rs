//! RFC 3768 §6.4.1 to §6.4.3, event by event. The priority is 128 and the interval 2 s, so that
//! `Skew_Time` is 0.5 s and `Master_Down_Interval` 6.5 s.

use super::*;
use RouterEvent::{Shutdown, Tick};
use RouterState::{Backup, Down, Master};

fn two_second_settings() -> RouterSettings {
    settings(V2).with_interval(Duration::from_secs(2)).unwrap()
}

fn advert_with(priority: u8) -> RouterEvent {
    advert_from(OTHER, priority)
}

fn advert_from(source: &str, priority: u8) -> RouterEvent {
    advert(&down(), source, priority, |_| {})
}

fn down() -> Router {
    Router::new(two_second_settings(), ip(ME))
}

fn owner() -> Router {
    Router::new(two_second_settings().with_priority(OWNER).unwrap(), ip(ME))
}

fn backup() -> Router {
    started(two_second_settings())
}

fn no_preempt() -> Router {
    started(two_second_settings().with_preemption(false))
}

/// A router that became Master at 6.5 s.
fn new_master() -> Router {
    let mut router = backup();
    router.step(Tick, at(6500));
    router
}

rows! { section_6_4_1_initialize {
    startup_enters_backup: down(), (0, STARTUP) => &[], (Backup, Some(6500));
    owner_is_master_at_once:
        owner(), (0, STARTUP) => &sends(OWNER, 7000, true), (Master, Some(2000));
    advertisement_is_ignored: down(), (0, advert_with(200)) => &[], (Down, None);
} }

rows! { section_6_4_2_backup {
    shutdown_is_silent: backup(), (100, Shutdown) => &[], (Down, None);
    timer_pending: backup(), (6499, Tick) => &[], (Backup, Some(6500));
    timer_fires: backup(), (6500, Tick) => &sends(128, 13_500, true), (Master, Some(8500));
    priority_0_leaves_only_skew: backup(), (1000, advert_with(0)) => &[], (Backup, Some(1500));
    higher_priority_resets_timer: backup(), (1000, advert_with(129)) => &[], (Backup, Some(7500));
    equal_priority_resets_timer: backup(), (1000, advert_with(128)) => &[], (Backup, Some(7500));
    lower_priority_is_discarded: backup(), (1000, advert_with(127)) => &[], (Backup, Some(6500));
    lower_priority_resets_timer_without_preemption:
        no_preempt(), (1000, advert_with(127)) => &[], (Backup, Some(7500));
} }

rows! { section_6_4_3_master {
    shutdown_sends_priority_0:
        new_master(), (7000, Shutdown)
            => &[SHUT_DOWN, RouterEffect::Send { priority: 0 }], (Down, None);
    timer_pending: new_master(), (8499, Tick) => &[], (Master, Some(8500));
    timer_fires: new_master(), (8500, Tick) => &sends(128, 15_500, false), (Master, Some(10_500));
    priority_0_is_answered:
        new_master(), (7000, advert_with(0)) => &sends(128, 14_000, false), (Master, Some(9000));
    higher_priority_wins:
        new_master(), (7000, advert_with(129)) => &[BETTER], (Backup, Some(13_500));
    higher_address_wins_tie:
        new_master(), (7000, advert_from("10.9.0.6", 128)) => &[BETTER], (Backup, Some(13_500));
    lower_address_is_not_answered:
        new_master(), (7000, advert_with(128)) => &[RouterEffect::Announce], (Master, Some(8500));
    lower_priority_is_not_answered:
        new_master(), (7000, advert_with(127)) => &[RouterEffect::Announce], (Master, Some(8500));
} }
