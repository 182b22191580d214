//! Monitors this node's interfaces: unusable links, VIPs that should not be present, and held VIPs
//! that are missing.

use super::{
    links::{Links, Unusable},
    placement::{Placement, VirtualLink},
    problem::GuardProblem,
    protocol::GroupSpec,
    unexpected_addresses::{UnexpectedAddress, UnexpectedAddresses},
};
use lvs_base::clock::BootInstant;
use lvs_kernel::{
    ForeignVip,
    io::{
        address::LOOPBACK,
        changes::{LinkState, NetworkChange},
        parent_index,
    },
};
use lvs_model::{
    HoldBlockers, NodeId, VipName, host_prefix, is_link_scoped, vrrp_router::advertised,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};

/// Minimum interval between restores of a VIP that another program keeps removing.
const RESTORE_INTERVAL: Duration = Duration::from_millis(50);
/// Limit on problems in `status`. The log has all of them.
const MAX_PROBLEMS: usize = 32;

/// The addresses that the leases have on interfaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ClaimedPlacements {
    /// Placements that the leases may legitimately occupy.
    pub ours: BTreeSet<Placement>,
    /// Placements of each held group.
    pub held: BTreeMap<VipName, BTreeSet<Placement>>,
}

/// The actions that follow from the state of the interfaces.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct InterfaceAssessment {
    /// Groups whose interface is unusable, with the reasons.
    pub blocked: HoldBlockers,
    /// Groups to reinstall and announce.
    pub to_restore: Vec<VipName>,
    /// This director's other addresses on interfaces with a new MAC address. Servers would send
    /// responses to the old one until their caches expire.
    pub to_announce: Vec<Placement>,
    /// Addresses to remove. Report each result with [`InterfaceMonitor::record_removal`].
    pub unexpected: Vec<UnexpectedAddress>,
}

/// The VRRP settings that determine a group's source address.
#[derive(Clone, Debug)]
struct VrrpBinding {
    interface: String,
    is_ipv4: bool,
    peers: BTreeSet<IpAddr>,
    /// False with `track_primary = false`.
    needs_carrier: bool,
}

/// A model of this machine's interfaces and addresses.
///
/// It evaluates the resulting state rather than single events. The kernel notifies before it
/// acknowledges a request, so the guard's own changes never look foreign.
#[derive(Clone, Debug)]
pub struct InterfaceMonitor {
    /// This node's own address, which is never removed.
    own: IpAddr,
    /// Reads that sysctl of an interface. The kernel sends no event when it changes.
    arp_ignore: fn(&str) -> u8,
    links: Links,
    addresses: BTreeSet<(u32, IpAddr, u8)>,
    /// The guard's virtual MAC links by index, each with its name and parent index.
    virtual_links: BTreeMap<u32, (String, u32)>,
    /// The configured names of virtual MAC links, each with its parent interface.
    link_names: BTreeMap<String, String>,
    /// Interfaces without ARP.
    without_arp: BTreeSet<u32>,
    /// The Ethernet address of each interface.
    macs: BTreeMap<u32, Option<[u8; 6]>>,
    /// Interfaces whose Ethernet address changed since the last assessment.
    readdressed: BTreeSet<u32>,
    /// Something changed since the last assessment.
    changed: bool,
    /// A link changed since the last assessment.
    links_changed: bool,
    /// The addresses of all configured groups.
    groups: BTreeMap<IpAddr, VipName>,
    /// The prefix lengths of those that have one.
    prefixes: BTreeMap<IpAddr, u8>,
    /// The interfaces of the link-local ones. On any other interface, they are no VIPs.
    scopes: BTreeMap<IpAddr, String>,
    /// Groups for which this node is a real server that does not answer ARP.
    silent: BTreeSet<VipName>,
    /// The interfaces of the groups that this node is eligible for.
    eligible: BTreeMap<VipName, BTreeSet<String>>,
    vrrp_bindings: BTreeMap<VipName, VrrpBinding>,
    /// The last source address of each unicast VRRP group that was one of its `peers`.
    listed_sources: BTreeMap<VipName, IpAddr>,
    /// Blocked groups, with the interface at fault.
    blocked: BTreeMap<VipName, (String, Unusable)>,
    /// Interfaces that came back up or changed their MAC address since the last assessment.
    flapped: BTreeSet<u32>,
    /// Time of each group's last restore.
    restored_at: BTreeMap<VipName, BootInstant>,
    /// Time of a restore that the rate limit has deferred.
    next_restore: Option<BootInstant>,
    unexpected: UnexpectedAddresses,
}

impl InterfaceMonitor {
    /// `own` is this node's address.
    pub fn new(own: IpAddr, arp_ignore: fn(&str) -> u8) -> Self {
        Self {
            own,
            arp_ignore,
            links: Links::default(),
            addresses: BTreeSet::new(),
            virtual_links: BTreeMap::new(),
            link_names: BTreeMap::new(),
            without_arp: BTreeSet::new(),
            macs: BTreeMap::new(),
            readdressed: BTreeSet::new(),
            changed: true,
            links_changed: true,
            groups: BTreeMap::new(),
            prefixes: BTreeMap::new(),
            scopes: BTreeMap::new(),
            silent: BTreeSet::new(),
            eligible: BTreeMap::new(),
            vrrp_bindings: BTreeMap::new(),
            listed_sources: BTreeMap::new(),
            blocked: BTreeMap::new(),
            flapped: BTreeSet::new(),
            restored_at: BTreeMap::new(),
            next_restore: None,
            unexpected: UnexpectedAddresses::default(),
        }
    }

    /// Replaces the state with a full dump, interfaces first. In the `first` dump, links that are
    /// up count as long established.
    pub fn apply_dump(&mut self, changes: Vec<NetworkChange>, first: bool, now: BootInstant) {
        self.addresses.clear();
        self.virtual_links.clear();
        self.without_arp.clear();
        self.changed = true;
        self.links_changed = true;
        let index = |change: &NetworkChange| match change {
            NetworkChange::Link { index, .. } => Some(*index),
            NetworkChange::LinkGone { .. } | NetworkChange::Address { .. } => None,
        };
        let listed = changes.iter().filter_map(index).collect();
        self.links.retain(&listed);
        self.macs.retain(|index, _| listed.contains(index));
        for change in changes {
            self.apply(change, !first, now);
        }
    }

    /// Applies an event. Returns false if it refers to an unknown interface, which requires a new
    /// dump.
    pub fn apply_event(&mut self, change: NetworkChange, now: BootInstant) -> bool {
        let known = match &change {
            NetworkChange::Address { index, gone, .. } => {
                *gone || self.links.name(*index).is_some() || self.virtual_links.contains_key(index)
            }
            NetworkChange::Link { .. } | NetworkChange::LinkGone { .. } => true,
        };
        self.apply(change, true, now);
        known
    }

    fn apply(&mut self, change: NetworkChange, watched: bool, now: BootInstant) {
        match change {
            NetworkChange::Link { index, name, alt_names: other_names, state, has_arp, mac } => {
                if self.macs.insert(index, mac).is_some_and(|former| former != mac) {
                    self.readdressed.insert(index);
                    self.flapped.insert(index);
                }
                self.changed = true;
                self.links_changed = true;
                self.without_arp.remove(&index);
                self.without_arp.extend((!has_arp).then_some(index));
                if let Some(over) = parent_index(&name) {
                    self.virtual_links.insert(index, (name, over));
                } else if self.links.set(index, (name, other_names), state, watched, now) {
                    self.flapped.insert(index);
                }
                self.find_named_links();
            }
            NetworkChange::LinkGone { index } => {
                self.changed = true;
                self.links_changed = true;
                self.links.remove(index);
                self.macs.remove(&index);
                self.virtual_links.remove(&index);
                self.without_arp.remove(&index);
                self.addresses.retain(|(on, ..)| *on != index);
            }
            NetworkChange::Address { index, address, prefix, gone: false } => {
                self.changed |= self.addresses.insert((index, address, prefix));
            }
            NetworkChange::Address { index, address, prefix, gone: true } => {
                self.changed |= self.addresses.remove(&(index, address, prefix));
            }
        }
    }

    fn find_named_links(&mut self) {
        let found = self.link_names.iter().filter_map(|(name, over)| {
            Some((self.links.index(name)?, (name.clone(), self.links.index(over)?)))
        });
        self.virtual_links.extend(found);
    }

    pub fn set_groups(&mut self, specs: &[GroupSpec], me: NodeId) {
        self.changed = true;
        self.links_changed = true;
        let addresses = |spec: &GroupSpec| {
            spec.group
                .addresses
                .iter()
                .map(|address| (*address, spec.group.name.clone()))
                .collect::<Vec<_>>()
        };
        self.groups = specs.iter().flat_map(addresses).collect();
        let options = specs.iter().flat_map(|spec| &spec.group.address_options);
        self.prefixes =
            options.filter_map(|(vip, options)| Some((*vip, options.prefix?))).collect();
        let placements = specs.iter().flat_map(|spec| spec.group.placements());
        let scoped = placements.filter(|(_, vip)| is_link_scoped(vip));
        self.scopes = scoped.map(|(interface, vip)| (vip, interface.to_owned())).collect();
        self.silent = specs
            .iter()
            .filter(|spec| spec.is_silent)
            .map(|spec| spec.group.name.clone())
            .collect();
        let links = specs.iter().filter_map(|spec| VirtualLink::for_group(&spec.group));
        self.link_names = links.filter_map(|link| Some((link.name?, link.over))).collect();
        self.find_named_links();
        self.vrrp_bindings = specs.iter().filter_map(Self::vrrp_binding).collect();
        let eligible = specs.iter().filter(|spec| spec.candidates.contains(&me));
        let interfaces =
            |spec: &GroupSpec| spec.group.interfaces().into_iter().map(str::to_owned).collect();
        self.eligible = eligible.map(|spec| (spec.group.name.clone(), interfaces(spec))).collect();
    }

    /// Returns true if [`InterfaceMonitor::assess`] may have a new result. The guard's own address
    /// changes arrive as events too.
    pub fn has_changes(&self, is_busy: bool, now: BootInstant) -> bool {
        let changed = if is_busy { self.links_changed } else { self.changed };
        changed || self.deadline(is_busy).is_some_and(|deadline| deadline <= now)
    }

    /// Returns the actions to take. Call only after applying all events, or the guard's own changes
    /// look foreign. While `is_busy` with address changes, only links are assessed.
    pub fn assess(
        &mut self,
        claims: &ClaimedPlacements,
        is_busy: bool,
        now: BootInstant,
    ) -> InterfaceAssessment {
        self.changed = is_busy && self.changed;
        self.links_changed = false;
        let before = self.blocked.clone();
        let unusable = |(group, interfaces): (&VipName, &BTreeSet<String>)| {
            let was = claims.held.contains_key(group) && !before.contains_key(group);
            let mut each = interfaces.iter();
            let why = each.find_map(|interface| {
                let why = self.links.usable(interface, was, now).err()?;
                (!self.tolerates(group, interface, why)).then(|| (interface.clone(), why))
            })?;
            Some((group.clone(), why))
        };
        self.blocked = self.eligible.iter().filter_map(unusable).collect();
        if is_busy {
            return InterfaceAssessment {
                blocked: self.blockers(),
                ..InterfaceAssessment::default()
            };
        }
        let to_restore = self.groups_to_restore(claims, now);
        let found = self.find_unexpected(&claims.ours);
        InterfaceAssessment {
            blocked: self.blockers(),
            to_restore,
            to_announce: self.own_addresses_to_announce(),
            unexpected: self.unexpected.update(&found, now),
        }
    }

    /// Returns true if a VRRP group ignores this fault of its own interface. Nothing can be sent on
    /// one that is absent or set down.
    fn tolerates(&self, group: &VipName, interface: &str, why: Unusable) -> bool {
        let binding =
            self.vrrp_bindings.get(group).filter(|binding| binding.interface == interface);
        binding.is_some_and(|binding| !binding.needs_carrier)
            && !matches!(why, Unusable::Absent | Unusable::Down(LinkState::SetDown))
    }

    /// Held groups with a missing address, or whose link flapped briefly, so that neighbours and
    /// switches may have forgotten them.
    fn own_addresses_to_announce(&mut self) -> Vec<Placement> {
        let mut readdressed = std::mem::take(&mut self.readdressed);
        let is_for_vips = |index: &u32| {
            self.eligible.values().flatten().any(|name| self.links.index(name) == Some(*index))
        };
        readdressed.retain(is_for_vips);
        let own = self.addresses.iter().filter(|(index, address, _)| {
            readdressed.contains(index)
                && !is_link_scoped(address)
                && !self.groups.contains_key(address)
        });
        own.filter_map(|(index, address, _)| Some((self.links.name(*index)?.to_owned(), *address)))
            .collect()
    }

    fn groups_to_restore(&mut self, claims: &ClaimedPlacements, now: BootInstant) -> Vec<VipName> {
        let flapped = std::mem::take(&mut self.flapped);
        self.restored_at.retain(|group, _| claims.held.contains_key(group));
        self.next_restore = None;
        let mut to_restore = Vec::new();
        for (group, places) in
            claims.held.iter().filter(|(group, _)| !self.blocked.contains_key(*group))
        {
            let needs_restore = |(interface, address): &Placement| {
                let index = self.links.index(interface);
                index.is_some_and(|index| flapped.contains(&index) || !self.has(index, *address))
            };
            if !places.iter().any(needs_restore) {
                continue;
            }
            match self
                .restored_at
                .get(group)
                .map(|last| *last + RESTORE_INTERVAL)
                .filter(|next| now < *next)
            {
                Some(next) => self.next_restore = self.next_restore.into_iter().chain([next]).min(),
                None => {
                    self.restored_at.insert(group.clone(), now);
                    to_restore.push(group.clone());
                }
            }
        }
        to_restore
    }

    /// Returns true if the VIP is on the interface or on one of its virtual links.
    fn has(&self, interface: u32, vip: IpAddr) -> bool {
        let prefix = self.prefixes.get(&vip).copied().unwrap_or(host_prefix(&vip));
        let is_on = |index: u32| self.addresses.contains(&(index, vip, prefix));
        is_on(interface)
            || self.virtual_links.iter().any(|(link, (_, over))| *over == interface && is_on(*link))
    }

    /// Finds VIPs that the leases did not install, and that would answer on the network. The
    /// reconciler does that for `lo`.
    fn find_unexpected(&self, ours: &BTreeSet<Placement>) -> Vec<UnexpectedAddress> {
        let ours: BTreeSet<(u32, IpAddr)> = ours
            .iter()
            .filter_map(|(interface, address)| Some((self.links.index(interface)?, *address)))
            .collect();
        let found = self.addresses.iter().filter_map(|(index, address, _)| {
            let group = self.groups.get(address)?.clone();
            let virtual_link =
                self.virtual_links.get(index).map(|(name, over)| (name.as_str(), *over));
            let (interface, over) =
                virtual_link.or_else(|| Some((self.links.name(*index)?, *index)))?;
            let is_on_other_link =
                self.scopes.get(address).is_some_and(|own| self.links.index(own) != Some(over));
            let is_exempt = is_on_other_link || interface == LOOPBACK || *address == self.own;
            let is_unexpected = !is_exempt
                && !ours.contains(&(over, *address))
                && self.answers(&group, *address, *index);
            let interface = interface.to_owned();
            is_unexpected.then_some(UnexpectedAddress { group, address: *address, interface })
        });
        found.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns true if a VIP on the interface with this index would draw the group's clients.
    fn answers(&self, group: &VipName, address: IpAddr, index: u32) -> bool {
        let has_neighbours = !self.without_arp.contains(&index);
        // The reconciler suppresses ARP there, but may not have done so yet.
        if !has_neighbours && self.silent.contains(group) {
            return false;
        }
        let mut of_group = self.eligible.get(group).into_iter().flatten();
        if of_group.any(|interface| self.links.index(interface) == Some(index)) {
            return true;
        }
        let networks = self
            .addresses
            .iter()
            .filter_map(|(link, own, prefix)| Some((*own, *prefix, self.links.name(*link)?)));
        ForeignVip { address, has_neighbours }.answers(networks, self.arp_ignore)
    }

    /// Records the result of a removal and returns the number of attempts so far.
    pub fn record_removal(
        &mut self,
        address: &UnexpectedAddress,
        result: Result<(), String>,
        now: BootInstant,
    ) -> u32 {
        self.unexpected.record_removal(address, result, now)
    }

    /// Time of the next assessment without an event.
    pub fn deadline(&self, is_busy: bool) -> Option<BootInstant> {
        let settling = self.blocked.values().filter(|(_, why)| *why == Unusable::Settling);
        let steady = settling.filter_map(|(interface, _)| self.links.usable_at(interface));
        let address_deadlines =
            self.unexpected.deadline().into_iter().chain(self.next_restore).filter(|_| !is_busy);
        steady.chain(address_deadlines).min()
    }

    /// Current problems, for `status`.
    pub fn problems(&self) -> Vec<GuardProblem> {
        let blocked = self.blocked.iter().filter_map(|(group, (interface, why))| {
            // The worker reports missing interfaces.
            let state = (*why != Unusable::Absent).then(|| describe(*why).to_owned())?;
            Some(GuardProblem::InterfaceDown {
                group: group.clone(),
                interface: interface.clone(),
                state,
            })
        });
        blocked.chain(self.unexpected.problems()).take(MAX_PROBLEMS).collect()
    }

    fn blockers(&self) -> HoldBlockers {
        let why = |(interface, why): &(String, Unusable)| match why {
            Unusable::Absent => format!("no interface {interface}"),
            Unusable::Down(_) | Unusable::Settling => {
                format!("its interface {interface} {}", describe(*why))
            }
        };
        self.blocked.iter().map(|(group, reason)| (group.clone(), why(reason))).collect()
    }

    /// Returns `None` for a leased group.
    fn vrrp_binding(spec: &GroupSpec) -> Option<(VipName, VrrpBinding)> {
        let instance = spec.group.vrrp.as_ref()?;
        let binding = VrrpBinding {
            interface: spec.group.interface.clone(),
            is_ipv4: advertised(&spec.group).first().is_none_or(IpAddr::is_ipv4),
            peers: instance.peers.clone(),
            needs_carrier: !instance.dont_track_primary,
        };
        Some((spec.group.name.clone(), binding))
    }

    /// The source address of each VRRP group that has one.
    pub fn vrrp_sources(&mut self) -> BTreeMap<VipName, IpAddr> {
        let mut sources = BTreeMap::new();
        for (group, binding) in &self.vrrp_bindings {
            let Some(source) = self.source_on(binding) else { continue };
            if binding.peers.contains(&source) {
                self.listed_sources.insert(group.clone(), source);
            } else if self.listed_sources.get(group).is_some_and(|old| binding.peers.contains(old))
            {
                // The peers neither accept another address nor send to it.
                continue;
            }
            sources.insert(group.clone(), source);
        }
        self.listed_sources.retain(|group, _| self.vrrp_bindings.contains_key(group));
        sources
    }

    /// The interfaces of eligible groups that use ARP, each with an IPv4 address that is not a VIP.
    pub fn arp_senders(&self) -> BTreeMap<String, Option<Ipv4Addr>> {
        let interfaces: BTreeSet<&String> = self.eligible.values().flatten().collect();
        let sender = |interface: &String| {
            let index = self.links.index(interface).filter(|_| interface != LOOPBACK)?;
            (!self.without_arp.contains(&index)).then(|| (interface.clone(), self.own_ipv4(index)))
        };
        interfaces.into_iter().filter_map(sender).collect()
    }

    /// An IPv4 address of the interface that is not a VIP.
    pub fn own_ipv4(&self, index: u32) -> Option<Ipv4Addr> {
        self.addresses.iter().find_map(|(on, address, _)| match address {
            IpAddr::V4(own) if *on == index && !self.groups.contains_key(address) => Some(*own),
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        })
    }

    fn source_on(
        &self,
        VrrpBinding { interface, is_ipv4, peers, .. }: &VrrpBinding,
    ) -> Option<IpAddr> {
        let index = self.links.index(interface)?;
        let fits = |address: &IpAddr| match address {
            IpAddr::V4(_) => *is_ipv4,
            IpAddr::V6(own) => !is_ipv4 && (own.is_unicast_link_local() || peers.contains(address)),
        };
        let here =
            self.addresses.iter().filter(|(on, ..)| *on == index).map(|(_, address, _)| *address);
        here.filter(|address| fits(address) && !self.groups.contains_key(address))
            .min_by_key(|address| (!peers.contains(address), *address != self.own, *address))
    }
}

fn describe(why: Unusable) -> &'static str {
    match why {
        Unusable::Absent => "does not exist",
        Unusable::Down(LinkState::SetDown) => "is administratively down",
        Unusable::Down(LinkState::NoCarrier) => "has no carrier",
        Unusable::Down(LinkState::NotOperational) => {
            "is not operational (see `operstate` in `ip link`)"
        }
        Unusable::Down(LinkState::Up) | Unusable::Settling => "has been up for less than a second",
    }
}

#[cfg(test)]
mod tests;
