//! Schedules this node's ARP and neighbour discovery probes, and evaluates the replies.

use super::{
    askers::{Duty, Part},
    turn::Turn,
};
use lvs_base::clock::BootInstant;
use lvs_model::Mac;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Delay from a move to the first probe. The holder has announced itself four times by then.
const FIRST: Duration = Duration::from_millis(500);
/// The primary prober's interval while only the holder replies.
const REST: Duration = Duration::from_secs(10);
/// With many VIPs the interval is this long per VIP instead.
const REST_FOR_EACH: Duration = Duration::from_millis(50);
/// The other probers' intervals are longer by this factor.
const OTHERS_REST: u32 = 3;
/// Consecutive bad results before one is reported: a reply may be lost, or a VIP about to move.
const TOLD_AFTER: u32 = 2;
/// Maximum addresses probed at once, so that a mass failover does not flood the network.
const MOST_AT_A_TIME: usize = 64;

/// The MACs that replied for each VIP. VIPs that could not be probed are absent.
pub type Answers = BTreeMap<IpAddr, BTreeSet<Mac>>;

#[derive(Clone, Debug)]
struct Asked {
    duty: Duty,
    turn: Turn,
    /// The VIPs for which the last replies were not from the holder alone.
    amiss: Answers,
}

/// The probe schedule and latest results of each assignment.
#[derive(Clone, Default, Debug)]
pub struct Asking(BTreeMap<Part, Asked>);

impl Asking {
    /// Replaces the assignments. Results are kept only while the same holder's tenure lasts.
    pub fn duties_are(&mut self, duties: BTreeMap<Part, Duty>, now: BootInstant) {
        let mut former = std::mem::take(&mut self.0);
        let asked = duties.into_iter().map(|(part, duty)| {
            let same = |asked: &Asked| (&asked.duty.holder, asked.duty.tenure) == (&duty.holder, duty.tenure);
            let (turn, amiss) = match former.remove(&part).filter(same) {
                Some(asked) => (asked.turn, asked.amiss),
                None => (Turn::begin(now + FIRST), Answers::new()),
            };
            (part, Asked { duty, turn, amiss })
        });
        self.0 = asked.collect();
    }

    /// The time of the next probe.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.0.values().map(|asked| asked.turn.deadline()).min()
    }

    /// The assignments to probe now, by interface. Each result must be recorded; the remainder
    /// comes with the next call.
    pub fn due(&self, now: BootInstant) -> BTreeMap<String, BTreeMap<Part, Duty>> {
        let mut due: Vec<(&Part, &Asked)> = self.0.iter().filter(|(_, asked)| asked.turn.deadline() <= now).collect();
        due.sort_by_key(|(_, asked)| asked.turn.deadline());
        let (mut by_interface, mut addresses) = (BTreeMap::<String, BTreeMap<Part, Duty>>::new(), 0);
        for (part, Asked { duty, .. }) in due {
            addresses += duty.addresses.len();
            if addresses > MOST_AT_A_TIME && !by_interface.is_empty() {
                break;
            }
            by_interface.entry(duty.interface.clone()).or_default().insert(part.clone(), duty.clone());
        }
        by_interface
    }

    /// Records the replies for one part. Addresses that could not be probed count as unknown.
    pub fn heard(&mut self, part: &Part, duty: &Duty, answers: &Answers, now: BootInstant) {
        let vips: usize = self.0.values().map(|asked| asked.duty.addresses.len()).sum();
        let Some(asked) = self.0.get_mut(part).filter(|asked| asked.duty.tenure == duty.tenure) else { return };
        let expected = &asked.duty.expected;
        let of = |vip: &IpAddr| Some((*vip, answers.get(vip)?.clone()));
        let is_amiss = |(_, macs): &(IpAddr, BTreeSet<Mac>)| macs.is_empty() || !macs.is_subset(expected);
        asked.amiss = duty.addresses.iter().filter_map(of).filter(is_amiss).collect();
        if asked.amiss.is_empty() {
            let rest = REST.max(REST_FOR_EACH.saturating_mul(u32::try_from(vips).unwrap_or(u32::MAX)));
            asked.turn.well(now, if asked.duty.is_first { rest } else { rest * OTHERS_REST });
        } else {
            asked.turn.amiss(now);
        }
    }

    /// The results to gossip: each VIP with unexpected or missing replies, and who replied.
    pub fn told(&self) -> BTreeMap<IpAddr, BTreeSet<Mac>> {
        let told = self.0.values().filter(|asked| asked.turn.times_amiss() >= TOLD_AFTER);
        told.flat_map(|asked| &asked.amiss).map(|(vip, macs)| (*vip, macs.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::askers::tests::{mac, part},
        *,
    };
    use lvs_model::state::fixture::name;

    fn at(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(millis))
    }

    fn vip(n: u8) -> IpAddr {
        [192, 0, 2, n].into()
    }

    fn duty(holder: u8, tenure: u64, vips: std::ops::Range<u8>) -> Duty {
        Duty {
            holder: name(&format!("d{holder}")),
            tenure,
            expected: [mac(holder)].into(),
            interface: "eth0".to_owned(),
            addresses: vips.map(vip).collect(),
            is_first: true,
        }
    }

    /// Probes on schedule until `until`. Returns the time of each probe and the number of reports
    /// after it.
    fn asks(asking: &mut Asking, until: u64, who: impl Fn(u64) -> Vec<u8>) -> Vec<(u64, usize)> {
        let mut log = Vec::new();
        while let Some(now) = asking.deadline().filter(|now| *now < at(until)) {
            let millis = u64::try_from(now.since_boot().as_millis()).unwrap();
            for (part, duty) in asking.due(now).into_values().flatten() {
                let macs: BTreeSet<Mac> = who(millis).into_iter().map(mac).collect();
                let answers: Answers = duty.addresses.iter().map(|vip| (*vip, macs.clone())).collect();
                asking.heard(&part, &duty, &answers, now);
            }
            log.push((millis, asking.told().len()));
        }
        log
    }

    #[test]
    fn nothing_is_reported_while_only_the_holder_replies() {
        let mut asking = Asking::default();
        asking.duties_are([(part("front"), duty(1, 1, 100..101))].into(), at(0));
        assert_eq!(asks(&mut asking, 30_000, |_| vec![1]), [(500, 0), (10_500, 0), (20_500, 0)]);
        let second = Duty { is_first: false, ..duty(1, 2, 100..101) };
        asking.duties_are([(part("front"), second)].into(), at(30_000));
        assert_eq!(asks(&mut asking, 100_000, |_| vec![1]), [(30_500, 0), (60_500, 0), (90_500, 0)]);
    }

    #[test]
    fn conflict_is_reported_on_second_sighting_until_it_ends() {
        let mut asking = Asking::default();
        asking.duties_are([(part("front"), duty(1, 1, 100..101))].into(), at(0));
        let log = asks(&mut asking, 20_000, |now| if now < 9_000 { vec![1, 66] } else { vec![1] });
        assert_eq!(log, [(500, 0), (1000, 1), (2000, 1), (4000, 1), (8000, 1), (12_000, 0)]);
        // No reply at all is reported as an empty set.
        asks(&mut asking, 23_000, |_| vec![]);
        assert_eq!(asking.told(), [(vip(100), BTreeSet::new())].into());
    }

    #[test]
    fn move_resets_results_and_ignores_stale_replies() {
        let mut asking = Asking::default();
        let (before, after) = (duty(1, 1, 100..101), duty(2, 2, 100..101));
        asking.duties_are([(part("front"), before.clone())].into(), at(0));
        assert_eq!(asks(&mut asking, 1500, |_| vec![2]).last(), Some(&(1000, 1)));
        asking.duties_are([(part("front"), after)].into(), at(1600));
        assert_eq!((asking.told().len(), asking.deadline()), (0, Some(at(2100))));
        asking.heard(&part("front"), &before, &Answers::new(), at(1700));
        assert_eq!(asking.deadline(), Some(at(2100)));
        assert_eq!(asks(&mut asking, 3000, |_| vec![2]), [(2100, 0)]);
    }

    #[test]
    fn large_batches_are_split_and_failed_probes_ignored() {
        let mut asking = Asking::default();
        let groups = (0..10).map(|n| (part(&format!("g{n}")), duty(1, 1, n * 20..n * 20 + 20)));
        asking.duties_are(groups.collect(), at(0));
        let mut asked = 0;
        while let Some(due) = asking.due(at(500)).remove("eth0") {
            assert_eq!(due.len(), if asked < 9 { 3 } else { 1 });
            for (part, duty) in due {
                asking.heard(&part, &duty, &Answers::new(), at(500));
                asked += 1;
            }
        }
        assert_eq!((asked, asking.told().len(), asking.deadline()), (10, 0, Some(at(10_500))));
    }
}
