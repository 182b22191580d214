//! Reads and resets IPVS counters and timeouts, and lists connections
//! (`include/uapi/linux/ip_vs.h`).

use super::{
    client::{Ipvs, refused},
    frame::{Attributes, Request, attributes_of, u32_at, u64_at},
    wire::{self, Listed, attribute, body, command, nested},
};
use crate::kernel::{
    DataPlaneError, ServiceKey,
    listing::{Connection, Counters, ListedDest, ListedService, Listing, Timeouts, sort_key},
};
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, ErrorKind},
    path::Path,
};

/// Attributes of `IPVS_CMD_SET_CONFIG`: TCP, TCP after a FIN, UDP.
pub const TIMEOUT_ATTRIBUTES: [u16; 3] = [4, 5, 6];

/// Exists since Linux 5.16. Older kernels always run the estimator.
const ESTIMATION: &str = "/proc/sys/net/ipv4/vs/run_estimation";
const ZERO: &str = "zero counters";
const CONNECTIONS: &str = "/proc/net/ip_vs_conn";

impl Ipvs {
    /// Lists all services with their counters, in ipvsadm's order. `None` if IPVS is not loaded.
    pub async fn list(&mut self) -> Result<Option<Listing>, DataPlaneError> {
        let Some(info) = self.info().await? else { return Ok(None) };
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let mut services = services_with_counters(&mut socket, family).await?;
        for service in &mut services {
            let key = service.key;
            let listed = |payload: &[u8]| {
                service.dests.push(read_dest(payload, &key)?);
                Ok(())
            };
            socket.dump(&wire::dump_dests(family, &key), listed).await?;
            service.dests.sort_by_key(|dest| dest.key);
        }
        services.sort_by_key(|service| sort_key(&service.key));
        self.put_back(socket, family);
        let stands_still = fs::read_to_string(ESTIMATION).is_ok_and(|value| value.trim() == "0");
        Ok(Some(Listing {
            version: info.version,
            table_size: info.table_size,
            services,
            counters_frozen: stands_still,
        }))
    }

    /// Lists the services with their counters but without servers. `None` if IPVS is not loaded.
    pub async fn list_services(&mut self) -> Result<Option<Vec<ListedService>>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let services = services_with_counters(&mut socket, family).await?;
        self.put_back(socket, family);
        Ok(Some(services))
    }

    /// The idle connection timeouts. `None` if IPVS is not loaded.
    pub async fn timeouts(&mut self) -> Result<Option<Timeouts>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let request = Request::new(family, command::GET_CONFIG, &Attributes::default());
        let response =
            socket.request(&request, read_timeouts).await?.map_err(refused("get timeouts"))?;
        self.put_back(socket, family);
        response.ok_or(DataPlaneError::Malformed("no timeouts")).map(Some)
    }

    /// Resets the counters of one service and its servers, or of all services. Returns false if
    /// IPVS is not loaded.
    pub async fn zero(&mut self, service: Option<&ServiceKey>) -> Result<bool, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(false) };
        let response = socket.request(&wire::zero(family, service), |_| Ok(())).await?;
        self.put_back(socket, family);
        match response {
            Ok(_) => Ok(true),
            Err(refusal) if refusal.errno == libc::ESRCH => {
                let source = io::Error::new(ErrorKind::NotFound, "IPVS has no such service");
                Err(DataPlaneError::Netlink { action: ZERO, source })
            }
            Err(refusal) => Err(refused(ZERO)(refusal)),
        }
    }

    /// Sets one timeout. `attribute` is one of [`TIMEOUT_ATTRIBUTES`].
    pub async fn set_timeout(
        &mut self,
        attribute: u16,
        seconds: u32,
    ) -> Result<(), DataPlaneError> {
        let (mut socket, family) = self.connect().await?;
        let response = socket.request(&one_timeout(family, attribute, seconds), |_| Ok(())).await?;
        response.map_err(refused("set a timeout"))?;
        self.put_back(socket, family);
        Ok(())
    }
}

async fn services_with_counters(
    socket: &mut super::socket::Socket,
    family: u16,
) -> Result<Vec<ListedService>, DataPlaneError> {
    let mut services = Vec::new();
    // The dump is not atomic: a service that changes meanwhile is listed in either state.
    let listed = |payload: &[u8]| {
        if let Listed::Service(key, options) = wire::read_service(payload)? {
            let counters = read_counters(nested(payload, attribute::SERVICE)?, [10, 12])?;
            services.push(ListedService { key, options, counters, dests: Vec::new() });
        }
        Ok(())
    };
    socket.dump(&wire::dump_services(family), listed).await?;
    Ok(services)
}

/// The first `limit` connections. The table is in hash order, so they are a random sample.
pub fn sample_connections(limit: usize) -> Result<Vec<Connection>, DataPlaneError> {
    let mut sample = Vec::new();
    let read = connections::<Option<DataPlaneError>>(|connection| {
        sample.push(connection);
        if sample.len() < limit { Ok(()) } else { Err(None) }
    });
    read.err().flatten().map_or(Ok(sample), Err)
}

/// Streams the connection table, which may have millions of entries.
pub fn connections<E: From<DataPlaneError>>(
    mut visit: impl FnMut(Connection) -> Result<(), E>,
) -> Result<(), E> {
    let path = Path::new(CONNECTIONS);
    let failed = |source| DataPlaneError::File { action: "read", path: path.to_owned(), source };
    let file = match File::open(path) {
        // IPVS is not loaded.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(failed)?,
    };
    for line in BufReader::new(file).lines().skip(1) {
        if let Ok(connection) = line.map_err(failed)?.parse() {
            visit(connection)?;
        }
    }
    Ok(())
}

fn read_dest(payload: &[u8], service: &ServiceKey) -> Result<ListedDest, DataPlaneError> {
    let (key, dest) = wire::read_dest(payload, service)?;
    let inner = nested(payload, attribute::DEST)?;
    let (mut active, mut inactive, mut persistent) = (0, 0, 0);
    for attribute in attributes_of(inner) {
        match attribute? {
            (7, value) => active = u32_at(value, 0).unwrap_or(0),
            (8, value) => inactive = u32_at(value, 0).unwrap_or(0),
            (9, value) => persistent = u32_at(value, 0).unwrap_or(0),
            _ => {}
        }
    }
    Ok(ListedDest {
        key,
        dest,
        active,
        inactive,
        persistent,
        counters: read_counters(inner, [10, 12])?,
    })
}

/// `kinds` are the attribute with 32-bit counters and the one with 64-bit counters, which newer
/// kernels add.
fn read_counters(inner: &[u8], kinds: [u16; 2]) -> Result<Counters, DataPlaneError> {
    let mut counters = Counters::default();
    for attribute in attributes_of(inner) {
        let (kind, nest) = attribute?;
        if !kinds.contains(&kind) {
            continue;
        }
        for attribute in attributes_of(nest) {
            let (kind, value) = attribute?;
            let Some(number) = u64_at(value, 0).or_else(|| u32_at(value, 0).map(u64::from)) else {
                continue;
            };
            let field = match kind {
                1 => &mut counters.connections,
                2 => &mut counters.in_packets,
                3 => &mut counters.out_packets,
                4 => &mut counters.in_bytes,
                5 => &mut counters.out_bytes,
                6 => &mut counters.connections_per_s,
                7 => &mut counters.in_packets_per_s,
                8 => &mut counters.out_packets_per_s,
                9 => &mut counters.in_bytes_per_s,
                10 => &mut counters.out_bytes_per_s,
                _ => continue,
            };
            *field = number;
        }
    }
    Ok(counters)
}

fn one_timeout(family: u16, attribute: u16, seconds: u32) -> Request {
    Request::new(family, command::SET_CONFIG, &Attributes::default().put_u32(attribute, seconds))
}

fn read_timeouts(payload: &[u8]) -> Result<Timeouts, DataPlaneError> {
    let (mut tcp, mut tcp_fin, mut udp) = (None, None, None);
    for attribute in attributes_of(body(payload)?) {
        match attribute? {
            (4, value) => tcp = u32_at(value, 0),
            (5, value) => tcp_fin = u32_at(value, 0),
            (6, value) => udp = u32_at(value, 0),
            _ => {}
        }
    }
    let missing = DataPlaneError::Malformed("a timeout is missing");
    let (Some(tcp), Some(tcp_fin), Some(udp)) = (tcp, tcp_fin, udp) else { return Err(missing) };
    Ok(Timeouts { tcp, tcp_fin, udp })
}

#[cfg(test)]
mod tests;
