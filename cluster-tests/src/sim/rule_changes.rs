//! Random configuration changes, and their delivery to the nodes.

use super::{
    TTL,
    rng::SimRng,
    rules::{NAMES, group_spec, name, random_addresses, random_candidates},
    world::{Event, World},
};
use lvs_model::{NodeId, VipName};
use lvs_vip::guard::{LeaseEvent, protocol::GroupSpec};

impl World {
    /// Applies a random configuration change.
    pub fn change_rules(&mut self) {
        let mut next = self.rules.at(self.rules.newest()).to_vec();
        let nodes = self.nodes.len();
        let moves = self.options.rule_changes && self.rng.chance(700);
        match self.rng.below(10) {
            _ if moves => move_addresses(&mut next, &mut self.rng),
            0..=4 => {
                if let Some(spec) = one_of(&mut next, &mut self.rng) {
                    spec.candidates = random_candidates(nodes, &mut self.rng)
                        .into_iter()
                        .map(|node| NodeId(node as u64))
                        .collect();
                }
            }
            5..=6 => {
                let group = self.rng.below(3) as usize;
                let fresh = random_addresses(group, &mut self.rng);
                let is_free = !next.iter().any(|spec| {
                    !spec.group.addresses.is_disjoint(&fresh)
                        && spec.group.name != name(NAMES[group])
                });
                if let Some(spec) =
                    next.iter_mut().find(|spec| spec.group.name == name(NAMES[group]) && is_free)
                {
                    spec.group.addresses = fresh;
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
        let back = group_spec(
            group,
            random_addresses(group, &mut self.rng),
            &random_candidates(self.nodes.len(), &mut self.rng),
        );
        let is_free = |spec: &GroupSpec| {
            spec.group.name != back.group.name
                && spec.group.addresses.is_disjoint(&back.group.addresses)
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
            .for_each(|spec| spec.candidates.retain(|candidate| *candidate != me));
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
        .filter(|free| specs.iter().all(|spec| spec.group.name != *free))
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
            specs.retain(|spec| !spec.group.addresses.is_empty());
        }
    }
}
