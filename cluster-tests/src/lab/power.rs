//! Powers hosts off and on. Only the disk survives.

use super::{daemons, disk, faults, hosts::Host, lan, namespaces, procs};
use anyhow::{Result, bail};
use std::time::Duration;

/// Simulates a power loss. The link is removed first, so that closing sockets send no FIN or RST.
pub fn off(host: Host) -> Result<()> {
    let Some(inode) = namespaces::inode(host) else { bail!("{host} is already powered off") };
    lan::unplug(host)?;
    faults::suspend(host)?;
    procs::kill_namespace(inode, Duration::from_secs(10))?;
    namespaces::destroy(host)?;
    disk::clear_runtime(host)
}

/// Boots hosts with fresh kernel state and their old disks. Network faults still apply.
pub fn on(hosts: &[Host]) -> Result<()> {
    for &host in hosts {
        if namespaces::is_up(host) {
            bail!("{host} is already powered on");
        }
        namespaces::create(host)?;
    }
    lan::plug(hosts)?;
    faults::reapply(hosts)?;
    daemons::boot(hosts)
}
