//! Follows whether the firewall uses conntrack, and drops the packets that it calls invalid.
//!
//! A large ruleset takes seconds to read. So it is read only after a transaction, and on another
//! thread.

use crate::{
    ipvs::io::table_size::conntrack,
    nftables::{
        NftError, NftSocket,
        firewall::{Firewall, legacy_tables},
        io::install::generation,
        state::ConntrackUse,
    },
};
use futures_util::FutureExt;
use lvs_base::{budget::CpuBudget, tasks::cpu_time_of};
use std::time::Duration;
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::{Instant, sleep},
};

/// A firewall that reloads has no rules for a moment.
const RELOAD_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

type FirewallReading = (Result<Firewall, NftError>, Duration);

#[derive(Default)]
pub struct FirewallWatch {
    /// The generation of the ruleset when the last reading began.
    generation: Option<u32>,
    reading: Option<JoinHandle<FirewallReading>>,
    next_reading: Option<Instant>,
    /// The result of the last reading.
    drops: Option<bool>,
    last_dropped: Option<Instant>,
    /// Whether that reading found any use of conntrack.
    tracks: Option<bool>,
    last_tracked: Option<Instant>,
    /// Each further request would search for a module.
    lacks_nftables: bool,
}

impl FirewallWatch {
    /// Never waits. Returns `at_first` until the rules have been read once.
    pub fn conntrack_use(&mut self, at_first: ConntrackUse) -> ConntrackUse {
        let now = Instant::now();
        self.read_if_changed(now);
        // The rules of iptables-legacy cannot be read, but they need entries to drop by state.
        let legacy = legacy_tables();
        let may_drop =
            || legacy.contains("filter") && conntrack().is_some_and(|(used, _)| used > 0);
        let drops = self.drops.unwrap_or(at_first == ConntrackUse::DropsInvalid);
        if !self.lacks_nftables && (drops || may_drop()) {
            self.last_dropped = Some(now);
        }
        if self.tracks == Some(true) || !legacy.is_empty() {
            self.last_tracked = Some(now);
        }
        let is_recent = |last: Option<Instant>| last.is_some_and(|then| now < then + RELOAD_TIME);
        if is_recent(self.last_dropped) {
            ConntrackUse::DropsInvalid
        } else if is_recent(self.last_tracked)
            || self.tracks.unwrap_or(at_first != ConntrackUse::Unused)
        {
            ConntrackUse::Possible
        } else {
            ConntrackUse::Unused
        }
    }

    /// Waits for the end of a reading that may find the first use of conntrack. Until it is acted
    /// on, a new firewall sees untracked packets. Cancel-safe.
    pub async fn urgent_reading(&self) {
        let Some(reading) = self.reading.as_ref().filter(|_| self.tracks == Some(false)) else {
            return std::future::pending().await;
        };
        loop {
            sleep(POLL_INTERVAL).await;
            if reading.is_finished() {
                return;
            }
        }
    }

    fn read_if_changed(&mut self, now: Instant) {
        if let Some(finished) = self.reading.take_if(|reading| reading.is_finished()) {
            match finished.now_or_never() {
                Some(Ok((Ok(firewall), cost))) => {
                    self.tracks = Some(firewall.uses_conntrack || firewall.is_partial);
                    let drops = !firewall.invalid_drops.is_empty();
                    if drops || !firewall.is_partial {
                        self.drops = Some(drops);
                    }
                    self.next_reading = Some(now + CpuBudget::BACKGROUND.pause_after(cost));
                }
                Some(Ok((Err(_), _)) | Err(_)) | None => {
                    self.tracks = Some(true);
                    self.generation = None;
                    self.next_reading = Some(now + RELOAD_TIME);
                }
            }
        }
        if self.lacks_nftables || self.reading.is_some() || Some(now) < self.next_reading {
            return;
        }
        match NftSocket::open().and_then(|mut socket| generation(&mut socket)) {
            Ok(generation) if generation != self.generation => {
                self.generation = generation;
                self.reading = Some(spawn_blocking(|| cpu_time_of(Firewall::read)));
            }
            Ok(_) => {}
            Err(error) => self.lacks_nftables = matches!(error, NftError::Refused(..)),
        }
    }
}
