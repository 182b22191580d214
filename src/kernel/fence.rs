//! The desired contents of the kernel's fence, and the changes that bring it up to date. Pure.
//!
//! The set `guarded` has the VIPs that this node may have on an interface, and `closed` those that
//! it has given up while other leases go on. Both change by transactions, and only when a VIP comes
//! or goes. All leases of a node are renewed together, so one expiring element in `renewed` stands
//! for all of them. See docs/lease.md, "The fence".

mod timeouts;

pub use timeouts::{Stops, TICK, TICKET_LIFETIME, Timeouts};

use crate::clock::BootInstant;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Interval between two searches for VIPs whose addresses have expired.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What becomes of packets for a VIP when its lease is over, as long as its address is still there. ARP for it is not answered in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Packets {
    /// They are stopped, a second later than ARP: this machine itself would answer them.
    Stop,
    /// They are stopped as late as that. Until then IPVS forwards them.
    Forward,
    /// They are taken: this node is a real server of the VIP, to which the holder sends them.
    Take,
}

/// What is stopped of a VIP that this node lets go, whatever becomes of its other leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closed {
    /// What it says of who has the VIP. Packets are let through.
    Claims,
    /// Packets, too.
    All,
}

/// A VIP in a set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Element {
    /// The address.
    pub vip: IpAddr,
    /// Whether the table that stops packets has it too, or only the one that stops claims.
    pub stops_packets: bool,
}

/// Elements of the sets, of all tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Elements {
    /// Of `guarded`.
    pub guarded: Vec<Element>,
    /// Of `closed`.
    pub closed: Vec<Element>,
}

/// One transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FenceChange {
    /// Replace all tables, whatever they were.
    Anew(Elements),
    /// Change what differs.
    Edit {
        /// Elements to delete. All of them exist.
        remove: Elements,
        /// Elements to add.
        add: Elements,
        /// The renewal rules need longer timeouts.
        new_timeouts: bool,
    },
}

/// Whose addresses are guarded. A kernel may have no nftables for IPv6, so it is asked for them only where they are needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Families {
    /// IPv4 alone.
    #[default]
    V4,
    /// IPv4 and IPv6.
    Both,
}

/// Determines the tables and their rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Layout {
    /// Once there was an IPv6 VIP, its tables stay.
    pub families: Families,
    /// They only grow.
    pub timeouts: Timeouts,
}

/// One VIP that may be on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Opening {
    stops_packets: bool,
    /// Its lease is over or is given up, whatever the others' are.
    closed: Option<Closed>,
}

/// The part of the fence that transactions change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Tables {
    openings: BTreeMap<IpAddr, Opening>,
    layout: Layout,
}

/// The deadlines that renewals maintain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Deadlines {
    /// The first end of all leases.
    lease: BootInstant,
    /// The fence has to stay armed until then.
    armed: BootInstant,
}

/// The desired fence, and the one that the kernel was last given.
#[derive(Clone, Debug, Default)]
pub struct Openings {
    wanted: Tables,
    /// `None`: unknown.
    in_kernel: Option<Tables>,
    /// The VIPs in which the two may differ: one of a thousand, typically.
    touched: BTreeSet<IpAddr>,
    /// When the kernel will have removed each address by its lifetime.
    expiries: BTreeMap<IpAddr, BootInstant>,
    next_sweep: BootInstant,
    deadlines: Deadlines,
    /// The deadlines of the last renewal. `None`: a renewal is due in any case.
    renewed: Option<Deadlines>,
}

impl Openings {
    /// The VIP comes to an interface, or gets a new lifetime there, under a lease that ends at
    /// `until`. By `guarded_until` the kernel will have removed the address.
    pub fn open(&mut self, vip: IpAddr, until: BootInstant, guarded_until: BootInstant, packets: Packets, now: BootInstant) {
        let running = Some(self.deadlines.lease).filter(|end| *end > now);
        self.deadlines.lease = running.map_or(until, |end| end.min(until));
        let guarded_until = guarded_until.max(Stops::Packets.deadline(until));
        self.deadlines.armed = self.deadlines.armed.max(guarded_until);
        self.expiries.insert(vip, guarded_until);
        self.wanted.layout.timeouts.cover(until - now, guarded_until - now);
        if vip.is_ipv6() {
            self.wanted.layout.families = Families::Both;
        }
        self.touched.insert(vip);
        self.wanted.openings.insert(vip, Opening { stops_packets: packets != Packets::Take, closed: None });
    }

    /// The leases of all open VIPs end at `until` at the earliest.
    pub fn renew(&mut self, until: BootInstant, now: BootInstant) {
        self.deadlines.lease = until;
        self.wanted.layout.timeouts.cover(until - now, Duration::ZERO);
    }

    /// The lease of this VIP is over, or is given up, and it may still be on an interface.
    pub fn close(&mut self, vip: IpAddr, closed: Closed) {
        if let Some(opening) = self.wanted.openings.get_mut(&vip) {
            self.touched.insert(vip);
            opening.closed = Some(closed);
        }
    }

    /// The VIP is on no interface any more.
    pub fn forget(&mut self, vip: IpAddr) {
        self.expiries.remove(&vip);
        if self.wanted.openings.remove(&vip).is_some() {
            self.touched.insert(vip);
        }
    }

    /// Forgets the VIPs that the kernel has removed by their lifetimes.
    pub fn sweep(&mut self, now: BootInstant) {
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            let expired: Vec<IpAddr> = self.expiries.iter().filter(|(_, end)| **end <= now).map(|(vip, _)| *vip).collect();
            expired.into_iter().for_each(|vip| self.forget(vip));
        }
    }

    /// Whether no VIP may be on an interface.
    pub fn is_empty(&self) -> bool {
        self.wanted.openings.is_empty()
    }

    /// The desired tables and rules.
    pub fn layout(&self) -> Layout {
        self.wanted.layout
    }

    /// The first end of all leases.
    pub fn lease_end(&self) -> BootInstant {
        self.deadlines.lease
    }

    /// The transaction that brings the kernel up to date, if one is needed.
    pub fn change(&self) -> Option<FenceChange> {
        let (mut remove, mut add) = (Elements::default(), Elements::default());
        let Some(in_kernel) = self.editable() else {
            self.wanted.openings.iter().for_each(|(vip, opening)| add.put(*vip, *opening));
            return Some(FenceChange::Anew(add));
        };
        for vip in &self.touched {
            let (was, wanted) = (in_kernel.openings.get(vip), self.wanted.openings.get(vip));
            if was != wanted {
                was.into_iter().for_each(|was| remove.put(*vip, *was));
                wanted.into_iter().for_each(|wanted| add.put(*vip, *wanted));
            }
        }
        let new_timeouts = in_kernel.layout != self.wanted.layout;
        let differs = new_timeouts || !remove.guarded.is_empty() || !add.guarded.is_empty();
        differs.then_some(FenceChange::Edit { remove, add, new_timeouts })
    }

    /// The kernel has the desired tables: the change was made, or none was needed.
    pub fn done(&mut self) {
        let touched = std::mem::take(&mut self.touched);
        match &mut self.in_kernel {
            Some(in_kernel) if in_kernel.layout.families == self.wanted.layout.families => {
                in_kernel.layout = self.wanted.layout;
                for vip in touched {
                    match self.wanted.openings.get(&vip) {
                        Some(wanted) => in_kernel.openings.insert(vip, *wanted),
                        None => in_kernel.openings.remove(&vip),
                    };
                }
            }
            None | Some(_) => (self.in_kernel, self.renewed) = (Some(self.wanted.clone()), None),
        }
    }

    /// Whether the kernel needs a renewal. A gain of less than a tick is not worth one.
    pub fn needs_renewal(&self) -> bool {
        let Deadlines { lease, armed } = self.deadlines;
        let is_current = |last: Deadlines| (last.lease..last.lease + TICK).contains(&lease) && armed <= last.armed;
        !self.is_empty() && !self.renewed.is_some_and(is_current)
    }

    /// A renewal that began at `begun` has reached the kernel.
    pub fn renewed(&mut self, begun: BootInstant) {
        self.renewed = Some(Deadlines { armed: begun + self.wanted.layout.timeouts.armed(), ..self.deadlines });
    }

    /// The kernel's tables are not the ones that it was given.
    pub fn lost(&mut self) {
        self.in_kernel = None;
    }

    fn editable(&self) -> Option<&Tables> {
        self.in_kernel.as_ref().filter(|tables| tables.layout.families == self.wanted.layout.families)
    }
}

impl Elements {
    fn put(&mut self, vip: IpAddr, Opening { stops_packets, closed }: Opening) {
        self.guarded.push(Element { vip, stops_packets });
        self.closed.extend(closed.map(|closed| Element { vip, stops_packets: stops_packets && closed == Closed::All }));
    }
}

#[cfg(test)]
mod tests;
