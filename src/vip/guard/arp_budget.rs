//! Counts the ARP frames of guard and worker against the limit of a switch port. Pure.
//! See "The ARP budget" in docs/internals/guard.md.

use lvs_base::clock::BootInstant;
use lvs_config::MIN_ARP_LIMIT;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// A switch's second, plus the time that a frame may take to get there.
const WINDOW: Duration = Duration::from_millis(1020);
/// Up to this many IPv4 VIPs, the lowest limit is the default.
const FEW_VIPS: usize = 2;

/// The priority of a frame, highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// The first announcement of a VIP.
    Takeover,
    /// A frame that a decision or some clients wait for.
    Needed,
    /// A repetition, or a query of the worker on the holder of all VIPs.
    Routine,
    /// Any other worker's query. It leaves room for a whole takeover, and for the holder's reply.
    Background,
}

impl Urgency {
    /// The part of the limit up to which such frames are sent. The rest is left to more urgent
    /// ones, and to the kernel. With many VIPs, a holder's kernel also replies to a steady stream
    /// of queries from three members.
    fn share(self, limit: usize, vips: usize) -> usize {
        let (with_few, with_many) = match self {
            Self::Takeover => (13, 10),
            Self::Needed => (12, 9),
            Self::Routine => (8, 7),
            Self::Background => (3, 1),
        };
        let fifteenths = if vips <= FEW_VIPS { with_few } else { with_many };
        limit * fifteenths / 15
    }
}

/// The recent frames of each interface, by its index.
#[derive(Clone, Debug, Default)]
pub struct ArpBudget {
    /// `arp_limit` of agent.toml.
    pub configured: Option<u16>,
    pub ipv4_vips: usize,
    sent: BTreeMap<u32, VecDeque<BootInstant>>,
}

impl ArpBudget {
    fn limit(&self) -> Option<u16> {
        match self.configured {
            Some(0) => None,
            Some(limit) => Some(limit),
            None => (self.ipv4_vips <= FEW_VIPS).then_some(MIN_ARP_LIMIT),
        }
    }

    pub fn is_limited(&self) -> bool {
        self.limit().is_some()
    }

    /// Returns true if there would be no limit with this many more IPv4 VIPs.
    pub fn is_lifted_by(&self, new_vips: usize) -> bool {
        self.configured.is_none() && self.ipv4_vips.saturating_add(new_vips) > FEW_VIPS
    }

    /// The interval of frames that may go on indefinitely: they use about a third of the limit.
    pub fn steady_interval(&self) -> Duration {
        self.limit().map_or(Duration::ZERO, |limit| Duration::from_millis(3300) / u32::from(limit))
    }

    /// The time from which such a frame may be sent.
    pub fn free_at(&self, interface: u32, urgency: Urgency) -> BootInstant {
        let (Some(limit), Some(sent)) = (self.limit(), self.sent.get(&interface)) else {
            return BootInstant::default();
        };
        let blocking = sent.len().checked_sub(urgency.share(limit.into(), self.ipv4_vips));
        blocking.map_or(BootInstant::default(), |index| sent[index] + WINDOW)
    }

    /// Returns true if such a frame may be sent now, and counts it.
    pub fn take(&mut self, interface: u32, urgency: Urgency, now: BootInstant) -> bool {
        if now < self.free_at(interface, urgency) {
            return false;
        }
        self.sent.retain(|_, sent| {
            sent.drain(..sent.partition_point(|time| *time + WINDOW <= now));
            !sent.is_empty()
        });
        if self.is_limited() {
            self.sent.entry(interface).or_default().push_back(now);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn burst(budget: &mut ArpBudget, interface: u32, urgency: Urgency, millis: u64) -> usize {
        let now = BootInstant::from_boot(Duration::from_millis(millis));
        (0..1000).take_while(|_| budget.take(interface, urgency, now)).count()
    }

    #[test]
    fn each_urgency_leaves_room_for_the_next() {
        let mut budget = ArpBudget::default();
        assert_eq!(burst(&mut budget, 1, Urgency::Background, 0), 3);
        assert_eq!(burst(&mut budget, 1, Urgency::Routine, 100), 5);
        assert_eq!(burst(&mut budget, 1, Urgency::Needed, 200), 4);
        assert_eq!(burst(&mut budget, 1, Urgency::Takeover, 1000), 1);
        assert_eq!(burst(&mut budget, 2, Urgency::Takeover, 1000), 13);
        assert_eq!(burst(&mut budget, 1, Urgency::Takeover, 1020), 3);
    }

    #[test]
    fn many_vips_are_limited_only_on_request() {
        for (configured, ipv4_vips, frames) in
            [(None, 2, 13), (None, 3, 1000), (Some(0), 1, 1000), (Some(150), 500, 100)]
        {
            let mut budget = ArpBudget { configured, ipv4_vips, ..ArpBudget::default() };
            assert_eq!(burst(&mut budget, 1, Urgency::Takeover, 0), frames);
        }
    }
}
