//! The work that parsing a cluster file may cause.

use lvs_model::{Labels, state::RuleSet};

/// The size limits are granted in this many steps.
const STEPS: usize = 16;
/// The running configuration earns another step for each such number of items. They are at most
/// half of what a step allows, so there is always room to plan a larger one.
const SERVICES_PER_STEP: usize = 2048;
const SERVERS_PER_STEP: usize = 2048;
const DESTINATIONS_PER_STEP: usize = 32768;

/// The fraction of the size limits that applies to a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Share(usize);

impl Share {
    pub const FULL: Self = Self(STEPS);
    pub const LEAST: Self = Self(1);

    /// The share of a read-only client. It depends only on what administrators have configured.
    pub fn of_reader(current: &RuleSet) -> Self {
        let pooled: usize = current.definitions.pools.values().map(|pool| pool.servers.len()).sum();
        let mut servers = 0;
        let mut destinations = 0;
        for service in current.services.values() {
            let addresses = match (service.addresses.len(), current.vips.get(&service.vip)) {
                (0, Some(group)) => group.addresses.len(),
                (chosen, _) => chosen,
            };
            servers += service.servers.len();
            destinations += service.servers.len() * service.listener.count() * addresses;
        }
        let earned = (current.services.len() / SERVICES_PER_STEP)
            .max(servers.max(pooled) / SERVERS_PER_STEP)
            .max(destinations / DESTINATIONS_PER_STEP);
        Self(STEPS.min(1 + earned))
    }

    /// Scales a limit.
    pub const fn scale(self, limit: usize) -> usize {
        limit / STEPS * self.0
    }
}

/// The limits for one parse.
#[derive(Clone, Copy)]
pub struct Budget<'b> {
    pub share: Share,
    /// Ends the parse once it returns true, which it must then keep doing. Size alone does not
    /// bound the time: a short regular expression can take milliseconds to compile.
    pub is_late: &'b dyn Fn() -> bool,
    /// The number of members that a pool's `select` will add, each a copy of its template.
    pub selected: &'b dyn Fn(&Labels) -> usize,
}

impl Budget<'_> {
    /// The budget of administrators and of local commands.
    pub const FULL: Self = Self { share: Share::FULL, is_late: &|| false, selected: &|_| 0 };
}
