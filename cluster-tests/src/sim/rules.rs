//! The simulated configuration: VIP groups with their addresses and candidates. Each guard receives
//! the revisions in order, with its own delay.

use super::rng::SimRng;
use lvs_kernel::fence::Packets;
use lvs_model::{NodeId, OnQuorumLoss, VipGroup, VipName, VrrpPriority};
use lvs_vip::guard::{Placement, protocol::GroupSpec};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};

const INTERFACE: &str = "eth0";
pub(super) const NAMES: [&str; 5] = ["web", "mail", "db", "www", "ldap"];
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
        self.at(self.newest()).iter().flat_map(|spec| &spec.group.addresses).copied().collect()
    }

    pub(super) fn add(&mut self, next: Vec<GroupSpec>) {
        self.revisions.push(next);
    }
}

/// One group with one address, for scripted tests. It has no services, so its address is removed
/// before the lease is released.
pub fn one_group(candidates: &[usize]) -> Vec<GroupSpec> {
    vec![GroupSpec { packets: Packets::Stop, ..group_spec(0, [address(0, 0)].into(), candidates) }]
}

/// Up to three groups, with one or two addresses each.
pub fn random_groups(nodes: usize, rng: &mut SimRng) -> Vec<GroupSpec> {
    let groups = rng.between(1, 3) as usize;
    (0..groups)
        .map(|group| {
            group_spec(group, random_addresses(group, rng), &random_candidates(nodes, rng))
        })
        .collect()
}

pub fn placement(address: IpAddr) -> Placement {
    (INTERFACE.to_owned(), address)
}

/// The third group has no services, so it waits for a silent holder.
pub(super) fn group_spec(
    group: usize,
    addresses: BTreeSet<IpAddr>,
    candidates: &[usize],
) -> GroupSpec {
    let has_services = group < 2;
    let group = VipGroup {
        on_quorum_loss: OnQuorumLoss::Release,
        ..VipGroup::new(name(NAMES[group]), INTERFACE, addresses)
    };
    GroupSpec {
        group,
        candidates: candidates.iter().map(|node| NodeId(*node as u64)).collect(),
        packets: if has_services { Packets::Forward } else { Packets::Stop },
        is_silent: false,
        may_be_gateway: false,
        priority: VrrpPriority::default(),
        head_start: 0,
        failover_wait: Duration::from_nanos(if has_services { 0 } else { 2 * super::TTL }),
    }
}

pub(super) fn name(of: &str) -> VipName {
    of.parse().expect("a legal name")
}

fn address(group: usize, host: u8) -> IpAddr {
    let group = u8::try_from(group).expect("few groups");
    IpAddr::from([192, 0, group, 10 + host])
}

pub(super) fn random_addresses(group: usize, rng: &mut SimRng) -> BTreeSet<IpAddr> {
    let mut hosts: Vec<u8> = (0..POOL).collect();
    rng.shuffle(&mut hosts);
    hosts.truncate(rng.between(1, 2) as usize);
    hosts.into_iter().map(|host| address(group, host)).collect()
}

pub(super) fn random_candidates(nodes: usize, rng: &mut SimRng) -> Vec<usize> {
    let mut candidates: Vec<usize> = (0..nodes).collect();
    rng.shuffle(&mut candidates);
    candidates.truncate(rng.between(2, 3) as usize);
    candidates
}
