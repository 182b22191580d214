//! The JSON of `ipvs list` and `stats`, in the terms of the cluster file rather than the kernel's.

use super::ipvs::{flags_of, mask_of};
use crate::args::IpvsListArgs;
use lvs_kernel::{
    Connection, Counters, Family, Forward, IpvsState, ListedDest, ListedService, Listing,
    ServiceKey,
};
use lvs_model::Protocol;
use serde::Serialize;
use serde_json::{Value, json};
use std::net::IpAddr;

#[derive(Serialize)]
pub(crate) struct JsonTable<'a> {
    version: String,
    table_size: u32,
    counters_frozen: bool,
    services: Vec<JsonService<'a>>,
}

/// A service has either a protocol, address and port, or a mark.
#[derive(Serialize)]
struct JsonService<'a> {
    protocol: Option<Protocol>,
    address: Option<IpAddr>,
    port: Option<u16>,
    mark: Option<u32>,
    family: &'static str,
    scheduler: &'a str,
    scheduler_flags: Vec<String>,
    one_packet: bool,
    persistence: Option<Value>,
    #[serde(flatten)]
    counters: Counters,
    servers: Vec<JsonServer>,
}

#[derive(Serialize)]
struct JsonServer {
    address: IpAddr,
    port: u16,
    forward: &'static str,
    tunnel: Option<String>,
    weight: u32,
    upper_threshold: u32,
    lower_threshold: u32,
    active: u32,
    inactive: u32,
    persistent: u32,
    #[serde(flatten)]
    counters: Counters,
}

pub(crate) fn listing(listing: &Listing) -> JsonTable<'_> {
    let [_, major, minor, patch] = listing.version.to_be_bytes();
    JsonTable {
        version: format!("{major}.{minor}.{patch}"),
        table_size: listing.table_size,
        counters_frozen: listing.counters_frozen,
        services: listing.services.iter().map(service).collect(),
    }
}

fn service(ListedService { key, options, counters, dests }: &ListedService) -> JsonService<'_> {
    let (protocol, port, mark) = match *key {
        ServiceKey::Address { protocol, port, .. } => (Some(protocol), Some(port), None),
        ServiceKey::Mark { mark, .. } => (None, None, Some(mark)),
    };
    let persistence = options.persistence(key.family()).map(|_| {
        json!({
            "timeout_s": options.timeout_s,
            "netmask": mask_of(options, key.family()),
            "engine": options.persistence_engine,
        })
    });
    JsonService {
        protocol,
        address: key.address(),
        port,
        mark,
        family: if key.family() == Family::V4 { "ipv4" } else { "ipv6" },
        scheduler: &options.scheduler,
        scheduler_flags: flags_of(options).split_terminator(',').map(str::to_owned).collect(),
        one_packet: options.is_one_packet(),
        persistence,
        counters: *counters,
        servers: dests.iter().map(server).collect(),
    }
}

fn server(listed: &ListedDest) -> JsonServer {
    let (forward, tunnel) = match listed.dest.forward {
        Forward::Direct => ("dr", None),
        Forward::Masquerade => ("nat", None),
        Forward::Tunnel(tunnel) => ("tun", Some(tunnel.name().to_owned())),
        Forward::Local => ("local", None),
        Forward::Bypass | Forward::Other(_) => ("other", None),
    };
    JsonServer {
        address: listed.key.address,
        port: listed.key.port,
        forward,
        tunnel,
        weight: listed.dest.weight,
        upper_threshold: listed.dest.upper_threshold,
        lower_threshold: listed.dest.lower_threshold,
        active: listed.active,
        inactive: listed.inactive,
        persistent: listed.persistent,
        counters: listed.counters,
    }
}

/// Returns the part of a node's state that `--conn`, `--timeouts` or `--daemon` selects.
pub(crate) fn state(state: &IpvsState, args: &IpvsListArgs) -> Value {
    if args.conn {
        let connections: Vec<Value> = state.connections.iter().map(connection).collect();
        json!({ "connections": connections, "has_more": state.has_more })
    } else if args.timeouts {
        json!({ "timeouts": state.timeouts })
    } else {
        json!({ "daemons": state.daemons })
    }
}

pub(crate) fn connection(connection: &Connection) -> Value {
    let Connection { protocol, expires_s, state, ends: [client, service, server], engine } =
        connection;
    json!({
        "protocol": protocol.to_ascii_lowercase(),
        "state": state,
        "expires_s": expires_s,
        "client": client,
        "service": service,
        "server": server,
        "engine": engine.as_ref().map(|(name, data)| json!({ "name": name, "data": data })),
    })
}
