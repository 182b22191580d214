//! The options of a simulation run.

use lvs_vip::lease::RuleToggles;

/// The protocol rules and fault types enabled for a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Switches for the rules of the lease state machines.
    pub product: RuleToggles,
    /// Switches for the rules on voter changes.
    pub log: LogRuleToggles,
    /// Duration of the fault phase, in multiples of [`TTL`](super::TTL).
    pub chaos_ttls: u64,
    /// Change the Raft membership.
    pub changes: bool,
    /// Make the kernel occasionally refuse to add or remove an address.
    pub kernel_failures: bool,
    /// Move addresses between groups and rename groups. Other group changes happen regardless.
    pub rule_changes: bool,
    /// Add a non-voter that eavesdrops and sends forged responses.
    pub liar: bool,
    /// Make one voter lie about everything except its promises.
    pub lying_voter: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            product: RuleToggles::ON,
            log: LogRuleToggles::ON,
            chaos_ttls: 80,
            changes: true,
            kernel_failures: true,
            rule_changes: true,
            liar: true,
            lying_voter: true,
        }
    }
}

/// One switch per rule for voter changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRuleToggles {
    /// At least 2·ttl_max between changes.
    pub spacing: bool,
    /// The spacing counts from the later of the last membership commit and the start of leadership.
    pub later_of: bool,
    /// The voter set changes by one voter.
    pub one_at_a_time: bool,
    /// A leader proposes only after committing an entry of its own term.
    pub own_term: bool,
    /// A joint membership completes only to its new set.
    pub completes_forward: bool,
    /// The guard learns of an entry before the node acknowledges it.
    pub guard_learns_first: bool,
}

impl LogRuleToggles {
    pub const ON: Self = Self {
        spacing: true,
        later_of: true,
        one_at_a_time: true,
        own_term: true,
        completes_forward: true,
        guard_learns_first: true,
    };
}
