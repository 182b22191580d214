//! Finds hosts to solicit in the kernel's tables. A thread reads them, since that may be slow or
//! wait for `rtnl_lock`.

use super::kernel_thread::spawn;
use lvs_kernel::io::{arp_entries, gateways, own_ipv6_addresses};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    time::Duration,
};

/// The event loop waits this long for a reading, and then goes on with the previous one.
const PATIENCE: Duration = Duration::from_millis(5);

/// Samples for one interface and address family.
#[derive(Clone, Debug, Default)]
pub struct KnownHosts {
    pub gateways: BTreeSet<IpAddr>,
    pub neighbours: Vec<Ipv4Addr>,
    /// The source for IPv6 solicitations.
    pub own: Option<Ipv6Addr>,
}

impl KnownHosts {
    /// The solicitor has other hosts to ask if a table is unreadable.
    fn read(interface: &str, vip: IpAddr) -> Self {
        let gateways = gateways(interface, &[vip].into()).unwrap_or_default().entries;
        let mut known = Self { gateways: BTreeSet::from_iter(gateways), ..Self::default() };
        if vip.is_ipv4() {
            known.neighbours = arp_entries(interface).unwrap_or_default().entries;
        }
        if vip.is_ipv6() || known.gateways.is_empty() {
            // The link-local address sorts last.
            known.own = own_ipv6_addresses(interface).unwrap_or_default().pop_last();
        }
        known
    }
}

/// Has at most one reading under way.
#[derive(Debug, Default)]
pub struct KnownHostsReader {
    last: Option<KnownHosts>,
    reading: Option<Receiver<KnownHosts>>,
}

impl KnownHostsReader {
    /// Starts a reading, and returns the latest that has finished.
    pub fn refresh(&mut self, interface: &str, vip: IpAddr) -> KnownHosts {
        self.receive(Duration::ZERO);
        if self.reading.is_none() {
            let (sender, receiver) = sync_channel(1);
            let interface = interface.to_owned();
            let read = move || drop(sender.send(KnownHosts::read(&interface, vip)));
            self.reading = spawn("guard-tables", read).ok().map(|()| receiver);
            self.receive(PATIENCE);
        }
        self.last.clone().unwrap_or_default()
    }

    /// The source for IPv6 solicitations, from the latest reading that has one.
    pub fn own(&mut self, interface: &str, vip: IpAddr) -> Option<Ipv6Addr> {
        self.last_own().or_else(|| self.refresh(interface, vip).own)
    }

    /// Like [`Self::own`], but starts no reading.
    pub fn last_own(&self) -> Option<Ipv6Addr> {
        self.last.as_ref()?.own
    }

    /// Returns true if a reading has finished without such a source.
    pub fn lacks_ipv6(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.own.is_none())
    }

    fn receive(&mut self, patience: Duration) {
        let Some(reading) = self.reading.take() else { return };
        match reading.recv_timeout(patience) {
            Ok(known) => self.last = Some(known),
            Err(RecvTimeoutError::Timeout) => self.reading = Some(reading),
            Err(RecvTimeoutError::Disconnected) => {}
        }
    }
}
