//! What this node sees on its own interfaces: which groups have a link that carries them, which VIPs are where they should not be, and which are gone
//! from where they should be. Pure.

use super::{
    links::{Links, Unusable},
    placement::Placement,
    problem::GuardProblem,
    protocol::GroupOrder,
    strays::{Stray, Strays},
};
use crate::{
    clock::BootInstant,
    kernel::io::{
        address::LOOPBACK,
        changes::{Change, LinkState},
        virtual_links::below,
    },
    model::{NodeId, Obstacles, VipName, host_prefix},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

mod sources;

/// A VIP that somebody else takes off again and again is put back with this pause.
const PUT_BACK_EVERY: Duration = Duration::from_millis(50);
/// Lines for `status`; the log has all.
const MOST_PROBLEMS: usize = 32;

/// What the leases have on interfaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Claims {
    /// Where a VIP may be because of them.
    pub ours: BTreeSet<Placement>,
    /// Where the VIPs of each group are that is held.
    pub held: BTreeMap<VipName, BTreeSet<Placement>>,
}

/// What is to be done.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Judgement {
    /// Which groups this node cannot hold because of their interface, and why.
    pub barred: Obstacles,
    /// Groups whose addresses are to be put on again and announced.
    pub disturbed: Vec<VipName>,
    /// To be taken off, each answered with [`Sightings::taken_off`].
    pub strays: Vec<Stray>,
}

/// Where a group that is held by VRRP is advertised.
#[derive(Clone, Debug)]
struct Speaking {
    interface: String,
    is_ipv4: bool,
    peers: BTreeSet<IpAddr>,
}

/// See the file's first line.
#[derive(Clone, Debug)]
pub struct Sightings {
    /// This node's own address, which is never taken off.
    own: IpAddr,
    links: Links,
    addresses: BTreeSet<(u32, IpAddr, u8)>,
    /// The links on which the guard has VIPs of an interface, by their index: the name of each, and the interface.
    above: BTreeMap<u32, (String, u32)>,
    /// Interfaces without ARP.
    without_arp: BTreeSet<u32>,
    /// Something is not as it was at the last judgement.
    changed: bool,
    /// The same of interfaces alone.
    links_changed: bool,
    /// The addresses of every group of the rules.
    groups: BTreeMap<IpAddr, VipName>,
    /// The groups whose VIPs this node has as a real server, without answering for them.
    silent: BTreeSet<VipName>,
    /// The interfaces of the groups that this node may hold.
    mine: BTreeMap<VipName, BTreeSet<String>>,
    /// Where the groups that are held by VRRP are advertised.
    speaking: BTreeMap<VipName, Speaking>,
    /// Those that cannot be held, with the interface that is why.
    barred: BTreeMap<VipName, (String, Unusable)>,
    /// Interfaces that have been down since the last judgement.
    flapped: BTreeSet<u32>,
    /// When a group was put back.
    put_back: BTreeMap<VipName, BootInstant>,
    /// A group's addresses are gone, and it is to be put back then.
    next_put_back: Option<BootInstant>,
    strays: Strays,
}

impl Sightings {
    /// `own`: this node's own address.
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

    /// All that there is, interfaces first. `first`: nobody has looked before, so that what is up may have been so for long.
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

    /// A change. Returns whether it is understood: if not, everything is to be listed anew.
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

    /// The rules: every group. `me` is this node.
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

    /// Whether [`Sightings::judge`] may have something to say that it has not said. What the leases do to addresses comes back as a change.
    pub fn has_news(&self, is_busy: bool, now: BootInstant) -> bool {
        let changed = if is_busy { self.links_changed } else { self.changed };
        changed || self.deadline(is_busy).is_some_and(|deadline| deadline <= now)
    }

    /// What is to be done now. Call it only when every change so far has been taken, or what the leases have just done looks like somebody else's doing. `is_busy`:
    /// addresses are being put on or taken off, so that only links can be judged; the rest is when that is done.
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

    /// Groups that are held, and are not where they are held, or whose interface was down too shortly to be seen: neighbours and switches may have
    /// forgotten them.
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

    /// Whether a VIP is on an interface, or on a link over it.
    fn has(&self, interface: u32, vip: IpAddr) -> bool {
        let is_on = |index: u32| self.addresses.contains(&(index, vip, host_prefix(&vip)));
        is_on(interface) || self.above.iter().any(|(link, (_, over))| *over == interface && is_on(*link))
    }

    /// VIPs on interfaces where the leases have not put them. `lo` is the real-server role's. A real server of old may have them on a dummy interface or a tunnel, too:
    /// nobody hears of them there, since this node is silent about them. One with a network takes all of that to where nobody is, and is a stray.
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

    /// One was taken off, or the kernel has refused that. Returns how often that was tried by now.
    pub fn taken_off(&mut self, stray: &Stray, result: Result<(), String>, now: BootInstant) -> u32 {
        self.strays.taken_off(stray, result, now)
    }

    /// When [`Sightings::judge`] is due even if nothing changes.
    pub fn deadline(&self, is_busy: bool) -> Option<BootInstant> {
        let settling = self.barred.values().filter(|(_, why)| *why == Unusable::Settling);
        let steady = settling.filter_map(|(interface, _)| self.links.steady_at(interface));
        let of_addresses = self.strays.deadline().into_iter().chain(self.next_put_back).filter(|_| !is_busy);
        steady.chain(of_addresses).min()
    }

    /// One line for each thing that a person should look at.
    pub fn problems(&self) -> Vec<GuardProblem> {
        let barred = self.barred.iter().filter_map(|(group, (interface, why))| {
            // The worker tells of those that are not there.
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
        Unusable::Absent => "is not there",
        Unusable::Down(LinkState::SetDown) => "is set down",
        Unusable::Down(LinkState::NoCarrier) => "has no carrier",
        Unusable::Down(LinkState::NotOperational) => "is not in operation (see `operstate` of `ip link`)",
        Unusable::Down(LinkState::Up) | Unusable::Settling => "has been up for less than a second",
    }
}

#[cfg(test)]
mod tests;
