//! The switchable rules of the fallback simulation, and its invariants.

/// Switching off any one rule must produce a violation.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A director whose ARP probe is answered does not take the VIP.
    pub probe: bool,
    /// A fallback holder yields when ARP shows that another machine has the VIP.
    pub conflict: bool,
    /// It yields to a reachable lease holder.
    pub lease: bool,
    /// It yields to a better reachable fallback holder.
    pub better: bool,
    /// Of several directors probing at once, the better one goes first.
    pub rank: bool,
    /// Other directors leave the lease to the fallback holder.
    pub deference: bool,
}

impl Rules {
    pub const ON: Self = Self {
        probe: true,
        conflict: true,
        lease: true,
        better: true,
        rank: true,
        deference: true,
    };
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// Two directors have the VIP on one LAN that has not changed recently.
    DoubleTakeover,
    /// Two directors had it for longer than [`super::fallback::BOUND`].
    LongConflict,
    /// After convergence, a director without quorum neither holds the VIP nor sees a holder.
    Unserved,
    /// After convergence, a fallback holder can reach another holder.
    NotYielded,
    /// The lease went to another director although the fallback holder could have won it.
    Moved,
}
