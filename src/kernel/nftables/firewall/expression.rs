//! The parts of a firewall rule that decide what happens to a packet.

use std::sync::Arc;

/// Registers are numbered in words of four bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Expression {
    Load {
        register: usize,
        field: FirewallField,
        length: usize,
    },
    Mask {
        from: usize,
        to: usize,
        mask: Vec<u8>,
        xor: Vec<u8>,
    },
    /// A comparison, a range, a set or a verdict map.
    Test {
        register: usize,
        ranges: Arc<[Range]>,
        is_inverted: bool,
    },
    Verdict(RuleVerdict),
    /// A condition that is not understood.
    Unknown,
}

/// A property of a packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FirewallField {
    /// With the offset in the IP header.
    Network(u32),
    /// With the offset in the transport header.
    Transport(u32),
    Family,
    EtherType,
    Protocol,
    InputIndex,
    InputName,
    OutputIndex,
    OutputName,
    State,
    /// The conntrack flags, such as `dnat`.
    Status,
    /// True if the route to the source leaves by the input interface.
    ReversePath,
    Unknown,
}

/// The keys from `low` to `high`. Each field of a concatenation has its own bounds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Range {
    pub(super) low: Vec<u8>,
    pub(super) high: Vec<u8>,
    pub(super) verdict: Option<RuleVerdict>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RuleVerdict {
    Accept,
    Drop,
    Jump(String),
    Goto(String),
    Return,
}

impl Range {
    pub(super) fn new(low: &[u8], high: &[u8]) -> Self {
        Self { low: low.to_vec(), high: high.to_vec(), verdict: None }
    }
}
