//! Tells whether this director still lacks the connections from before its sync started.

use lvs_base::clock::BootInstant;
use lvs_model::{GroupMode, VipName};
use lvs_reconcile::{ReconcileReport, RelayPlan};
use std::{collections::BTreeSet, time::Duration};

/// With the agent's settings, IPVS resends an active connection every 30 s, and batches for up to 3
/// s.
const SYNC_ROUND: Duration = Duration::from_secs(33);

/// The state of the tasks that sync and copy connections.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncProgress {
    /// Whether the relay's last attempt to start succeeded.
    pub is_relaying: Option<bool>,
    /// The starts of the multicast daemon that `awaited` takes into account.
    pub multicast_starts: usize,
    /// The groups that this director should not take before it has copied their connections.
    pub awaited: BTreeSet<VipName>,
}

impl SyncProgress {
    /// Like `awaited`, but also for a start that the tasks have yet to see in the `report`.
    pub(crate) fn awaits(
        &self,
        group: &VipName,
        mode: GroupMode,
        report: &ReconcileReport,
    ) -> bool {
        let relay_starts = report.relay == RelayPlan::Wanted && self.is_relaying.is_none();
        self.awaited.contains(group)
            || report.sync_starts > self.multicast_starts
            || (relay_starts && mode == GroupMode::Anycast)
    }
}

/// The period after a daemon start in which IPVS first receives all active connections. It matters
/// when keepalived holds a VIP, because keepalived cannot be queried for its table.
#[derive(Clone, Copy, Debug, Default)]
pub struct FirstSyncRound {
    starts: usize,
    ends: Option<BootInstant>,
}

impl FirstSyncRound {
    /// Updates the period from the count of daemon starts.
    pub fn step(&mut self, starts: usize, now: BootInstant) {
        if starts > self.starts {
            self.ends = Some(now + SYNC_ROUND);
        }
        self.starts = starts;
        self.ends.take_if(|ends| now >= *ends);
    }

    /// The end of the period; `None` if it is over.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_round_restarts_with_daemon_and_expires() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let mut round = FirstSyncRound::default();
        let mut after = |starts, seconds| {
            round.step(starts, at(seconds));
            round.deadline()
        };
        assert_eq!(after(0, 1), None);
        assert_eq!([after(1, 10), after(1, 42), after(1, 43)], [Some(at(43)), Some(at(43)), None]);
        assert_eq!(
            [after(2, 50), after(2, 60)],
            [Some(at(83)); 2],
            "another program stopped the daemon"
        );
        assert_eq!(
            [after(0, 90), after(1, 100)],
            [None, Some(at(133))],
            "the node was withdrawn meanwhile"
        );
    }
}
