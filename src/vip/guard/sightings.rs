//! Monitors this node's interfaces: unusable links, VIPs that should not be present, and held VIPs
//! that are missing.

use super::{
    links::{Links, Unusable},
    placement::Placement,
    problem::GuardProblem,
    protocol::GroupOrder,
    strays::{Stray, Strays},
};
use lvs_base::clock::BootInstant;
use lvs_dataplane::kernel::io::{address::LOOPBACK, changes::{Change, LinkState}, virtual_links::below};
use lvs_model::{NodeId, Obstacles, VipName, host_prefix};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

mod sources;

/// Minimum interval between restores of a VIP that another program keeps removing.
const PUT_BACK_EVERY: Duration = Duration::from_millis(50);
/// Limit on problems in `status`. The log has all of them.
const MOST_PROBLEMS: usize = 32;

/// The addresses that the leases have on interfaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Claims {
    /// Placements that the leases may legitimately occupy.
    pub ours: BTreeSet<Placement>,
    /// Placements of each held group.
    pub held: BTreeMap<VipName, BTreeSet<Placement>>,
}

/// The actions that follow from the state of the interfaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Judgement {
    /// Groups whose interface is unusable, with the reasons.
    pub barred: Obstacles,
    /// Groups to reinstall and announce.
    pub disturbed: Vec<VipName>,
    /// Addresses to remove. Report each result with [`InterfaceMonitor::record_removal`].
    pub strays: Vec<Stray>,
}

/// The VRRP settings that determine a group's source address.
#[derive(Clone, Debug)]
struct Speaking {
    interface: String,
    is_ipv4: bool,
    peers: BTreeSet<IpAddr>,
}

/// A model of this machine's interfaces and addresses.
///
/// It evaluates the resulting state rather than single events. The kernel notifies before it
/// acknowledges a request, so the guard's own changes never look foreign.
#[derive(Clone, Debug)]
pub struct Sightings {
    /// This node's own address, which is never removed.
    own: IpAddr,
    links: Links,
    addresses: BTreeSet<(u32, IpAddr, u8)>,
    /// The guard's virtual MAC links by index, each with its name and parent index.
    above: BTreeMap<u32, (String, u32)>,
    /// Interfaces without ARP.
    without_arp: BTreeSet<u32>,
    /// Something changed since the last assessment.
    changed: bool,
    /// A link changed since the last assessment.
    links_changed: bool,
    /// The addresses of all configured groups.
    groups: BTreeMap<IpAddr, VipName>,
    /// Groups for which this node is a real server that does not answer ARP.
    silent: BTreeSet<VipName>,
    /// The interfaces of the groups that this node is eligible for.
    mine: BTreeMap<VipName, BTreeSet<String>>,
    speaking: BTreeMap<VipName, Speaking>,
    /// Blocked groups, with the interface at fault.
    barred: BTreeMap<VipName, (String, Unusable)>,
    /// Interfaces that came back up since the last assessment.
    flapped: BTreeSet<u32>,
    /// Time of each group's last restore.
    put_back: BTreeMap<VipName, BootInstant>,
    /// Time of a restore that the rate limit has deferred.
    next_put_back: Option<BootInstant>,
    strays: Strays,
}

impl Sightings {
    /// `own` is this node's address.
    pub fn new(own: IpAddr) -> Self {
        Self {
            own,
            links: Links::default(),
            addresses: BTreeSet::new(),
            above: BTreeMap::new(),
            without_arp: BTreeSet::new(),
            changed: true,
            links_changed: true,
            groups: BTreeMap::new(),
            silent: BTreeSet::new(),
            mine: BTreeMap::new(),
            speaking: BTreeMap::new(),
            barred: BTreeMap::new(),
            flapped: BTreeSet::new(),
            put_back: BTreeMap::new(),
            next_put_back: None,
            strays: Strays::default(),
        }
    }

    /// Replaces the state with a full dump, interfaces first. In the `first` dump, links that are
    /// up count as long established.
    pub fn list(&mut self, changes: Vec<Change>, first: bool, now: BootInstant) {
        self.addresses.clear();
        self.above.clear();
        self.without_arp.clear();
        (self.changed, self.links_changed) = (true, true);
        let index = |change: &Change| match change {
            Change::Link { index, .. } => Some(*index),
            Change::LinkGone { .. } | Change::Address { .. } => None,
        };
        self.links.retain(&changes.iter().filter_map(index).collect());
        for change in changes {
            self.take(change, !first, now);
        }
    }

    /// Applies an event. Returns false if it refers to an unknown interface, which requires a new
    /// dump.
    pub fn change(&mut self, change: Change, now: BootInstant) -> bool {
        let known = match &change {
            Change::Address { index, gone, .. } => *gone || self.links.name(*index).is_some() || self.above.contains_key(index),
            Change::Link { .. } | Change::LinkGone { .. } => true,
        };
        self.take(change, true, now);
        known
    }

    fn take(&mut self, change: Change, watched: bool, now: BootInstant) {
        match change {
            Change::Link { index, name, other_names, state, has_arp } => {
                (self.changed, self.links_changed) = (true, true);
                self.without_arp.remove(&index);
                self.without_arp.extend((!has_arp).then_some(index));
                if let Some(over) = below(&name) {
                    self.above.insert(index, (name, over));
                } else if self.links.set(index, (name, other_names), state, watched, now) {
                    self.flapped.insert(index);
                }
            }
            Change::LinkGone { index } => {
                (self.changed, self.links_changed) = (true, true);
                self.links.remove(index);
                self.above.remove(&index);
                self.without_arp.remove(&index);
                self.addresses.retain(|(on, ..)| *on != index);
            }
            Change::Address { index, address, prefix, gone: false } => {
                self.changed |= self.addresses.insert((index, address, prefix));
            }
            Change::Address { index, address, prefix, gone: true } => {
                self.changed |= self.addresses.remove(&(index, address, prefix));
            }
        }
    }

    pub fn set_groups(&mut self, orders: &[GroupOrder], me: NodeId) {
        (self.changed, self.links_changed) = (true, true);
        let addresses = |order: &GroupOrder| {
            order.group.addresses.iter().map(|address| (*address, order.group.name.clone())).collect::<Vec<_>>()
        };
        self.groups = orders.iter().flat_map(addresses).collect();
        self.silent = orders.iter().filter(|order| order.is_silent).map(|order| order.group.name.clone()).collect();
        self.speaking = orders.iter().filter_map(Self::speaks).collect();
        let mine = orders.iter().filter(|order| order.candidates.contains(&me));
        let interfaces = |order: &GroupOrder| order.group.interfaces().into_iter().map(str::to_owned).collect();
        self.mine = mine.map(|order| (order.group.name.clone(), interfaces(order))).collect();
    }

    /// Returns true if [`InterfaceMonitor::assess`] may have a new result. The guard's own address
    /// changes arrive as events too.
    pub fn has_news(&self, is_busy: bool, now: BootInstant) -> bool {
        let changed = if is_busy { self.links_changed } else { self.changed };
        changed || self.deadline(is_busy).is_some_and(|deadline| deadline <= now)
    }

    /// Returns the actions to take. Call only after applying all events, or the guard's own changes
    /// look foreign. While `is_busy` with address changes, only links are assessed.
    pub fn judge(&mut self, claims: &Claims, is_busy: bool, now: BootInstant) -> Judgement {
        (self.changed, self.links_changed) = (is_busy && self.changed, false);
        let before = self.barred.clone();
        let unusable = |(group, interfaces): (&VipName, &BTreeSet<String>)| {
            let was = claims.held.contains_key(group) && !before.contains_key(group);
            let mut each = interfaces.iter();
            let why = each.find_map(|interface| Some((interface.clone(), self.links.usable(interface, was, now).err()?)))?;
            Some((group.clone(), why))
        };
        self.barred = self.mine.iter().filter_map(unusable).collect();
        if is_busy {
            return Judgement { barred: self.obstacles(), ..Judgement::default() };
        }
        let disturbed = self.disturbed(claims, now);
        let found = self.found(&claims.ours);
        Judgement { barred: self.obstacles(), disturbed, strays: self.strays.are(&found, now) }
    }

    /// Held groups with a missing address, or whose link flapped briefly, so that neighbours and
    /// switches may have forgotten them.
    fn disturbed(&mut self, claims: &Claims, now: BootInstant) -> Vec<VipName> {
        let flapped = std::mem::take(&mut self.flapped);
        self.put_back.retain(|group, _| claims.held.contains_key(group));
        self.next_put_back = None;
        let mut disturbed = Vec::new();
        for (group, places) in claims.held.iter().filter(|(group, _)| !self.barred.contains_key(*group)) {
            let is_disturbed = |(interface, address): &Placement| {
                let index = self.links.index(interface);
                index.is_some_and(|index| flapped.contains(&index) || !self.has(index, *address))
            };
            if !places.iter().any(is_disturbed) {
                continue;
            }
            match self.put_back.get(group).map(|last| *last + PUT_BACK_EVERY).filter(|next| now < *next) {
                Some(next) => self.next_put_back = self.next_put_back.into_iter().chain([next]).min(),
                None => {
                    self.put_back.insert(group.clone(), now);
                    disturbed.push(group.clone());
                }
            }
        }
        disturbed
    }

    /// Returns true if the VIP is on the interface or on one of its virtual links.
    fn has(&self, interface: u32, vip: IpAddr) -> bool {
        let is_on = |index: u32| self.addresses.contains(&(index, vip, host_prefix(&vip)));
        is_on(interface) || self.above.iter().any(|(link, (_, over))| *over == interface && is_on(*link))
    }

    /// Finds VIPs that the leases did not install. `lo` belongs to the real-server role. A real
    /// server may also keep them on a dummy interface or tunnel, where nothing answers ARP. An
    /// address with a network prefix is still unexpected there, because it blackholes that network.
    fn found(&self, ours: &BTreeSet<Placement>) -> Vec<Stray> {
        let ours: BTreeSet<(u32, IpAddr)> =
            ours.iter().filter_map(|(interface, address)| Some((self.links.index(interface)?, *address))).collect();
        let found = self.addresses.iter().filter_map(|(index, address, prefix)| {
            let group = self.groups.get(address)?.clone();
            let above = self.above.get(index).map(|(name, over)| (name.as_str(), *over));
            let (interface, over) = above.or_else(|| Some((self.links.name(*index)?, *index)))?;
            let is_alone = *prefix == host_prefix(address) && self.without_arp.contains(index);
            let is_unheard = interface == LOOPBACK || is_alone && self.silent.contains(&group);
            let is_stray = !is_unheard && *address != self.own && !ours.contains(&(over, *address));
            let interface = interface.to_owned();
            is_stray.then_some(Stray { group, address: *address, interface })
        });
        found.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Records the result of a removal and returns the number of attempts so far.
    pub fn taken_off(&mut self, stray: &Stray, result: Result<(), String>, now: BootInstant) -> u32 {
        self.strays.taken_off(stray, result, now)
    }

    /// Time of the next assessment without an event.
    pub fn deadline(&self, is_busy: bool) -> Option<BootInstant> {
        let settling = self.barred.values().filter(|(_, why)| *why == Unusable::Settling);
        let steady = settling.filter_map(|(interface, _)| self.links.steady_at(interface));
        let of_addresses = self.strays.deadline().into_iter().chain(self.next_put_back).filter(|_| !is_busy);
        steady.chain(of_addresses).min()
    }

    /// Current problems, for `status`.
    pub fn problems(&self) -> Vec<GuardProblem> {
        let barred = self.barred.iter().filter_map(|(group, (interface, why))| {
            // The worker reports missing interfaces.
            let state = Some(said(*why)).filter(|_| *why != Unusable::Absent)?.to_owned();
            Some(GuardProblem::InterfaceDown { group: group.clone(), interface: interface.clone(), state })
        });
        barred.chain(self.strays.problems()).take(MOST_PROBLEMS).collect()
    }

    fn obstacles(&self) -> Obstacles {
        let why = |(interface, why): &(String, Unusable)| match why {
            Unusable::Absent => format!("no interface {interface}"),
            Unusable::Down(_) | Unusable::Settling => format!("its interface {interface} {}", said(*why)),
        };
        self.barred.iter().map(|(group, reason)| (group.clone(), why(reason))).collect()
    }
}

fn said(why: Unusable) -> &'static str {
    match why {
        Unusable::Absent => "does not exist",
        Unusable::Down(LinkState::SetDown) => "is administratively down",
        Unusable::Down(LinkState::NoCarrier) => "has no carrier",
        Unusable::Down(LinkState::NotOperational) => "is not operational (see `operstate` in `ip link`)",
        Unusable::Down(LinkState::Up) | Unusable::Settling => "has been up for less than a second",
    }
}

#[cfg(test)]
mod tests;
