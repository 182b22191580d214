//! The rtnetlink client: adds, removes and lists interface addresses, optionally with a kernel
//! lifetime, and looks up neighbours. Routes, rules and links are changed through it too.

mod link_local;

use super::{
    cache::AddressCache,
    table::{FOREVER, addresses_on, addresses_where},
};
use futures_util::{Stream, StreamExt as _};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_model::{AddressOptions, Mac, bgp::is_bgp_interface, host_prefix};
use rtnetlink::{
    Handle,
    packet_core::{
        ErrorMessage, NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST,
        NetlinkMessage, NetlinkPayload,
    },
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{
            AddressAttribute, AddressCacheInfo, AddressFlags, AddressMessage, AddressProtocol,
        },
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage},
    },
};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, UdpSocket},
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

pub use super::table::interface_index;
pub(crate) use super::table::ioctl_socket;
pub use crate::addresses::{
    error::AddressError,
    installed::{InstalledAddress, MARK},
};

/// The loopback interface, whose addresses belong to the real-server role.
pub const LOOPBACK: &str = "lo";

/// The kernel responds within microseconds. After this long the response is considered lost to a
/// receive buffer overrun.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Extra time to read a response after a timeout. The send call blocks while another process holds
/// `rtnl_lock`, which can use up the timeout. The response is ready once the call returns.
const READ_GRACE: Duration = Duration::from_millis(20);
/// An IPv4 address can be on an interface once per prefix length, so at most 33 times.
const MAX_PREFIXES: usize = 33;
/// The responses to this many requests easily fit the default receive buffer of 212,992 bytes
/// (`net.core.rmem_default`).
const MAX_IN_FLIGHT: usize = 32;

/// The lifetime of a leased address, and the deadline for configuring it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseLifetime {
    pub valid_lft: Duration,
    /// The end of the lease. No request is sent, retried or awaited after it.
    pub until: BootInstant,
}

/// Access to the addresses of this network namespace. Clones share one netlink socket.
#[derive(Clone, Debug)]
pub struct Addresses {
    handle: Arc<Mutex<Handle>>,
    link_local: Arc<link_local::Lender>,
    cache: Option<Arc<Mutex<AddressCache>>>,
}

impl Addresses {
    /// Opens a netlink socket, driven by a task on the current runtime.
    pub fn open() -> Result<Self, AddressError> {
        let handle = connect().map_err(AddressError::Open)?;
        Ok(Self { handle: Arc::new(Mutex::new(handle)), link_local: Arc::default(), cache: None })
    }

    /// For callers that poll [`Addresses::list`]: the kernel is asked again only after a change.
    /// The lifetimes in that list do not count down.
    pub fn open_cached() -> Result<Self, AddressError> {
        Ok(Self { cache: Some(Arc::default()), ..Self::open()? })
    }

    /// Adds or refreshes `address` on `interface` as a host address (/32 or /128). The kernel
    /// removes it after `valid_lft`, rounded up to a second and up to 250 ms late. `None` means
    /// never.
    ///
    /// A host address is its own subnet, so it is independent of the interface's other addresses.
    pub async fn install(
        &self,
        interface: &str,
        address: IpAddr,
        valid_lft: Option<Duration>,
    ) -> Result<(), AddressError> {
        self.install_with(interface, address, &AddressOptions::default(), valid_lft).await
    }

    /// Like `install`, with a prefix length, label or broadcast address. An address that is present
    /// with the same prefix length keeps its label and broadcast address.
    pub async fn install_with(
        &self,
        interface: &str,
        address: IpAddr,
        options: &AddressOptions,
        valid_lft: Option<Duration>,
    ) -> Result<(), AddressError> {
        let on = (interface, interface_index(interface)?);
        self.add(on, (address, options), valid_lft, None, NLM_F_REPLACE).await
    }

    /// Like `install_with`, but bounded by a lease.
    pub async fn install_for(
        &self,
        interface: &str,
        address: IpAddr,
        options: &AddressOptions,
        lease: LeaseLifetime,
    ) -> Result<(), AddressError> {
        let on = (interface, interface_index(interface)?);
        self.add(on, (address, options), Some(lease.valid_lft), Some(lease.until), NLM_F_REPLACE)
            .await
    }

    /// Refreshes a leased address, adding it if it is missing. Returns true if it was present.
    pub async fn refresh_for(
        &self,
        interface: &str,
        address: IpAddr,
        options: &AddressOptions,
        lease: LeaseLifetime,
    ) -> Result<bool, AddressError> {
        // The kernel adds a missing address regardless of the flags. Only `NLM_F_EXCL`
        // distinguishes the two cases (`inet_rtm_newaddr` in net/ipv4/devinet.c).
        let on = (interface, interface_index(interface)?);
        let add =
            |flag| self.add(on, (address, options), Some(lease.valid_lft), Some(lease.until), flag);
        match add(NLM_F_EXCL).await {
            Ok(()) => Ok(false),
            Err(AddressError::Kernel { source, .. })
                if source.kind() == io::ErrorKind::AlreadyExists =>
            {
                add(NLM_F_REPLACE).await.map(|()| true)
            }
            Err(other) => Err(other),
        }
    }

    async fn add(
        &self,
        (interface, index): (&str, u32),
        (address, options): (IpAddr, &AddressOptions),
        valid_lft: Option<Duration>,
        until: Option<BootInstant>,
        flag: u16,
    ) -> Result<(), AddressError> {
        let message = new_address(index, address, options, valid_lft);
        self.send_new((interface, address), message, until, flag).await
    }

    /// Like `install`, with a metric that routing daemons give to the address's route.
    pub async fn install_with_metric(
        &self,
        interface: &str,
        address: IpAddr,
        valid_lft: Option<Duration>,
        metric: u32,
    ) -> Result<(), AddressError> {
        let index = interface_index(interface)?;
        let mut message = new_address(index, address, &AddressOptions::default(), valid_lft);
        message.attributes.push(AddressAttribute::RoutePriority(metric));
        self.send_new((interface, address), message, None, NLM_F_REPLACE).await
    }

    async fn send_new(
        &self,
        (interface, address): (&str, IpAddr),
        message: AddressMessage,
        until: Option<BootInstant>,
        flag: u16,
    ) -> Result<(), AddressError> {
        let request = RouteNetlinkMessage::NewAddress(message);
        let done = self.request_until(request, NLM_F_CREATE | flag, until).await.map(|_| ());
        // The kernel announces an IPv6 address only a moment after it has acknowledged it.
        if let Some(cache) = &self.cache {
            *cache.lock().expect("lock is not poisoned") = AddressCache::default();
        }
        let what = || format!("add {address} to {interface}");
        done.map_err(|source| AddressError::Kernel {
            what: what(),
            interface: interface.to_owned(),
            source,
        })
    }

    /// Removes `address` from `interface`. Succeeds if either is already gone.
    ///
    /// An IPv4 address is removed for every prefix length: a VIP that another tool left as a /24
    /// would still respond. An IPv6 address is removed only as a /128.
    pub async fn remove(&self, interface: &str, address: IpAddr) -> Result<(), AddressError> {
        self.remove_as(interface, address, host_prefix(&address)).await
    }

    /// Like `remove`, but looks up the prefix length of an IPv6 address.
    pub async fn remove_any(&self, interface: &str, address: IpAddr) -> Result<(), AddressError> {
        let listed = addresses_on(interface, |found| found.address == address)?;
        let found = listed.first();
        self.remove_as(
            interface,
            address,
            found.map_or(host_prefix(&address), |found| found.prefix),
        )
        .await
    }

    /// The kernel compares `prefix` only for IPv6.
    async fn remove_as(
        &self,
        interface: &str,
        address: IpAddr,
        prefix: u8,
    ) -> Result<(), AddressError> {
        let index = match interface_index(interface) {
            Ok(index) => index,
            Err(AddressError::NoInterface { .. }) => return Ok(()),
            Err(other) => return Err(other),
        };
        for _ in 0..MAX_PREFIXES {
            let mut message = host_address(index, address);
            if address.is_ipv6() {
                message.header.prefix_len = prefix;
                message.attributes.push(AddressAttribute::Address(address));
            }
            match self.request(RouteNetlinkMessage::DelAddress(message), 0).await {
                Ok(_) => (),
                Err(gone)
                    if matches!(gone.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) =>
                {
                    return Ok(());
                }
                Err(source) => {
                    let what = format!("remove {address} from {interface}");
                    return Err(AddressError::Kernel {
                        what,
                        interface: interface.to_owned(),
                        source,
                    });
                }
            }
        }
        Ok(())
    }

    /// Lists the addresses of all interfaces.
    pub async fn list(&self) -> Result<Vec<InstalledAddress>, AddressError> {
        // A dump never yields, and callers often make several in a row.
        tokio::task::yield_now().await;
        match &self.cache {
            Some(cache) => cache.lock().expect("lock is not poisoned").list(),
            None => addresses_where(|_| true),
        }
    }

    /// Removes every address with the agent's mark that is not on `lo` or for BGP, and returns
    /// them. One without a lifetime was handed back to keepalived, on a kernel that keeps the mark.
    pub async fn remove_marked(&self) -> Result<Vec<InstalledAddress>, AddressError> {
        let ours = addresses_where(|found| {
            let is_for_bgp = is_bgp_interface(&found.interface);
            let is_leased = found.proto == Some(MARK) && found.valid_lft.is_some();
            is_leased && found.interface != LOOPBACK && !is_for_bgp
        })?;
        for found in &ours {
            self.remove_as(&found.interface, found.address, found.prefix).await?;
        }
        Ok(ours)
    }

    /// Sends one request and returns the messages that precede the acknowledgement.
    ///
    /// If the socket is broken, reopens it and retries once: the guard must always be able to
    /// remove addresses.
    pub async fn request(
        &self,
        request: RouteNetlinkMessage,
        flags: u16,
    ) -> io::Result<Vec<RouteNetlinkMessage>> {
        self.request_until(request, flags, None).await
    }

    /// Like [`Addresses::request`], but sends nothing after `until`.
    async fn request_until(
        &self,
        request: RouteNetlinkMessage,
        flags: u16,
        until: Option<BootInstant>,
    ) -> io::Result<Vec<RouteNetlinkMessage>> {
        let handle = self.handle.lock().expect("lock is not poisoned").clone();
        match exchange(handle, request.clone(), flags, response_timeout(until)?).await {
            Err(lost)
                if matches!(
                    lost.kind(),
                    io::ErrorKind::ConnectionAborted | io::ErrorKind::TimedOut
                ) =>
            {
                let limit = response_timeout(until)?;
                tracing::warn!(error = %lost, "netlink socket failed, reopening it");
                let handle = connect()?;
                *self.handle.lock().expect("lock is not poisoned") = handle.clone();
                exchange(handle, request, flags, limit).await
            }
            result => result,
        }
    }

    /// Refreshes `kept` concurrently, then adds `new` one at a time, so that none is requested
    /// after a stall has outlasted the lease. Continues after errors. Returns the entries of `kept`
    /// that were missing, and the last error.
    pub async fn install_all_for<'a>(
        &self,
        kept: impl IntoIterator<Item = (&'a str, IpAddr)>,
        new: impl IntoIterator<Item = (&'a str, IpAddr)>,
        options: &BTreeMap<IpAddr, AddressOptions>,
        lease: LeaseLifetime,
    ) -> (Vec<(&'a str, IpAddr)>, Result<(), AddressError>) {
        let plain = &AddressOptions::default();
        let options_of = |address| options.get(&address).unwrap_or(plain);
        let refreshes = kept.into_iter().map(|(interface, address)| async move {
            let was_present =
                self.refresh_for(interface, address, options_of(address), lease).await?;
            Ok((!was_present).then_some((interface, address)))
        });
        let results: Vec<_> =
            futures_util::stream::iter(refreshes).buffer_unordered(MAX_IN_FLIGHT).collect().await;
        let mut missing = Vec::new();
        let mut failed = Ok(());
        for result in results {
            match result {
                Ok(absent) => missing.extend(absent),
                Err(error) => failed = Err(error),
            }
        }
        for (interface, address) in new {
            if address.is_ipv6() {
                self.link_local.lend(self, interface, lease.until).await;
            }
            if let Err(error) =
                self.install_for(interface, address, options_of(address), lease).await
            {
                failed = Err(error);
            }
        }
        (missing, failed)
    }

    /// Removes the addresses concurrently, each with its prefix length. Tries all of them and
    /// returns the first error.
    pub async fn remove_all(
        &self,
        places: impl IntoIterator<Item = (&str, IpAddr, u8)>,
    ) -> Result<(), AddressError> {
        let removals = places
            .into_iter()
            .map(|(interface, address, prefix)| self.remove_as(interface, address, prefix));
        let results: Vec<_> =
            futures_util::stream::iter(removals).buffer_unordered(MAX_IN_FLIGHT).collect().await;
        results.into_iter().collect()
    }

    /// Returns true if an interface other than `lo` has this address as part of a subnet.
    pub async fn is_on_network(&self, address: IpAddr) -> Result<bool, AddressError> {
        let matches = |found: &InstalledAddress| {
            found.address == address && found.interface != LOOPBACK && !found.is_host()
        };
        Ok(self.list().await?.iter().any(matches))
    }

    /// The MTU of the interface that has this address, if any.
    pub async fn mtu_at(&self, address: IpAddr) -> Result<Option<u32>, AddressError> {
        let found = self
            .list()
            .await?
            .into_iter()
            .find(|found| found.address == address && found.interface != LOOPBACK);
        let read = found.and_then(|found| {
            std::fs::read_to_string(format!("/sys/class/net/{}/mtu", found.interface)).ok()
        });
        Ok(read.and_then(|text| text.trim().parse().ok()))
    }

    /// Deletes the kernel's entry for a neighbour if it has a MAC address that is not `expected`.
    pub async fn forget_wrong_neighbour(
        &self,
        index: u32,
        address: IpAddr,
        expected: &[Mac],
    ) -> io::Result<()> {
        let entry = || neighbour_message(index, address);
        let found = self.request(RouteNetlinkMessage::GetNeighbour(entry()), 0).await?;
        let is_wrong = |message: &RouteNetlinkMessage| {
            matches!(message, RouteNetlinkMessage::NewNeighbour(cached)
                if mac_of(cached).is_some_and(|mac| !expected.contains(&mac)))
        };
        if found.iter().any(is_wrong) {
            self.request(RouteNetlinkMessage::DelNeighbour(entry()), NLM_F_ACK).await?;
        }
        Ok(())
    }

    /// Returns the MAC address of `address` on an interface. If it is unknown, starts resolution
    /// and returns `None`, so a later call may succeed.
    pub async fn neighbour(
        &self,
        index: u32,
        address: IpAddr,
    ) -> Result<Option<Mac>, AddressError> {
        let known = match self
            .request(RouteNetlinkMessage::GetNeighbour(neighbour_message(index, address)), 0)
            .await
        {
            Ok(known) => known,
            Err(unknown) if unknown.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(AddressError::Neighbour(error)),
        };
        let mac = known.iter().find_map(|message| match message {
            RouteNetlinkMessage::NewNeighbour(neighbour) => mac_of(neighbour),
            _ => None,
        });
        if mac.is_none() {
            let mut wanted = neighbour_message(index, address);
            wanted.header.flags = NeighbourFlags::Use;
            let requested = self
                .request(RouteNetlinkMessage::NewNeighbour(wanted), NLM_F_CREATE | NLM_F_REPLACE)
                .await;
            requested.map_err(AddressError::Neighbour)?;
        }
        Ok(mac)
    }
}

/// Opens a netlink socket. Its task ends when the last handle is dropped.
fn connect() -> io::Result<Handle> {
    let (mut connection, handle, _) = rtnetlink::new_connection()?;
    // A request is then complete only once the kernel has acknowledged it.
    connection.set_forward_ack(true);
    connection.set_forward_done(true);
    tokio::spawn(connection);
    Ok(handle)
}

/// Returns the response timeout, or an error if the lease has expired.
fn response_timeout(until: Option<BootInstant>) -> io::Result<Duration> {
    let left =
        until.map_or(RESPONSE_TIMEOUT, |until| (until - BootClock.now()).min(RESPONSE_TIMEOUT));
    if left.is_zero() {
        Err(io::Error::new(io::ErrorKind::Interrupted, "the lease has expired"))
    } else {
        Ok(left)
    }
}

async fn exchange(
    handle: Handle,
    request: RouteNetlinkMessage,
    flags: u16,
    limit: Duration,
) -> io::Result<Vec<RouteNetlinkMessage>> {
    let mut message = NetlinkMessage::from(request);
    message.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
    // Fails only if the socket's task has ended.
    let responses = handle.request(message).map_err(|_| io::ErrorKind::ConnectionAborted)?;
    read_response(pin!(responses), limit).await
}

type Response = Result<NetlinkMessage<RouteNetlinkMessage>, rtnetlink::Error>;

async fn read_response(
    mut responses: impl Stream<Item = Response> + Unpin,
    limit: Duration,
) -> io::Result<Vec<RouteNetlinkMessage>> {
    let mut found = Vec::new();
    loop {
        let response = match tokio::time::timeout(limit, responses.next()).await {
            Err(_) => tokio::time::timeout(READ_GRACE, responses.next())
                .await
                .map_err(|_| io::ErrorKind::TimedOut)?,
            Ok(response) => response,
        };
        // The acknowledgement ends the stream. A socket that breaks yields an error first.
        let Some(response) = response else { return Ok(found) };
        let response =
            response.map_err(|error| io::Error::new(io::ErrorKind::ConnectionAborted, error))?;
        match response.payload {
            NetlinkPayload::Error(ErrorMessage { code, .. }) => {
                return Err(io::Error::from_raw_os_error(-code));
            }
            NetlinkPayload::InnerMessage(message) => found.push(message),
            _ => (),
        }
    }
}

/// Builds the message that adds one of the agent's addresses.
fn new_address(
    index: u32,
    address: IpAddr,
    options: &AddressOptions,
    valid_lft: Option<Duration>,
) -> AddressMessage {
    let mut message = host_address(index, address);
    let AddressOptions { prefix, label, broadcast } = options;
    message.header.prefix_len = prefix.unwrap_or(message.header.prefix_len);
    message.attributes.extend(label.clone().map(AddressAttribute::Label));
    message.attributes.extend(broadcast.map(AddressAttribute::Broadcast));
    let lifetime = valid_lft.map_or(FOREVER, whole_seconds);
    let mut cache = AddressCacheInfo::default();
    cache.ifa_valid = lifetime;
    // The VIP must not be chosen as a source address, because the real servers have it too.
    // IPv4 uses the first address. IPv6 uses the best match unless it is deprecated (RFC 6724
    // §5, rule 3).
    cache.ifa_preferred = if address.is_ipv6() { 0 } else { lifetime };
    message.attributes.push(AddressAttribute::Address(address));
    message.attributes.push(AddressAttribute::CacheInfo(cache));
    message.attributes.push(AddressAttribute::Protocol(AddressProtocol::Other(MARK)));
    if address.is_ipv6() {
        // The lease rules out duplicates, and duplicate address detection takes a second.
        let mut flags = AddressFlags::NoDad;
        // A refresh would put the VIP's lifetime on the host's own route to that network
        // (`modify_prefix_route` in net/ipv6/addrconf.c). The guard adds a separate route.
        flags.set(AddressFlags::NoPrefixRoute, prefix.is_some() && valid_lft.is_some());
        message.attributes.push(AddressAttribute::Flags(flags));
    }
    message
}

/// Builds a host address message with only `IFA_LOCAL`. Without `IFA_ADDRESS` the kernel deletes an
/// IPv4 address regardless of its prefix (`inet_rtm_deladdr` in net/ipv4/devinet.c).
pub fn host_address(index: u32, address: IpAddr) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.index = index;
    message.header.family =
        if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    message.header.prefix_len = host_prefix(&address);
    message.attributes.push(AddressAttribute::Local(address));
    message
}

/// The lifetime that the kernel actually applies for `valid_lft`.
pub fn lifetime(valid_lft: Duration) -> Duration {
    Duration::from_secs(whole_seconds(valid_lft).into())
}

/// Rounds `lifetime` up to seconds, avoiding 0 (which the kernel rejects) and [`FOREVER`].
fn whole_seconds(lifetime: Duration) -> u32 {
    let seconds = lifetime.as_secs() + u64::from(lifetime.subsec_nanos() > 0);
    u32::try_from(seconds).unwrap_or(u32::MAX).clamp(1, FOREVER - 1)
}

/// Returns true if `address` is configured on this host and can be bound.
pub fn is_local_address(address: IpAddr) -> bool {
    !UdpSocket::bind((address, 0))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

fn neighbour_message(index: u32, address: IpAddr) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.ifindex = index;
    let (family, address) = match address {
        IpAddr::V4(address) => (AddressFamily::Inet, NeighbourAddress::Inet(address)),
        IpAddr::V6(address) => (AddressFamily::Inet6, NeighbourAddress::Inet6(address)),
    };
    message.header.family = family;
    message.attributes.push(NeighbourAttribute::Destination(address));
    message
}

/// Returns `None` while resolution is pending, or if it has failed.
fn mac_of(neighbour: &NeighbourMessage) -> Option<Mac> {
    neighbour.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(bytes) => bytes.as_slice().try_into().ok().map(Mac),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::test_clock;

    #[test]
    fn lifetime_rounds_up_and_avoids_zero_and_forever() {
        let seconds = |millis| whole_seconds(Duration::from_millis(millis));
        assert_eq!([0, 1, 294, 1000, 1001, 2000].map(seconds), [1, 1, 1, 1, 2, 2]);
        assert_eq!(whole_seconds(Duration::from_secs(1 << 40)), FOREVER - 1);
    }

    #[tokio::test(start_paused = true)]
    async fn missing_interface_fails_install_but_not_remove() {
        let _clock = test_clock::stop();
        let addresses = Addresses::open().unwrap();
        let vip = IpAddr::from([192, 0, 2, 10]);
        let refused = addresses.install("no-such-if", vip, None).await.unwrap_err();
        assert!(refused.to_string().contains("`no-such-if`"), "{refused}");
        addresses.remove("no-such-if", vip).await.unwrap();
    }

    #[test]
    fn address_is_local_if_it_can_be_bound() {
        assert!(is_local_address(IpAddr::from([127, 0, 0, 1])));
        assert!(!is_local_address(IpAddr::from([192, 0, 2, 10])));
    }

    #[tokio::test(start_paused = true)]
    async fn loopback_is_listed_with_its_address() {
        let _clock = test_clock::stop();
        let list = Addresses::open().unwrap().list().await.unwrap();
        let found = list.iter().find(|found| {
            found.interface == LOOPBACK && found.address == IpAddr::from([127, 0, 0, 1])
        });
        assert_eq!(found.map(|found| (found.prefix, found.valid_lft)), Some((8, None)), "{list:?}");
    }
}
