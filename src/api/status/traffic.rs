//! IPVS connections, counters and rates in the response of `GET /v1/status`.

use lvs_kernel::Counters;
use lvs_model::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    iter::Sum,
    ops::{Add, AddAssign},
};

/// The traffic of a server, a service, a VIP group or a director. "In" comes from clients. "Out"
/// returns to them, and passes a director only with NAT.
///
/// Totals are the kernel's, so they restart on another director and when a server returns to the
/// table. The kernel averages rates over about 8 s.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Traffic {
    /// Connections that may be in use: established ones, and all UDP flows.
    pub open: u64,
    /// Established connections, as in `ipvsadm -L`.
    pub active: u64,
    /// All other entries of the connection table, as in `ipvsadm -L`.
    pub inactive: u64,
    /// Connections scheduled so far.
    pub connections: u64,
    pub in_packets: u64,
    pub out_packets: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub connections_per_s: u64,
    pub in_packets_per_s: u64,
    pub out_packets_per_s: u64,
    pub in_bytes_per_s: u64,
    pub out_bytes_per_s: u64,
}

/// The traffic of one active director.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DirectorTraffic {
    pub node: NodeName,
    /// The sum over the VIP groups that it holds. `None` if `error` is set.
    pub traffic: Option<Traffic>,
    /// Time since its table was read.
    pub age_ms: Option<u64>,
    /// Its `run_estimation` sysctl is off, so totals and rates do not change.
    pub counters_frozen: bool,
    /// The reason why its table could not be read.
    pub error: Option<String>,
}

impl From<Counters> for Traffic {
    fn from(counters: Counters) -> Self {
        Self {
            connections: counters.connections,
            in_packets: counters.in_packets,
            out_packets: counters.out_packets,
            in_bytes: counters.in_bytes,
            out_bytes: counters.out_bytes,
            connections_per_s: counters.connections_per_s,
            in_packets_per_s: counters.in_packets_per_s,
            out_packets_per_s: counters.out_packets_per_s,
            in_bytes_per_s: counters.in_bytes_per_s,
            out_bytes_per_s: counters.out_bytes_per_s,
            ..Self::default()
        }
    }
}

impl Add for Traffic {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let sum = |field: fn(&Self) -> u64| field(&self).saturating_add(field(&other));
        Self {
            open: sum(|traffic| traffic.open),
            active: sum(|traffic| traffic.active),
            inactive: sum(|traffic| traffic.inactive),
            connections: sum(|traffic| traffic.connections),
            in_packets: sum(|traffic| traffic.in_packets),
            out_packets: sum(|traffic| traffic.out_packets),
            in_bytes: sum(|traffic| traffic.in_bytes),
            out_bytes: sum(|traffic| traffic.out_bytes),
            connections_per_s: sum(|traffic| traffic.connections_per_s),
            in_packets_per_s: sum(|traffic| traffic.in_packets_per_s),
            out_packets_per_s: sum(|traffic| traffic.out_packets_per_s),
            in_bytes_per_s: sum(|traffic| traffic.in_bytes_per_s),
            out_bytes_per_s: sum(|traffic| traffic.out_bytes_per_s),
        }
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Traffic {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), Add::add)
    }
}
