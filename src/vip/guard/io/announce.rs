//! Sends gratuitous ARP and neighbour advertisements.

use crate::guard::{
    announcements::Announcements,
    arp::announcements,
    arp_backlog::ArpBacklog,
    arp_budget::ArpBudget,
    nd::announcement,
    placement::{Placement, VirtualLink},
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    repeats::LogThrottles,
};
use lvs_kernel::io::{
    ETH_P_ARP, ETH_P_IPV6, PacketSocket, address::interface_index, hardware_address, link_address,
};
use lvs_model::Mac;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
};

/// Sends queued announcements when they are due.
#[derive(Debug, Default)]
pub struct AddressAnnouncer {
    pub queue: Announcements,
    /// Under an ARP limit, the IPv4 announcements of the queue pass through here.
    pub backlog: ArpBacklog,
    /// VIPs with a virtual MAC address.
    macs: BTreeMap<IpAddr, Mac>,
    /// Log throttles by interface.
    failing: LogThrottles<String>,
    /// Opened on first use, so that a guard that announces nothing has no raw socket.
    socket: Option<PacketSocket>,
}

impl AddressAnnouncer {
    /// Records which MAC to announce for these VIPs: that of `link`, or else the interface's.
    pub fn set_macs(&mut self, places: &BTreeSet<Placement>, link: Option<&VirtualLink>) {
        for place in places {
            match link.filter(|link| link.carries(place)) {
                Some(link) => drop(self.macs.insert(place.1, link.mac)),
                None => drop(self.macs.remove(&place.1)),
            }
        }
    }

    pub fn virtual_mac(&self, vip: IpAddr) -> Option<Mac> {
        self.macs.get(&vip).copied()
    }

    /// Cancels pending announcements of released VIPs.
    pub fn cancel(&mut self, places: &BTreeSet<Placement>) {
        self.queue.cancel(places);
        for (_, vip) in places {
            self.backlog.cancel(*vip);
        }
    }

    /// Announces installed VIPs as soon as the rate limit allows.
    pub fn announce_soon<'a>(
        &mut self,
        places: impl IntoIterator<Item = &'a Placement>,
        budget: &mut ArpBudget,
    ) {
        self.queue.push(places);
        self.send_due(budget);
    }

    /// Does not block.
    pub fn send_due(&mut self, budget: &mut ArpBudget) {
        // Read the clock only if something is queued.
        let Some(now) = self.deadline(budget).map(|_| BootClock.now()) else { return };
        for (interface, vips) in self.queue.take_due(now) {
            let result = self.announce(&interface, &vips, budget.is_limited());
            self.log_result(interface, result);
        }
        for waiting in self.backlog.take_due(budget, now) {
            let Some(socket) = &self.socket else { break };
            let result = link_address(waiting.interface, ETH_P_ARP)
                .and_then(|link| socket.send_to(&waiting.frame, &link));
            self.log_result(format!("index {}", waiting.interface), result.map(drop));
        }
    }

    pub fn deadline(&self, budget: &ArpBudget) -> Option<BootInstant> {
        self.queue.deadline().into_iter().chain(self.backlog.deadline(budget)).min()
    }

    fn log_result(&mut self, interface: String, result: io::Result<()>) {
        let Err(error) = result else {
            self.failing.clear(&interface);
            return;
        };
        if let Some(times) = self.failing.due(&interface, &error.to_string(), BootClock.now()) {
            tracing::warn!(interface, %error, times, "cannot announce VIPs");
        }
    }

    fn announce(&mut self, interface: &str, vips: &[IpAddr], is_limited: bool) -> io::Result<()> {
        let index = interface_index(interface).map_err(io::Error::other)?;
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => PacketSocket::open()?,
        };
        let socket = self.socket.insert(socket);
        // Bind every time, because the interface's MAC may have changed. Protocol 0 receives
        // nothing.
        socket.bind(&link_address(index, 0)?)?;
        let own = hardware_address(socket)?;
        let arp = link_address(index, ETH_P_ARP)?;
        let ipv6 = link_address(index, ETH_P_IPV6)?;
        let is_router = vips.iter().any(IpAddr::is_ipv6) && forwards_ipv6(interface);
        for vip in vips {
            // Switches learn the port from the frame's source MAC.
            let mac = self.macs.get(vip).copied().unwrap_or(own);
            match vip {
                IpAddr::V4(address) if is_limited => {
                    self.backlog.push(index, *vip, announcements(mac, *address), BootClock.now());
                }
                IpAddr::V4(vip) => {
                    for frame in announcements(mac, *vip) {
                        socket.send_to(&frame, &arp)?;
                    }
                }
                IpAddr::V6(vip) => {
                    socket.send_to(&announcement(mac, *vip, is_router), &ipv6)?;
                }
            }
        }
        Ok(())
    }
}

/// The kernel sets the router flag of its own advertisements by the same sysctl (`ndisc_recv_ns` in
/// net/ipv6/ndisc.c).
fn forwards_ipv6(interface: &str) -> bool {
    let read = |name: &str| fs::read(format!("/proc/sys/net/ipv6/conf/{name}/forwarding"));
    // An alternative name has no directory.
    read(interface).or_else(|_| read("all")).is_ok_and(|value| value.trim_ascii() != b"0")
}
