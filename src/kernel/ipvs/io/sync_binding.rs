//! Detects sync daemons whose interface or sysctls have changed since they started.
//!
//! The kernel binds a daemon to its interface's index and address once, and reads a few sysctls
//! once. It reports none of this, so the agent records it in a file when it starts a daemon.

use super::Ipvs;
use crate::{
    DataPlaneError, SyncDaemon,
    addresses::io::address::{Addresses, InstalledAddress, interface_index},
    io::records::Records,
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
};

const READ_AT_START: [&str; 6] = [
    "net/ipv4/vs/sync_ports",
    "net/ipv4/vs/sync_sock_size",
    "net/core/rmem_default",
    "net/core/rmem_max",
    "net/core/wmem_default",
    "net/core/wmem_max",
];
const RECORD_BYTES: u64 = 64 << 10;

/// Everything that a daemon depends on besides its own options.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SyncBinding {
    interface_index: u32,
    mtu: Option<String>,
    /// Candidates for the master's source address. A backup daemon sends nothing.
    sources: Vec<IpAddr>,
    sysctls: Vec<Option<String>>,
}

/// Starts and stops the sync daemons, and remembers their bindings.
pub(crate) struct SyncBindings<'a> {
    pub data_dir: &'a Path,
    pub addresses: &'a Addresses,
    pub records: &'a Records,
}

impl SyncBindings<'_> {
    /// Returns true if a running daemon needs a restart. If its interface is gone the restart
    /// fails, which reports the fault.
    pub async fn is_outdated(&self, daemon: &SyncDaemon) -> Result<bool, DataPlaneError> {
        let recorded = self.records.read(&self.record(daemon.is_master), RECORD_BYTES)?;
        let recorded: Option<SyncBinding> =
            recorded.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Ok(recorded.is_none() || recorded != self.current_binding(daemon).await?)
    }

    /// Runs `wanted` as master or backup; `None` stops that daemon.
    pub async fn run(
        &self,
        is_master: bool,
        wanted: Option<&SyncDaemon>,
    ) -> Result<(), DataPlaneError> {
        let mut ipvs = Ipvs::default();
        let record = self.record(is_master);
        let Some(daemon) = wanted else {
            ipvs.set_daemon(is_master, None).await?;
            self.records.set(&record, None);
            return Ok(());
        };
        // Read before the start, so that a change in between causes another restart.
        let binding = self.current_binding(daemon).await?;
        // The kernel reads `sync_ports` only while neither daemon runs. An outdated sibling is due
        // for its own restart anyway.
        let sibling = ipvs
            .daemons()
            .await?
            .into_iter()
            .find(|other| other.is_master != is_master && !other.is_private());
        if let Some(sibling) = sibling
            && self.is_outdated(&sibling).await?
        {
            ipvs.set_daemon(sibling.is_master, None).await?;
        }
        ipvs.set_daemon(is_master, None).await?;
        ipvs.set_daemon(is_master, Some(daemon)).await?;
        self.records.set(
            &record,
            Some(serde_json::to_vec(&binding).expect("strings and numbers are JSON")),
        );
        Ok(())
    }

    fn record(&self, is_master: bool) -> PathBuf {
        self.data_dir.join(if is_master { "sync-master.json" } else { "sync-backup.json" })
    }

    /// `None` if the interface does not exist.
    async fn current_binding(
        &self,
        daemon: &SyncDaemon,
    ) -> Result<Option<SyncBinding>, DataPlaneError> {
        let Ok(interface_index) = interface_index(&daemon.interface) else { return Ok(None) };
        let read = |path: String| fs::read_to_string(path).ok().map(|text| text.trim().to_owned());
        let listed = if daemon.is_master {
            self.addresses.list().await.map_err(DataPlaneError::Addresses)?
        } else {
            Vec::new()
        };
        Ok(Some(SyncBinding {
            interface_index,
            mtu: read(format!("/sys/class/net/{}/mtu", daemon.interface)),
            sources: sources(&listed, interface_index, daemon.group.is_ipv4()),
            sysctls: READ_AT_START.iter().map(|name| read(format!("/proc/sys/{name}"))).collect(),
        }))
    }
}

/// IPv4 binds the interface's first address (`bind_mcastif_addr` in `ip_vs_sync.c`). IPv6 selects
/// one by RFC 6724. VIPs are left out there, because a move must not restart the daemon.
fn sources(listed: &[InstalledAddress], index: u32, is_ipv4: bool) -> Vec<IpAddr> {
    let here =
        listed.iter().filter(|found| found.index == index && found.address.is_ipv4() == is_ipv4);
    if is_ipv4 {
        return here.take(1).map(|found| found.address).collect();
    }
    here.filter(|found| !found.is_agents()).map(|found| found.address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::io::address::MARK;

    #[test]
    fn sources_exclude_vips_and_other_interfaces() {
        let listed = [
            (1, "10.0.0.11", None),
            (2, "10.9.0.1", None),
            (2, "10.9.0.100", Some(MARK)),
            (2, "2001:db8::100", Some(MARK)),
            (2, "fe80::1", None),
        ];
        let listed = listed.map(|(index, address, proto)| {
            let address = address.parse().unwrap();
            InstalledAddress {
                interface: String::new(),
                index,
                address,
                prefix: 24,
                proto,
                valid_lft: None,
            }
        });
        assert_eq!(sources(&listed, 2, true), [listed[1].address]);
        assert_eq!(sources(&listed, 2, false), [listed[4].address]);
    }
}
