//! Schedules checks that gateways have this node's MAC for the VIPs that it holds.
//!
//! A gateway sends its reply to an echo request from the VIP to the MAC in its cache. If that reply
//! is missing but one to the node's own address arrives, the cache entry is stale.

use super::schedule::Schedule;
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Delay from a takeover to the first check. The holder has announced itself four times by then.
const FIRST_DELAY: Duration = Duration::from_millis(400);
/// The interval while all is well, or while the gateway reveals nothing.
const INTERVAL: Duration = Duration::from_secs(30);
/// Quick retries for a gateway that does not reply at all, which may be briefly unreachable.
const QUICK_RETRIES: u32 = 8;
/// Consecutive stale results before one is reported. The VIP is re-announced in between.
const REPORT_AFTER: u32 = 4;
/// Maximum addresses checked at once, since gateways rate-limit echo replies.
const MAX_BATCH: usize = 64;

/// A group that this node holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldVips {
    /// Distinguishes this tenure from earlier ones.
    pub tenure: u64,
    pub interface: String,
    pub vips: BTreeSet<IpAddr>,
}

/// A batch of VIPs to check against the gateways of one interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VipBatch {
    pub interface: String,
    groups: BTreeSet<VipName>,
    pub vips: BTreeSet<IpAddr>,
}

/// The state of a gateway's cache entry for a VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CacheEntry {
    /// The reply to the VIP arrived.
    Correct,
    /// Only the reply to this node's own address arrived.
    Stale,
    /// No reply arrived.
    Unknown,
}

/// The results of a batch, by VIP and gateway.
pub type BatchResults = BTreeMap<(IpAddr, IpAddr), CacheEntry>;

#[derive(Clone, Debug)]
struct GroupChecks {
    held: HeldVips,
    schedule: Schedule,
    /// Consecutive stale results, by VIP and gateway.
    stale: BTreeMap<(IpAddr, IpAddr), u32>,
}

/// The check schedule and results of each held group.
#[derive(Clone, Default, Debug)]
pub struct GatewayCaches(BTreeMap<VipName, GroupChecks>);

impl GatewayCaches {
    /// Replaces the set of held groups.
    pub fn set_held(&mut self, held: BTreeMap<VipName, HeldVips>, now: BootInstant) {
        let mut former = std::mem::take(&mut self.0);
        let checks = held.into_iter().map(|(group, held)| {
            match former.remove(&group).filter(|checks| checks.held == held) {
                Some(checks) => (group, checks),
                None => (
                    group,
                    GroupChecks {
                        held,
                        schedule: Schedule::new(now + FIRST_DELAY),
                        stale: BTreeMap::new(),
                    },
                ),
            }
        });
        self.0 = checks.collect();
    }

    /// The time of the next check.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|checks| checks.schedule.deadline()).min()
    }

    /// The batch to check now. Its results must be recorded; the remainder comes with the next
    /// call.
    pub fn due(&self, now: BootInstant) -> Option<VipBatch> {
        let mut due: Vec<(&VipName, &GroupChecks)> =
            self.0.iter().filter(|(_, checks)| checks.schedule.deadline() <= now).collect();
        due.sort_by_key(|(_, checks)| checks.schedule.deadline());
        let interface = &due.first()?.1.held.interface;
        let mut batch = VipBatch {
            interface: interface.clone(),
            groups: BTreeSet::new(),
            vips: BTreeSet::new(),
        };
        for (group, GroupChecks { held, .. }) in
            due.iter().filter(|(_, checks)| checks.held.interface == *interface)
        {
            if !batch.groups.is_empty() && batch.vips.len() + held.vips.len() > MAX_BATCH {
                break;
            }
            batch.groups.insert((*group).clone());
            batch.vips.extend(&held.vips);
        }
        Some(batch)
    }

    /// Records the results of a batch.
    pub fn record(&mut self, batch: &VipBatch, found: &BatchResults, now: BootInstant) {
        for (_, GroupChecks { held, schedule, stale }) in
            self.0.iter_mut().filter(|(group, _)| batch.groups.contains(*group))
        {
            let before = std::mem::take(stale);
            let of_group = found.iter().filter(|((vip, _), _)| held.vips.contains(vip));
            let mut is_unknown = false;
            for (of, cache) in of_group {
                match cache {
                    CacheEntry::Correct => {}
                    CacheEntry::Unknown => is_unknown = true,
                    CacheEntry::Stale => {
                        stale
                            .insert(*of, before.get(of).map_or(1, |times| times.saturating_add(1)));
                    }
                }
            }
            if !stale.is_empty() || (is_unknown && schedule.failures() < QUICK_RETRIES) {
                schedule.failed(now)
            } else {
                schedule.passed(now, INTERVAL)
            }
        }
    }

    /// The groups for which some gateway has a stale entry.
    pub fn stale_groups(&self) -> BTreeSet<VipName> {
        self.0
            .iter()
            .filter(|(_, checks)| !checks.stale.is_empty())
            .map(|(group, _)| group.clone())
            .collect()
    }

    /// The results to gossip: the VIPs whose entry stays stale despite re-announcing, with the
    /// gateway.
    pub fn reported(&self) -> BTreeMap<IpAddr, IpAddr> {
        let lasting = self
            .0
            .values()
            .flat_map(|checks| &checks.stale)
            .filter(|(_, times)| **times >= REPORT_AFTER);
        lasting.map(|((vip, gateway), _)| (*vip, *gateway)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const VIP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100));
    const GATEWAY: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(millis))
    }

    fn holding(tenure: u64) -> BTreeMap<VipName, HeldVips> {
        [(
            "web".parse().unwrap(),
            HeldVips { tenure, interface: "eth0".to_owned(), vips: [VIP].into() },
        )]
        .into()
    }

    /// Checks on schedule until `until`. Returns each check's time, and whether it led to a
    /// re-announcement and to a report.
    fn run_checks(
        caches: &mut GatewayCaches,
        until: u64,
        cache: impl Fn(u64) -> CacheEntry,
    ) -> Vec<(u64, bool, bool)> {
        let mut log = Vec::new();
        while let Some(now) = caches.deadline().filter(|now| *now < at(until)) {
            let millis = u64::try_from(now.since_boot().as_millis()).unwrap();
            let batch = caches.due(now).unwrap();
            caches.record(&batch, &[((VIP, GATEWAY), cache(millis))].into(), now);
            log.push((millis, !caches.stale_groups().is_empty(), !caches.reported().is_empty()));
        }
        log
    }

    #[test]
    fn stale_gateway_is_reported_if_announcing_fails() {
        let mut caches = GatewayCaches::default();
        caches.set_held(holding(1), at(0));
        let log = run_checks(&mut caches, 40_000, |now| {
            if now < 9000 { CacheEntry::Stale } else { CacheEntry::Correct }
        });
        let expected = [
            (400, true, false),
            (900, true, false),
            (1900, true, false),
            (3900, true, true),
            (7900, true, true),
        ];
        assert_eq!(log, [&expected[..], &[(11_900, false, false)]].concat());
        assert_eq!(
            run_checks(&mut caches, 80_000, |_| CacheEntry::Correct),
            [(41_900, false, false), (71_900, false, false)]
        );
        caches.set_held(holding(2), at(80_000));
        assert_eq!(caches.deadline(), Some(at(80_400)), "a new tenure restarts the checks");
        caches.set_held(BTreeMap::new(), at(80_000));
        assert_eq!(caches.deadline(), None);
    }

    #[test]
    fn groups_are_batched_by_interface() {
        let held = |interface: &str, first: u8| HeldVips {
            tenure: 1,
            interface: interface.to_owned(),
            vips: (first..first + 30).map(|n| IpAddr::from([192, 0, 2, n])).collect(),
        };
        let groups = [
            ("a", held("eth0", 0)),
            ("b", held("eth1", 30)),
            ("c", held("eth0", 60)),
            ("d", held("eth0", 90)),
        ];
        let mut caches = GatewayCaches::default();
        caches.set_held(groups.map(|(group, held)| (group.parse().unwrap(), held)).into(), at(0));
        let mut run_checks = Vec::new();
        while let Some(batch) = caches.due(at(400)) {
            let stale = IpAddr::from([192, 0, 2, 61]);
            let found = batch.vips.iter().map(|vip| {
                (
                    (*vip, GATEWAY),
                    if *vip == stale { CacheEntry::Stale } else { CacheEntry::Correct },
                )
            });
            caches.record(&batch, &found.collect(), at(400));
            run_checks.push((batch.interface, batch.vips.len()));
        }
        assert_eq!(
            run_checks,
            [("eth0".to_owned(), 60), ("eth1".to_owned(), 30), ("eth0".to_owned(), 30)]
        );
        assert_eq!(
            (caches.stale_groups(), caches.deadline()),
            (["c".parse().unwrap()].into(), Some(at(900)))
        );
    }

    #[test]
    fn silent_gateway_is_retried_but_not_reported() {
        let mut caches = GatewayCaches::default();
        caches.set_held(holding(1), at(0));
        let log = run_checks(&mut caches, 90_000, |_| CacheEntry::Unknown);
        assert!(
            log.iter().all(|(_, stale_groups, reported)| !stale_groups && !reported),
            "{log:?}"
        );
        let when: Vec<u64> = log.into_iter().map(|(when, ..)| when).collect();
        assert_eq!(when[..9], [400, 900, 1900, 3900, 7900, 11_900, 15_900, 19_900, 23_900]);
        assert_eq!(when[9], 53_900);
    }
}
