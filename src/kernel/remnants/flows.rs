//! Lists and deletes the conntrack entries of flows that need an address to be on this machine.

use super::prompt::Ends;
use crate::{
    Family, Sample,
    netlink::io::{dump::Dump, exchange::Exchange},
    nftables::{
        conntrack::{DELETE, Flow, GET},
        table::protocol,
    },
};
use libc::NETLINK_NETFILTER;
use std::{collections::BTreeSet, fs, io, net::IpAddr, path::Path, time::Duration};

const ENTRY_COUNT: &str = "/proc/sys/net/netfilter/nf_conntrack_count";
/// conntrackd keeps the holder's entries on a standby, and may pass a deletion on to the holder.
const CONNTRACKD: &str = "/run/conntrackd.ctl";

pub(super) struct TrackedFlow {
    /// As they appear on the network of the address.
    pub ends: Ends,
    flow: Flow,
}

impl TrackedFlow {
    /// True for a TCP connection that is passed on by destination NAT, as to a container.
    pub fn is_published(&self) -> bool {
        let Flow { original, reply, .. } = self.flow;
        self.flow.is_tcp() && original.to == self.ends.local && reply.from != original.to
    }
}

pub(super) fn list(
    addresses: &BTreeSet<IpAddr>,
    limit: usize,
    time_limit: Duration,
) -> io::Result<Sample<TrackedFlow>> {
    // A request would load the modules.
    let is_in_use = fs::read_to_string(ENTRY_COUNT).is_ok_and(|count| count.trim() != "0");
    if addresses.is_empty() || !is_in_use || Path::new(CONNTRACKD).exists() {
        return Ok(Sample::whole(Vec::new()));
    }
    // Each message starts with `struct nfgenmsg`, in which family 0 stands for all.
    let parse = |message: &[u8]| select(Flow::parse(message.get(4..)?)?, addresses);
    let dump = Dump::new(NETLINK_NETFILTER, GET, vec![0; 4]).within(time_limit);
    dump.sample(limit, |frame| parse(frame.payload))
}

fn select(flow: Flow, addresses: &BTreeSet<IpAddr>) -> Option<TrackedFlow> {
    let Flow { original, reply, .. } = flow;
    let is_masqueraded = reply.to != original.from && reply.from == original.to;
    let inbound = if addresses.contains(&original.to.ip()) {
        // This machine may be the router through which a client reaches the new holder.
        (!is_masqueraded).then_some(original)?
    } else {
        addresses.contains(&reply.to.ip()).then_some(reply)?
    };
    Some(TrackedFlow { ends: Ends { local: inbound.to, peer: inbound.from }, flow })
}

pub(super) fn delete(flows: &[TrackedFlow]) -> io::Result<usize> {
    let exchange = Exchange::open(NETLINK_NETFILTER)?;
    let mut deleted = 0;
    for TrackedFlow { ends, flow } in flows {
        let header = [protocol(Family::from_address(&ends.local.ip())), 0, 0, 0];
        let response = exchange.request(DELETE, &[&header, flow.key.bytes()].concat())?;
        deleted += usize::from(response.is_some());
    }
    Ok(deleted)
}
