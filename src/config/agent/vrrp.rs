//! Parses `[vrrp]`, the start-up delays of this machine's virtual routers.

use crate::{
    document::{TableReader, text},
    problem::ProblemCollector,
    value,
};
use lvs_base::clock::BootInstant;
use std::{ops::RangeInclusive, time::Duration};

const DELAYS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_hours(1);

/// keepalived's `vrrp_startup_delay` and `vrrp_delay_after_boot`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct VrrpDelays {
    pub after_start: Duration,
    pub after_boot: Duration,
}

impl VrrpDelays {
    /// The time from which an agent that `started` may become MASTER.
    pub fn end(self, started: BootInstant) -> BootInstant {
        (started + self.after_start).max(BootInstant::from_boot(self.after_boot))
    }
}

pub(super) fn read(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> VrrpDelays {
    let Some(mut table) = table.table("vrrp", "[vrrp]", problems) else {
        return VrrpDelays::default();
    };
    let [after_start, after_boot] = ["startup_delay", "delay_after_boot"].map(|key| {
        let delay = table.optional(key, text(value::duration(DELAYS)), problems);
        delay.map_or_default(|delay| delay.value)
    });
    table.finish(problems);
    VrrpDelays { after_start, after_boot }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentConfig;

    #[test]
    fn later_of_the_two_delays_counts() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\n\
            [vrrp]\nstartup_delay = '5s'\ndelay_after_boot = '1m'";
        let delays = AgentConfig::parse("a", text, "d1").unwrap().vrrp_delays;
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        assert_eq!([delays.end(at(10)), delays.end(at(100))], [at(60), at(105)]);
    }
}
