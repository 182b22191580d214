//! RFC 9568 §6.4.1 to §6.4.3, event by event. The priority is 128 and the interval 1 s, so that
//! `Skew_Time` is 0.5 s and `Active_Down_Interval` 3.5 s.

use super::*;
use RouterEvent::{Shutdown, Tick};
use RouterState::{Backup, Down, Master};

/// An advertisement from the other router, whose interval is 2 s.
fn advert_with(priority: u8) -> RouterEvent {
    advert_from(OTHER, priority)
}

fn advert_from(source: &str, priority: u8) -> RouterEvent {
    advert(&down(), source, priority, |it| it.interval = Duration::from_secs(2))
}

fn down() -> Router {
    Router::new(settings(V3), ip(ME))
}

fn owner() -> Router {
    Router::new(settings(V3).with_priority(OWNER).unwrap(), ip(ME))
}

fn backup() -> Router {
    started(settings(V3))
}

fn no_preempt() -> Router {
    started(settings(V3).with_preemption(false))
}

fn active() -> Router {
    master(settings(V3))
}

/// An Active Router's response to a lower-priority advertisement.
fn defends() -> [RouterEffect; 3] {
    let [send, hold] = sends(128, 4100, false);
    [send, hold, RouterEffect::Announce]
}

rows! { section_6_4_1_initialize {
    startup_enters_backup: down(), (0, STARTUP) => &[], (Backup, Some(3500));
    owner_is_active_at_once:
        owner(), (0, STARTUP) => &sends(OWNER, 4000, true), (Master, Some(1000));
    advertisement_is_ignored: down(), (0, advert_with(200)) => &[], (Down, None);
    shutdown_changes_nothing: down(), (0, Shutdown) => &[], (Down, None);
    no_timer_runs: down(), (9000, Tick) => &[], (Down, None);
} }

rows! { section_6_4_2_backup {
    shutdown_is_silent: backup(), (100, Shutdown) => &[], (Down, None);
    timer_pending: backup(), (3499, Tick) => &[], (Backup, Some(3500));
    timer_fires: backup(), (3500, Tick) => &sends(128, 7500, true), (Master, Some(4500));
    priority_0_leaves_only_skew: backup(), (1000, advert_with(0)) => &[], (Backup, Some(1500));
    priority_0_without_preemption:
        no_preempt(), (1000, advert_with(0)) => &[], (Backup, Some(1500));
    higher_priority_resets_timer_to_its_interval:
        backup(), (1000, advert_with(129)) => &[], (Backup, Some(8000));
    equal_priority_resets_timer: backup(), (1000, advert_with(128)) => &[], (Backup, Some(8000));
    lower_priority_is_discarded: backup(), (1000, advert_with(127)) => &[], (Backup, Some(3500));
    lower_priority_resets_timer_without_preemption:
        no_preempt(), (1000, advert_with(127)) => &[], (Backup, Some(8000));
    second_startup_changes_nothing: backup(), (1000, STARTUP) => &[], (Backup, Some(3500));
} }

rows! { section_6_4_3_active {
    shutdown_sends_priority_0:
        active(), (100, Shutdown) => &[SHUT_DOWN, RouterEffect::Send { priority: 0 }], (Down, None);
    timer_pending: active(), (999, Tick) => &[], (Master, Some(1000));
    timer_fires: active(), (1000, Tick) => &sends(128, 5000, false), (Master, Some(2000));
    priority_0_is_answered:
        active(), (100, advert_with(0)) => &sends(128, 4100, false), (Master, Some(1100));
    higher_priority_wins: active(), (100, advert_with(129)) => &[BETTER], (Backup, Some(7100));
    higher_priority_wins_without_preemption:
        master(settings(V3).with_preemption(false)), (100, advert_with(129))
            => &[BETTER], (Backup, Some(7100));
    higher_address_wins_tie:
        active(), (100, advert_from("10.9.0.6", 128)) => &[BETTER], (Backup, Some(7100));
    lower_address_is_answered:
        active(), (100, advert_with(128)) => &defends(), (Master, Some(1000));
    a_lower_one_is_answered_and_timer_pending_on:
        active(), (100, advert_with(127)) => &defends(), (Master, Some(1000));
    second_startup_changes_nothing: active(), (100, STARTUP) => &[], (Master, Some(1000));
} }
