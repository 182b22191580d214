//! Decides when a node accepts that it was removed. One member may be wrong or malicious, so two
//! must report it.

use super::hello::HelloRefusal;
use lvs_base::clock::BootInstant;
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

/// Reports required, unless there is only one other member.
const REQUIRED_REPORTS: usize = 2;
/// A peer that reported the removal is not contacted for this long, to avoid flooding its log.
const BACKOFF: Duration = Duration::from_secs(60);

/// The members that report this node as removed, with the time of each report.
#[derive(Debug, Default)]
pub struct RemovalReports {
    reports: BTreeMap<SocketAddr, (BootInstant, HelloRefusal)>,
}

impl RemovalReports {
    /// Records a report. Returns true if enough of the `others` members now agree.
    pub fn record(
        &mut self,
        addr: SocketAddr,
        refusal: HelloRefusal,
        others: usize,
        now: BootInstant,
    ) -> bool {
        self.reports.insert(addr, (now, refusal));
        self.reports.len() >= REQUIRED_REPORTS.min(others.max(1))
    }

    /// Withdraws the report of a member that has accepted this node again.
    pub fn withdraw(&mut self, addr: SocketAddr) {
        self.reports.remove(&addr);
    }

    /// Returns the member's report while it should not be contacted.
    pub fn backoff(&self, addr: SocketAddr, now: BootInstant) -> Option<&HelloRefusal> {
        self.reports
            .get(&addr)
            .filter(|(reported_at, _)| now.saturating_since(*reported_at) < BACKOFF)
            .map(|(_, refusal)| refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::NodeId;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn removed() -> HelloRefusal {
        HelloRefusal::Removed { id: NodeId(3), barred: None }
    }

    fn addr(n: u8) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, n], 7400))
    }

    #[test]
    fn one_report_suffices_only_with_one_peer() {
        let mut reports = RemovalReports::default();
        assert!(!reports.record(addr(1), removed(), 4, at(1)));
        assert!(!reports.record(addr(1), removed(), 4, at(2)), "repeating a report does not count");
        assert!(reports.record(addr(2), removed(), 4, at(3)));
        assert!(RemovalReports::default().record(addr(1), removed(), 1, at(1)));
        assert!(
            RemovalReports::default().record(addr(1), removed(), 0, at(1)),
            "before others are known"
        );
    }

    #[test]
    fn acceptance_withdraws_a_report() {
        let mut reports = RemovalReports::default();
        reports.record(addr(1), removed(), 4, at(1));
        reports.withdraw(addr(1));
        assert!(!reports.record(addr(2), removed(), 4, at(2)));
    }

    #[test]
    fn reporter_is_left_alone_for_a_minute() {
        let mut reports = RemovalReports::default();
        reports.record(addr(1), removed(), 4, at(1));
        assert_eq!(reports.backoff(addr(1), at(60)), Some(&removed()));
        assert_eq!(reports.backoff(addr(1), at(61)), None);
        assert_eq!(reports.backoff(addr(2), at(1)), None);
    }
}
