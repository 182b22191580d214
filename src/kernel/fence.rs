//! The desired contents of the nftables fence, and the changes that bring it up to date. No I/O.
//!
//! The set `guarded` holds the VIPs that this node may have on an interface, and `closed` those
//! that it has released while other leases continue. Both change by transaction, and only when a
//! VIP is added or removed. All leases of a node are renewed together, so one expiring element in
//! `renewed` stands for all of them. See docs/internals/lease.md.

pub mod io;
mod rules;
pub(crate) mod tables;
mod timeouts;
pub(crate) mod wire;

pub use timeouts::{FenceTimeouts, Stops, TICK, TICKET_LIFETIME};

use lvs_base::clock::BootInstant;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Interval between scans for VIPs whose addresses have expired.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Treatment of packets to a VIP whose lease has ended but whose address is still configured. ARP
/// for the VIP is blocked in every case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Packets {
    /// Drop them, starting one second after ARP. This host itself would respond to them.
    Stop,
    /// Drop them after the same delay. Until then IPVS forwards them.
    Forward,
    /// Accept them: this node is also a real server for the VIP, and the holder forwards to it.
    Take,
}

/// The traffic to block for a released VIP, regardless of the node's other leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closed {
    /// Only ARP and neighbour discovery. Packets still pass.
    Claims,
    /// Packets too.
    All,
}

/// A VIP in a set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FenceElement {
    pub vip: IpAddr,
    /// True if the packet table lists it as well as the claims table.
    pub stops_packets: bool,
}

/// Set elements across all tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Elements {
    pub guarded: Vec<FenceElement>,
    pub closed: Vec<FenceElement>,
}

/// All elements before and after a transaction. They decide which chains and rules exist.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ElementChange {
    pub before: Elements,
    pub after: Elements,
}

/// One transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FenceChange {
    /// Replace all tables.
    Replace(Elements),
    /// Apply a diff.
    Edit {
        /// Elements to delete. All of them exist.
        remove: Elements,
        add: Elements,
        /// The renewal rules need longer timeouts.
        new_timeouts: bool,
    },
}

/// The address families to fence. A kernel may lack nftables for IPv6, so those tables are created
/// only when needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Families {
    #[default]
    V4,
    Both,
}

/// The place where the IP tables receive their renewal packets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RenewalHook {
    /// On input, after IPVS has taken the clients' packets. The firewall sees renewals first.
    #[default]
    AfterIpvs,
    /// On output, where no firewall can interfere. Every packet that IPVS forwards passes it too.
    BeforeFirewall,
}

/// Determines the tables and their rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FenceLayout {
    /// The IPv6 tables stay once there has been an IPv6 VIP.
    pub families: Families,
    pub renewal_hook: RenewalHook,
    /// Timeouts only grow.
    pub timeouts: FenceTimeouts,
}

/// One VIP that may be on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct FencedVip {
    stops_packets: bool,
    /// Set if this VIP's lease has ended or was released, independently of the others.
    closed: Option<Closed>,
}

/// The part of the fence that transactions change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct FenceTables {
    vips: BTreeMap<IpAddr, FencedVip>,
    layout: FenceLayout,
}

/// The deadlines that renewals maintain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct FenceDeadlines {
    /// The earliest end of any lease.
    lease: BootInstant,
    /// The fence must stay armed until this time.
    armed: BootInstant,
}

/// The desired fence, and the one last written to the kernel. Each VIP moves through these states:
///
/// ```text
///            open            close
///  Absent ────────▶ Open ───────────▶ Closed
///    ▲               │  ◀───────────    │
///    │               │       open       │
///    └───────────────┴──────────────────┘
///       forget, or the address lifetime has run out
/// ```
#[derive(Clone, Debug, Default)]
pub struct FenceState {
    wanted: FenceTables,
    /// `None` if unknown.
    in_kernel: Option<FenceTables>,
    /// VIPs for which the two may differ, typically one in a thousand.
    dirty: BTreeSet<IpAddr>,
    /// The time by which each address's kernel lifetime will have run out.
    expiries: BTreeMap<IpAddr, BootInstant>,
    next_sweep: BootInstant,
    deadlines: FenceDeadlines,
    /// The deadlines of the last renewal. `None` forces a renewal.
    renewed: Option<FenceDeadlines>,
}

impl FenceState {
    /// Records that the VIP is being added or refreshed under a lease that ends at `until`. The
    /// kernel will have expired the address by `guarded_until`.
    pub fn open(
        &mut self,
        vip: IpAddr,
        until: BootInstant,
        guarded_until: BootInstant,
        packets: Packets,
        now: BootInstant,
    ) {
        let running = Some(self.deadlines.lease).filter(|end| *end > now);
        self.deadlines.lease = running.map_or(until, |end| end.min(until));
        let guarded_until = guarded_until.max(Stops::Packets.deadline(until));
        self.deadlines.armed = self.deadlines.armed.max(guarded_until);
        self.expiries.insert(vip, guarded_until);
        self.wanted.layout.timeouts.cover(until - now, guarded_until - now);
        if vip.is_ipv6() {
            self.wanted.layout.families = Families::Both;
        }
        self.dirty.insert(vip);
        self.wanted
            .vips
            .insert(vip, FencedVip { stops_packets: packets != Packets::Take, closed: None });
    }

    /// The leases of all open VIPs end at `until` at the earliest.
    pub fn renew(&mut self, until: BootInstant, now: BootInstant) {
        self.deadlines.lease = until;
        self.wanted.layout.timeouts.cover(until - now, Duration::ZERO);
    }

    /// Records that the VIP's lease has ended or was released. The address may still be configured.
    pub fn close(&mut self, vip: IpAddr, closed: Closed) {
        if let Some(fenced) = self.wanted.vips.get_mut(&vip) {
            self.dirty.insert(vip);
            fenced.closed = Some(closed);
        }
    }

    /// Records that the VIP is no longer on any interface.
    pub fn forget(&mut self, vip: IpAddr) {
        self.expiries.remove(&vip);
        if self.wanted.vips.remove(&vip).is_some() {
            self.dirty.insert(vip);
        }
    }

    /// Forgets the VIPs whose kernel lifetimes have run out.
    pub fn sweep(&mut self, now: BootInstant) {
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            let expired: Vec<IpAddr> =
                self.expiries.iter().filter(|(_, end)| **end <= now).map(|(vip, _)| *vip).collect();
            expired.into_iter().for_each(|vip| self.forget(vip));
        }
    }

    /// Returns true if no VIP can be on an interface.
    pub fn is_empty(&self) -> bool {
        self.wanted.vips.is_empty()
    }

    /// Returns true if the kernel is believed to have tables with a VIP. Others have no hooks.
    pub fn is_installed(&self) -> bool {
        self.in_kernel.as_ref().is_some_and(|tables| !tables.vips.is_empty())
    }

    /// Moves the hook for renewal packets, which takes new tables.
    pub fn set_renewal_hook(&mut self, hook: RenewalHook) {
        self.wanted.layout.renewal_hook = hook;
    }

    /// The elements around the next [`FenceState::change`].
    pub fn contents(&self) -> ElementChange {
        let before = self.editable().map_or_default(FenceTables::elements);
        ElementChange { before, after: self.wanted.elements() }
    }

    /// The desired tables and rules.
    pub fn layout(&self) -> FenceLayout {
        self.wanted.layout
    }

    /// The earliest end of any lease.
    pub fn lease_end(&self) -> BootInstant {
        self.deadlines.lease
    }

    /// The transaction that brings the kernel up to date, if one is needed.
    pub fn change(&self) -> Option<FenceChange> {
        let Some(in_kernel) = self.editable() else {
            return Some(FenceChange::Replace(self.wanted.elements()));
        };
        let mut remove = Elements::default();
        let mut add = Elements::default();
        for vip in &self.dirty {
            let was = in_kernel.vips.get(vip);
            let wanted = self.wanted.vips.get(vip);
            if was != wanted {
                was.into_iter().for_each(|was| remove.insert(*vip, *was));
                wanted.into_iter().for_each(|wanted| add.insert(*vip, *wanted));
            }
        }
        let new_timeouts = in_kernel.layout != self.wanted.layout;
        let differs = new_timeouts || !remove.guarded.is_empty() || !add.guarded.is_empty();
        differs.then_some(FenceChange::Edit { remove, add, new_timeouts })
    }

    /// Records that the kernel has the desired tables.
    pub fn mark_applied(&mut self) {
        let dirty = std::mem::take(&mut self.dirty);
        match &mut self.in_kernel {
            Some(in_kernel) if in_kernel.can_become(&self.wanted) => {
                // New timeouts restart the timers.
                self.renewed = self.renewed.filter(|_| in_kernel.layout == self.wanted.layout);
                in_kernel.layout = self.wanted.layout;
                for vip in dirty {
                    match self.wanted.vips.get(&vip) {
                        Some(wanted) => in_kernel.vips.insert(vip, *wanted),
                        None => in_kernel.vips.remove(&vip),
                    };
                }
            }
            None | Some(_) => (self.in_kernel, self.renewed) = (Some(self.wanted.clone()), None),
        }
    }

    /// Returns true if the kernel needs a renewal. A gain of less than a tick is not worth one.
    pub fn needs_renewal(&self) -> bool {
        let FenceDeadlines { lease, armed } = self.deadlines;
        let is_current = |last: FenceDeadlines| {
            (last.lease..last.lease + TICK).contains(&lease) && armed <= last.armed
        };
        !self.is_empty() && !self.renewed.is_some_and(is_current)
    }

    /// Records a successful renewal that started at `begun`.
    pub fn renewed(&mut self, begun: BootInstant) {
        self.renewed = Some(FenceDeadlines {
            armed: begun + self.wanted.layout.timeouts.armed(),
            ..self.deadlines
        });
    }

    /// Records that the kernel's tables no longer match those last written.
    pub fn mark_lost(&mut self) {
        self.in_kernel = None;
    }

    fn editable(&self) -> Option<&FenceTables> {
        self.in_kernel.as_ref().filter(|tables| tables.can_become(&self.wanted))
    }
}

impl FenceTables {
    /// Returns true if an edit is enough. Tables without VIPs lack the rule by which a saved copy
    /// is recognised, so the first VIP replaces them.
    fn can_become(&self, other: &FenceTables) -> bool {
        let shape = |FenceTables { vips, layout }: &FenceTables| {
            (layout.families, layout.renewal_hook, vips.is_empty())
        };
        shape(self) == shape(other)
    }

    fn elements(&self) -> Elements {
        let mut elements = Elements::default();
        self.vips.iter().for_each(|(vip, fenced)| elements.insert(*vip, *fenced));
        elements
    }
}

impl Elements {
    fn insert(&mut self, vip: IpAddr, FencedVip { stops_packets, closed }: FencedVip) {
        self.guarded.push(FenceElement { vip, stops_packets });
        self.closed.extend(closed.map(|closed| FenceElement {
            vip,
            stops_packets: stops_packets && closed == Closed::All,
        }));
    }
}

#[cfg(test)]
mod tests;
