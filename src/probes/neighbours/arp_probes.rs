//! Schedules this node's ARP and neighbour discovery probes, and evaluates the replies.

use super::{
    probers::{ArpAssignment, GroupPart},
    schedule::Schedule,
};
use lvs_base::clock::BootInstant;
use lvs_model::Mac;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Delay from a move to the first probe. The holder's replies count towards its ARP limit, so they
/// must not fall into the second of its takeover.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// The same for the other probers.
const SECONDARY_DELAY: Duration = Duration::from_secs(2);
/// The primary prober's interval while only the holder replies.
const INTERVAL: Duration = Duration::from_secs(10);
/// With many VIPs the interval is this long per VIP instead.
const INTERVAL_PER_VIP: Duration = Duration::from_millis(50);
/// The other probers' intervals are longer by this factor.
const SECONDARY_FACTOR: u32 = 3;
/// Consecutive bad results before one is reported: a reply may be lost, or a VIP about to move.
const REPORT_AFTER: u32 = 2;
/// Maximum addresses probed at once, so that a mass failover does not flood the network.
const MAX_BATCH: usize = 64;

/// The MACs that replied for each VIP. VIPs that could not be probed are absent.
pub type Replies = BTreeMap<IpAddr, BTreeSet<Mac>>;

#[derive(Clone, Debug)]
struct ProbeState {
    assignment: ArpAssignment,
    schedule: Schedule,
    /// The VIPs for which the last replies were not from the holder alone.
    unexpected: Replies,
}

/// The probe schedule and latest results of each assignment.
#[derive(Clone, Default, Debug)]
pub struct ArpProbes(BTreeMap<GroupPart, ProbeState>);

impl ArpProbes {
    /// Replaces the assignments. Results are kept only while the same holder's tenure lasts.
    pub fn set_assignments(
        &mut self,
        assignments: BTreeMap<GroupPart, ArpAssignment>,
        now: BootInstant,
    ) {
        let mut former = std::mem::take(&mut self.0);
        let probed = assignments.into_iter().map(|(part, assignment)| {
            let same = |probed: &ProbeState| {
                (&probed.assignment.holder, probed.assignment.tenure)
                    == (&assignment.holder, assignment.tenure)
            };
            let (schedule, unexpected) = match former.remove(&part).filter(same) {
                // The holder cannot tell an empty network from a lost one until it is probed.
                Some(probed)
                    if assignment.is_holder_silent
                        && !probed.assignment.is_holder_silent
                        && probed.unexpected.is_empty() =>
                {
                    (Schedule::new(now), probed.unexpected)
                }
                Some(probed) => (probed.schedule, probed.unexpected),
                None if assignment.is_first => (Schedule::new(now + FIRST_DELAY), Replies::new()),
                None => (Schedule::new(now + SECONDARY_DELAY), Replies::new()),
            };
            (part, ProbeState { assignment, schedule, unexpected })
        });
        self.0 = probed.collect();
    }

    /// The time of the next probe.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|probed| probed.schedule.deadline()).min()
    }

    /// The assignments to probe now, by interface. Each result must be recorded; the remainder
    /// comes with the next call.
    pub fn due(&self, now: BootInstant) -> BTreeMap<String, BTreeMap<GroupPart, ArpAssignment>> {
        let mut due: Vec<(&GroupPart, &ProbeState)> =
            self.0.iter().filter(|(_, probed)| probed.schedule.deadline() <= now).collect();
        due.sort_by_key(|(_, probed)| probed.schedule.deadline());
        let mut by_interface = BTreeMap::<String, BTreeMap<GroupPart, ArpAssignment>>::new();
        let mut addresses = 0;
        for (part, ProbeState { assignment, .. }) in due {
            addresses += assignment.addresses.len();
            if addresses > MAX_BATCH && !by_interface.is_empty() {
                break;
            }
            by_interface
                .entry(assignment.interface.clone())
                .or_default()
                .insert(part.clone(), assignment.clone());
        }
        by_interface
    }

    /// Records the replies for one part. Addresses that could not be probed count as unknown.
    pub fn record(
        &mut self,
        part: &GroupPart,
        assignment: &ArpAssignment,
        replies: &Replies,
        now: BootInstant,
    ) {
        let vips: usize = self.0.values().map(|probed| probed.assignment.addresses.len()).sum();
        let Some(probed) =
            self.0.get_mut(part).filter(|probed| probed.assignment.tenure == assignment.tenure)
        else {
            return;
        };
        let expected = &probed.assignment.expected;
        let of = |vip: &IpAddr| Some((*vip, replies.get(vip)?.clone()));
        let is_unexpected =
            |(_, macs): &(IpAddr, BTreeSet<Mac>)| macs.is_empty() || !macs.is_subset(expected);
        probed.unexpected =
            assignment.addresses.iter().filter_map(of).filter(is_unexpected).collect();
        if probed.unexpected.is_empty() {
            let interval = INTERVAL
                .max(INTERVAL_PER_VIP.saturating_mul(u32::try_from(vips).unwrap_or(u32::MAX)));
            probed.schedule.passed(
                now,
                if probed.assignment.is_first { interval } else { interval * SECONDARY_FACTOR },
            );
        } else {
            probed.schedule.failed(now);
        }
    }

    /// The results to gossip: each VIP with unexpected or missing replies, and who replied.
    pub fn reported(&self) -> BTreeMap<IpAddr, BTreeSet<Mac>> {
        let reported = self.0.values().filter(|probed| probed.schedule.failures() >= REPORT_AFTER);
        reported
            .flat_map(|probed| &probed.unexpected)
            .map(|(vip, macs)| (*vip, macs.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::probers::tests::{mac, part},
        *,
    };
    use lvs_model::state::fixture::name;

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(millis))
    }

    fn vip(n: u8) -> IpAddr {
        [192, 0, 2, n].into()
    }

    fn assignment(holder: u8, tenure: u64, vips: std::ops::Range<u8>) -> ArpAssignment {
        ArpAssignment {
            holder: name(&format!("d{holder}")),
            tenure,
            expected: [mac(holder)].into(),
            holder_address: None,
            is_holder_silent: false,
            interface: "eth0".to_owned(),
            addresses: vips.map(vip).collect(),
            is_first: true,
        }
    }

    /// Probes on schedule until `until`. Returns the time of each probe and the number of reports
    /// after it.
    fn run_until(
        probes: &mut ArpProbes,
        until: u64,
        responders: impl Fn(u64) -> Vec<u8>,
    ) -> Vec<(u64, usize)> {
        let mut log = Vec::new();
        while let Some(now) = probes.deadline().filter(|now| *now < at(until)) {
            let millis = u64::try_from(now.since_boot().as_millis()).unwrap();
            for (part, assignment) in probes.due(now).into_values().flatten() {
                let macs: BTreeSet<Mac> = responders(millis).into_iter().map(mac).collect();
                let replies: Replies =
                    assignment.addresses.iter().map(|vip| (*vip, macs.clone())).collect();
                probes.record(&part, &assignment, &replies, now);
            }
            log.push((millis, probes.reported().len()));
        }
        log
    }

    #[test]
    fn nothing_is_reported_while_only_the_holder_replies() {
        let mut probes = ArpProbes::default();
        probes.set_assignments([(part("front"), assignment(1, 1, 100..101))].into(), at(0));
        assert_eq!(
            run_until(&mut probes, 30_000, |_| vec![1]),
            [(1000, 0), (11_000, 0), (21_000, 0)]
        );
        let second = ArpAssignment { is_first: false, ..assignment(1, 2, 100..101) };
        probes.set_assignments([(part("front"), second)].into(), at(30_000));
        assert_eq!(
            run_until(&mut probes, 100_000, |_| vec![1]),
            [(32_000, 0), (62_000, 0), (92_000, 0)]
        );
    }

    #[test]
    fn conflict_is_reported_on_second_sighting_until_it_ends() {
        let mut probes = ArpProbes::default();
        probes.set_assignments([(part("front"), assignment(1, 1, 100..101))].into(), at(0));
        let log =
            run_until(&mut probes, 20_000, |now| if now < 9_000 { vec![1, 66] } else { vec![1] });
        assert_eq!(log, [(1000, 0), (1500, 1), (2500, 1), (4500, 1), (8500, 1), (12_500, 0)]);
        // No reply at all is reported as an empty set.
        run_until(&mut probes, 23_500, |_| vec![]);
        assert_eq!(probes.reported(), [(vip(100), BTreeSet::new())].into());
    }

    #[test]
    fn move_resets_results_and_ignores_stale_replies() {
        let mut probes = ArpProbes::default();
        let before = assignment(1, 1, 100..101);
        let after = assignment(2, 2, 100..101);
        probes.set_assignments([(part("front"), before.clone())].into(), at(0));
        assert_eq!(run_until(&mut probes, 1600, |_| vec![2]).last(), Some(&(1500, 1)));
        probes.set_assignments([(part("front"), after)].into(), at(1600));
        assert_eq!((probes.reported().len(), probes.deadline()), (0, Some(at(2600))));
        probes.record(&part("front"), &before, &Replies::new(), at(1700));
        assert_eq!(probes.deadline(), Some(at(2600)));
        assert_eq!(run_until(&mut probes, 3000, |_| vec![2]), [(2600, 0)]);
    }

    #[test]
    fn large_batches_are_split_and_failed_probes_ignored() {
        let mut probes = ArpProbes::default();
        let groups =
            (0..10).map(|n| (part(&format!("g{n}")), assignment(1, 1, n * 20..n * 20 + 20)));
        probes.set_assignments(groups.collect(), at(0));
        let mut probed = 0;
        while let Some(due) = probes.due(at(1000)).remove("eth0") {
            assert_eq!(due.len(), if probed < 9 { 3 } else { 1 });
            for (part, assignment) in due {
                probes.record(&part, &assignment, &Replies::new(), at(1000));
                probed += 1;
            }
        }
        assert_eq!((probed, probes.reported().len(), probes.deadline()), (10, 0, Some(at(11_000))));
    }
}
