//! Schedules and reports the removal of VIPs that another program added. Removal backs off, so that
//! a program that keeps re-adding a VIP is not fought at full speed.

use super::problem::GuardProblem;
use lvs_base::{backoff::Backoff, clock::BootInstant};
use lvs_model::VipName;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Removals without delay.
const IMMEDIATE_REMOVALS: u32 = 5;
const BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(60) };
/// An address that stays away for this long is forgotten.
const REPORT_FOR: Duration = Duration::from_secs(60);
/// Removals per loop turn, to protect deadlines.
const MAX_PER_TURN: usize = 16;
/// Delay for the rest.
const TURN_DELAY: Duration = Duration::from_millis(1);
/// Addresses tracked. Others are still removed and logged.
const MAX_TRACKED: usize = 64;

/// A VIP on an interface where the guard did not put it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct UnexpectedAddress {
    pub group: VipName,
    pub address: IpAddr,
    pub interface: String,
}

#[derive(Clone, Debug)]
struct RemovalAttempts {
    /// Removal attempts since the last long absence.
    attempts: u32,
    /// Earliest time of the next removal.
    next: BootInstant,
    last_seen: BootInstant,
    present: bool,
    /// The kernel's error from the last removal.
    error: Option<String>,
}

#[derive(Clone, Default, Debug)]
pub struct UnexpectedAddresses(BTreeMap<UnexpectedAddress, RemovalAttempts>);

impl UnexpectedAddresses {
    /// Updates the set of present addresses and returns those to remove now. Report each result
    /// with [`UnexpectedAddresses::record_removal`].
    pub fn update(
        &mut self,
        found: &[UnexpectedAddress],
        now: BootInstant,
    ) -> Vec<UnexpectedAddress> {
        for (entry, history) in &mut self.0 {
            let is_present = found.contains(entry);
            if is_present && !history.present && now >= history.last_seen + REPORT_FOR {
                history.attempts = 0;
                history.next = now;
            }
            if is_present || history.present {
                history.last_seen = now;
            }
            history.present = is_present;
        }
        self.0.retain(|_, history| history.present || now < history.last_seen + REPORT_FOR);
        let mut due = Vec::new();
        for entry in found {
            self.make_room(entry);
            let new = RemovalAttempts {
                attempts: 0,
                next: now,
                last_seen: now,
                present: true,
                error: None,
            };
            let history = self.0.entry(entry.clone()).or_insert(new);
            if now >= history.next && due.len() < MAX_PER_TURN {
                due.push(entry.clone());
            } else if now >= history.next {
                history.next = now + TURN_DELAY;
            }
        }
        due
    }

    /// Records the result of a removal and returns the number of attempts so far.
    pub fn record_removal(
        &mut self,
        entry: &UnexpectedAddress,
        result: Result<(), String>,
        now: BootInstant,
    ) -> u32 {
        let Some(history) = self.0.get_mut(entry) else { return 1 };
        history.attempts = history.attempts.saturating_add(1);
        let pause = BACKOFF.after(history.attempts.saturating_sub(IMMEDIATE_REMOVALS));
        history.error = result.err();
        history.present = history.error.is_some();
        history.next = now + if history.present { pause.max(BACKOFF.first) } else { pause };
        history.attempts
    }

    /// Returns true if this many attempts show that a program keeps re-adding the address.
    pub fn is_recurring(attempts: u32) -> bool {
        attempts >= IMMEDIATE_REMOVALS
    }

    /// Time of the next removal or report expiry.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0
            .values()
            .map(
                |history| {
                    if history.present { history.next } else { history.last_seen + REPORT_FOR }
                },
            )
            .min()
    }

    /// Current problems, for `status`.
    pub fn problems(&self) -> impl Iterator<Item = GuardProblem> + '_ {
        self.0.iter().map(|(UnexpectedAddress { group, address, interface }, history)| {
            let group = group.clone();
            let address = *address;
            let interface = interface.clone();
            match history.error.clone() {
                Some(error) => GuardProblem::StrayStuck { group, address, interface, error },
                None if Self::is_recurring(history.attempts) => GuardProblem::StrayReturns {
                    group,
                    address,
                    interface,
                    attempts: history.attempts,
                },
                None => GuardProblem::StrayRemoved { group, address, interface },
            }
        })
    }

    /// Evicts the least recently seen entry if the table is full.
    fn make_room(&mut self, new_entry: &UnexpectedAddress) {
        if self.0.len() >= MAX_TRACKED && !self.0.contains_key(new_entry) {
            let oldest = self
                .0
                .iter()
                .min_by_key(|(_, history)| history.last_seen)
                .map(|(entry, _)| entry.clone());
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Fault;

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
    }

    fn entry() -> UnexpectedAddress {
        UnexpectedAddress {
            group: "web".parse().unwrap(),
            address: "192.0.2.10".parse().unwrap(),
            interface: "eth0".to_owned(),
        }
    }

    #[test]
    fn recurring_address_backs_off_after_five_removals() {
        let mut tracker = UnexpectedAddresses::default();
        let mut removed_at = Vec::new();
        let mut millis = 0;
        while millis < 400_000 {
            for due in tracker.update(&[entry()], at(millis)) {
                tracker.record_removal(&due, Ok(()), at(millis));
                removed_at.push(millis);
            }
            millis += 10;
        }
        let seconds: Vec<u64> = removed_at.iter().map(|millis| millis / 1000).collect();
        assert_eq!(seconds, [0, 0, 0, 0, 0, 0, 1, 3, 7, 15, 31, 63, 123, 183, 243, 303, 363]);
        let message = Fault::from(tracker.problems().next().unwrap()).message;
        assert!(message.contains("keeps adding"), "{message}");
    }

    #[test]
    fn count_and_report_end_after_a_minute() {
        let mut tracker = UnexpectedAddresses::default();
        for millis in 0..7 {
            for due in tracker.update(&[entry()], at(millis)) {
                tracker.record_removal(&due, Ok(()), at(millis));
            }
        }
        assert_eq!(tracker.update(&[entry()], at(10)), []);
        assert_eq!(tracker.deadline(), Some(at(1005)), "{tracker:?}");
        tracker.update(&[], at(20));
        assert_eq!(tracker.update(&[entry()], at(70_000)), [entry()]);
        assert_eq!(tracker.record_removal(&entry(), Ok(()), at(70_000)), 1);
        tracker.update(&[], at(70_010));
        assert_eq!((tracker.problems().count(), tracker.deadline()), (1, Some(at(130_000))));
        tracker.update(&[], at(130_000));
        assert_eq!((tracker.problems().count(), tracker.deadline()), (0, None));
    }

    #[test]
    fn failed_removal_is_reported_and_retried() {
        let mut tracker = UnexpectedAddresses::default();
        assert_eq!(tracker.update(&[entry()], at(0)), [entry()]);
        tracker.record_removal(&entry(), Err("not permitted".to_owned()), at(0));
        let message = Fault::from(tracker.problems().next().unwrap()).message;
        assert!(message.ends_with("does not belong: not permitted"));
        assert_eq!(tracker.deadline(), Some(at(1000)));
        assert_eq!(tracker.update(&[entry()], at(999)), []);
        assert_eq!(tracker.update(&[entry()], at(1000)), [entry()]);
    }

    #[test]
    fn tracking_is_bounded_but_all_are_removed() {
        let mut tracker = UnexpectedAddresses::default();
        let many: Vec<UnexpectedAddress> = (0..100)
            .map(|n| UnexpectedAddress { interface: format!("eth{n}"), ..entry() })
            .collect();
        let mut left: Vec<UnexpectedAddress> = many;
        for turn in 0..10 {
            for due in tracker.update(&left, at(turn)) {
                tracker.record_removal(&due, Ok(()), at(turn));
                left.retain(|entry| *entry != due);
            }
            assert!(tracker.problems().count() <= MAX_TRACKED);
        }
        assert_eq!(left, []);
    }
}
