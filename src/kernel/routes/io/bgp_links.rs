//! The interfaces through which a director accepts the addresses of BGP groups, and tells its
//! routing daemon which of them to announce.

use crate::{
    addresses::io::{
        address::{AddressError, Addresses, InstalledAddress, interface_index},
        table::addresses_on,
    },
    links::io::{
        tunnels::{add_link, link_state},
        virtual_links::delete_virtual_link,
    },
};
use futures_util::future::try_join_all;
use lvs_model::bgp::{
    BACKUP_INTERFACE, PRIMARY_INTERFACE, PROBE_INTERFACE, Route, SERVING_INTERFACE,
};
use rtnetlink::packet_route::{
    RouteNetlinkMessage,
    link::{InfoData, InfoKind, InfoVeth, LinkAttribute, LinkFlags, LinkInfo, LinkMessage},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    time::Duration,
};

/// An address is on the first one, two or three of these, and each has a lower metric than the one
/// before, so that FRR redistributes the last.
///
/// Addresses are added in this order and removed in reverse, and the links are created in this
/// order. Of several connected routes to one prefix, FRR 8.4 deletes the newest, whichever
/// interface has lost the address.
const STACK: [(&str, u32); 3] =
    [(SERVING_INTERFACE, 3), (BACKUP_INTERFACE, 2), (PRIMARY_INTERFACE, 1)];

/// FRR reads links and addresses in different threads, and forgets an address whose link it does
/// not know yet. This pause after the links' creation lets it catch up.
const NEW_LINK_PAUSE: Duration = Duration::from_millis(100);

/// No link-local addresses, and no router solicitations.
const IPV6_SYSCTLS: [(&str, &str); 3] =
    [("addr_gen_mode", "1"), ("accept_ra", "0"), ("disable_ipv6", "0")];
/// Probes arrive on the serving interface from this machine's own address.
const SERVING_SYSCTLS: [(&str, &str); 2] = [("accept_local", "1"), ("rp_filter", "2")];

/// The addresses that this director accepts, each with the route that it offers.
pub type BgpAddresses = BTreeMap<IpAddr, Route>;

/// The daemon's choice among the routes of an address that is on several interfaces.
#[derive(Clone, Copy, Debug)]
pub enum RouteChoice<'a> {
    /// BIRD, and FRR before version 10.
    ByRank,
    /// FRR 10, which has chosen wrongly for these addresses.
    Oldest(&'a BTreeSet<IpAddr>),
}

/// The number of interfaces of [`STACK`] that have an address with this route.
const fn depth(route: Route) -> usize {
    match route {
        Route::Withdrawn => 1,
        Route::LastResort => 2,
        Route::Announced => 3,
    }
}

/// For each address, the interfaces of [`STACK`] that have it.
fn present() -> Result<BTreeMap<IpAddr, [bool; 3]>, AddressError> {
    let mut present = BTreeMap::<IpAddr, [bool; 3]>::new();
    for (level, (interface, _)) in STACK.into_iter().enumerate() {
        for found in addresses_on(interface, InstalledAddress::is_host)? {
            present.entry(found.address).or_default()[level] = true;
        }
    }
    Ok(present)
}

/// Reads the addresses that the kernel has.
pub fn bgp_addresses() -> Result<BgpAddresses, AddressError> {
    let route = |levels: [bool; 3]| match levels {
        [_, _, true] => Route::Announced,
        [_, true, false] => Route::LastResort,
        [_, false, false] => Route::Withdrawn,
    };
    let present = present()?;
    Ok(present.into_iter().map(|(address, levels)| (address, route(levels))).collect())
}

/// Makes the kernel match `wanted`, and renews the announced addresses. After `lifetime` without a
/// renewal, the kernel leaves only their last-resort routes. Without addresses the links go too.
pub async fn set_bgp_addresses(
    netlink: &Addresses,
    wanted: &BgpAddresses,
    lifetime: Duration,
    choice: RouteChoice<'_>,
) -> Result<(), AddressError> {
    if wanted.is_empty() {
        return delete_bgp_links(netlink).await;
    }
    create_links(netlink).await?;
    let present = present()?;
    let kept = |address: &IpAddr| {
        let intact = present.get(address).into_iter().flatten().take_while(|is| **is).count();
        intact.min(wanted.get(address).copied().map_or(0, depth))
    };
    for (address, levels) in &present {
        for level in (kept(address)..STACK.len()).rev().filter(|level| levels[*level]) {
            netlink.remove(STACK[level].0, *address).await?;
        }
    }
    for (address, route) in wanted {
        let kept = kept(address);
        let depth = depth(*route);
        let install = |level: usize| {
            let (interface, metric) = STACK[level];
            let lifetime = (interface == PRIMARY_INTERFACE).then_some(lifetime);
            netlink.install_with_metric(interface, *address, lifetime, metric)
        };
        for level in kept..depth {
            install(level).await?;
        }
        match choice {
            // Makes the top route the oldest. No step leaves a worse choice than the one before.
            RouteChoice::Oldest(wrong) if kept < depth || wrong.contains(address) => {
                if kept == STACK.len() {
                    install(2).await?;
                }
                for (interface, _) in &STACK[..depth - 1] {
                    netlink.remove(interface, *address).await?;
                }
                for level in (0..depth - 1).rev() {
                    install(level).await?;
                }
            }
            _ if kept < STACK.len() => {}
            // FRR takes a renewed IPv4 host address for a new one, so the others must follow. It
            // sees all four as one change, and otherwise a last resort, but never no route.
            RouteChoice::Oldest(_) if address.is_ipv4() => {
                try_join_all([2, 0, 1, 0].map(install)).await?;
            }
            RouteChoice::Oldest(_) | RouteChoice::ByRank => install(2).await?,
        }
    }
    Ok(())
}

/// Deletes the links with their addresses. Succeeds if they are already gone.
pub async fn delete_bgp_links(netlink: &Addresses) -> Result<(), AddressError> {
    for (name, _) in STACK.into_iter().rev() {
        delete_virtual_link(netlink, name).await?;
    }
    Ok(())
}

async fn create_links(netlink: &Addresses) -> Result<(), AddressError> {
    let mut has_new_link = false;
    for name in [SERVING_INTERFACE, PROBE_INTERFACE, BACKUP_INTERFACE, PRIMARY_INTERFACE] {
        if link_state(name) == "up" {
            continue;
        }
        has_new_link = true;
        let refused = |source| AddressError::Link { interface: name.to_owned(), source };
        if interface_index(name).is_err() {
            add_link(netlink, name, link_info(name)).await?;
        }
        set_sysctls(name).map_err(refused)?;
        let mut message = LinkMessage::default();
        message.header.index = interface_index(name)?;
        message.header.flags = LinkFlags::Up | LinkFlags::NoArp;
        message.header.change_mask = message.header.flags;
        netlink.request(RouteNetlinkMessage::SetLink(message), 0).await.map_err(refused)?;
    }
    if has_new_link {
        tokio::time::sleep(NEW_LINK_PAUSE).await;
    }
    Ok(())
}

fn link_info(name: &str) -> Vec<LinkInfo> {
    if name != SERVING_INTERFACE {
        return vec![LinkInfo::Kind(InfoKind::Dummy)];
    }
    let mut peer = LinkMessage::default();
    peer.attributes.push(LinkAttribute::IfName(PROBE_INTERFACE.to_owned()));
    vec![LinkInfo::Kind(InfoKind::Veth), LinkInfo::Data(InfoData::Veth(vec![InfoVeth::Peer(peer)]))]
}

fn set_sysctls(name: &str) -> io::Result<()> {
    let ipv4 = SERVING_SYSCTLS.iter().filter(|_| name == SERVING_INTERFACE);
    let all = ipv4.map(|sysctl| ("ipv4", sysctl)).chain(IPV6_SYSCTLS.iter().map(|s| ("ipv6", s)));
    for (family, (sysctl, value)) in all {
        match fs::write(format!("/proc/sys/net/{family}/conf/{name}/{sysctl}"), value) {
            // A kernel without IPv6.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}
