//! Reads the firewall and sysctl settings that could explain a failure.

use crate::verify::Causes;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_dataplane::kernel::io::{Firewall, address::LOOPBACK};
use lvs_model::{NodeName, state::ClusterState};
use std::{fs, path::Path};

const INTERFACES: &str = "/proc/sys/net/ipv4/conf";

/// The causes on this machine.
pub async fn causes(me: &NodeName, state: &ClusterState) -> Causes {
    let firewall = blocking(Firewall::read).await.unwrap_or_else(|error| {
        tracing::debug!(error = with_sources(&error), "cannot read the firewall");
        Firewall { computes_marks: true, ..Firewall::default() }
    });
    Causes::detect(me, state, &firewall, &strict_interfaces())
}

/// The routed interfaces with a strict reverse path filter. With only one, the filter is harmless.
fn strict_interfaces() -> Vec<String> {
    let routes = fs::read_to_string("/proc/net/route").unwrap_or_default();
    let mut routed: Vec<&str> =
        routes.lines().skip(1).filter_map(|route| route.split_whitespace().next()).collect();
    routed.retain(|interface| ![LOOPBACK, "*"].contains(interface));
    routed.sort_unstable();
    routed.dedup();
    let filter = |interface: &str| {
        let value = fs::read_to_string(Path::new(INTERFACES).join(interface).join("rp_filter"));
        value.ok().and_then(|value| value.trim().parse::<u8>().ok())
    };
    // The kernel takes the higher of the two values, and 1 is strict.
    let is_strict =
        |interface: &&&str| routed.len() > 1 && filter("all").max(filter(interface)) == Some(1);
    routed.iter().filter(is_strict).map(ToString::to_string).collect()
}
