//! Decides when a node accepts that it was removed. One member may be wrong or malicious, so two
//! must report it.

use super::hello::HelloRefusal;
use lvs_base::clock::BootInstant;
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

/// Reports required, unless there is only one other member.
const ENOUGH: usize = 2;
/// A peer that reported the removal is not contacted for this long, to avoid flooding its log.
const QUIET: Duration = Duration::from_secs(60);

/// The members that report this node as removed, with the time of each report.
#[derive(Debug, Default)]
pub struct RemovalReports {
    said: BTreeMap<SocketAddr, (BootInstant, HelloRefusal)>,
}

impl RemovalReports {
    /// Records a report. Returns true if enough of the `others` members now agree.
    pub fn said_by(&mut self, addr: SocketAddr, words: HelloRefusal, others: usize, now: BootInstant) -> bool {
        self.said.insert(addr, (now, words));
        self.said.len() >= ENOUGH.min(others.max(1))
    }

    /// Withdraws the report of a member that has accepted this node again.
    pub fn denied_by(&mut self, addr: SocketAddr) {
        self.said.remove(&addr);
    }

    /// Returns the member's report while it should not be contacted.
    pub fn quiet(&self, addr: SocketAddr, now: BootInstant) -> Option<&HelloRefusal> {
        self.said.get(&addr).filter(|(said, _)| now.saturating_since(*said) < QUIET).map(|(_, words)| words)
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
        assert!(!reports.said_by(addr(1), removed(), 4, at(1)));
        assert!(!reports.said_by(addr(1), removed(), 4, at(2)), "repeating a report does not count");
        assert!(reports.said_by(addr(2), removed(), 4, at(3)));
        assert!(RemovalReports::default().said_by(addr(1), removed(), 1, at(1)));
        assert!(RemovalReports::default().said_by(addr(1), removed(), 0, at(1)), "before others are known");
    }

    #[test]
    fn acceptance_withdraws_a_report() {
        let mut reports = RemovalReports::default();
        reports.said_by(addr(1), removed(), 4, at(1));
        reports.denied_by(addr(1));
        assert!(!reports.said_by(addr(2), removed(), 4, at(2)));
    }

    #[test]
    fn reporter_is_left_alone_for_a_minute() {
        let mut reports = RemovalReports::default();
        reports.said_by(addr(1), removed(), 4, at(1));
        assert_eq!(reports.quiet(addr(1), at(60)), Some(&removed()));
        assert_eq!(reports.quiet(addr(1), at(61)), None);
        assert_eq!(reports.quiet(addr(2), at(1)), None);
    }
}
