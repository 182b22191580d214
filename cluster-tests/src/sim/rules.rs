//! The simulated configuration: VIP groups with their addresses and candidates. Each guard receives
//! the revisions in order, with its own delay.

use super::{
    TTL,
    rng::SimRng,
    world::{Event, World},
};
use lvs_dataplane::kernel::fence::Packets;
use lvs_model::{NodeId, OnQuorumLoss, VipGroup, VipName, VrrpPriority};
use lvs_vip::guard::{Placement, leases::LeaseEvent, protocol::GroupSpec};
use std::{collections::BTreeSet, net::IpAddr};

const INTERFACE: &str = "eth0";
const NAMES: [&str; 5] = ["web", "mail", "db", "www", "ldap"];
/// The size of each group's own address pool.
const POOL: u8 = 3;

/// All revisions of the configuration.
#[derive(Clone, Debug)]
pub struct Rules {
    revisions: Vec<Vec<GroupSpec>>,
}

impl Rules {
    pub fn new(first: Vec<GroupSpec>) -> Self {
        Self { revisions: vec![first] }
    }

    pub fn at(&self, revision: usize) -> &[GroupSpec] {
        &self.revisions[revision]
    }

    pub fn newest(&self) -> usize {
        self.revisions.len() - 1
    }

    /// All addresses in the newest revision.
    pub fn addresses(&self) -> BTreeSet<IpAddr> {
        self.at(self.newest()).iter().flat_map(|order| &order.group.addresses).copied().collect()
    }

    fn add(&mut self, next: Vec<GroupSpec>) {
        self.revisions.push(next);
    }
}

/// One group with one address, for scripted tests. It has no services, so its address is removed
/// before the lease is released.
pub fn one_group(candidates: &[usize]) -> Vec<GroupSpec> {
    vec![GroupSpec { packets: Packets::Stop, ..order(0, [address(0, 0)].into(), candidates) }]
}

/// Up to three groups, with one or two addresses each.
pub fn random_groups(nodes: usize, rng: &mut SimRng) -> Vec<GroupSpec> {
    let groups = rng.between(1, 3) as usize;
    (0..groups)
        .map(|group| order(group, random_addresses(group, rng), &random_candidates(nodes, rng)))
        .collect()
}

pub fn placement(address: IpAddr) -> Placement {
    (INTERFACE.to_owned(), address)
}

/// The third group has no services.
fn order(group: usize, addresses: BTreeSet<IpAddr>, candidates: &[usize]) -> GroupSpec {
    let has_services = group < 2;
    let group = VipGroup {
        name: name(NAMES[group]),
        addresses,
        interface: INTERFACE.to_owned(),
        elsewhere: [].into(),
        on_quorum_loss: OnQuorumLoss::Release,
        vrrp: None,
        routing: Default::default(),
        preference: Default::default(),
    };
    GroupSpec {
        group,
        candidates: candidates.iter().map(|node| NodeId(*node as u64)).collect(),
        packets: if has_services { Packets::Forward } else { Packets::Stop },
        is_silent: false,
        priority: VrrpPriority::default(),
    }
}

fn name(of: &str) -> VipName {
    of.parse().expect("a legal name")
}

fn address(group: usize, host: u8) -> IpAddr {
    let group = u8::try_from(group).expect("few groups");
    IpAddr::from([192, 0, group, 10 + host])
}

fn random_addresses(group: usize, rng: &mut SimRng) -> BTreeSet<IpAddr> {
    let mut hosts: Vec<u8> = (0..POOL).collect();
    rng.shuffle(&mut hosts);
    hosts.truncate(rng.between(1, 2) as usize);
    hosts.into_iter().map(|host| address(group, host)).collect()
}

fn random_candidates(nodes: usize, rng: &mut SimRng) -> Vec<usize> {
    let mut candidates: Vec<usize> = (0..nodes).collect();
    rng.shuffle(&mut candidates);
    candidates.truncate(rng.between(2, 3) as usize);
    candidates
}

impl World {
    /// Applies a random configuration change.
    pub fn change_rules(&mut self) {
        let mut next = self.rules.at(self.rules.newest()).to_vec();
        let nodes = self.nodes.len();
        let moves = self.options.rule_changes && self.rng.chance(700);
        match self.rng.below(10) {
            _ if moves => move_addresses(&mut next, &mut self.rng),
            0..=4 => {
                if let Some(order) = one_of(&mut next, &mut self.rng) {
                    order.candidates = random_candidates(nodes, &mut self.rng)
                        .into_iter()
                        .map(|node| NodeId(node as u64))
                        .collect();
                }
            }
            5..=6 => {
                let group = self.rng.below(3) as usize;
                let fresh = random_addresses(group, &mut self.rng);
                let is_free = !next.iter().any(|order| {
                    !order.group.addresses.is_disjoint(&fresh)
                        && order.group.name != name(NAMES[group])
                });
                if let Some(order) =
                    next.iter_mut().find(|order| order.group.name == name(NAMES[group]) && is_free)
                {
                    order.group.addresses = fresh;
                }
            }
            7 => {
                let gone = self.rng.below(next.len() as u64) as usize;
                if gone < next.len() {
                    next.remove(gone);
                }
            }
            _ => self.add_group(&mut next),
        }
        self.apply_rules(next);
    }

    /// Adds a new or previously removed group.
    fn add_group(&mut self, next: &mut Vec<GroupSpec>) {
        let group = self.rng.below(3) as usize;
        let back = order(
            group,
            random_addresses(group, &mut self.rng),
            &random_candidates(self.nodes.len(), &mut self.rng),
        );
        let is_free = |order: &GroupSpec| {
            order.group.name != back.group.name
                && order.group.addresses.is_disjoint(&back.group.addresses)
        };
        if next.iter().all(is_free) {
            next.push(back);
        }
    }

    /// Publishes a revision, which reaches each node after a random delay.
    pub fn apply_rules(&mut self, next: Vec<GroupSpec>) {
        self.rules.add(next);
        let revision = self.rules.newest();
        let slowest = self.rng.pick(&[TTL / 30, TTL / 3, 3 * TTL, 10 * TTL]).unwrap_or(TTL);
        for node in 0..self.nodes.len() {
            let delay = self.rng.below(slowest);
            self.after(delay, Event::Rules(node, revision));
        }
    }

    /// Lets a node that was cut off catch up.
    pub(super) fn catch_up_rules(&mut self, node: usize) {
        let (delay, revision) = (self.rng.below(TTL), self.rules.newest());
        self.after(delay, Event::Rules(node, revision));
    }

    /// Delivers a revision to the worker of `node`, which forwards it to the guard.
    pub(super) fn receive_rules(&mut self, node: usize, revision: usize) {
        if self.nodes[node].has_worker()
            && !self.raft_partitioned.contains(&node)
            && revision > self.nodes[node].revision
        {
            self.nodes[node].revision = revision;
            if self.rng.chance(50) {
                self.send_groups_without_interface(node);
            } else {
                self.send_groups(node);
            }
        }
    }

    /// Sends the worker's current groups to its guard.
    pub fn send_groups(&mut self, node: usize) {
        let specs = self.rules.at(self.nodes[node].revision).to_vec();
        self.input(node, LeaseEvent::Groups(specs));
    }

    /// Like [`Self::send_groups`], but one group's interface is missing, so this node is not its
    /// candidate.
    fn send_groups_without_interface(&mut self, node: usize) {
        let mut specs = self.rules.at(self.nodes[node].revision).to_vec();
        let me = self.nodes[node].id;
        let lacking = self.rng.below(specs.len() as u64) as usize;
        specs
            .iter_mut()
            .skip(lacking)
            .take(1)
            .for_each(|order| order.candidates.retain(|candidate| *candidate != me));
        self.input(node, LeaseEvent::Groups(specs));
    }
}

fn one_of<'a>(specs: &'a mut [GroupSpec], rng: &mut SimRng) -> Option<&'a mut GroupSpec> {
    let at = rng.below(specs.len() as u64) as usize;
    specs.get_mut(at)
}

/// Renames a group, splits one, or moves an address to another group. A group left empty is
/// removed.
fn move_addresses(specs: &mut Vec<GroupSpec>, rng: &mut SimRng) {
    let free: Vec<VipName> = NAMES
        .iter()
        .map(|free| name(free))
        .filter(|free| specs.iter().all(|order| order.group.name != *free))
        .collect();
    let fresh = free.get(rng.below(free.len() as u64) as usize).cloned();
    let kind = rng.below(3);
    let other = rng.below(specs.len() as u64) as usize;
    let Some(from) = one_of(specs, rng) else { return };
    let Some(moved) = from.group.addresses.first().copied() else { return };
    match (kind, fresh) {
        (0, Some(fresh)) => from.group.name = fresh,
        (1, Some(fresh)) if from.group.addresses.len() > 1 => {
            let mut split = from.clone();
            from.group.addresses.remove(&moved);
            (split.group.name, split.group.addresses) = (fresh, [moved].into());
            specs.push(split);
        }
        _ => {
            from.group.addresses.remove(&moved);
            specs[other].group.addresses.insert(moved);
            specs.retain(|order| !order.group.addresses.is_empty());
        }
    }
}
