//! After quorum returns, delays a director's lease request so that the fallback holder wins first.

use super::times::Times;
use lvs_base::clock::BootInstant;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Deference {
    since: Option<BootInstant>,
}

impl Deference {
    /// Starts deferring: a majority responds again, or a fallback holder advertised.
    pub fn begin(&mut self, now: BootInstant) {
        self.since.get_or_insert(now);
    }

    /// Deference lasts while adverts arrive, up to a fixed limit.
    pub fn until(&self, heard: Option<BootInstant>, times: &Times) -> BootInstant {
        let Some(since) = self.since else { return BootInstant::default() };
        let last = heard.map_or(since, |heard| heard.max(since));
        (last + times.deference).min(since + times.longest_deference)
    }

    /// Resets once adverts have stopped for long enough. Continuing adverts do not restart the
    /// limit.
    pub fn look(&mut self, heard: Option<BootInstant>, times: &Times, now: BootInstant) {
        let Some(since) = self.since else { return };
        let last = heard.map_or(since, |heard| heard.max(since));
        if now >= last + times.deference {
            self.since = None;
        }
    }
}
