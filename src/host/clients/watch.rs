//! Decides whether clients are being served. Pure.
//!
//! Clients are served if a connection that began during the watch has completed. They fail if
//! handshakes have been stuck since then, from several known clients or from most of them. A
//! known client is an address that has been served; others may be banned, or a SYN flood.

use super::table::ConnectionEntry;
use lvs_base::clock::BootInstant;
use lvs_model::Clients;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// A handshake is stuck after this time.
const OVERDUE: Duration = Duration::from_millis(450);
/// A half-open entry has at least this much left of its 60 s during its first second.
const FRESH_S: u32 = 59;
/// A stuck handshake counts for as long as IPVS keeps a connection that was reset.
const RECENT: Duration = Duration::from_secs(10);
/// The stuck handshakes that make a failure, and the addresses that are enough among any number.
const SEVERAL: usize = 5;
/// The handshakes of a failure are spread over at least this time.
const FAILING_FOR: Duration = Duration::from_secs(2);
/// A director that has given its clients away cannot see them recover, so a failure expires.
const FAILURE_EXPIRES: Duration = Duration::from_mins(10);
/// Strangers count once nobody has been served for this long.
const IDLE: Duration = Duration::from_secs(30);
/// A known client is forgotten once only others have had connections for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(2);
/// With more known clients than this, only those in the latest sample are kept.
const MAX_REMEMBERED: usize = 64;
/// A server that leaves one handshake stuck for this many completed ones is overloaded.
const COMPLETED_PER_STUCK: usize = 4;

/// Follows some clients' connections from sample to sample.
///
/// ```text
///  Absent ── a completed entry ──▶ Earlier ── a new connection completes ──▶ Served
///     │                               │                                      │  ▲
///     ╰───────────────────────────────┴── handshakes get stuck ─▶ Failing ◀──╯──╯
/// ```
#[derive(Clone, Debug, Default)]
pub struct ClientWatch {
    /// The first sample, whose connections say nothing about what has happened since.
    began: Option<BootInstant>,
    now: BootInstant,
    /// Each with the last sample that had a completed connection of it.
    known_clients: BTreeMap<IpAddr, BootInstant>,
    has_connections: bool,
    served_at: Option<BootInstant>,
    failed_at: Option<BootInstant>,
}

impl ClientWatch {
    /// Takes the entries in question from the sample of this time.
    pub fn observe(&mut self, entries: &[&ConnectionEntry], now: BootInstant) {
        self.began.get_or_insert(now);
        self.now = now;
        self.has_connections = false;
        for entry in entries.iter().filter(|entry| entry.is_completed()) {
            self.known_clients.insert(entry.client.ip(), now);
            self.has_connections = true;
        }
        if self.has_connections {
            let is_crowded = self.known_clients.len() > MAX_REMEMBERED;
            let memory = if is_crowded { Duration::ZERO } else { FORGOTTEN_AFTER };
            self.known_clients.retain(|_, seen_at| now <= *seen_at + memory);
        }
        let newest = self.completed(entries).max();
        if newest > self.served_at {
            self.served_at = newest;
            self.failed_at = None;
        }
        if self.fail_for(entries).is_some() {
            self.failed_at = Some(now);
        }
    }

    /// The answer, as of the latest sample.
    pub fn clients(&self) -> Clients {
        if self.failed_at.is_some_and(|at| self.now < at + FAILURE_EXPIRES) {
            Clients::Failing
        } else if self.served_at.is_some() {
            Clients::Served
        } else if self.has_connections {
            Clients::Earlier
        } else {
            Clients::Absent
        }
    }

    /// When the newest served client was first seen.
    pub const fn served_at(&self) -> Option<BootInstant> {
        self.served_at
    }

    /// When the entry appeared, if that was during the watch.
    pub fn appeared_at(&self, entry: &ConnectionEntry) -> Option<BootInstant> {
        entry.appeared_at.filter(|at| self.began.is_some_and(|began| *at > began))
    }

    /// For how long clients have been failing in these of the latest entries, if they fail now.
    pub fn fail_for(&self, entries: &[&ConnectionEntry]) -> Option<Duration> {
        let stuck = self.stuck(entries, self.completed(entries).max());
        let span = *stuck.iter().max()? - *stuck.iter().min()?;
        (stuck.len() >= SEVERAL && span >= FAILING_FOR).then_some(span)
    }

    /// Whether clients are stuck beside the served ones, as behind a full backlog.
    pub fn fail_in_part(&self, entries: &[&ConnectionEntry]) -> bool {
        let stuck = self.stuck(entries, None);
        let Some(first) = stuck.iter().min() else { return false };
        // The rest of that sample may have come first, so a later sample replaces it. `wlc` may
        // send the server no second client to get stuck.
        let completed = self.completed(entries).filter(|at| at > first || *at == self.now).count();
        completed <= stuck.len() * COMPLETED_PER_STUCK
    }

    /// Whether a known client has a handshake that further samples may find stuck.
    pub fn has_waiting_client(&self, entries: &[&ConnectionEntry]) -> bool {
        entries.iter().any(|entry| {
            !entry.is_completed()
                && entry.appeared_at.is_none_or(|at| self.now < at + RECENT)
                && self.known_clients.contains_key(&entry.client.ip())
        })
    }

    fn completed(&self, entries: &[&ConnectionEntry]) -> impl Iterator<Item = BootInstant> {
        let completed = entries.iter().filter(|entry| entry.is_completed());
        completed.filter_map(|entry| self.appeared_at(entry))
    }

    /// The times of the handshakes that got stuck `after` a time. Empty if too few addresses have
    /// any, however often those try.
    fn stuck(&self, entries: &[&ConnectionEntry], after: Option<BootInstant>) -> Vec<BootInstant> {
        let is_idle = !self.has_connections && self.served_at.is_none_or(|at| self.now > at + IDLE);
        let mut times = Vec::new();
        let mut addresses = BTreeSet::new();
        for entry in entries.iter().filter(|entry| !entry.is_completed()) {
            let Some(at) = self.appeared_at(entry) else { continue };
            let is_overdue = self.now >= at + OVERDUE || entry.expires_s < FRESH_S;
            let counts = is_idle || self.known_clients.contains_key(&entry.client.ip());
            if counts && is_overdue && Some(at) > after && self.now < at + RECENT {
                times.push(at);
                addresses.insert(entry.client.ip());
            }
        }
        let known = addresses.iter().filter(|address| self.known_clients.contains_key(address));
        let are_enough = addresses.len() >= SEVERAL || 2 * known.count() > self.known_clients.len();
        if are_enough { times } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Table;

    /// The answer after these seconds, in the letters of [`Table::second`].
    fn clients(seconds: &str) -> Clients {
        let mut table = Table::default();
        let mut watch = ClientWatch::default();
        for letters in seconds.split(' ') {
            let sample = table.second(letters);
            watch.observe(&Vec::from_iter(sample.clients(&Table::members())), sample.at);
        }
        watch.clients()
    }

    #[test]
    fn only_a_new_connection_of_a_client_is_served() {
        assert_eq!(clients(" m A"), Clients::Absent);
        assert_eq!(clients("a  "), Clients::Earlier);
        assert_eq!(clients(" a    "), Clients::Served);
    }

    #[test]
    fn client_that_ends_by_a_reset_was_served() {
        assert_eq!(clients(" r"), Clients::Served);
        assert_eq!(clients("a AA AA rAA AA"), Clients::Served);
    }

    #[test]
    fn handshake_from_before_the_watch_excuses_nothing() {
        let mut table = Table::default();
        let mut watch = ClientWatch::default();
        table.second("");
        for letters in ["A", ""] {
            let sample = table.second(letters);
            watch.observe(&Vec::from_iter(&sample.entries), sample.at);
            table.connections[0].state = "ESTABLISHED".to_owned();
        }
        assert_eq!(watch.clients(), Clients::Earlier);
    }

    #[test]
    fn one_address_counts_once() {
        assert_eq!(clients(" ab BBB BBB BBB BBB"), Clients::Served);
        assert_eq!(clients(" BBB BBB BBB BBB"), Clients::Absent);
        assert_eq!(clients(" ab AB AB AB"), Clients::Failing);
        assert_eq!(clients(" a AA AA AA"), Clients::Failing, "it is the only client");
    }

    #[test]
    fn strangers_fail_only_an_idle_service() {
        assert_eq!(clients(" BC DE FG"), Clients::Failing);
        assert_eq!(clients("a BC DE FG"), Clients::Earlier);
    }

    #[test]
    fn failure_needs_time_and_lasts_until_a_client_is_served() {
        assert_eq!(clients(" a AAAAAA AAAAAA   "), Clients::Served);
        let failed = format!(" a AA AA AA{}", " ".repeat(20));
        assert_eq!(clients(&failed), Clients::Failing);
        assert_eq!(clients(&(failed + "b")), Clients::Served);
    }
}
