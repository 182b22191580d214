//! Reads, sets and restores kernel settings. Original values are recorded on disk.

mod director;
mod forwarding;
mod legacy;

use super::{
    address::Addresses,
    ipvs::{Ipvs, TIMEOUT_ATTRIBUTES},
    nft::{NftError, accept, mss},
    sync_binding::SyncBindings,
    tunnels::{gue_ports, link_state, set_gue_port},
};
use crate::kernel::{
    DataPlaneError, Family, OUTDATED, STOPPED, SyncDaemon,
    settings::{
        ALL_RP_FILTER, ARP_SILENCE, GUE_PORTS, IPVS_ONLY, IPVS_SYSCTLS, IPVS_TIMEOUTS, LINKS,
        LOCAL_PORTS, MSS_CLAMP, NOT_TAKEN, OwnTunnel, RESCHEDULING, SYNC_DAEMONS, TAKEN, UP,
        forwarding::loose_rp_filter, is_equivalent,
    },
};
use lvs_base::{errors::with_sources, io::durable};
use lvs_model::ipvs::TIMEOUTS;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    str::FromStr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// Size limit of the record, far above any real one.
const RECORD_BYTES: u64 = 1 << 20;
const RECORD: &str = "former-settings.json";
/// The action named in errors about the `accept` table.
const RESTRICT_TO_IPVS: &str = "restrict VIP traffic to IPVS";
const VERSION: u32 = 1;
const SYSCTLS: &str = "/proc/sys";

/// The names of this kernel's IPVS sysctls. Empty if IPVS is not loaded.
pub fn ipvs_sysctls() -> BTreeSet<String> {
    ipvs_sysctl_names(Path::new(SYSCTLS)).collect()
}

fn ipvs_sysctl_names(directory: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(directory.join(IPVS_SYSCTLS)).into_iter().flatten();
    entries.filter_map(|entry| Some(entry.ok()?.file_name().to_str()?.to_owned()))
}

/// The on-disk record of the values that settings had before the agent changed them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct SettingsRecord {
    version: u32,
    /// The boot ID at the time of the change. After a reboot there is nothing to restore.
    boot: String,
    /// The original value and the agent's value, by name.
    values: BTreeMap<String, (String, String)>,
    /// For each forwarding switch that the agent has turned on, the former values of the sysctls
    /// that the kernel overwrote.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    side_effects: BTreeMap<String, forwarding::Values>,
}

/// The settings of this network namespace.
#[derive(Clone, Debug)]
pub struct Settings {
    /// [`SYSCTLS`]
    directory: PathBuf,
    boot_id: PathBuf,
    record: PathBuf,
    addresses: Addresses,
    /// Set once MSS clamping ([`MSS_CLAMP`]) has failed. All but the largest packets still pass.
    mss_clamp_failed: Arc<AtomicBool>,
    /// Set if the kernel has rejected the table for local clients.
    local_clients_error: Arc<Mutex<Option<String>>>,
}

impl Settings {
    /// Original values are recorded in `data_dir`.
    pub fn open(data_dir: &Path, addresses: Addresses) -> Self {
        let (directory, boot_id) = (SYSCTLS.into(), "/proc/sys/kernel/random/boot_id".into());
        Self {
            directory,
            boot_id,
            record: data_dir.join(RECORD),
            addresses,
            mss_clamp_failed: Arc::default(),
            local_clients_error: Arc::default(),
        }
    }

    /// The current values of the settings that the agent may need, and of those in `held`. Omits
    /// any that this kernel lacks.
    pub async fn current_values(
        &self,
        held: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, DataPlaneError> {
        let fixed = ARP_SILENCE.iter().chain(&RESCHEDULING).map(|setting| setting.name.to_string());
        let fixed = fixed.chain([ALL_RP_FILTER, LOCAL_PORTS].map(str::to_owned));
        let ipvs_sysctl_names =
            ipvs_sysctl_names(&self.directory).map(|name| format!("{IPVS_SYSCTLS}/{name}"));
        let mut present = BTreeMap::new();
        for name in fixed.chain(ipvs_sysctl_names).chain(held.keys().cloned()) {
            if let Some(value) = self.value(&name).await? {
                present.insert(name, value);
            }
        }
        for (name, is_master) in SYNC_DAEMONS.into_iter().zip([true, false]) {
            if let Some(value) = present.get_mut(name)
                && let Some(daemon) = SyncDaemon::parse(is_master, value)
                && self.sync_bindings().is_outdated(&daemon).await?
            {
                value.push_str(OUTDATED);
            }
        }
        present.extend(self.vrf_tables().await?);
        present.extend(self.local_clients_refusal());
        self.flag_unwanted_routers(&mut present)?;
        Ok(present)
    }

    /// The `rp_filter` of each interface, by sysctl name.
    pub fn rp_filters(
        &self,
        interfaces: BTreeSet<&str>,
    ) -> Result<BTreeMap<String, String>, DataPlaneError> {
        let names =
            interfaces.into_iter().map(|interface| loose_rp_filter(interface).name.into_owned());
        names
            .filter_map(|name| self.sysctl(&name).map(|value| Some((name, value?))).transpose())
            .collect()
    }

    /// The original values of the settings that the agent has changed.
    pub fn original_values(&self) -> Result<BTreeMap<String, String>, DataPlaneError> {
        let values = self.record()?.map(|record| record.values).unwrap_or_default();
        Ok(values.into_iter().map(|(name, (former, _))| (name, former)).collect())
    }

    /// Sets a value. The original is saved to disk first, and is never replaced by one of the
    /// agent's values.
    pub async fn set(&self, name: &str, value: &str) -> Result<(), DataPlaneError> {
        let Some(present) = self.value(name).await? else {
            return Err(failed("find", &self.directory.join(name))(io::ErrorKind::NotFound.into()));
        };
        let mut record = self.record()?.unwrap_or(SettingsRecord {
            version: VERSION,
            boot: self.read_boot_id()?,
            ..SettingsRecord::default()
        });
        let former = record.values.remove(name).map_or(present, |(former, _)| former);
        record.values.insert(name.to_owned(), (former, value.to_owned()));
        if let Some(family) = forwarding::switched_by(name) {
            return self.start_forwarding(family, name, record);
        }
        self.save_record(&record)?;
        self.write(name, value).await
    }

    /// Restores and forgets the original value. Leaves the setting alone if another program has
    /// changed it since.
    pub async fn restore(&self, name: &str) -> Result<(), DataPlaneError> {
        let Some(mut record) = self.record()? else { return self.delete_record() };
        let Some((former, ours)) = record.values.get(name).cloned() else { return Ok(()) };
        // Only the agent uses these, and their value changes when an interface does, so always
        // restore them.
        let is_agent_owned =
            matches!(SettingKind::of(name), SettingKind::MssClamp(..) | SettingKind::OwnTunnel(..));
        if let Some(family) = forwarding::switched_by(name) {
            self.stop_forwarding(family, name, &former, &record)?;
        } else if matches!(SettingKind::of(name), SettingKind::Director(_)) {
            self.write(name, "").await?;
        } else if is_agent_owned
            || self.value(name).await?.is_some_and(|present| is_equivalent(name, &present, &ours))
        {
            self.write(name, &former).await?;
        }
        record.values.remove(name);
        record.side_effects.remove(name);
        if record.values.is_empty() { self.delete_record() } else { self.save_record(&record) }
    }

    fn save_record(&self, record: &SettingsRecord) -> Result<(), DataPlaneError> {
        durable::write(
            &self.record,
            &serde_json::to_vec_pretty(record).expect("strings and numbers are JSON"),
        )?;
        Ok(legacy::remove(self.data_dir())?)
    }

    fn delete_record(&self) -> Result<(), DataPlaneError> {
        legacy::remove(self.data_dir())?;
        Ok(durable::remove(&self.record)?)
    }

    fn sync_bindings(&self) -> SyncBindings<'_> {
        SyncBindings { data_dir: self.data_dir(), addresses: &self.addresses }
    }

    fn data_dir(&self) -> &Path {
        self.record.parent().expect("the record is a file in the data directory")
    }

    /// The record for this boot. A record that cannot be decoded is ignored, which leaves the
    /// settings as they are.
    fn record(&self) -> Result<Option<SettingsRecord>, DataPlaneError> {
        let (content, older) =
            (durable::read(&self.record, RECORD_BYTES)?, legacy::read(self.data_dir())?);
        let records = content
            .and_then(|content| serde_json::from_slice::<SettingsRecord>(&content).ok())
            .into_iter()
            .chain(older);
        let mut records = records.filter(|record| record.version == VERSION).peekable();
        if records.peek().is_none() {
            return Ok(None);
        }
        let read_boot_id = self.read_boot_id()?;
        Ok(records.filter(|record| record.boot == read_boot_id).reduce(|newer, mut older| {
            older.values.extend(newer.values);
            older.side_effects.extend(newer.side_effects);
            older
        }))
    }

    fn read_boot_id(&self) -> Result<String, DataPlaneError> {
        let text = fs::read_to_string(&self.boot_id).map_err(failed("read", &self.boot_id))?;
        Ok(text.trim().to_owned())
    }

    /// Returns `None` if the sysctl is missing or unreadable.
    async fn value(&self, name: &str) -> Result<Option<String>, DataPlaneError> {
        match SettingKind::of(name) {
            SettingKind::Link(link) => Ok(Some(link_state(link).to_owned())),
            SettingKind::OwnTunnel(tunnel, at) => {
                Ok(Some(link_state(&tunnel.device(&at)).to_owned()))
            }
            SettingKind::GuePort(family, port) => {
                let taken = gue_ports().await?.contains(&(family, port));
                Ok(Some(if taken { TAKEN } else { NOT_TAKEN }.to_owned()))
            }
            SettingKind::Director(setting) => self.director_value(name, setting).await.map(Some),
            SettingKind::IpvsOnly(family) => {
                Ok(Some(joined(&accept::vips(family).map_err(nft_error(RESTRICT_TO_IPVS))?)))
            }
            SettingKind::MssClamp(..) if self.mss_clamp_failed.load(Relaxed) => {
                let ours = self
                    .record()?
                    .and_then(|record| record.values.get(name).map(|(_, ours)| ours.clone()));
                Ok(Some(ours.unwrap_or_default()))
            }
            SettingKind::MssClamp(family, interface) => {
                Ok(Some(joined(&mss::vips(family, interface).unwrap_or_default())))
            }
            SettingKind::Timeout(nth) => {
                let timeouts = Ipvs::default().timeouts().await?;
                Ok(timeouts.map(|timeouts| {
                    [timeouts.tcp, timeouts.tcp_fin, timeouts.udp][nth].to_string()
                }))
            }
            SettingKind::SyncDaemon { is_master } => {
                let running = Ipvs::default()
                    .daemons()
                    .await?
                    .into_iter()
                    .find(|daemon| daemon.is_master == is_master);
                let running = running.filter(|daemon| !daemon.is_private());
                Ok(Some(running.map_or_else(|| STOPPED.to_owned(), |daemon| daemon.to_string())))
            }
            SettingKind::Sysctl(name) => self.sysctl(name),
        }
    }

    /// Reads a sysctl and normalises whitespace to single spaces.
    fn sysctl(&self, name: &str) -> Result<Option<String>, DataPlaneError> {
        let path = self.directory.join(name);
        match fs::read_to_string(&path) {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
                ) =>
            {
                Ok(None)
            }
            read => {
                let text = read.map_err(failed("read", &path))?;
                Ok(Some(text.split_whitespace().collect::<Vec<_>>().join(" ")))
            }
        }
    }

    async fn write(&self, name: &str, value: &str) -> Result<(), DataPlaneError> {
        match SettingKind::of(name) {
            SettingKind::Link(link) => {
                self.addresses.set_link(link, value == UP).await.map_err(DataPlaneError::Interface)
            }
            SettingKind::OwnTunnel(tunnel, at) => self
                .addresses
                .set_own_tunnel(tunnel, at, value == UP)
                .await
                .map_err(DataPlaneError::Interface),
            SettingKind::GuePort(family, port) => set_gue_port(family, port, value == TAKEN).await,
            SettingKind::Director(setting) => self.write_director(setting, value).await,
            SettingKind::IpvsOnly(family) => {
                accept::set_vips(family, &values(value, "invalid VIP address")?)
                    .map_err(nft_error(RESTRICT_TO_IPVS))
            }
            SettingKind::MssClamp(family, interface) => {
                let vips = values(value, "invalid VIP address")?;
                if let Err(error) = mss::set_vips(family, interface, &vips)
                    && !self.mss_clamp_failed.swap(true, Relaxed)
                {
                    let error = with_sources(&error);
                    tracing::warn!(
                        error,
                        "cannot clamp the TCP MSS for tunnels; clients depend on path MTU discovery"
                    );
                }
                Ok(())
            }
            SettingKind::Timeout(nth) => {
                let seconds =
                    value.parse().map_err(|_| DataPlaneError::Malformed("invalid timeout"))?;
                Ipvs::default().set_timeout(TIMEOUT_ATTRIBUTES[nth], seconds).await
            }
            SettingKind::SyncDaemon { is_master } => {
                self.sync_bindings()
                    .run(is_master, SyncDaemon::parse(is_master, value).as_ref())
                    .await
            }
            SettingKind::Sysctl(name) => {
                let path = self.directory.join(name);
                fs::write(&path, value).map_err(failed("write", &path))
            }
        }
    }
}

/// The kernel object behind a setting's name.
enum SettingKind<'a> {
    Link(&'a str),
    /// With the tunnel's local address.
    OwnTunnel(OwnTunnel, IpAddr),
    GuePort(Family, u16),
    Director(director::DirectorSetting),
    IpvsOnly(Family),
    /// With the interface name.
    MssClamp(Family, &'a str),
    /// An index into [`TIMEOUTS`].
    Timeout(usize),
    /// One of [`SYNC_DAEMONS`].
    SyncDaemon {
        is_master: bool,
    },
    Sysctl(&'a str),
}

impl<'a> SettingKind<'a> {
    fn of(name: &'a str) -> Self {
        let port = |(family, prefix): &(Family, &str)| {
            Some(SettingKind::GuePort(*family, name.strip_prefix(prefix)?.parse().ok()?))
        };
        let tunnel = |(tunnel, prefix): &(OwnTunnel, &str)| {
            Some(SettingKind::OwnTunnel(*tunnel, name.strip_prefix(prefix)?.parse().ok()?))
        };
        let timeout = || {
            TIMEOUTS.iter().position(|timeout| name.strip_prefix(IPVS_TIMEOUTS) == Some(timeout))
        };
        if let Some(link) = name.strip_prefix(LINKS) {
            return SettingKind::Link(link);
        }
        if let Some(setting) = director::DirectorSetting::of(name) {
            return SettingKind::Director(setting);
        }
        if let Some((family, _)) = IPVS_ONLY.iter().find(|(_, of_family)| *of_family == name) {
            return SettingKind::IpvsOnly(*family);
        }
        if let Some(place) = SYNC_DAEMONS.iter().position(|daemon| *daemon == name) {
            return SettingKind::SyncDaemon { is_master: place == 0 };
        }
        let segments = |(family, prefix): &(Family, &str)| {
            Some(SettingKind::MssClamp(*family, name.strip_prefix(prefix)?))
        };
        if let Some(segments) = MSS_CLAMP.iter().find_map(segments) {
            return segments;
        }
        let found =
            OwnTunnel::ALL.iter().find_map(tunnel).or_else(|| GUE_PORTS.iter().find_map(port));
        found.or_else(|| timeout().map(SettingKind::Timeout)).unwrap_or(SettingKind::Sysctl(name))
    }
}

fn nft_error(action: &'static str) -> impl Fn(NftError) -> DataPlaneError {
    move |error| DataPlaneError::Netlink { action, source: io::Error::other(error) }
}

/// Joins values with spaces.
fn joined<T: ToString>(values: &BTreeSet<T>) -> String {
    values.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn values<T: FromStr + Ord>(
    joined: &str,
    error_text: &'static str,
) -> Result<BTreeSet<T>, DataPlaneError> {
    joined
        .split_whitespace()
        .map(str::parse)
        .collect::<Result<_, _>>()
        .map_err(|_| DataPlaneError::Malformed(error_text))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataPlaneError {
    move |source| DataPlaneError::File { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests;
