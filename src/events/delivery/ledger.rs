//! Tracks which alerts one receiver must still be sent, as firing or as resolved. Pure.
//!
//! A standby node keeps the ledger too, and sends all of it when it takes over. Firing an open
//! alert and resolving a closed one have no effect, so the nodes need not know what the other sent.

use super::{
    alert::{Alert, AlertUpdate},
    error::SendError,
    retry::{Pacer, Retry},
};
use lvs_model::{AlertFormat, Severity};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// Alertmanager forgets an alert that is not sent again. A repeat also corrects a former sender,
/// which resolves its alerts by its own view.
const RESEND: Duration = Duration::from_secs(60);
/// PagerDuty takes one alert per request and limits their rate, so only critical ones repeat often.
const RESEND_MINOR: Duration = Duration::from_mins(10);
/// Alertmanager ignores an end that is still in its future, and its clock is not always known. So
/// the sender repeats a resolution, with the same end, this many seconds after that end.
const RESOLVE_AGAIN_S: [u64; 4] = [3, 10, 30, 90];
const ALERTMANAGER_BATCH: usize = 64;
/// After a restart, conditions need this long to be detected again and to last.
const SETTLE: Duration = Duration::from_secs(15);
/// A standby remembers an ended alert for this long, in case the sender dies before resolving it.
const STANDBY_MEMORY: Duration = Duration::from_hours(1);
/// A node tries for this long to resolve an alert that it has fired.
const GIVE_UP: Duration = Duration::from_hours(24);
/// Beyond this many entries, the ended ones that matter least are forgotten.
const MAX_ENTRIES: usize = 2000;

#[derive(Debug)]
struct AlertEntry {
    alert: Alert,
    ended: Option<Duration>,
    /// This node may have fired it, and so must resolve it even as a standby.
    is_ours: bool,
    retry: Retry,
}

/// The alerts of one receiver. Each entry is in one of two states:
///
/// ```text
///  condition starts           condition ends           resolved, or too old
/// -----------------> firing -----------------> ended -----------------------> removed
///                       ^                        |
///                       +--- condition returns --+
/// ```
#[derive(Debug)]
pub(super) struct AlertLedger {
    format: AlertFormat,
    entries: BTreeMap<String, AlertEntry>,
    is_sender: bool,
    pacer: Pacer,
}

impl AlertLedger {
    /// Creates a ledger. `open` lists the alerts that this node had fired before its restart.
    pub(super) fn new(format: AlertFormat, open: Vec<Alert>, now: Duration) -> Self {
        let entry = |alert| AlertEntry {
            alert,
            ended: Some(now),
            is_ours: true,
            retry: Retry::at(now + SETTLE),
        };
        let entries = open.into_iter().map(|alert| (alert.key(), entry(alert))).collect();
        Self { format, entries, is_sender: false, pacer: Pacer::default() }
    }

    /// Updates the set of firing alerts, and whether this node is the sender.
    pub(super) fn update(
        &mut self,
        alerts: Vec<Alert>,
        is_sender: bool,
        now: Duration,
        unix_ms: u64,
    ) {
        let is_current = |alert: &Alert| alert.expires_unix_ms().map(|end| unix_ms < end);
        let may_be_open = |alert: &Alert| {
            self.entries.get(&alert.key()).is_some_and(|of| of.ended.is_none() || of.is_ours)
        };
        let firing: BTreeMap<String, Alert> = alerts
            .into_iter()
            .filter(|alert| is_current(alert) != Some(false))
            .filter(|alert| !alert.is_covered || may_be_open(alert))
            .map(|alert| (alert.key(), alert))
            .collect();
        let takes_over = is_sender && !self.is_sender;
        self.is_sender = is_sender;
        for (key, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.ended.is_none()) {
            // A momentary alert outlasts a gap in the history of events.
            let has_ended = !firing.contains_key(key) && is_current(&entry.alert) != Some(true);
            entry.ended = has_ended.then_some(now);
            if has_ended || takes_over {
                entry.retry = Retry::at(now);
            }
        }
        for (key, alert) in firing {
            match self.entries.get_mut(&key) {
                Some(entry) if entry.ended.is_none() => entry.alert.summary = alert.summary,
                existing => {
                    let is_ours = existing.is_some_and(|entry| entry.is_ours);
                    self.entries.insert(
                        key,
                        AlertEntry { alert, ended: None, is_ours, retry: Retry::at(now) },
                    );
                }
            }
        }
        self.forget_old(now);
    }

    fn forget_old(&mut self, now: Duration) {
        let forgotten_at = |entry: &AlertEntry| {
            entry.ended.map(|ended| ended + if entry.is_ours { GIVE_UP } else { STANDBY_MEMORY })
        };
        let mut times: Vec<Duration> = self.entries.values().filter_map(forgotten_at).collect();
        times.sort();
        let excess = self.entries.len().saturating_sub(MAX_ENTRIES);
        let limit = times.into_iter().take(excess).fold(now, Duration::max);
        self.entries.retain(|_, entry| forgotten_at(entry).is_none_or(|time| time > limit));
    }

    /// The entries that this node has to send, each with its schedule.
    fn pending(&self) -> impl Iterator<Item = (&AlertEntry, Retry)> {
        let own = self
            .entries
            .values()
            .filter(|entry| self.is_sender || entry.is_ours && entry.ended.is_some());
        own.map(|entry| (entry, entry.retry))
    }

    /// The time of the next request.
    pub(super) fn next_due(&self) -> Option<Duration> {
        self.pending().map(|(_, retry)| self.pacer.earliest(retry)).min()
    }

    /// The content of the next request, if one is due. Firing and severe alerts go first.
    pub(super) fn take_due(&mut self, now: Duration) -> Vec<AlertUpdate> {
        let mut due: Vec<_> =
            self.pending().filter(|(_, retry)| self.pacer.earliest(*retry) <= now).collect();
        due.sort_by_key(|(entry, retry)| {
            (retry.has_failed(), entry.ended.is_some(), Reverse(entry.alert.severity), retry.due)
        });
        due.truncate(if self.format == AlertFormat::Alertmanager { ALERTMANAGER_BATCH } else { 1 });
        let update = |(entry, _): (&AlertEntry, Retry)| AlertUpdate {
            alert: entry.alert.clone(),
            is_firing: entry.ended.is_none(),
            ended_ms_ago: entry.ended.map_or(0, |ended| {
                u64::try_from(now.saturating_sub(ended).as_millis()).unwrap_or(u64::MAX)
            }),
        };
        let batch: Vec<AlertUpdate> = due.into_iter().map(update).collect();
        for update in batch.iter().filter(|update| update.is_firing) {
            self.entries.entry(update.alert.key()).and_modify(|entry| entry.is_ours = true);
        }
        batch
    }

    /// Records the result of a request. Refusals are retried too, since the alert is still firing
    /// and the credentials may be corrected.
    pub(super) fn record(
        &mut self,
        batch: &[AlertUpdate],
        result: &Result<(), SendError>,
        now: Duration,
    ) {
        let first = batch
            .first()
            .and_then(|update| self.entries.get(&update.alert.key()))
            .map_or(Retry::at(now), |entry| entry.retry);
        let retry = match result {
            Ok(()) => {
                self.pacer.succeeded(now);
                let is_minor = self.format == AlertFormat::PagerDuty
                    && batch.iter().all(|update| update.alert.severity != Severity::Critical);
                Retry::at(now + if is_minor { RESEND_MINOR } else { RESEND })
            }
            Err(error) => self.pacer.failed(first, error, now),
        };
        for update in batch {
            if result.is_ok() && !update.is_firing {
                self.resolved(update.alert.key(), now);
            } else {
                self.entries.entry(update.alert.key()).and_modify(|entry| entry.retry = retry);
            }
        }
    }

    fn resolved(&mut self, key: String, now: Duration) {
        let Some(entry) = self.entries.remove(&key) else { return };
        let again =
            entry.ended.filter(|_| self.format == AlertFormat::Alertmanager).and_then(|ended| {
                RESOLVE_AGAIN_S
                    .into_iter()
                    .map(|s| ended + Duration::from_secs(s))
                    .find(|at| *at > now)
            });
        if let Some(at) = again {
            self.entries.insert(key, AlertEntry { is_ours: false, retry: Retry::at(at), ..entry });
        }
    }

    /// Whether an alert waits for a retry.
    pub(super) fn has_failures(&self) -> bool {
        self.pending().any(|(_, retry)| retry.has_failed())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The alerts that this node must resolve after a restart, unless they still hold.
    pub(super) fn open(&self) -> impl Iterator<Item = &Alert> {
        self.entries.values().filter(|entry| entry.is_ours).map(|entry| &entry.alert)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Event, EventKind};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn momentary(subject: &str) -> Alert {
        Alert::from_event(
            "c",
            &Event::new(
                "1".to_owned(),
                0,
                &"d1".parse().unwrap(),
                EventKind::VipTaken,
                subject,
                "",
            ),
        )
    }

    fn lasting(subject: &str) -> Alert {
        Alert { event: None, severity: Severity::Critical, ..momentary(subject) }
    }

    fn ledger(format: AlertFormat) -> AlertLedger {
        AlertLedger::new(format, Vec::new(), Duration::ZERO)
    }

    /// Updates the ledger and sends all that is due: `+a` fires, `-a` resolves.
    fn step(ledger: &mut AlertLedger, second: u64, is_sender: bool, alerts: &[Alert]) -> String {
        let now = Duration::from_secs(second);
        let mut sent = String::new();
        ledger.update(alerts.to_vec(), is_sender, now, second * 1000);
        while ledger.next_due().is_some_and(|due| due <= now) {
            let batch = ledger.take_due(now);
            sent.extend(batch.iter().map(|update| {
                format!("{}{}", if update.is_firing { '+' } else { '-' }, update.alert.subject)
            }));
            ledger.record(&batch, &Ok(()), now);
        }
        sent
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        /// The node sees the alerts in this bit set.
        See(u8),
        SetSender(bool),
        Send {
            arrives: bool,
            is_answered: bool,
        },
        Restart,
        Wait(u64),
    }

    fn any_step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => (0..4_u8).prop_map(Step::See),
            2 => any::<bool>().prop_map(Step::SetSender),
            3 => Just(Step::Send { arrives: true, is_answered: true }),
            1 => any::<bool>().prop_map(|arrives| Step::Send { arrives, is_answered: false }),
            1 => Just(Step::Restart),
            1 => (1..20_u64).prop_map(Step::Wait),
        ]
    }

    fn alerts(bits: u8) -> Vec<Alert> {
        (0..2).filter(|n| bits & (1 << n) != 0).map(|n| lasting(&n.to_string())).collect()
    }

    proptest! {
        #[test]
        fn open_alerts_match_the_present(
            format in prop::sample::select(&[AlertFormat::Alertmanager, AlertFormat::PagerDuty][..]),
            mut steps in prop::collection::vec((0..3_usize, any_step()), 0..80),
            (present, sender) in (0..4_u8, 0..3_usize),
        ) {
            // In the end the nodes agree on the faults and on the sender.
            for n in 0..3 {
                steps.extend([(n, Step::See(present)), (n, Step::SetSender(n == sender))]);
            }
            let round = [Step::Wait(1), Step::Send { arrives: true, is_answered: true }];
            steps.extend((0..150).flat_map(|n| round.map(|step| (n % 3, step))));
            let mut nodes = [(); 3].map(|()| (ledger(format), 0, false));
            let mut now = Duration::ZERO;
            let mut open = BTreeSet::new();
            for (n, step) in steps {
                let (ledger, seen, is_sender) = &mut nodes[n];
                match step {
                    Step::See(bits) => *seen = bits,
                    Step::SetSender(role) => *is_sender = role,
                    Step::Restart => *ledger = AlertLedger::new(format, ledger.open().cloned().collect(), now),
                    Step::Wait(seconds) => now += Duration::from_secs(seconds),
                    Step::Send { arrives, is_answered } => {
                        let batch = ledger.take_due(now);
                        for update in batch.iter().filter(|_| arrives) {
                            open.remove(&update.alert.key());
                            open.extend(update.is_firing.then(|| update.alert.key()));
                        }
                        let timeout = SendError::Temporary(String::new(), Duration::ZERO);
                        if !batch.is_empty() {
                            ledger.record(&batch, &is_answered.ok_or(timeout), now);
                        }
                    }
                }
                ledger.update(alerts(*seen), *is_sender, now, 0);
            }
            prop_assert_eq!(open, alerts(present).iter().map(Alert::key).collect::<BTreeSet<_>>());
        }
    }

    #[test]
    fn pagerduty_gets_fewer_repeats_of_warnings() {
        let warning = [Alert { severity: Severity::Warning, ..lasting("a") }];
        for (format, repeat) in [(AlertFormat::Alertmanager, "+a"), (AlertFormat::PagerDuty, "")] {
            let mut ledger = ledger(format);
            let sent = [0, 59, 60, 600].map(|second| step(&mut ledger, second, true, &warning));
            assert_eq!(sent, ["+a", "", repeat, "+a"]);
            assert_eq!(step(&mut ledger, 601, true, &[]), "-a");
            step(&mut ledger, 700, true, &[]);
            assert!(ledger.is_empty());
        }
    }

    #[test]
    fn covered_alert_neither_starts_nor_ends() {
        let mut ledger = ledger(AlertFormat::PagerDuty);
        let own = lasting("a");
        let covered = Alert { is_covered: true, ..own.clone() };
        let sent =
            [covered.clone(), own, covered].map(|alert| step(&mut ledger, 0, true, &[alert]));
        assert_eq!(sent, ["", "+a", ""]);
    }

    #[test]
    fn takeover_fires_current_alerts_and_resolves_recent_ones() {
        let mut standby = ledger(AlertFormat::PagerDuty);
        assert_eq!(step(&mut standby, 0, false, &[lasting("old")]), "");
        assert_eq!(step(&mut standby, 1, false, &[lasting("a"), lasting("b")]), "");
        assert_eq!(step(&mut standby, 4000, false, &[lasting("b")]), "");
        assert_eq!(step(&mut standby, 4001, true, &[lasting("b")]), "+b-a");
    }

    #[test]
    fn former_sender_resolves_its_own_alerts() {
        let mut ledger = ledger(AlertFormat::PagerDuty);
        assert_eq!(step(&mut ledger, 0, true, &[lasting("a")]), "+a");
        assert_eq!(step(&mut ledger, 1, false, &[lasting("b")]), "-a");
    }

    #[test]
    fn restart_resolves_only_alerts_that_do_not_return() {
        let mut ledger = AlertLedger::new(
            AlertFormat::PagerDuty,
            vec![lasting("a"), lasting("b")],
            Duration::ZERO,
        );
        assert_eq!(step(&mut ledger, 0, true, &[]), "");
        assert_eq!(step(&mut ledger, 5, true, &[lasting("b")]), "+b");
        assert_eq!(step(&mut ledger, 15, true, &[lasting("b")]), "-a");
        assert!(ledger.open().eq([&lasting("b")]));
    }

    #[test]
    fn momentary_alert_lasts_five_minutes() {
        let mut ledger = ledger(AlertFormat::PagerDuty);
        let alert = [momentary("a")];
        let sent = [(0, &alert[..]), (1, &[]), (299, &alert), (300, &alert), (301, &alert)];
        assert_eq!(
            sent.map(|(second, alerts)| step(&mut ledger, second, true, alerts)),
            ["+a", "", "", "-a", ""]
        );
    }

    #[test]
    fn refused_alert_is_retried_after_the_others() {
        let mut ledger = ledger(AlertFormat::PagerDuty);
        let alerts = [lasting("a"), lasting("b")];
        ledger.update(alerts.to_vec(), true, Duration::ZERO, 0);
        let batch = ledger.take_due(Duration::ZERO);
        ledger.record(&batch, &Err(SendError::Refused(String::new())), Duration::ZERO);
        assert_eq!(
            (step(&mut ledger, 0, true, &alerts), ledger.has_failures()),
            ("+b".to_owned(), true)
        );
        assert_eq!(
            (step(&mut ledger, 1, true, &alerts), ledger.has_failures()),
            ("+a".to_owned(), false)
        );
    }

    #[test]
    fn resolution_is_repeated_with_the_same_end_until_the_fault_returns() {
        let mut ledger = ledger(AlertFormat::Alertmanager);
        let alert = [lasting("a")];
        assert_eq!(step(&mut ledger, 0, true, &alert), "+a");
        assert_eq!([1, 2, 4].map(|second| step(&mut ledger, second, true, &[])), ["-a", "", "-a"]);
        assert_eq!(ledger.take_due(Duration::from_secs(11))[0].ended_ms_ago, 10_000);
        assert_eq!([12, 40].map(|second| step(&mut ledger, second, true, &alert)), ["+a", ""]);
    }
}
