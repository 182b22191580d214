//! Schedules and reports the removal of VIPs that another program added. Removal backs off, so that
//! a program that keeps re-adding a VIP is not fought at full speed.

use super::problem::GuardProblem;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Removals without delay.
const AT_ONCE: u32 = 5;
/// First backoff, which then doubles.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// An address that stays away for this long starts with a fresh count.
const OVER_AFTER: Duration = Duration::from_secs(60);
/// `status` reports an address for this long after it was last seen.
const TOLD_FOR: Duration = Duration::from_secs(600);
/// Removals per loop turn, to protect deadlines.
const MOST_DUE: usize = 16;
/// Delay for the rest.
const TURN: Duration = Duration::from_millis(1);
/// Addresses tracked. Others are still removed and logged.
const MOST: usize = 64;

/// A VIP on an interface where the guard did not put it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Stray {
    pub group: VipName,
    pub address: IpAddr,
    pub interface: String,
}

#[derive(Clone, Debug)]
struct History {
    /// Removal attempts since the last long absence.
    attempts: u32,
    /// Earliest time of the next removal.
    next: BootInstant,
    seen: BootInstant,
    here: bool,
    /// The kernel's error from the last removal.
    refused: Option<String>,
}

#[derive(Clone, Default, Debug)]
pub struct Strays(BTreeMap<Stray, History>);

impl Strays {
    /// Updates the set of present addresses and returns those to remove now. Report each result
    /// with [`UnexpectedAddresses::record_removal`].
    pub fn are(&mut self, found: &[Stray], now: BootInstant) -> Vec<Stray> {
        for (stray, history) in &mut self.0 {
            let is_here = found.contains(stray);
            if is_here && !history.here && now >= history.seen + OVER_AFTER {
                (history.attempts, history.next) = (0, now);
            }
            if is_here || history.here {
                history.seen = now;
            }
            history.here = is_here;
        }
        self.0.retain(|_, history| history.here || now < history.seen + TOLD_FOR);
        let mut due = Vec::new();
        for stray in found {
            self.make_room(stray);
            let new = History { attempts: 0, next: now, seen: now, here: true, refused: None };
            let history = self.0.entry(stray.clone()).or_insert(new);
            if now >= history.next && due.len() < MOST_DUE {
                due.push(stray.clone());
            } else if now >= history.next {
                history.next = now + TURN;
            }
        }
        due
    }

    /// Records the result of a removal and returns the number of attempts so far.
    pub fn taken_off(&mut self, stray: &Stray, result: Result<(), String>, now: BootInstant) -> u32 {
        let Some(history) = self.0.get_mut(stray) else { return 1 };
        history.attempts = history.attempts.saturating_add(1);
        let doublings = history.attempts.saturating_sub(AT_ONCE);
        let pause = match doublings {
            0 => Duration::ZERO,
            more => FIRST_PAUSE.saturating_mul(1 << (more - 1).min(16)).min(LONGEST_PAUSE),
        };
        history.refused = result.err();
        history.here = history.refused.is_some();
        history.next = now + if history.here { pause.max(FIRST_PAUSE) } else { pause };
        history.attempts
    }

    /// Returns true if this many attempts show that a program keeps re-adding the address.
    pub fn is_contest(attempts: u32) -> bool {
        attempts >= AT_ONCE
    }

    /// Time of the next removal or report expiry.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|history| if history.here { history.next } else { history.seen + TOLD_FOR }).min()
    }

    /// Current problems, for `status`.
    pub fn problems(&self) -> impl Iterator<Item = GuardProblem> + '_ {
        self.0.iter().map(|(Stray { group, address, interface }, history)| {
            let (group, address, interface) = (group.clone(), *address, interface.clone());
            match history.refused.clone() {
                Some(error) => GuardProblem::StrayStuck { group, address, interface, error },
                None if Self::is_contest(history.attempts) => {
                    GuardProblem::StrayReturns { group, address, interface, attempts: history.attempts }
                }
                None => GuardProblem::StrayRemoved { group, address, interface },
            }
        })
    }

    /// Evicts the least recently seen entry if the table is full.
    fn make_room(&mut self, for_one: &Stray) {
        if self.0.len() >= MOST && !self.0.contains_key(for_one) {
            let oldest = self.0.iter().min_by_key(|(_, history)| history.seen).map(|(stray, _)| stray.clone());
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
    }

    fn stray() -> Stray {
        Stray { group: "web".parse().unwrap(), address: "192.0.2.10".parse().unwrap(), interface: "eth0".to_owned() }
    }

    #[test]
    fn recurring_address_backs_off_after_five_removals() {
        let mut strays = Strays::default();
        let mut taken_off = Vec::new();
        let mut millis = 0;
        while millis < 400_000 {
            for due in strays.are(&[stray()], at(millis)) {
                strays.taken_off(&due, Ok(()), at(millis));
                taken_off.push(millis);
            }
            millis += 10;
        }
        let seconds: Vec<u64> = taken_off.iter().map(|millis| millis / 1000).collect();
        assert_eq!(seconds, [0, 0, 0, 0, 0, 0, 1, 3, 7, 15, 31, 63, 123, 183, 243, 303, 363]);
        assert!(strays.problems().next().unwrap().to_string().contains("keeps adding"), "{:?}", strays.problems().next());
    }

    #[test]
    fn count_resets_after_a_minute_and_report_after_ten() {
        let mut strays = Strays::default();
        for millis in 0..7 {
            for due in strays.are(&[stray()], at(millis)) {
                strays.taken_off(&due, Ok(()), at(millis));
            }
        }
        assert_eq!(strays.are(&[stray()], at(10)), []);
        assert_eq!(strays.deadline(), Some(at(1005)), "{strays:?}");
        strays.are(&[], at(20));
        assert_eq!(strays.are(&[stray()], at(70_000)), [stray()]);
        assert_eq!(strays.taken_off(&stray(), Ok(()), at(70_000)), 1);
        strays.are(&[], at(70_010));
        assert_eq!((strays.problems().count(), strays.deadline()), (1, Some(at(670_000))));
        strays.are(&[], at(670_000));
        assert_eq!((strays.problems().count(), strays.deadline()), (0, None));
    }

    #[test]
    fn failed_removal_is_reported_and_retried() {
        let mut strays = Strays::default();
        assert_eq!(strays.are(&[stray()], at(0)), [stray()]);
        strays.taken_off(&stray(), Err("not permitted".to_owned()), at(0));
        assert!(strays.problems().next().unwrap().to_string().ends_with("not the active director: not permitted"));
        assert_eq!(strays.deadline(), Some(at(1000)));
        assert_eq!(strays.are(&[stray()], at(999)), []);
        assert_eq!(strays.are(&[stray()], at(1000)), [stray()]);
    }

    #[test]
    fn tracking_is_bounded_but_all_are_removed() {
        let mut strays = Strays::default();
        let many: Vec<Stray> = (0..100).map(|n| Stray { interface: format!("eth{n}"), ..stray() }).collect();
        let mut left: Vec<Stray> = many;
        for turn in 0..10 {
            for due in strays.are(&left, at(turn)) {
                strays.taken_off(&due, Ok(()), at(turn));
                left.retain(|stray| *stray != due);
            }
            assert!(strays.problems().count() <= MOST);
        }
        assert_eq!(left, []);
    }
}
