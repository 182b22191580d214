//! Finds and removes what a VIP leaves behind on its former holder: sockets and conntrack entries.
//!
//! Every step is best effort, since a kernel may lack any of these interfaces. Only listed entries
//! are touched, so a listing that was cut short harms nothing.

mod flows;
mod paths;
pub(crate) mod prompt;

use crate::{
    FormerSorry, Sample,
    io::{tcp_sockets, tcp_sockets::TcpSocket},
};
use flows::TrackedFlow;
use lvs_base::tasks::blocking;
use paths::Paths;
use prompt::Ends;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// A listing ends after this many matches, or after this CPU time.
pub const MAX_REMNANTS: usize = 50_000;
const LISTING_TIME: Duration = Duration::from_secs(2);

/// How this machine uses a VIP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VipUse {
    /// It has no services.
    Floating,
    /// Its services have their servers elsewhere.
    Forwarded,
    /// The holder may forward these ports to this machine. Port 0 stands for all.
    Served(BTreeSet<u16>),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MovedVip {
    pub interface: String,
    pub usage: VipUse,
}

impl MovedVip {
    fn serves(&self, port: u16) -> bool {
        matches!(&self.usage, VipUse::Served(ports) if ports.contains(&port) || ports.contains(&0))
    }
}

pub type MovedVips = BTreeMap<IpAddr, MovedVip>;

/// The state that this machine has for some VIPs, apart from connections that IPVS forwards to it.
pub struct Remnants {
    sockets: Sample<TcpSocket>,
    flows: Sample<TrackedFlow>,
}

impl Remnants {
    pub async fn find(vips: &MovedVips) -> Self {
        Self { flows: list_flows(vips).await, ..Self::find_sockets(vips).await }
    }

    pub async fn find_sockets(vips: &MovedVips) -> Self {
        let vips = vips.clone();
        let list = move || {
            let addresses: Vec<IpAddr> = vips.keys().copied().collect();
            tcp_sockets::connections_on(
                &addresses,
                MAX_REMNANTS,
                LISTING_TIME,
                |Ends { local, .. }| {
                    vips.get(&local.ip()).is_some_and(|vip| !vip.serves(local.port()))
                },
            )
        };
        Self { sockets: attempt("list sockets", list).await, flows: Sample::whole(Vec::new()) }
    }

    /// Returns false if a listing failed or was cut short, so that there may be more.
    pub fn is_complete(&self) -> bool {
        self.sockets.completeness.is_complete() && self.flows.completeness.is_complete()
    }

    pub fn is_empty(&self) -> bool {
        self.sockets.entries.is_empty() && self.flows.entries.is_empty()
    }

    /// The connections that end on this machine.
    pub fn sockets(&self) -> Vec<Ends> {
        self.sockets.entries.iter().map(|socket| socket.ends).collect()
    }

    /// Those, and the connections that it passes on by destination NAT.
    pub fn connections(&self) -> Vec<Ends> {
        let published = self.flows.entries.iter().filter(|flow| flow.is_published());
        published.map(|flow| flow.ends).chain(self.sockets()).collect()
    }

    /// Deletes the present conntrack entries of `vips` that no packet can reach any more. Returns
    /// their number.
    pub async fn delete_flows(&self, vips: &MovedVips) -> usize {
        let listed = list_flows(vips).await;
        let Ok(mut paths) = Paths::read().await else { return 0 };
        let sockets = BTreeSet::from_iter(self.sockets());
        let mut dead = Vec::new();
        for flow in listed.entries {
            let address = flow.ends.local.ip();
            let Some(vip) = vips.get(&address).filter(|_| !paths.is_local(address)) else {
                continue;
            };
            if sockets.contains(&flow.ends)
                || paths.leads_to_holder(flow.ends.peer.ip(), address, &vip.interface).await
            {
                dead.push(flow);
            }
        }
        attempt("delete conntrack entries", move || flows::delete(&dead)).await
    }

    /// The same sockets as they are now, without those that have ended.
    pub async fn look_again(self) -> Self {
        let look = move || tcp_sockets::look_up(&self.sockets.entries).map(Sample::whole);
        Self { sockets: attempt("list sockets", look).await, flows: Sample::whole(Vec::new()) }
    }

    /// Looks again, and keeps the sockets that have received segments since the last look and have
    /// accepted none.
    pub async fn that_reject_segments(self) -> Self {
        let before: BTreeMap<Ends, TcpSocket> =
            self.sockets.entries.iter().map(|socket| (socket.ends, socket.clone())).collect();
        let mut now = self.look_again().await;
        let rejects =
            |now: &TcpSocket| before.get(&now.ends).is_some_and(|old| now.rejects_since(old));
        now.sockets.entries.retain(rejects);
        now
    }

    /// Aborts all sockets. Returns their number.
    pub async fn abort_all_sockets(self) -> usize {
        attempt("abort sockets", move || tcp_sockets::abort(&self.sockets.entries)).await
    }

    /// Aborts the sockets on `vips` that no packet can reach any more. Returns their number.
    pub async fn abort_sockets(self, vips: &MovedVips) -> usize {
        let Ok(mut paths) = Paths::read().await else { return 0 };
        let mut dead = Vec::new();
        for socket in self.sockets.entries {
            let address = socket.ends.local.ip();
            let Some(vip) = vips.get(&address) else { continue };
            let is_dead = match vip.usage {
                _ if !paths.is_local(address) => true,
                VipUse::Served(_) => {
                    paths.leads_to_holder(socket.ends.peer.ip(), address, &vip.interface).await
                }
                // Someone else keeps the address here, perhaps for IPVS services of their own.
                VipUse::Floating | VipUse::Forwarded => false,
            };
            if is_dead {
                dead.push(socket);
            }
        }
        attempt("abort sockets", move || tcp_sockets::abort(&dead)).await
    }
}

/// Implements [`DataPlane::end_sorry_connections`](crate::DataPlane::end_sorry_connections).
pub(crate) async fn abort_sorry_sockets(former: Vec<FormerSorry>) {
    let Ok(paths) = Paths::read().await else { return };
    let is_here = |address: &IpAddr| address.is_loopback() || paths.is_local(*address);
    let services: BTreeSet<SocketAddr> = former
        .iter()
        .filter(|sorry| is_here(&sorry.address) && !sorry.pool.iter().any(is_here))
        .map(|sorry| sorry.service)
        .collect();
    if !services.is_empty() {
        abort_served_sockets(services).await;
    }
}

/// Aborts the connections that this machine has accepted at these VIPs and ports.
pub(crate) async fn abort_served_sockets(services: BTreeSet<SocketAddr>) {
    let abort = move || {
        let addresses: Vec<IpAddr> = services.iter().map(SocketAddr::ip).collect();
        let is_unserved = |ends: &Ends| services.contains(&ends.local);
        let sockets =
            tcp_sockets::connections_on(&addresses, MAX_REMNANTS, LISTING_TIME, is_unserved)?;
        tcp_sockets::abort(&sockets.entries)
    };
    attempt("abort sockets", abort).await;
}

/// The entries of a VIP with services are left to IPVS.
async fn list_flows(vips: &MovedVips) -> Sample<TrackedFlow> {
    let floating = vips.iter().filter(|(_, vip)| vip.usage == VipUse::Floating);
    let addresses = floating.map(|(address, _)| *address).collect();
    attempt("list conntrack entries", move || flows::list(&addresses, MAX_REMNANTS, LISTING_TIME))
        .await
}

async fn attempt<T: Default + Send + 'static>(
    step: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> T {
    blocking(work).await.unwrap_or_else(|error| {
        tracing::info!(step, %error, "a VIP's old connections may stay until they time out");
        T::default()
    })
}
