//! Bridges a release that ends within the group's failover wait. Units, hooks and move scripts
//! follow the result, because stopping a program would break the connections that the wait saves.

use lvs_base::clock::BootInstant;
use lvs_model::Holding;

/// This node's time as the holder of a group.
///
/// ```text
///  none ──held──▶ held ──silence──▶ lapsed ──the wait is over, or it cannot return──▶ none
///                  ▲                  │
///                  ╰──── held again ──╯
/// ```
#[derive(Clone, Copy, Debug)]
pub(super) struct Tenure {
    /// The latest hold, with the start of the first.
    holding: Holding,
    /// The standbys wait for this node until then.
    awaited_until: BootInstant,
}

impl Tenure {
    /// Begins a tenure with this hold, or continues `before`.
    pub fn renew(before: Option<Self>, mut holding: Holding, awaited_until: BootInstant) -> Self {
        if let Some(mut before) = before
            && let Some(first) = start_of(&mut before.holding)
            && let Some(start) = start_of(&mut holding)
        {
            *start = *first;
        }
        Self { holding, awaited_until }
    }

    /// Nobody waits for this node any more.
    pub fn cut_short(&mut self) {
        self.awaited_until = BootInstant::default();
    }

    pub fn holding(self) -> Holding {
        self.holding
    }

    pub fn awaited_until(self) -> BootInstant {
        self.awaited_until
    }
}

fn start_of(holding: &mut Holding) -> Option<&mut u64> {
    match holding {
        Holding::Held { since_unix_ms, .. }
        | Holding::Fallback { since_unix_ms }
        | Holding::Master { since_unix_ms, .. } => Some(since_unix_ms),
        Holding::Backup { .. } | Holding::NotHeld => None,
    }
}
