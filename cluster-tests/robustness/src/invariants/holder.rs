//! One holder: at most one machine answers for a VIP, wherever docs/failover.md promises that.

use crate::{
    lab::client::{Client, ROUND},
    plan::{
        config::{Group, Mode},
        step::Invariant,
        topology::Host,
    },
    run::{ledger::Ledger, report::Report, state::Observer, world::World},
};
use std::time::Duration;

/// Two VRRP routers may both be MASTER until the next advertisement, 300 ms later.
const VRRP_OVERLAP: Duration = Duration::from_millis(450);

/// Consecutive rounds in which several machines answered.
#[derive(Clone, Copy, Default)]
struct Streak {
    first: Duration,
    last: Duration,
    is_reported: bool,
}

pub fn observer(directors: Vec<Host>) -> Observer {
    let mut streaks = [Streak::default(); 2];
    Box::new(move |client: &Client, world: &World, ledger: &Ledger, report: &mut Report| {
        for (group, streak) in Group::ALL.into_iter().zip(&mut streaks) {
            let conflicts = std::mem::take(&mut client.seen(group).conflicts);
            for (time, hosts) in conflicts {
                let is_split = time < world.unreliable_until
                    || hosts.iter().any(|&a| hosts.iter().any(|&b| world.is_cut(a, b)));
                if time - streak.last > 2 * ROUND {
                    *streak = Streak { first: time, last: time, is_reported: false };
                }
                streak.last = time;
                let may_be = |mode| ledger.may(group, |config| config.mode == mode);
                let is_documented = time < world.unfenced_until
                    || (is_split && (may_be(Mode::Lease) || may_be(Mode::Vrrp)))
                    || (may_be(Mode::Vrrp) && time - streak.first < VRRP_OVERLAP);
                let are_directors = hosts.iter().all(|host| directors.contains(host));
                if !(streak.is_reported || are_directors && is_documented) {
                    streak.is_reported = true;
                    let text = format!("{hosts:?} all answer for {}", group.name());
                    report.violation(Invariant::Holder, text);
                }
            }
        }
    })
}
