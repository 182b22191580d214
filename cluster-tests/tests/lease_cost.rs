//! Measures the cost of a renewal in `Groups` alone: allocations, and time with `--release`. One
//! director holds all groups and two others vote.

use lvs_base::clock::BootInstant;
use lvs_kernel::fence::Packets;
use lvs_model::{LeaseMembership, MembershipId, NodeId, TimingProfile, VipGroup, VrrpPriority};
use lvs_vip::{
    guard::{GroupEvent, Groups, GuardEffect, Moment, protocol::GroupSpec},
    lease::LeaseMessage,
};
use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    time::Duration,
};

/// Counts allocations.
struct Counting;

thread_local! {
    /// Counted per thread, because the test harness allocates while the test runs.
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

// SAFETY: every call is forwarded to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

const HOLDER: NodeId = NodeId(1);
const NODES: [NodeId; 3] = [HOLDER, NodeId(2), NodeId(3)];
const RENEWAL: Duration = Duration::from_millis(75);

struct Guards {
    now: Duration,
    leases: BTreeMap<NodeId, Groups>,
    effects: VecDeque<GuardEffect>,
    installs: u64,
    /// Counted only in steps that announce nothing.
    allocations: u64,
}

impl Guards {
    fn with_groups(groups: usize) -> Self {
        let now = Duration::from_secs(1000);
        let started = BootInstant::from_boot(Duration::ZERO);
        let leases = NODES.map(|id| (id, Groups::new(id, TimingProfile::Lan, started, id.0 << 32)));
        let mut guards = Self {
            now,
            leases: leases.into(),
            effects: VecDeque::new(),
            installs: 0,
            allocations: 0,
        };
        let addresses = NODES.map(|id| (id, address(id))).into();
        let id = MembershipId { term: 1, leader: HOLDER, index: 1 };
        let membership = LeaseMembership { id, voters: vec![NODES.into()], addresses };
        let orders: Vec<GroupSpec> = (0..groups).map(order).collect();
        for id in NODES {
            guards.event(id, GroupEvent::Membership(membership.clone()));
            guards.event(id, GroupEvent::Groups(orders.clone()));
            guards.event(id, GroupEvent::Ready(true));
        }
        for _ in 0..20 {
            guards.renew();
        }
        guards
    }

    /// Advances time to the next renewal.
    fn renew(&mut self) {
        self.now += RENEWAL;
        self.event(HOLDER, GroupEvent::Tick);
    }

    /// Handles an event and all its immediate consequences. Messages to the same guard share a
    /// datagram.
    fn event(&mut self, node: NodeId, event: GroupEvent) {
        let mut events: VecDeque<(NodeId, GroupEvent)> = [(node, event)].into();
        while let Some((node, event)) = events.pop_front() {
            let at = Moment { now: BootInstant::from_boot(self.now), unix: self.now };
            let leases = self.leases.get_mut(&node).expect("known node");
            let before = ALLOCATIONS.get();
            leases.step(event, at, &mut self.effects);
            // Periodic announcements may allocate.
            if !self.effects.iter().any(|act| matches!(act, GuardEffect::Announce { .. })) {
                self.allocations += ALLOCATIONS.get() - before;
            }
            let mut sent: Vec<(NodeId, Vec<LeaseMessage>)> = Vec::new();
            for effect in self.effects.drain(..) {
                match effect {
                    GuardEffect::Send { to, message } => {
                        match sent.iter_mut().find(|(receiver, _)| address(*receiver) == to) {
                            Some((_, messages)) => messages.push(message),
                            None => sent.push((
                                NODES
                                    .into_iter()
                                    .find(|node| address(*node) == to)
                                    .expect("known node"),
                                vec![message],
                            )),
                        }
                    }
                    GuardEffect::Install { group, .. } => {
                        self.installs += 1;
                        let lasts = at.now + Duration::from_secs(3600);
                        events.push_back((
                            node,
                            GroupEvent::Installed {
                                group,
                                valid_until: lasts,
                                left: Default::default(),
                            },
                        ));
                    }
                    GuardEffect::Remove { group, .. } => {
                        events.push_back((node, GroupEvent::Removed(group)))
                    }
                    GuardEffect::Close { group, .. } => {
                        events.push_back((node, GroupEvent::Closed(group)))
                    }
                    GuardEffect::Extend { .. }
                    | GuardEffect::Announce { .. }
                    | GuardEffect::Probe { .. }
                    | GuardEffect::Solicit { .. }
                    | GuardEffect::Advertise { .. } => (),
                }
            }
            let from = (node, address(node));
            let received = |(to, messages)| {
                (to, GroupEvent::Received { from: from.0, source: from.1, messages })
            };
            events.extend(sent.into_iter().map(received));
        }
    }
}

fn address(node: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(node.0).expect("there are three")], 7401))
}

fn order(group: usize) -> GroupSpec {
    let addresses =
        (1..=4).map(|n| format!("10.1.{group}.{n}").parse().expect("valid address")).collect();
    let name = format!("g{group}").parse().expect("valid name");
    let group = VipGroup::new(name, "eth0", addresses);
    GroupSpec {
        group,
        candidates: vec![HOLDER],
        packets: Packets::Stop,
        is_silent: false,
        may_be_gateway: false,
        priority: VrrpPriority::default(),
        head_start: 0,
        failover_wait: Duration::ZERO,
    }
}

#[test]
fn renewal_does_not_allocate() {
    for groups in [1_u32, 20, 200] {
        let mut guards = Guards::with_groups(groups as usize);
        assert_eq!(guards.installs, u64::from(groups), "every group is installed exactly once");
        let before = guards.allocations;
        let begun = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        const RENEWALS: u32 = 40;
        for _ in 0..RENEWALS {
            guards.renew();
        }
        let allocations = guards.allocations - before;
        let ended = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        let nanos = (ended.tv_sec - begun.tv_sec) * 1_000_000_000 + (ended.tv_nsec - begun.tv_nsec);
        let us = nanos as f64 / 1000.0 / f64::from(RENEWALS * groups);
        println!(
            "{groups} groups: {allocations} allocations in {RENEWALS} renewals, {us:.2} us for \
             each group, on all three nodes together"
        );
        assert_eq!(guards.installs, u64::from(groups));
        assert_eq!(allocations, 0, "{groups} groups");
    }
}
