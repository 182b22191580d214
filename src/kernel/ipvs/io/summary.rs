//! A hash of each IPVS service, computed from /proc/net/ip_vs at a tenth of the cost of a netlink
//! dump.

use crate::{Family, Forward, IpvsService, ServiceKey, ipvs::listing, state::FLAG_PERSISTENT};
use lvs_model::Protocol;
use rustix::time::{ClockId, clock_getres};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    io::{self, Read},
    net::IpAddr,
    path::Path,
};
use tokio::task::yield_now;

/// Bytes read before yielding to other tasks.
const CHUNK_BYTES: usize = 64 << 10;
/// Services hashed before yielding to other tasks.
const SERVICES_PER_YIELD: usize = 1000;
/// The fields of a destination line before its connection counts: address and port, method, weight.
const STABLE_FIELDS: usize = 3;

/// A hash of each service and its destinations as `/proc/net/ip_vs` shows them, ignoring order and
/// connection counts. The file omits thresholds and rarer service options, so equal summaries do
/// not prove equal tables.
///
/// The file also omits the family of a firewall mark. Both families share one hash, stored under
/// the IPv4 key.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct ServiceHashes(BTreeMap<ServiceKey, u64>);

impl ServiceHashes {
    /// Summarises the kernel's file. If the tables change meanwhile, services may be missing or
    /// duplicated.
    pub async fn read(file: &Path) -> io::Result<Self> {
        let file = File::open(file)?;
        let mut text = String::with_capacity(2 * CHUNK_BYTES);
        let mut services = Vec::new();
        loop {
            // The kernel returns one page per read, whatever the buffer size.
            let read = (&file).take(CHUNK_BYTES as u64).read_to_string(&mut text)?;
            let whole =
                if read == 0 { text.len() } else { text.rfind('\n').map_or(0, |end| end + 1) };
            text[..whole].lines().for_each(|line| add_line(line, &mut services));
            text.drain(..whole);
            if read == 0 {
                break;
            }
            yield_now().await;
        }
        let mut summary = Self::default();
        for (key, hash) in services {
            if let Some(key) = key {
                let sum = summary.0.entry(key).or_default();
                *sum = sum.wrapping_add(hash);
            }
        }
        Ok(summary)
    }

    /// Computes the summary that the kernel's file would have for these tables.
    pub async fn compute(tables: &BTreeMap<ServiceKey, IpvsService>) -> Self {
        let mut summary = Self::default();
        summary.update(tables, tables.keys().copied().collect()).await;
        summary
    }

    /// Recomputes the hashes of the `changed` services from `tables`.
    pub async fn update(
        &mut self,
        tables: &BTreeMap<ServiceKey, IpvsService>,
        changed: BTreeSet<ServiceKey>,
    ) {
        for (done, key) in changed.into_iter().enumerate() {
            if done % SERVICES_PER_YIELD == SERVICES_PER_YIELD - 1 {
                yield_now().await;
            }
            let services = keys_sharing_hash(key);
            let hashes =
                services.iter().filter_map(|key| Some(hash_service(key, tables.get(key)?)));
            match hashes.reduce(u64::wrapping_add) {
                Some(hash) => self.0.insert(services[0], hash),
                None => self.0.remove(&services[0]),
            };
        }
    }

    /// The services whose hashes differ, or that only one side has.
    pub fn differences(&self, other: &Self) -> BTreeSet<ServiceKey> {
        // Fast path for the common case.
        if self == other {
            return BTreeSet::new();
        }
        let all = self.0.keys().chain(other.0.keys());
        all.filter(|key| self.0.get(key) != other.0.get(key))
            .flat_map(|key| keys_sharing_hash(*key))
            .collect()
    }
}

/// The services that share a hash with `key`, including `key`. The hash is stored under the first.
fn keys_sharing_hash(key: ServiceKey) -> Vec<ServiceKey> {
    match key {
        ServiceKey::Mark { mark, .. } => {
            [Family::V4, Family::V6].map(|family| ServiceKey::Mark { mark, family }).to_vec()
        }
        ServiceKey::Address { .. } => vec![key],
    }
}

/// Folds a line into the list of services and hashes. The key is `None` for the header and for
/// unknown kinds of service.
fn add_line(line: &str, services: &mut Vec<(Option<ServiceKey>, u64)>) {
    let mut fields = line.split_ascii_whitespace();
    let Some(first) = fields.next() else { return };
    if first != "->" {
        let key = fields.next().and_then(|listener| parse_key(first, listener));
        services.push((key, hash_fields(fields)));
    } else if let Some((_, hash)) = services.last_mut() {
        *hash = hash.wrapping_add(hash_fields(fields.take(STABLE_FIELDS)));
    }
}

fn hash_fields<'a>(fields: impl Iterator<Item = &'a str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    fields.for_each(|field| field.hash(&mut hasher));
    hasher.finish()
}

/// Parses the first two fields of a service line.
fn parse_key(kind: &str, listener: &str) -> Option<ServiceKey> {
    if kind == "FWM" {
        return Some(ServiceKey::Mark {
            mark: u32::from_str_radix(listener, 16).ok()?,
            family: Family::V4,
        });
    }
    let protocol = Protocol::ALL.into_iter().find(|protocol| protocol_name(*protocol) == kind)?;
    let (address, port) = listener.rsplit_once(':')?;
    let end = listing::parse_endpoint(address, port)?;
    Some(ServiceKey::Address { protocol, address: end.ip(), port: end.port() })
}

/// The hash that [`add_line`] computes from the kernel's lines for this service
/// (`ip_vs_info_seq_show`).
fn hash_service(key: &ServiceKey, IpvsService { options, dests }: &IpvsService) -> u64 {
    let mut service_line = options.scheduler.clone();
    // The kernel omits `ops` for services with an IPv6 address.
    if options.is_one_packet() && !matches!(key, ServiceKey::Address { address: IpAddr::V6(_), .. })
    {
        service_line += " ops";
    }
    if options.flags & FLAG_PERSISTENT != 0 {
        let ticks = u64::from(options.timeout_s) * ticks_per_second();
        service_line += &format!(" persistent {ticks} {:08X}", u32::from_be(options.netmask));
    }
    let dests = dests.iter().map(|(dest, to)| {
        format!("{} {} {}", format_endpoint(dest.address, dest.port), method(to.forward), to.weight)
    });
    dests
        .chain([service_line])
        .map(|line| hash_fields(line.split_ascii_whitespace()))
        .fold(0, u64::wrapping_add)
}

/// `HZ`. The kernel prints timeouts in jiffies.
fn ticks_per_second() -> u64 {
    let tick_ns = u64::try_from(clock_getres(ClockId::MonotonicCoarse).tv_nsec).unwrap_or(0).max(1);
    (1_000_000_000 + tick_ns / 2) / tick_ns
}

/// `ip_vs_proto_name`
fn protocol_name(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    }
}

/// `ip_vs_fwd_name`
fn method(forward: Forward) -> &'static str {
    match forward.number() & 7 {
        1 => "Local",
        2 => "Tunnel",
        3 => "Route",
        _ => "Masq",
    }
}

fn format_endpoint(address: IpAddr, port: u16) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08X}:{port:04X}", address.to_bits()),
        IpAddr::V6(address) => {
            format!(
                "[{}]:{port:04X}",
                address.segments().map(|group| format!("{group:04x}")).join(":")
            )
        }
    }
}

#[cfg(test)]
mod tests;
