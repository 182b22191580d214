//! Reads, sets and restores kernel settings. Original values are recorded on disk.

mod legacy;

use crate::{
    DataPlaneError, Family, OUTDATED, STOPPED, SyncDaemon,
    addresses::io::address::Addresses,
    io::{
        cpu_deadline::{CpuDeadline, TIME_LIMIT},
        records::Records,
    },
    ipvs::io::{Ipvs, TIMEOUT_ATTRIBUTES, sync_binding::SyncBindings},
    links::io::{
        tunnels::{gue_ports, link_state, set_gue_port, set_link, set_own_tunnel},
        vrf::{set_vrf_networks, vrf_networks, vrf_tables},
    },
    routes::io::refused_calls::{refused_calls, set_refused_calls},
    sysctls::settings::{
        ALL_RP_FILTER, ARP_SILENCE, GUE_PORTS, IPVS_SYSCTLS, IPVS_TIMEOUTS, LINKS, LOCAL_PORTS,
        NOT_TAKEN, OwnTunnel, REFUSED_CALLS, RESCHEDULING, SYNC_DAEMONS, TAKEN, UP,
        arp_ignore_name,
        director::{VRF_NETWORKS, VRF_TABLES},
        forwarding::{FORWARDING, LATE_SOCKET_LOOKUP, loose_rp_filter},
        is_equivalent,
    },
};
use lvs_model::ipvs::TIMEOUTS;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    str::FromStr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// IPVS has over thirty sysctls. Reading them would be half of the system calls of a drift check.
const IPVS_CACHE_TTL: Duration = Duration::from_secs(5);
/// Size limit of the record, far above any real one.
const RECORD_BYTES: u64 = 1 << 20;
const RECORD: &str = "former-settings.json";
const VERSION: u32 = 1;
const SYSCTLS: &str = "/proc/sys";
const ACCEPT_REDIRECTS: &str = "net/ipv4/conf/all/accept_redirects";
const DEFAULT_V4: &str = "net/ipv4/conf/default/forwarding";
const IPV6: &str = FORWARDING[1].1;

/// Sysctls by name.
type SysctlValues = BTreeMap<String, String>;

/// The names of this kernel's IPVS sysctls. Empty if IPVS is not loaded.
pub fn ipvs_sysctls() -> BTreeSet<String> {
    ipvs_sysctl_names(Path::new(SYSCTLS)).collect()
}

/// Whether IPVS keeps the conntrack entries of its connections.
pub fn ipvs_uses_conntrack() -> bool {
    let text = fs::read_to_string(Path::new(SYSCTLS).join(IPVS_SYSCTLS).join("conntrack"));
    text.is_ok_and(|value| value.trim() != "0")
}

/// The sysctl `arp_ignore` of an interface, or of `all`. 0 if it cannot be read.
pub fn arp_ignore(interface: &str) -> u8 {
    let text = fs::read_to_string(Path::new(SYSCTLS).join(arp_ignore_name(interface)));
    text.unwrap_or_default().trim().parse().unwrap_or(0)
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
    /// For each forwarding switch that the agent has turned on, the original values of the sysctls
    /// that the kernel overwrote.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    side_effects: BTreeMap<String, SysctlValues>,
}

impl SettingsRecord {
    /// Returns true if the agent has left all IPv6 interfaces as routers, as an older release or a
    /// crash while switching does.
    fn has_unwanted_routers(&self) -> bool {
        self.values.get(IPV6).is_some_and(|(original, _)| original == "0")
            && !self.side_effects.contains_key(IPV6)
    }
}

/// The settings of this network namespace.
#[derive(Clone, Debug)]
pub struct Settings {
    /// [`SYSCTLS`]
    directory: PathBuf,
    boot_id: PathBuf,
    record: PathBuf,
    records: Records,
    addresses: Addresses,
    /// The settings that the agent needs, once they are known.
    watched: Option<BTreeSet<String>>,
    /// All IPVS sysctls, and when they were read.
    ipvs_cache: Arc<Mutex<Option<(Instant, SysctlValues)>>>,
}

impl Settings {
    /// Original values are recorded in `data_dir`.
    pub fn open(data_dir: &Path, addresses: Addresses) -> Self {
        let directory = SYSCTLS.into();
        let boot_id = "/proc/sys/kernel/random/boot_id".into();
        Self {
            directory,
            boot_id,
            record: data_dir.join(RECORD),
            addresses,
            records: Records::default(),
            watched: None,
            ipvs_cache: Arc::default(),
        }
    }

    /// Lets [`Self::current_values`] cache the IPVS sysctls other than these.
    pub fn watch(&mut self, names: BTreeSet<String>) {
        self.watched = Some(names);
    }

    /// Returns true if all needed settings are sysctls, and still have these values.
    pub fn are_unchanged_sysctls(&self, known: &SysctlValues) -> bool {
        let is_unchanged = |name: &String| {
            matches!(SettingKind::from_name(name), SettingKind::Sysctl(_))
                && self.sysctl(name).is_ok_and(|value| value.as_ref() == known.get(name))
        };
        self.watched.as_ref().is_some_and(|names| names.iter().all(is_unchanged))
    }

    /// The sysctls of IPVS, up to [`IPVS_CACHE_TTL`] old.
    fn ipvs_values(&self) -> Result<SysctlValues, DataPlaneError> {
        let mut cache = self.ipvs_cache();
        if let Some((_, values)) = cache.as_ref().filter(|(at, _)| at.elapsed() < IPVS_CACHE_TTL) {
            return Ok(values.clone());
        }
        let names = ipvs_sysctl_names(&self.directory).map(|name| format!("{IPVS_SYSCTLS}/{name}"));
        let values = self.sysctl_values(names)?;
        // There are none until IPVS is loaded, which must be noticed at once.
        let may_cache = self.watched.is_some() && !values.is_empty();
        *cache = may_cache.then(|| (Instant::now(), values.clone()));
        Ok(values)
    }

    fn ipvs_cache(&self) -> MutexGuard<'_, Option<(Instant, SysctlValues)>> {
        self.ipvs_cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current values of the settings that the agent may need, and of those in `held`. Omits
    /// any that this kernel lacks.
    pub async fn current_values(
        &self,
        held: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, DataPlaneError> {
        let fixed = ARP_SILENCE.iter().chain(&RESCHEDULING).map(|setting| setting.name.to_string());
        let fixed = fixed.chain([ALL_RP_FILTER, LOCAL_PORTS].map(str::to_owned));
        // Clients do without this one, so a container with read-only sysctls does too.
        let optional = &*LATE_SOCKET_LOOKUP.name;
        let is_writable = access(self.directory.join(optional), Access::WRITE_OK).is_ok();
        let fixed = fixed.chain(is_writable.then(|| optional.to_owned()));
        let mut present = self.ipvs_values()?;
        let watched = self.watched.iter().flatten().filter(|name| present.contains_key(*name));
        let names: BTreeSet<String> = fixed.chain(watched.chain(held.keys()).cloned()).collect();
        for name in names {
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
        self.flag_unwanted_routers(&mut present)?;
        Ok(present)
    }

    /// The `rp_filter` and `arp_ignore` of each interface by sysctl name, and the VRF tables.
    pub async fn interface_values(
        &self,
        interfaces: BTreeSet<&str>,
    ) -> Result<SysctlValues, DataPlaneError> {
        let mut values = self.sysctl_values(interfaces.into_iter().flat_map(|interface| {
            [loose_rp_filter(interface).name.into_owned(), arp_ignore_name(interface)]
        }))?;
        values.extend(self.vrf_tables().await?);
        Ok(values)
    }

    /// Omits the sysctls that are missing.
    fn sysctl_values(
        &self,
        names: impl Iterator<Item = String>,
    ) -> Result<SysctlValues, DataPlaneError> {
        names
            .filter_map(|name| self.sysctl(&name).map(|value| Some((name, value?))).transpose())
            .collect()
    }

    /// The original values of the settings that the agent has changed.
    pub fn original_values(&self) -> Result<BTreeMap<String, String>, DataPlaneError> {
        self.records.retry();
        let values = self.record()?.map_or_default(|record| record.values);
        Ok(values.into_iter().map(|(name, (original, _))| (name, original)).collect())
    }

    /// Sets a value. The original is recorded first, and is never replaced by one of the agent's
    /// values.
    pub async fn set(&self, name: &str, value: &str) -> Result<(), DataPlaneError> {
        let Some(present) = self.value(name).await? else {
            return Err(failed("find", &self.directory.join(name))(io::ErrorKind::NotFound.into()));
        };
        let mut record = self.record()?.unwrap_or(SettingsRecord {
            version: VERSION,
            boot: self.read_boot_id()?,
            ..SettingsRecord::default()
        });
        let original = record.values.remove(name).map_or(present, |(original, _)| original);
        record.values.insert(name.to_owned(), (original, value.to_owned()));
        if let Some(family) = switched_by(name) {
            return self.start_forwarding(family, name, record);
        }
        self.save_record(&record)?;
        self.write(name, value).await
    }

    /// Restores and forgets the original value. Leaves the setting alone if another program has
    /// changed it since. Records up to 0.4.0 also name nftables tables, which are just forgotten.
    pub async fn restore(&self, name: &str) -> Result<(), DataPlaneError> {
        // These policy rules are the agent's alone.
        let is_removed = matches!(
            SettingKind::from_name(name),
            SettingKind::VrfNetworks(_) | SettingKind::RefusedCalls
        );
        if is_removed {
            self.write(name, "").await?;
        }
        let Some(mut record) = self.record()? else { return self.delete_record() };
        let Some((original, ours)) = record.values.get(name).cloned() else { return Ok(()) };
        // Only the agent uses its tunnels, and their state changes when an interface does.
        let is_agent_owned = matches!(SettingKind::from_name(name), SettingKind::OwnTunnel(..));
        if let Some(family) = switched_by(name) {
            self.stop_forwarding(family, name, &original, &record)?;
        } else if !is_removed
            && !self.is_used_by_others(name).await
            && (is_agent_owned
                || self
                    .value(name)
                    .await?
                    .is_some_and(|present| is_equivalent(name, &present, &ours)))
        {
            self.write(name, &original).await?;
        }
        record.values.remove(name);
        record.side_effects.remove(name);
        if record.values.is_empty() { self.delete_record() } else { self.save_record(&record) }
    }

    /// True for a tunnel device of the kernel that has got an address, as from a container network.
    /// The agent adds none, and the kernel only IPv6 ones.
    async fn is_used_by_others(&self, name: &str) -> bool {
        let SettingKind::Link(link) = SettingKind::from_name(name) else { return false };
        let Ok(all) = self.addresses.list().await else { return true };
        all.iter().any(|found| found.interface == link && found.address.is_ipv4())
    }

    fn save_record(&self, record: &SettingsRecord) -> Result<(), DataPlaneError> {
        let content = serde_json::to_vec_pretty(record).expect("strings and numbers are JSON");
        if self.records.set(&self.record, Some(content)) {
            legacy::remove(self.data_dir())?;
        }
        Ok(())
    }

    fn delete_record(&self) -> Result<(), DataPlaneError> {
        legacy::remove(self.data_dir())?;
        self.records.set(&self.record, None);
        Ok(())
    }

    fn sync_bindings(&self) -> SyncBindings<'_> {
        SyncBindings {
            data_dir: self.data_dir(),
            addresses: &self.addresses,
            records: &self.records,
        }
    }

    fn data_dir(&self) -> &Path {
        self.record.parent().expect("the record is a file in the data directory")
    }

    /// The record for this boot. A record that cannot be decoded is ignored, which leaves the
    /// settings as they are.
    fn record(&self) -> Result<Option<SettingsRecord>, DataPlaneError> {
        let content = self.records.read(&self.record, RECORD_BYTES)?;
        let older = legacy::read(self.data_dir())?;
        let records = content
            .and_then(|content| serde_json::from_slice::<SettingsRecord>(&content).ok())
            .into_iter()
            .chain(older);
        let mut records = records.filter(|record| record.version == VERSION).peekable();
        if records.peek().is_none() {
            return Ok(None);
        }
        let boot = self.read_boot_id()?;
        Ok(records.filter(|record| record.boot == boot).reduce(|newer, mut older| {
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
        match SettingKind::from_name(name) {
            SettingKind::Link(link) => Ok(Some(link_state(link).to_owned())),
            SettingKind::OwnTunnel(tunnel, at) => {
                Ok(Some(link_state(&tunnel.device(&at)).to_owned()))
            }
            SettingKind::GuePort(family, port) => {
                let taken = gue_ports().await?.contains(&(family, port));
                Ok(Some(if taken { TAKEN } else { NOT_TAKEN }.to_owned()))
            }
            SettingKind::VrfNetworks(family) => {
                let networks = vrf_networks(family);
                let networks = networks.map_err(DataPlaneError::Addresses)?;
                Ok(Some(networks.as_ref().map_or_else(|| "incomplete".to_owned(), joined)))
            }
            SettingKind::RefusedCalls => {
                Ok(Some(joined(&refused_calls().map_err(DataPlaneError::Addresses)?)))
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
        *self.ipvs_cache() = None;
        match SettingKind::from_name(name) {
            SettingKind::Link(link) => set_link(&self.addresses, link, value == UP)
                .await
                .map_err(DataPlaneError::Interface),
            SettingKind::OwnTunnel(tunnel, at) => {
                set_own_tunnel(&self.addresses, tunnel, at, value == UP)
                    .await
                    .map_err(DataPlaneError::Interface)
            }
            SettingKind::GuePort(family, port) => set_gue_port(family, port, value == TAKEN).await,
            SettingKind::VrfNetworks(family) => {
                let networks = values(value, "VRF network without a table")?;
                set_vrf_networks(&self.addresses, family, &networks)
                    .await
                    .map_err(DataPlaneError::Addresses)
            }
            SettingKind::RefusedCalls => {
                let ports = values(value, "invalid address or port")?;
                set_refused_calls(&self.addresses, &ports).await.map_err(DataPlaneError::Addresses)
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
                fs::write(&path, value).map_err(|error| sysctl_error(&path, error))
            }
        }
    }

    async fn vrf_tables(&self) -> Result<Vec<(String, String)>, DataPlaneError> {
        let tables = vrf_tables(&self.addresses).await.map_err(DataPlaneError::Addresses)?;
        Ok(tables
            .iter()
            .map(|(interface, table)| (format!("{VRF_TABLES}{interface}"), table.to_string()))
            .collect())
    }

    /// Reports IPv6 forwarding as not in force while interfaces remain to be turned back into
    /// hosts.
    fn flag_unwanted_routers(&self, present: &mut SysctlValues) -> Result<(), DataPlaneError> {
        if let Some(value) = present.get_mut(IPV6).filter(|value| *value == "1")
            && self.record()?.is_some_and(|record| record.has_unwanted_routers())
        {
            "1, and no interface accepts router advertisements".clone_into(value);
        }
        Ok(())
    }

    /// Turns forwarding on. `record` has the switch's original value and is saved first.
    ///
    /// Either switch overwrites `forwarding` of every interface and of `default`. `ip_forward` also
    /// inverts `all/accept_redirects` (`inet_forward_change` in net/ipv4/devinet.c), and switching
    /// IPv6 off clears `force_forwarding`.
    ///
    /// IPv4 forwards by the per-interface values, so these are recorded and restored at the end.
    /// IPv6 forwards by `all` alone. An interface's value only decides whether it behaves as a
    /// router, which ignores router advertisements. Those values are therefore restored at once, so
    /// that every interface, including later ones, keeps learning routes.
    fn start_forwarding(
        &self,
        family: Family,
        name: &str,
        mut record: SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        let is_off = self.sysctl(name)?.as_deref() == Some("0");
        let mut affected = self.affected(family)?;
        match family {
            Family::V4 => {
                if is_off {
                    record.side_effects.entry(name.to_owned()).or_insert(affected);
                }
                self.save_record(&record)?;
                self.write_sysctl(name, "1")
            }
            // Even writing the same value would make every interface a router.
            Family::V6 if !is_off && !record.has_unwanted_routers() => self.save_record(&record),
            Family::V6 => {
                if !is_off {
                    affected.retain(|name, _| name.ends_with("/forwarding"));
                    affected.values_mut().for_each(|value| "0".clone_into(value));
                }
                record.side_effects.remove(name);
                self.switch_ipv6("1", &affected, &record)?;
                record.side_effects.insert(name.to_owned(), SysctlValues::new());
                self.save_record(&record)
            }
        }
    }

    /// Resets the switch to `original`, along with each affected sysctl that no other program has
    /// changed.
    fn stop_forwarding(
        &self,
        family: Family,
        name: &str,
        original: &str,
        record: &SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        if self.sysctl(name)?.is_none_or(|present| present == original || present == "0") {
            return Ok(());
        }
        let mut affected = self.affected(family)?;
        match (family, record.side_effects.get(name)) {
            // Recorded by an older version: the kernel's result is the best guess.
            (_, None) => self.write_sysctl(name, original),
            (Family::V6, Some(_)) => self.switch_ipv6(original, &affected, record),
            (Family::V4, Some(before)) => {
                for (name, value) in &mut affected {
                    let by_kernel = if name == ACCEPT_REDIRECTS { "0" } else { "1" };
                    // An interface that has appeared since would have inherited the default.
                    if let Some(original) =
                        before.get(name).or(before.get(DEFAULT_V4)).filter(|_| value == by_kernel)
                    {
                        value.clone_from(original);
                    }
                }
                self.write_sysctl(name, original)?;
                self.write_sysctls(&affected)
            }
        }
    }

    /// Writes the IPv6 switch and then `affected`.
    ///
    /// Each write of a 1 drops the advertised routes of all interfaces whose `accept_ra` is not 2
    /// (`rt6_purge_dflt_routers` in net/ipv6/route.c), so it is 2 for that moment. These values are
    /// in the record meanwhile, and the next pass restores them after a crash or an error.
    fn switch_ipv6(
        &self,
        value: &str,
        affected: &SysctlValues,
        record: &SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        let mut accepting_ra = self.per_interface("net/ipv6/conf", "accept_ra")?;
        accepting_ra.retain(|name, value| value == "1" && !name.contains("/default/"));
        let mut interim = record.clone();
        interim.values.extend(
            accepting_ra.keys().map(|name| (name.clone(), ("1".to_owned(), "2".to_owned()))),
        );
        self.save_record(&interim)?;
        accepting_ra.keys().try_for_each(|name| self.write_sysctl(name, "2"))?;
        self.write_sysctl(IPV6, value)?;
        self.write_sysctls(affected)?;
        self.write_sysctls(&accepting_ra)
    }

    /// The present values of the sysctls that the family's switch overwrites.
    fn affected(&self, family: Family) -> Result<SysctlValues, DataPlaneError> {
        let (mut values, more) = match family {
            Family::V4 => {
                let redirects = self
                    .sysctl(ACCEPT_REDIRECTS)?
                    .map(|value| (ACCEPT_REDIRECTS.to_owned(), value));
                (
                    self.per_interface("net/ipv4/conf", "forwarding")?,
                    SysctlValues::from_iter(redirects),
                )
            }
            Family::V6 => (
                self.per_interface("net/ipv6/conf", "forwarding")?,
                self.per_interface("net/ipv6/conf", "force_forwarding")?,
            ),
        };
        values.extend(more);
        Ok(values)
    }

    /// One sysctl of every interface and of `default`, but not of `all`.
    fn per_interface(&self, directory: &str, sysctl: &str) -> Result<SysctlValues, DataPlaneError> {
        let path = self.directory.join(directory);
        let mut values = SysctlValues::new();
        let deadline = CpuDeadline::after(TIME_LIMIT);
        for entry in fs::read_dir(&path).map_err(failed("list", &path))? {
            let entry = deadline.check().and(entry).map_err(failed("list", &path))?;
            if entry.file_name() == "all" {
                continue;
            }
            let name = format!("{directory}/{}/{sysctl}", entry.file_name().to_string_lossy());
            values.extend(self.sysctl(&name)?.map(|value| (name, value)));
        }
        Ok(values)
    }

    fn write_sysctls(&self, values: &SysctlValues) -> Result<(), DataPlaneError> {
        for (name, value) in values {
            if self.sysctl(name)?.is_some_and(|present| present != *value) {
                self.write_sysctl(name, value)?;
            }
        }
        Ok(())
    }

    /// Writes a sysctl, unless its interface has just disappeared.
    fn write_sysctl(&self, name: &str, value: &str) -> Result<(), DataPlaneError> {
        let path = self.directory.join(name);
        match fs::write(&path, value) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            written => written.map_err(|error| sysctl_error(&path, error)),
        }
    }
}

fn sysctl_error(path: &Path, error: io::Error) -> DataPlaneError {
    match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => DataPlaneError::ReadOnlySysctls,
        _ => failed("write", path)(error),
    }
}

/// The kernel object behind a setting's name.
enum SettingKind<'a> {
    Link(&'a str),
    /// With the tunnel's local address.
    OwnTunnel(OwnTunnel, IpAddr),
    GuePort(Family, u16),
    VrfNetworks(Family),
    RefusedCalls,
    /// An index into [`TIMEOUTS`].
    Timeout(usize),
    /// One of [`SYNC_DAEMONS`].
    SyncDaemon {
        is_master: bool,
    },
    Sysctl(&'a str),
}

impl<'a> SettingKind<'a> {
    fn from_name(name: &'a str) -> Self {
        let port = |(family, prefix): &(Family, &str)| {
            Some(SettingKind::GuePort(*family, name.strip_prefix(prefix)?.parse().ok()?))
        };
        let tunnel = |(tunnel, prefix): &(OwnTunnel, &str)| {
            Some(SettingKind::OwnTunnel(*tunnel, name.strip_prefix(prefix)?.parse().ok()?))
        };
        let timeout = || {
            TIMEOUTS.iter().position(|timeout| name.strip_prefix(IPVS_TIMEOUTS) == Some(timeout))
        };
        if name == REFUSED_CALLS {
            return SettingKind::RefusedCalls;
        }
        if let Some(link) = name.strip_prefix(LINKS) {
            return SettingKind::Link(link);
        }
        if let Some((family, _)) = VRF_NETWORKS.iter().find(|(_, of_family)| *of_family == name) {
            return SettingKind::VrfNetworks(*family);
        }
        if let Some(index) = SYNC_DAEMONS.iter().position(|daemon| *daemon == name) {
            return SettingKind::SyncDaemon { is_master: index == 0 };
        }
        let found =
            OwnTunnel::ALL.iter().find_map(tunnel).or_else(|| GUE_PORTS.iter().find_map(port));
        found.or_else(|| timeout().map(SettingKind::Timeout)).unwrap_or(SettingKind::Sysctl(name))
    }
}

/// The family whose forwarding this sysctl switches.
fn switched_by(name: &str) -> Option<Family> {
    FORWARDING.into_iter().find(|(_, switch)| *switch == name).map(|(family, _)| family)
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
