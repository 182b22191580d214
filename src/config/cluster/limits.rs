//! Size limits of a cluster file.

use crate::problem::ProblemCollector;
pub use lvs_model::limits::{MAX_CHECKED, MAX_SERVERS};

pub const MAX_FILE_BYTES: usize = 64 << 20;
/// Leaves room for one file for each service, VIP group and pool.
pub(super) const MAX_FILES: usize = 2 * MAX_SERVICES;
/// Each VIP group has its own lease, renewed several times a second.
pub const MAX_VIPS: usize = 1024;
pub const MAX_SERVICES: usize = 65536;
/// Each port on each address of a service is one IPVS service.
pub const MAX_IPVS_SERVICES: usize = 65536;
/// Each server is one destination per port and address of its service.
pub const MAX_DESTINATIONS: usize = 1 << 20;

/// Counts items of one kind against a limit.
pub(super) struct ItemCounter {
    what: &'static str,
    max: usize,
    /// `max` depends on the budget.
    is_scaled: bool,
    total: usize,
    first_beyond: Option<usize>,
}

impl ItemCounter {
    pub(super) fn new(what: &'static str, max: usize) -> Self {
        Self { what, max, is_scaled: false, total: 0, first_beyond: None }
    }

    /// The tallies of VIP groups, services and servers.
    pub(super) fn all(problems: &ProblemCollector<'_>) -> [Self; 3] {
        let scaled = |what, max| Self { is_scaled: true, ..Self::new(what, problems.limit(max)) };
        [
            Self::new("VIP groups", MAX_VIPS),
            scaled("services", MAX_SERVICES),
            scaled("servers", MAX_SERVERS),
        ]
    }

    /// Counts the item at byte offset `at`.
    pub(super) fn count(&mut self, at: usize) {
        if self.total == self.max {
            self.first_beyond = Some(at);
        }
        self.total += 1;
    }

    pub(super) fn is_within(&self) -> bool {
        self.first_beyond.is_none()
    }

    /// Adds a problem for each tally that is over its limit, and returns whether none is.
    pub(super) fn check(tallies: &[Self], problems: &mut ProblemCollector<'_>) -> bool {
        for Self { what, max, is_scaled, total, first_beyond } in tallies {
            let Some(at) = *first_beyond else { continue };
            let message = format!("there are {total} {what}: {max} at most");
            if *is_scaled { problems.add_excess(at, message) } else { problems.add(at, message) }
        }
        tallies.iter().all(Self::is_within)
    }
}
