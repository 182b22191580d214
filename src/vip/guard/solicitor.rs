//! Chooses the hosts to ask for a response, which shows that an interface can receive.

use lvs_base::clock::BootInstant;
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

/// Hosts to remember. Several, because a sender may be gone or never respond.
const RECENT_HOSTS: usize = 3;
/// Entries of the ARP table per solicitation.
const TABLE_HOSTS: usize = 8;
/// The VIP's /24 is searched in this many parts.
const SEARCH_PARTS: usize = 8;
/// Unanswered solicitations before that search.
const SEARCH_AFTER: usize = 2;
/// All groups of an interface share an unanswered solicitation for this long. Shorter than any
/// probe interval.
const MIN_INTERVAL: Duration = Duration::from_millis(15);
/// Silence that is reported, and the interval of solicitations from then on.
const LONG_SILENCE: Duration = Duration::from_secs(1);

/// The solicitations of one interface and address family. They widen while nothing arrives: from
/// the hosts heard last, to gateways and the ARP table, to one pass over the VIP's /24.
///
/// That search is for the survivor of a pair, which may know only its peer. If several known hosts
/// are silent at once, the fault is more likely here, and a stranger's response would hide that.
#[derive(Debug, Default)]
pub struct Solicitor {
    /// Latest first.
    recent: Vec<IpAddr>,
    silence: Option<Silence>,
}

/// The solicitations since the last frame.
#[derive(Clone, Copy, Debug)]
struct Silence {
    since: BootInstant,
    sent: usize,
    next: BootInstant,
    is_long: bool,
}

/// The frames to send now.
#[derive(PartialEq, Eq, Debug)]
pub struct Solicitation {
    pub hosts: BTreeSet<IpAddr>,
    /// The hosts heard last are not enough, so IPv6 also asks all nodes.
    pub is_wide: bool,
    /// True once per long silence.
    pub reports_silence: bool,
}

impl Solicitor {
    /// Records another host's frame, with its address if that can be asked.
    pub fn heard(&mut self, sender: Option<IpAddr>) {
        self.silence = None;
        if let Some(sender) = sender {
            self.recent.retain(|host| *host != sender);
            self.recent.insert(0, sender);
            self.recent.truncate(RECENT_HOSTS);
        }
    }

    /// Returns `None` if the last solicitation is too recent. `known` reads the gateways and the
    /// ARP table.
    pub fn next(
        &mut self,
        vip: IpAddr,
        known: impl FnOnce() -> (BTreeSet<IpAddr>, Vec<Ipv4Addr>),
        now: BootInstant,
    ) -> Option<Solicitation> {
        let before =
            self.silence.unwrap_or(Silence { since: now, sent: 0, next: now, is_long: false });
        if now < before.next {
            return None;
        }
        let is_long = now >= before.since + LONG_SILENCE;
        let next = now + if is_long { LONG_SILENCE } else { MIN_INTERVAL };
        self.silence = Some(Silence { sent: before.sent + 1, next, is_long, ..before });
        let mut hosts: BTreeSet<IpAddr> = self.recent.iter().copied().collect();
        let is_wide = before.sent > 0 || hosts.is_empty();
        if is_wide {
            let (gateways, table) = known();
            let first = (before.sent * TABLE_HOSTS).checked_rem(table.len()).unwrap_or(0);
            let entries = table.iter().cycle().skip(first).take(TABLE_HOSTS);
            hosts.extend(gateways.into_iter().chain(entries.copied().map(IpAddr::V4)));
        }
        hosts.remove(&vip);
        let part = before.sent.checked_sub(SEARCH_AFTER).filter(|_| hosts.len() <= 1);
        if let (IpAddr::V4(vip), Some(part)) = (vip, part) {
            let [a, b, c, _] = vip.octets();
            let last_bytes = (1..u8::MAX).filter(|d| usize::from(*d) * SEARCH_PARTS / 256 == part);
            hosts
                .extend(last_bytes.map(|d| IpAddr::from([a, b, c, d])).filter(|host| *host != vip));
        }
        Some(Solicitation { hosts, is_wide, reports_silence: is_long && !before.is_long })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    /// The gateway is .1, and the ARP table has .2.
    fn next(solicitor: &mut Solicitor, millis: u64) -> Option<Solicitation> {
        let known = || ([host(1)].into(), vec![Ipv4Addr::new(192, 0, 2, 2)]);
        solicitor.next(host(100), known, BootInstant::from_boot(Duration::from_millis(millis)))
    }

    #[test]
    fn responding_host_is_asked_alone() {
        let mut solicitor = Solicitor::default();
        assert_eq!(next(&mut solicitor, 0).unwrap().hosts, [host(1), host(2)].into());
        assert_eq!(next(&mut solicitor, 1), None, "another group shares the response");
        solicitor.heard(Some(host(7)));
        assert_eq!(next(&mut solicitor, 2).unwrap().hosts, [host(7)].into());
        assert_eq!(next(&mut solicitor, 52).unwrap().hosts, [host(1), host(2), host(7)].into());
    }

    #[test]
    fn several_silent_hosts_start_no_search() {
        let mut solicitor = Solicitor::default();
        let mut sent = (0..5000).step_by(50).filter_map(|millis| next(&mut solicitor, millis));
        assert!(sent.all(|one| one.hosts == [host(1), host(2)].into()));
    }

    #[test]
    fn lone_survivor_searches_the_network_once_then_slows_down() {
        let mut solicitor = Solicitor::default();
        let peer = || (BTreeSet::new(), vec![Ipv4Addr::new(192, 0, 2, 2)]);
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let sent: Vec<Solicitation> = (0..5000)
            .step_by(50)
            .filter_map(|millis| solicitor.next(host(100), peer, at(millis)))
            .collect();
        assert_eq!(sent.len(), 20 + 4);
        assert_eq!(sent.iter().filter(|one| one.reports_silence).count(), 1);
        for last in 3..=u8::MAX {
            let asked = sent.iter().filter(|one| one.hosts.contains(&host(last))).count();
            assert_eq!(asked, usize::from(last != 100 && last != 255), "{last}");
        }
    }
}
