//! After quorum returns, delays a director's lease request so that the fallback holder wins first.

use super::timing::FallbackTiming;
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
    pub fn until(&self, last_advert: Option<BootInstant>, timing: &FallbackTiming) -> BootInstant {
        let Some(since) = self.since else { return BootInstant::default() };
        let last = last_advert.map_or(since, |last_advert| last_advert.max(since));
        (last + timing.deference).min(since + timing.max_deference)
    }

    /// Resets once adverts have stopped for long enough. Continuing adverts do not restart the
    /// limit.
    pub fn expire(
        &mut self,
        last_advert: Option<BootInstant>,
        timing: &FallbackTiming,
        now: BootInstant,
    ) {
        let Some(since) = self.since else { return };
        let last = last_advert.map_or(since, |last_advert| last_advert.max(since));
        if now >= last + timing.deference {
            self.since = None;
        }
    }
}
