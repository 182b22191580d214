//! Router tests. Submodules hold the RFC conformance tables and a network simulation.

use super::*;
use lvs_model::vrrp_router::{Authentication, Password};

/// Generates one test per row of an RFC section: router, timed event, expected effects and expected
/// state.
macro_rules! rows {
    ($section:ident {
        $($name:ident: $router:expr, $event:expr => $effects:expr, $status:expr;)+
    }) => {
        mod $section {
            use super::*;
            $(
                #[test]
                fn $name() {
                    row($router, $event, $effects, $status);
                }
            )+
        }
    };
}

mod rfc_3768;
mod rfc_9568;
mod simulation;

const V2: VrrpVersion = VrrpVersion::V2(Authentication::None);
const V3: VrrpVersion = VrrpVersion::V3;
/// This router's address. The other router's is lower unless a test says otherwise.
const ME: &str = "10.9.0.5";
const OTHER: &str = "10.9.0.4";

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn at(millis: i64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(u64::try_from(1_000_000 + millis).unwrap()))
}

/// Priority 128, which gives half the maximum skew, and an interval of 1 s.
fn settings(version: VrrpVersion) -> RouterSettings {
    RouterSettings::new(version, 51, vec![ip("10.9.0.100")]).unwrap().with_priority(128).unwrap()
}

const STARTUP: RouterEvent = RouterEvent::Startup { preempt_now: false };

/// A router started at 0 ms.
fn started(settings: RouterSettings) -> Router {
    let mut router = Router::new(settings, ip(ME));
    router.step(STARTUP, at(0));
    router
}

/// A router that became Master at 0 ms.
fn master(settings: RouterSettings) -> Router {
    let mut router = Router::new(settings, ip(ME));
    router.step(STARTUP, at(-3500));
    router.step(RouterEvent::Tick, at(0));
    assert_eq!(router.state(), RouterState::Master);
    router
}

/// An advertisement from another router with the same settings, modified by `change`.
fn advert(
    router: &Router,
    source: &str,
    priority: u8,
    change: impl FnOnce(&mut Advertisement),
) -> RouterEvent {
    let mut advertisement = router.settings().advertisement(priority);
    change(&mut advertisement);
    RouterEvent::Received { advertisement, source: ip(source) }
}

impl Router {
    fn receives(&mut self, priority: u8, millis: i64) -> Vec<RouterEffect> {
        self.step(advert(self, OTHER, priority, |_| {}), at(millis))
    }

    /// The state, and the deadline in milliseconds.
    fn status(&self) -> (RouterState, Option<i64>) {
        let millis = |deadline: BootInstant| {
            i64::try_from(deadline.since_boot().as_millis()).unwrap() - 1_000_000
        };
        (self.state(), self.deadline().map(millis))
    }
}

/// See `rows`.
#[track_caller]
fn row(
    mut router: Router,
    event: (i64, RouterEvent),
    effects: &[RouterEffect],
    status: (RouterState, Option<i64>),
) {
    assert_eq!(router.step(event.1, at(event.0)), effects);
    assert_eq!(router.status(), status);
}

fn sends(priority: u8, until: i64, fresh: bool) -> [RouterEffect; 2] {
    [RouterEffect::Send { priority }, RouterEffect::Hold { until: at(until), fresh }]
}

const BETTER: RouterEffect =
    RouterEffect::Remove { why: "a router with a higher priority or address is master" };
const SHUT_DOWN: RouterEffect = RouterEffect::Remove { why: "virtual router was shut down" };
const PAUSED: RouterEffect =
    RouterEffect::Remove { why: "missed the advertisement deadline; another router may be master" };

#[test]
fn v2_skew_is_independent_of_interval() {
    let router = started(settings(V2).with_interval(Duration::from_secs(4)).unwrap());
    assert_eq!(router.status(), (RouterState::Backup, Some(12_500)));
}

#[test]
fn v3_skew_follows_master_interval() {
    let mut router = started(settings(V3).with_interval(Duration::from_secs(4)).unwrap());
    assert_eq!(router.status(), (RouterState::Backup, Some(14_000)));
    assert_eq!(
        router
            .step(advert(&router, OTHER, 200, |it| it.interval = Duration::from_secs(2)), at(1000)),
        []
    );
    assert_eq!(router.status(), (RouterState::Backup, Some(8000)));
}

#[test]
fn lower_master_is_preempted_when_timer_ends() {
    let mut router = started(settings(V3));
    for millis in [500, 1500, 2500, 3499] {
        assert_eq!(router.receives(127, millis), []);
        assert_eq!(router.status(), (RouterState::Backup, Some(3500)));
    }
    assert_eq!(router.step(RouterEvent::Tick, at(3500)), sends(128, 7500, true));
}

#[test]
fn install_failure_suspends_preemption() {
    let mut router = master(settings(V3));
    router.step(RouterEvent::InstallFailed, at(10));
    for second in 1..35 {
        router.receives(127, second * 1000);
        assert_eq!(router.step(RouterEvent::Tick, at(second * 1000 + 500)), [], "{second}");
    }
    router.receives(127, 35_100);
    router.receives(127, 36_100);
    assert_eq!(router.step(RouterEvent::Tick, at(38_600)), sends(128, 42_600, true));
}

#[test]
fn giving_way_suspends_preemption() {
    let mut router = master(settings(V3));
    let moved = RouterEffect::Remove { why: "switchover to another router" };
    assert_eq!(
        router.step(RouterEvent::GiveWay, at(10)),
        [moved, RouterEffect::Send { priority: RESIGN_PRIORITY }]
    );
    assert_eq!(router.step(RouterEvent::GiveWay, at(20)), [], "no longer master");
    for second in 1..35 {
        router.receives(127, second * 1000);
        assert_eq!(router.step(RouterEvent::Tick, at(second * 1000 + 500)), [], "{second}");
    }
    router.receives(127, 35_100);
    assert_eq!(router.step(RouterEvent::Tick, at(37_500)), sends(128, 41_500, true));
}

#[test]
fn changed_settings_are_advertised_immediately() {
    let mut router = started(settings(V3).with_interval(Duration::from_secs(40)).unwrap());
    router.step(RouterEvent::Tick, at(140_000));
    router.set_settings(settings(V3));
    assert_eq!(router.step(RouterEvent::Tick, at(140_010)), sends(128, 144_010, false));
}

#[test]
fn higher_address_wins_priority_tie() {
    let pairs = [
        ("10.9.0.100", "10.9.0.200"),
        ("10.9.0.255", "10.9.1.0"),
        ("100.0.0.1", "200.0.0.1"),
        ("fe80::ff", "fe80::1:0"),
    ];
    for (low, high) in pairs {
        for (own, other, stays) in
            [(low, high, RouterState::Backup), (high, low, RouterState::Master)]
        {
            let mut router = master(settings(V3));
            router.step(RouterEvent::SetSource(ip(own)), at(0));
            router.step(advert(&router, other, 128, |_| {}), at(10));
            assert_eq!(router.state(), stays, "{own} receives from {other}");
        }
    }
}

#[test]
fn owner_always_preempts_except_after_failure() {
    let no_preempt =
        settings(V3).with_preemption(false).with_preempt_delay(Duration::from_secs(60)).unwrap();
    let mut router = started(no_preempt.with_priority(OWNER).unwrap());
    assert_eq!(router.step(RouterEvent::InstallFailed, at(0)).len(), 2);
    for millis in [29_000, 31_000] {
        assert_eq!(router.receives(254, millis), []);
        assert_eq!(router.status(), (RouterState::Backup, Some(32_003)));
    }
}

#[test]
fn higher_address_wins_between_owners() {
    let owner = settings(V3).with_priority(OWNER).unwrap();
    let mut router = started(owner);
    assert_eq!(
        router.receives(OWNER, 10),
        [sends(OWNER, 4010, false).as_slice(), &[RouterEffect::Announce]].concat()
    );
    assert_eq!(router.step(advert(&router, "10.9.0.6", OWNER, |_| {}), at(20)), [BETTER]);
    router.step(advert(&router, "10.9.0.6", OWNER, |_| {}), at(1020));
    assert_eq!(router.status(), (RouterState::Backup, Some(4023)));
}

#[test]
fn different_address_list_is_accepted() {
    let mut router = started(settings(V3));
    assert_eq!(
        router
            .step(advert(&router, OTHER, 200, |it| it.addresses.push(ip("10.9.0.101"))), at(1000)),
        []
    );
    assert_eq!(router.status(), (RouterState::Backup, Some(4500)));
}

#[test]
fn mismatched_advertisements_are_discarded() {
    let secret = VrrpVersion::V2(Authentication::SimpleText(Password::from_text("secret")));
    let change = |event, change: fn(&mut Advertisement)| match event {
        RouterEvent::Received { mut advertisement, source } => {
            change(&mut advertisement);
            RouterEvent::Received { advertisement, source }
        }
        other => other,
    };
    for mut router in [started(settings(secret)), master(settings(secret))] {
        let status = router.status();
        let from = |source| advert(&router, source, 200, |_| {});
        let cases = [
            (change(from(OTHER), |it| it.vrid = 52), DiscardReason::Vrid),
            (from("fe80::4"), DiscardReason::Family),
            (from(ME), DiscardReason::OwnAddress),
            (change(from(OTHER), |it| it.version = V3), DiscardReason::Version),
            (change(from(OTHER), |it| it.version = V2), DiscardReason::Authentication),
            (change(from(OTHER), |it| it.interval *= 2), DiscardReason::Interval),
        ];
        for (event, why) in cases {
            assert_eq!(router.step(event, at(10)), [RouterEffect::Discard { why }]);
            assert_eq!(router.status(), status);
        }
    }
}

#[test]
fn preemption_waits_for_delay() {
    let mut router = started(settings(V3).with_preempt_delay(Duration::from_secs(5)).unwrap());
    for (received_at, deadline) in
        [(1000, 4500), (3000, 6500), (5999, 9499), (6000, 9499), (9000, 9499)]
    {
        assert_eq!(router.receives(100, received_at), []);
        assert_eq!(router.status(), (RouterState::Backup, Some(deadline)));
    }
    assert_eq!(router.step(RouterEvent::Tick, at(9499)), sends(128, 13_499, true));
}

#[test]
fn preempt_delay_restarts_and_skips_dead_master() {
    let mut router = started(settings(V3).with_preempt_delay(Duration::from_secs(5)).unwrap());
    router.receives(100, 1000);
    router.receives(200, 2000);
    router.receives(100, 6500);
    assert_eq!(router.status(), (RouterState::Backup, Some(10_000)));
    assert_eq!(router.step(RouterEvent::Tick, at(10_000)), sends(128, 14_000, true));
}

#[test]
fn startup_can_skip_preempt_delay() {
    let mut router =
        Router::new(settings(V3).with_preempt_delay(Duration::from_secs(5)).unwrap(), ip(ME));
    router.step(RouterEvent::Startup { preempt_now: true }, at(0));
    router.receives(100, 1000);
    assert_eq!(router.status(), (RouterState::Backup, Some(3500)));
}

#[test]
fn priority_change_updates_backup_skew() {
    let mut router = started(settings(V3));
    for (priority, deadline) in [(192, 3250), (64, 3750), (0, 3996), (255, 3007)] {
        assert_eq!(router.step(RouterEvent::SetPriority(priority), at(100)), []);
        assert_eq!(router.status(), (RouterState::Backup, Some(deadline)));
    }
}

#[test]
fn priority_change_is_advertised_unless_owner() {
    for (configured, sent) in [(128, 64), (OWNER, OWNER)] {
        let mut router = master(settings(V3).with_priority(configured).unwrap());
        assert_eq!(router.step(RouterEvent::SetPriority(64), at(100)), []);
        let next = router.deadline().unwrap();
        assert_eq!(router.step(RouterEvent::Tick, next)[0], RouterEffect::Send { priority: sent });
    }
}

#[test]
fn higher_priority_is_advertised_at_once() {
    let mut router = master(settings(V3).with_priority(128).unwrap());
    router.step(RouterEvent::SetPriority(192), at(100));
    assert_eq!(router.step(RouterEvent::Tick, at(100))[0], RouterEffect::Send { priority: 192 });
    router.step(RouterEvent::SetPriority(192), at(101));
    assert_eq!(router.step(RouterEvent::Tick, at(101)), []);
}

#[test]
fn install_failure_backoff_survives_resignation() {
    let mut router = master(settings(V3));
    let refused = RouterEffect::Remove { why: "the kernel rejected the addresses" };
    assert_eq!(
        router.step(RouterEvent::InstallFailed, at(10)),
        [refused, RouterEffect::Send { priority: RESIGN_PRIORITY }]
    );
    assert_eq!(router.status(), (RouterState::Backup, Some(3510)));
    router.receives(RESIGN_PRIORITY, 1000);
    assert_eq!(router.step(RouterEvent::InstallFailed, at(1100)), []);
    assert_eq!(router.step(RouterEvent::Tick, at(3509)), []);
    assert_eq!(router.step(RouterEvent::Tick, at(3510)), sends(128, 7510, true));
}

#[test]
fn step_back_resigns_master_and_ignores_backup() {
    let mut router = master(settings(V3));
    let back =
        RouterEffect::Remove { why: "another VIP group in the sync group cannot be master here" };
    assert_eq!(
        router.step(RouterEvent::StepBack, at(10)),
        [back, RouterEffect::Send { priority: RESIGN_PRIORITY }]
    );
    assert_eq!(router.status(), (RouterState::Backup, Some(3510)));
    assert_eq!(router.step(RouterEvent::StepBack, at(20)), []);
    assert_eq!(router.status(), (RouterState::Backup, Some(3510)));
}

#[test]
fn master_that_cannot_send_yields_to_another() {
    let network = || RouterEvent::SendFailed(vec![crate::vrrp::MULTICAST_V4.into()]);
    let mut alone = master(settings(V3));
    assert_eq!(alone.step(network(), at(10)), []);
    assert_eq!(alone.status(), (RouterState::Master, Some(1000)), "no other master exists");

    let mut router = master(settings(V3));
    router.receives(100, 10);
    assert_eq!(
        router.step(RouterEvent::SendFailed(vec![ip("10.9.0.7")]), at(20)),
        [],
        "the other master is still reachable"
    );
    let silent =
        RouterEffect::Remove { why: "cannot send advertisements, and another router is master" };
    assert_eq!(router.step(network(), at(20)), [silent]);
    assert_eq!(router.status(), (RouterState::Backup, Some(3520)));
    // It does not preempt for ten master-down intervals.
    for second in 1..36 {
        router.receives(100, second * 1000);
        assert_eq!(router.step(RouterEvent::Tick, at(second * 1000 + 500)), [], "{second}");
    }

    let mut router = master(settings(V3));
    router.receives(100, 10);
    router.receives(RESIGN_PRIORITY, 20);
    assert_eq!(router.step(network(), at(30)), [], "the other master has resigned");
}

#[test]
fn paused_master_removes_addresses_first() {
    let mut in_time = master(settings(V3));
    assert_eq!(in_time.step(RouterEvent::Tick, at(3999)), sends(128, 7999, false));

    let mut router = master(settings(V3));
    assert_eq!(router.step(RouterEvent::Tick, at(4000)), [PAUSED]);
    assert_eq!(router.status(), (RouterState::Backup, Some(7500)));

    for (event, state) in [
        (RouterEvent::Shutdown, RouterState::Down),
        (RouterEvent::InstallFailed, RouterState::Backup),
    ] {
        let mut router = master(settings(V3));
        assert_eq!(router.step(event, at(9000)), [PAUSED]);
        assert_eq!(router.state(), state);
    }
    let mut router = master(settings(V3));
    assert_eq!(router.receives(RESIGN_PRIORITY, 9000), [PAUSED]);
    assert_eq!(router.status(), (RouterState::Backup, Some(9500)));
}
