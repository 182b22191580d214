//! Follows each attempt to connect from the wire into IPVS's connection table. Pure.
//!
//! Neither is evidence alone. A SYN arrives whether or not it is answered, and the table also has
//! old connections, those of other directors, and with `sloppy_tcp` those of stray packets.

use super::table::{ConnectionEntry, ConnectionSample};
use lvs_base::clock::BootInstant;
use lvs_health::path_probe::Opening;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// An attempt counts as unanswered after this time.
const OVERDUE: Duration = Duration::from_millis(450);
/// A distant client's attempt may still complete until then.
const FORGOTTEN: Duration = Duration::from_secs(2);

/// What became of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The client has acknowledged this server's reply. For UDP, IPVS has only chosen the server.
    Completed(SocketAddr),
    /// It has not completed in time. IPVS chose this server, or never saw it.
    Unanswered(Option<SocketAddr>),
    /// It is not in the sample of a large table.
    Unseen,
}

/// An attempt to connect, with its fate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Attempt {
    pub opening: Opening,
    /// It began after this time.
    pub after: BootInstant,
    pub fate: Fate,
}

/// The connection table at one time, and the attempts that it decides.
#[derive(Clone, Debug, Default)]
pub struct AttemptSample {
    pub at: BootInstant,
    pub table: ConnectionSample,
    pub attempts: Vec<Attempt>,
    /// The CPU time that reading the table took.
    pub cost: Duration,
}

#[derive(Clone, Copy, Debug)]
struct PendingAttempt {
    after: BootInstant,
    seen: BootInstant,
    is_reported: bool,
}

/// The attempts that are not decided yet.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    pending: BTreeMap<Opening, PendingAttempt>,
    /// The completed connections of the previous sample. A client may reuse their ports.
    completed: BTreeSet<Opening>,
    added_at: Option<BootInstant>,
}

impl Attempts {
    /// Adds the openings since the last call. Those of the first call have no sample before them.
    pub fn add(&mut self, openings: impl Iterator<Item = Opening>, now: BootInstant) {
        let Some(after) = self.added_at.replace(now) else { return };
        let fresh = PendingAttempt { after, seen: now, is_reported: false };
        for opening in openings.filter(|opening| !self.completed.contains(opening)) {
            let pending = self.pending.entry(opening).or_insert(fresh);
            if pending.is_reported {
                *pending = fresh;
            }
        }
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn resolve(&mut self, table: &ConnectionSample, now: BootInstant) -> Vec<Attempt> {
        let reliable = table.entries.iter().filter(|entry| entry.is_early || !table.is_partial);
        let entries: BTreeMap<Opening, &ConnectionEntry> =
            reliable.map(|entry| (entry.opening, entry)).collect();
        let mut attempts = Vec::new();
        self.pending.retain(|opening, pending| {
            let entry = entries.get(opening);
            let fate = match entry {
                Some(entry) if entry.is_completed() => Fate::Completed(entry.server),
                // A reset may have refused the connection, or ended it.
                Some(entry) if entry.is_reset() => return false,
                _ if pending.is_reported || now < pending.seen + OVERDUE => {
                    return now < pending.seen + FORGOTTEN;
                }
                None if table.is_partial => Fate::Unseen,
                _ => Fate::Unanswered(entry.map(|entry| entry.server)),
            };
            attempts.push(Attempt { opening: *opening, after: pending.after, fate });
            pending.is_reported = true;
            matches!(fate, Fate::Unanswered(_))
        });
        let completed = table.entries.iter().filter(|entry| entry.is_completed());
        self.completed = completed.map(|entry| entry.opening).collect();
        attempts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_dataplane::kernel::Connection;
    use lvs_model::{Protocol, state::fixture::host};

    /// The fates of a SYN that arrives, or not, after the first of these states of its entry.
    fn fates(arrives: bool, states: [Option<&str>; 4]) -> Vec<Fate> {
        let ends = [(host(10), 7).into(), (host(100), 80).into(), (host(21), 80).into()];
        let opening = Opening { client: ends[0], service: ends[1], protocol: Protocol::Tcp };
        let mut attempts = Attempts::default();
        let mut fates = Vec::new();
        for (second, state) in (0..).zip(states) {
            let now = BootInstant::from_boot(Duration::from_millis(500 * second));
            let entry = state.map(|state| Connection {
                protocol: "TCP".to_owned(),
                expires_s: 60,
                state: state.to_owned(),
                ends,
                engine: None,
            });
            attempts.add((arrives && second == 1).then_some(opening).into_iter(), now);
            fates.extend(
                attempts
                    .resolve(&ConnectionSample::new(entry.map(|entry| (entry, false))), now)
                    .iter()
                    .map(|attempt| attempt.fate),
            );
        }
        fates
    }

    #[test]
    fn only_a_syn_that_leads_to_a_new_connection_completes() {
        let server = (host(21), 80).into();
        let open = Some("ESTABLISHED");
        let half = Some("SYN_RECV");
        assert_eq!(fates(true, [None, half, open, open]), [Fate::Completed(server)]);
        assert_eq!(fates(true, [None; 4]), [Fate::Unanswered(None)]);
        assert_eq!(
            fates(true, [None, half, half, open]),
            [Fate::Unanswered(Some(server)), Fate::Completed(server)]
        );
        assert_eq!(fates(false, [None, open, open, open]), [], "synced from another director");
        assert_eq!(fates(true, [Some("FIN_WAIT"); 4]), [], "the port is reused");
    }
}
