//! `lvs-agent bgp-config`: prints the configuration of a director's routing daemon.

use super::output::output_text;
use crate::{
    Args, CommandFailure, Exit,
    args::BgpConfigArgs,
    bgp::{Peering, configuration},
};
use lvs_config::{AgentConfig, load_agent};
use lvs_model::bgp::Neighbor;
use std::net::IpAddr;

pub(super) fn run(args: &Args, opts: &BgpConfigArgs) -> Result<Exit, CommandFailure> {
    let is_complete =
        opts.local_as.is_some() && !opts.neighbor.is_empty() && opts.router_id.is_some();
    let config = if is_complete { None } else { Some(load_agent(&args.config_path())?) };
    let peering = peering(opts, config.as_ref()).map_err(|missing| {
        let path = args.config_path();
        let line = format!("{missing}, or set that in [bgp] in {}", path.display());
        CommandFailure::new(Exit::Invalid, line)
    })?;
    output_text(&configuration(opts.daemon, &peering), opts.output.as_deref(), opts.json)?;
    Ok(Exit::Ok)
}

/// Options take precedence over agent.toml.
fn peering(opts: &BgpConfigArgs, config: Option<&AgentConfig>) -> Result<Peering, &'static str> {
    let table = config.and_then(|config| config.bgp.as_ref());
    let mut neighbors: Vec<Neighbor> = match opts.remote_as {
        Some(remote_as) => {
            opts.neighbor.iter().map(|&address| Neighbor { address, remote_as }).collect()
        }
        None => table
            .ok_or("the routers are unknown: pass --neighbor, --remote-as and --local-as")?
            .neighbors
            .clone(),
    };
    neighbors.sort_by_key(|neighbor| neighbor.address);
    neighbors.dedup();
    let own_address = config.and_then(|config| match config.address.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    let local_as = opts.local_as.or(table.map(|table| table.local_as));
    let router_id = opts.router_id.or(table.and_then(|table| table.router_id)).or(own_address);
    Ok(Peering {
        local_as: local_as.ok_or("the director's AS number is unknown: pass --local-as")?,
        router_id: router_id.ok_or("this node's address is no router ID: pass --router-id")?,
        neighbors,
        bfd_interval_ms: (!opts.no_bfd).then_some(opts.bfd_interval),
    })
}
