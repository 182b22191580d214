//! A deterministic simulation of the lease protocol. It runs each guard's real `Leases` against
//! simulated clocks, network, kernel, worker, Raft log and configuration.
//!
//! A run is fully determined by its seed, so any violation can be replayed. Time is in simulator
//! nanoseconds, and each node reads its own drifting clock. [`fallback`] and [`verdicts`] are
//! separate simulations of fallback mode and of health verdicts.

pub mod chaos;
mod driver;
pub mod fallback;
pub mod fallback_rules;
mod invariant;
pub mod kernel;
pub mod liar;
pub mod log;
pub mod network;
pub mod node;
pub mod rng;
pub mod rules;
pub mod run;
pub mod verdicts;
pub mod world;

use log::LogRuleToggles;
use lvs_vip::lease::rule_toggles::RuleToggles;
use std::net::IpAddr;

/// Simulator time since the start.
pub type Nanos = u64;

/// The lease duration of the `lan` profile.
pub const TTL: Nanos = 300_000_000;

/// The protocol rules and fault types enabled for a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Switches for the rules of the lease state machines.
    pub product: RuleToggles,
    /// Switches for the rules on voter changes.
    pub log: LogRuleToggles,
    /// Duration of the fault phase, in multiples of [`TTL`].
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

/// A broken safety invariant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// Two nodes have the same address under unexpired leases.
    TwoHolders,
    /// An unhindered guard left an address on its interface after its lease expired.
    AddressOutlivedLease,
}

/// The details of a violation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ViolationReport {
    pub kind: Violation,
    pub at: Nanos,
    pub nodes: Vec<usize>,
    pub address: IpAddr,
    pub steps: u64,
}
