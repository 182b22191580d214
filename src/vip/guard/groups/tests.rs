//! Tests of `Groups` and `GroupState` on three simulated nodes.

mod epoch;
mod failover_wait;
mod fallback;
mod fitness;
mod handover;
mod kernel;
mod links;
mod no_address;
mod reception;
mod timing;
mod transfer;
mod vrrp;

use super::*;
use crate::guard::{
    group_state::LINGER_TIME, interface_monitor::ClaimedPlacements, kernel_queue::KernelQueue,
};
use lvs_kernel::fence::Packets;
use lvs_model::{Holding, LeaseMembership, OnQuorumLoss, Ownership, VipGroup, VrrpPriority};

const D1: NodeId = NodeId(1);
const D2: NodeId = NodeId(2);
const WITNESS: NodeId = NodeId(3);
const START: Duration = Duration::from_secs(1000);
/// The kernel may remove an address this long before its lifetime ends.
const KERNEL_EARLY: Duration = Duration::from_millis(20);

/// One node: its leases, and the addresses that its kernel answers for.
struct Node {
    leases: Groups,
    kernel: BTreeSet<Placement>,
    /// Expiry of the kernel's addresses.
    valid_until: Duration,
    announced: usize,
    /// The kernel fails removals.
    fails_removals: bool,
    /// The kernel fails installations and has no fence.
    fails_installs: bool,
    lacks_fence: bool,
    /// If set, kernel requests wait in this queue.
    stalled: Option<KernelQueue<GuardEffect>>,
    /// Datagrams to and from this node are dropped.
    cut: bool,
    /// It misses its deadlines.
    is_paused: bool,
    /// Nobody responds on the VIP's network.
    is_deaf: bool,
    /// Its firewall drops advertisements, while a holder still answers its probes.
    drops_vrrp: bool,
    /// All effects so far.
    log: Vec<GuardEffect>,
}

/// Effects apply instantly; datagrams take a millisecond.
struct World {
    now: Duration,
    /// Assert that at most one node has addresses.
    one_holder_only: bool,
    nodes: BTreeMap<NodeId, Node>,
    in_flight: VecDeque<(Duration, SocketAddr, SocketAddr, LeaseMessage)>,
}

fn address(node: NodeId) -> SocketAddr {
    format!("10.0.0.{node}:7947", node = node.0).parse().unwrap()
}

fn membership(voters: &[NodeId]) -> LeaseMembership {
    let addresses = voters.iter().map(|node| (*node, address(*node))).collect();
    LeaseMembership {
        id: lvs_model::MembershipId::default(),
        voters: vec![voters.iter().copied().collect()],
        addresses,
    }
}

fn place(vip: &str) -> Placement {
    ("eth0".to_owned(), vip.parse().unwrap())
}

fn spec(vips: &[&str]) -> GroupSpec {
    let addresses = vips.iter().map(|vip| vip.parse().unwrap()).collect();
    let group = VipGroup {
        addresses,
        on_quorum_loss: OnQuorumLoss::Release,
        ..lvs_model::state::fixture::vip("web", 1)
    };
    GroupSpec {
        group,
        candidates: vec![D1, D2],
        packets: Packets::Stop,
        is_silent: false,
        may_be_gateway: false,
        priority: VrrpPriority::default(),
        head_start: 0,
        failover_wait: Duration::ZERO,
    }
}

fn web() -> VipName {
    "web".parse().unwrap()
}

impl World {
    fn new(voters: &[NodeId]) -> Self {
        Self::with_timing(voters, TimingProfile::Lan)
    }

    fn with_timing(voters: &[NodeId], timing: TimingProfile) -> Self {
        let mut world = World {
            now: START,
            one_holder_only: true,
            nodes: BTreeMap::new(),
            in_flight: VecDeque::new(),
        };
        for id in [D1, D2, WITNESS] {
            let started = BootInstant::from_boot(START.saturating_sub(Duration::from_secs(60)));
            let mut leases = Groups::new(id, timing, started, id.0 << 32);
            let at = Moment { now: started, unix: started.since_boot() };
            leases.step(GroupEvent::Groups(Vec::new()), at, &mut VecDeque::new());
            let node = Node {
                leases,
                kernel: BTreeSet::new(),
                valid_until: Duration::ZERO,
                announced: 0,
                fails_removals: false,
                fails_installs: false,
                lacks_fence: false,
                stalled: None,
                cut: false,
                is_paused: false,
                is_deaf: false,
                drops_vrrp: false,
                log: Vec::new(),
            };
            world.nodes.insert(id, node);
        }
        for id in [D1, D2, WITNESS] {
            world.event(id, GroupEvent::Membership(membership(voters)));
            world.event(id, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
            world.event(id, GroupEvent::Ready(true));
        }
        world
    }

    fn event(&mut self, id: NodeId, event: GroupEvent) {
        let at = Moment { now: BootInstant::from_boot(self.now), unix: self.now };
        let node = self.nodes.get_mut(&id).unwrap();
        if self.now + KERNEL_EARLY >= node.valid_until {
            node.kernel.clear();
        }
        let mut effects = VecDeque::new();
        node.leases.step(event, at, &mut effects);
        self.apply(id, effects);
    }

    /// Runs the requests that the hung kernel queued.
    fn resume_kernel(&mut self, id: NodeId) {
        let mut waiting = self.node(id).stalled.take().unwrap();
        while let Some(effect) = waiting.take() {
            self.apply(id, [effect].into());
        }
    }

    fn apply(&mut self, id: NodeId, mut effects: VecDeque<GuardEffect>) {
        let at = Moment { now: BootInstant::from_boot(self.now), unix: self.now };
        let is_held_elsewhere = self.holders().iter().any(|holder| *holder != id);
        let node = self.nodes.get_mut(&id).unwrap();
        while let Some(effect) = effects.pop_front() {
            node.log.push(effect.clone());
            match (&effect, &mut node.stalled) {
                (GuardEffect::Install { group, .. }, Some(waiting)) => {
                    waiting.install(group.clone(), 0, effect);
                    continue;
                }
                (GuardEffect::Remove { group, .. }, Some(waiting)) => {
                    waiting.remove(Some(&group.clone()), effect);
                    continue;
                }
                (GuardEffect::Close { .. }, Some(waiting)) => {
                    waiting.push(effect);
                    continue;
                }
                _ => {}
            }
            let result = match effect {
                GuardEffect::Send { to, message } => {
                    self.in_flight.push_back((
                        self.now + Duration::from_millis(1),
                        address(id),
                        to,
                        message,
                    ));
                    continue;
                }
                GuardEffect::Install { group, .. } if node.fails_installs => {
                    GroupEvent::InstallFailed { group, why: "no permission".to_owned() }
                }
                GuardEffect::Install { group, places, stale, until, .. } => {
                    node.kernel.extend(places);
                    let left = if node.fails_removals { stale.clone() } else { BTreeSet::new() };
                    node.kernel.retain(|place| left.contains(place) || !stale.contains(place));
                    node.valid_until =
                        self.now + Duration::from_secs((until - at.now).as_secs() + 1);
                    GroupEvent::Installed {
                        group,
                        valid_until: BootInstant::from_boot(node.valid_until),
                        left,
                    }
                }
                GuardEffect::Probe { group, .. } if node.drops_vrrp && is_held_elsewhere => {
                    GroupEvent::Arp(group, ArpKind::Claim)
                }
                GuardEffect::Extend { .. }
                | GuardEffect::Probe { .. }
                | GuardEffect::Advertise { .. } => continue,
                GuardEffect::Solicit { .. } if node.is_deaf => continue,
                GuardEffect::Solicit { vips, .. } => GroupEvent::Heard(vips.into_keys().collect()),
                GuardEffect::Remove { group, .. } if node.fails_removals => {
                    GroupEvent::RemovalFailed(group)
                }
                GuardEffect::Remove { group, places, .. } => {
                    node.kernel.retain(|place| !places.contains(place));
                    GroupEvent::Removed(group)
                }
                GuardEffect::Close { .. } if node.fails_installs || node.lacks_fence => {
                    GroupEvent::Unfenced
                }
                GuardEffect::Close { group, places } => {
                    node.kernel.retain(|place| !places.contains(place));
                    GroupEvent::Closed(group)
                }
                GuardEffect::Announce { .. } => {
                    assert!(!node.kernel.is_empty(), "{id} announces a VIP that it does not have");
                    node.announced += 1;
                    continue;
                }
            };
            node.leases.step(result, at, &mut effects);
        }
        let holders = self.nodes.values().filter(|node| !node.kernel.is_empty()).count();
        assert!(holders <= 1 || !self.one_holder_only, "{holders} nodes have the vip");
    }

    /// Advances time, event by event.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let deadlines = self
                .nodes
                .iter()
                .filter(|(_, node)| !node.is_paused)
                .filter_map(|(id, node)| Some((node.leases.deadline()?.since_boot(), *id)));
            let tick = deadlines.min();
            let arrival = self.in_flight.front().map(|(at, ..)| *at);
            let next = tick.map(|(at, _)| at).into_iter().chain(arrival).min();
            let Some(next) = next.filter(|next| *next <= end) else { break };
            self.now = self.now.max(next);
            if arrival == Some(next) {
                self.deliver();
            } else if let Some((_, id)) = tick {
                self.event(id, GroupEvent::Tick);
            }
        }
        self.now = end;
    }

    fn deliver(&mut self) {
        let (_, source, to, message) = self.in_flight.pop_front().unwrap();
        let id = |addr| *self.nodes.keys().find(|id| address(**id) == addr).unwrap();
        let from = id(source);
        let to = id(to);
        if !self.nodes[&from].cut && !self.nodes[&to].cut {
            self.event(to, GroupEvent::Received { from, source, messages: vec![message] });
        }
    }

    /// A paused machine neither runs nor receives.
    fn set_paused(&mut self, nodes: &[NodeId], is_paused: bool) {
        for id in nodes {
            self.node(*id).is_paused = is_paused;
            self.node(*id).cut = is_paused;
        }
    }

    fn run_ms(&mut self, millis: u64) {
        self.run(Duration::from_millis(millis));
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn holders(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| !node.kernel.is_empty()).map(|(id, _)| *id).collect()
    }
}

#[test]
fn first_candidate_installs_announces_and_reports() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1100);
    assert_eq!(world.holders(), [D1]);
    assert_eq!(world.node(D1).announced, 5);
    assert_eq!(
        world.node(D1).leases.ownership(),
        [(web(), Holding::Held { epoch: 1, since_unix_ms: 1_000_002 })].into()
    );
    assert_eq!(world.node(D2).leases.ownership(), [(web(), Holding::NotHeld)].into());
    assert_eq!(world.node(WITNESS).leases.ownership(), [(web(), Holding::NotHeld)].into());
}

#[test]
fn guard_removes_before_sending() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(100);
    for id in [D1, D2] {
        let first = &world.node(id).log[0];
        assert!(
            matches!(
                first,
                GuardEffect::Remove { epoch: None, places, .. }
                    if *places == [place("192.0.2.10")].into()
            ),
            "{first:?}"
        );
    }
    // A non-candidate only sends responses.
    let answers = |effect: &GuardEffect| {
        let GuardEffect::Send { message, .. } = effect else { return false };
        matches!(
            message,
            LeaseMessage::Grant { .. } | LeaseMessage::Refuse { .. } | LeaseMessage::Renewed { .. }
        )
    };
    assert!(world.node(WITNESS).log.iter().all(answers));
}

#[test]
fn partitioned_holder_fails_over() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    world.node(D1).cut = true;
    // `event` asserts that both never have the VIP at once.
    world.run_ms(1000);
    assert_eq!(world.holders(), [D2]);
    world.node(D1).cut = false;
    world.run_ms(1000);
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn retire_hands_over_immediately() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    world.event(D1, GroupEvent::RetireAll);
    world.run_ms(10);
    assert_eq!(world.holders(), [D2]);
    world.run(LINGER_TIME);
    assert!(world.node(D1).leases.all_retired());
    // The group is still configured, so a resumed node requests it again.
    world.event(D1, GroupEvent::Resume);
    world.event(D2, GroupEvent::RetireAll);
    world.run_ms(10);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn release_waits_for_confirmed_removal() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    world.node(D1).lacks_fence = true;
    world.node(D1).fails_removals = true;
    world.node(D1).log.clear();
    world.event(D1, GroupEvent::RetireAll);
    world.run_ms(120);
    let removals = world
        .node(D1)
        .log
        .iter()
        .filter(|effect| matches!(effect, GuardEffect::Remove { epoch: Some(1), .. }))
        .count();
    assert_eq!(removals, 3, "at 0, 50 and 100 ms");
    let released = |world: &mut World| {
        world.node(D1).log.iter().any(|effect| {
            matches!(effect, GuardEffect::Send { message: LeaseMessage::Release { .. }, .. })
        })
    };
    assert!(!released(&mut world));
    assert!(!world.node(D1).leases.all_retired());
    world.node(D1).fails_removals = false;
    world.run_ms(50);
    assert!(released(&mut world));
    assert!(world.node(D1).leases.all_retired());
}

#[test]
fn changed_addresses_are_installed_and_announced() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(10_000);
    let announced = world.node(D1).announced;
    for id in [D1, D2, WITNESS] {
        world.event(id, GroupEvent::Groups(vec![spec(&["192.0.2.11", "192.0.2.12"])]));
    }
    world.run_ms(80);
    assert_eq!(world.node(D1).kernel, [place("192.0.2.11"), place("192.0.2.12")].into());
    assert_eq!(world.node(D1).leases.places(), world.node(D1).kernel);
    assert!(world.node(D1).announced > announced);
}

#[test]
fn dropped_address_is_removed_with_retries() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    let both = || GroupEvent::Groups(vec![spec(&["192.0.2.10", "192.0.2.11"])]);
    let one = || GroupEvent::Groups(vec![spec(&["192.0.2.11"])]);
    world.event(D1, both());
    world.run_ms(100);
    world.event(D1, one());
    world.run_ms(1);
    assert_eq!(world.node(D1).kernel, [place("192.0.2.11")].into());
    world.event(D1, both());
    world.run_ms(100);
    world.node(D1).fails_removals = true;
    world.event(D1, one());
    world.run_ms(120);
    assert_eq!(world.node(D1).kernel, ["192.0.2.10", "192.0.2.11"].map(place).into());
    world.node(D1).fails_removals = false;
    world.run_ms(50);
    assert_eq!(world.node(D1).kernel, [place("192.0.2.11")].into());
}

#[test]
fn non_voting_candidates_reach_each_other() {
    let mut world = World::new(&[WITNESS]);
    for id in [D1, D2, WITNESS] {
        world.event(
            id,
            GroupEvent::Members([D1, D2, WITNESS].map(|member| (member, address(member))).into()),
        );
    }
    world.run_ms(2000);
    assert_eq!(world.holders(), [D1]);
    world.event(D1, GroupEvent::Fitness([(web(), Fitness(300))].into()));
    world.run_ms(10);
    assert_eq!(world.holders(), [D2]);
}

#[test]
fn deleted_group_is_released_and_can_return() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    [D1, D2, WITNESS].into_iter().for_each(|id| world.event(id, GroupEvent::Groups(vec![])));
    world.run_ms(10);
    assert_eq!(world.holders(), []);
    assert_eq!(world.node(D1).leases.ownership(), Ownership::new());
    assert_eq!(world.node(D1).leases.places(), BTreeSet::new());
    for id in [D1, D2, WITNESS] {
        world.event(id, GroupEvent::Groups(vec![spec(&["192.0.2.10"])]));
    }
    world.run_ms(500);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn response_goes_to_request_source() {
    // D1 is in no membership, so its listening address is unknown.
    let mut world = World::new(&[D2, WITNESS]);
    world.run_ms(1000);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn single_voter_needs_no_network() {
    let mut world = World::new(&[D1]);
    world.node(D1).cut = true;
    world.run_ms(1000);
    assert_eq!(world.holders(), [D1]);
}

#[test]
fn datagram_from_own_node_id_is_ignored() {
    let mut world = World::new(&[D1, D2, WITNESS]);
    world.run_ms(1000);
    let release = LeaseMessage::Release { group: web(), round: u64::MAX, incarnation: 7 };
    world.node(WITNESS).log.clear();
    world.event(
        WITNESS,
        GroupEvent::Received { from: WITNESS, source: address(D2), messages: vec![release] },
    );
    assert_eq!(world.node(WITNESS).log, []);
    world.run_ms(1000);
    assert_eq!(world.holders(), [D1]);
}
