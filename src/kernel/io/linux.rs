//! The Linux data plane: IPVS, addresses on `lo`, routes and settings of the agent's network
//! namespace.

use crate::{
    AddressStep, Connection, DataPlane, DataPlaneError, Dest, DestKey, DriftCheck, FormerSorry,
    IpvsService, IpvsStep, IpvsUse, KernelState, KernelStep, ReplyRoute, ReturnPathState,
    RouteStep, ServiceKey, SettingStep, StepError, StepFailure, TableStep,
    addresses::{
        io::address::{AddressError, Addresses, InstalledAddress, LOOPBACK, MARK},
        own_address::is_link_local,
    },
    data_plane::skipped_after,
    ipvs::{
        hash_order::HashedServices,
        io::{
            HashTables, Ipvs, MIN_SLICE, MethodChanges, Orphans, ServiceHashes, Slices, quick_look,
            size, table_size::PROC_FILE,
        },
    },
    nftables::{
        FirewallWatch, OwnTables, Transactions,
        state::{ConntrackUse, NftState, TablePurpose},
        tables::source_nat::EXEMPT_IN,
    },
    remnants::{abort_served_sockets, abort_sorry_sockets},
    routes::io::reply_routes::{ReplyFilters, add_reply_route, remove_reply_route, reply_routes},
    sysctls::{io::settings::Settings, settings::Setting},
};
use futures_util::future::OptionFuture;
use lvs_base::errors::with_sources;
use lvs_model::{bgp::is_bgp_interface, shared::Shared};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    path::Path,
    time::Duration,
};
use tokio::time::Instant;

/// How long the cached `HostState` is reused during a run of changes. When idle, drift checks
/// refresh it sooner.
const HOST_STATE_TTL: Duration = Duration::from_secs(2);

/// How often everything is read on a host that needs only sysctls and addresses on `lo`. Drift checks
/// in between read just those.
const PLAIN_HOST_TTL: Duration = Duration::from_secs(3);

/// The settings of all interfaces are reused for a second per this many addresses, so they cost a
/// large host no more than a small one. Those that the agent has changed are always read.
const ADDRESSES_PER_SECOND: usize = 32;

/// A [`DataPlane`] on Linux.
pub struct Linux {
    ipvs: Ipvs,
    addresses: Addresses,
    settings: Settings,
    reply_filters: ReplyFilters,
    own_tables: OwnTables,
    /// Only on a director with services.
    firewall: Option<FirewallWatch>,
    /// Only while NAT depends on the agent's nftables tables.
    transactions: Option<Transactions>,
    /// At the last reading. The subscription must outlast a flush of the table.
    had_source_nat: bool,
    /// The tables as last read, plus our changes since. `None` after a failure with an unknown
    /// outcome.
    cached: Option<Tables>,
    /// At the last full read, IPVS was neither required nor in use.
    lacks_services: bool,
    /// The expected summary of /proc/net/ip_vs.
    summary: ServiceHashes,
    /// The cached host state and when it was read. `None` after steps have changed it.
    host: Option<(Instant, HostState)>,
    /// The host state at the last drift check. `None` after steps have changed it.
    last_checked_host: Option<HostState>,
    interface_settings: Option<CachedSettings>,
    /// Selects the services that the next drift check reads in full.
    slices: Slices,
    hash_tables: HashTables,
    method_changes: MethodChanges,
}

/// All services with their destinations, shared copy-on-write with callers.
type Tables = Shared<BTreeMap<ServiceKey, IpvsService>>;

/// Everything except the IPVS tables.
#[derive(Clone, PartialEq)]
struct HostState {
    lo_addresses: BTreeSet<IpAddr>,
    lo_networks: BTreeSet<IpAddr>,
    lo_marked: BTreeSet<IpAddr>,
    networks: BTreeMap<(IpAddr, u8), String>,
    reply_routes: BTreeSet<ReplyRoute>,
    return_path: ReturnPathState,
    nftables: NftState,
    settings: BTreeMap<String, String>,
    original_settings: BTreeMap<String, String>,
}

/// The cached result of [`Settings::interface_values`].
struct CachedSettings {
    /// The interface indexes and addresses for which it was read.
    addresses: Vec<(u32, IpAddr)>,
    values: BTreeMap<String, String>,
    expires: Instant,
}

impl Linux {
    /// Opens the calling thread's network namespace. Original values of settings are saved in
    /// `data_dir`, which must exist. Needs a tokio runtime.
    pub fn open(data_dir: &Path) -> Result<Self, AddressError> {
        let addresses = Addresses::open_cached()?;
        let settings = Settings::open(data_dir, addresses.clone());
        Ok(Self {
            ipvs: Ipvs::default(),
            addresses,
            settings,
            reply_filters: ReplyFilters::open(data_dir),
            own_tables: OwnTables::default(),
            firewall: None,
            transactions: None,
            had_source_nat: false,
            cached: None,
            lacks_services: false,
            summary: ServiceHashes::default(),
            host: None,
            last_checked_host: None,
            interface_settings: None,
            slices: Slices::default(),
            hash_tables: HashTables::default(),
            method_changes: MethodChanges::default(),
        })
    }

    /// Compares the kernel with the cache. Returns `None` if the tables are small or not cached, or
    /// if reading failed.
    async fn compare(&mut self) -> Option<DriftCheck> {
        // Small tables are read in full every time.
        let cached = self.cached.clone().filter(|cached| size(cached) > MIN_SLICE)?;
        let summary = ServiceHashes::read(Path::new(PROC_FILE)).await.ok()?;
        let host = self.read_host_state().await.ok()?;
        let differing = self.summary.differences(&summary);
        let summary_matches =
            differing.is_empty() && self.last_checked_host.as_ref() == Some(&host);
        // The /proc file omits thresholds and rarer options, so also read a rotating slice of
        // services.
        let mut slices = self.slices;
        let mut changed = Vec::new();
        for key in slices.next(&cached).into_iter().chain(differing) {
            let service = self.ipvs.read_one(&key).await.ok()?;
            if service.as_ref() != cached.get(&key) {
                changed.push((key, service));
            }
        }
        drop(cached);
        let is_same =
            summary_matches && changed.is_empty() && !self.hash_tables.is_pending(&self.ipvs);
        // No awaits from here on, so a cancelled check leaves the cache unchanged. Keep the summary
        // as it was read even if netlink did not confirm it, or the same services would be suspect
        // at every check.
        self.summary = summary;
        self.slices = slices;
        self.host = Some((Instant::now(), host.clone()));
        self.last_checked_host = Some(host);
        let tables = self.cached.as_mut()?;
        for (key, service) in changed {
            match service {
                Some(service) => tables.insert(key, service),
                None => tables.remove(&key),
            };
        }
        Some(if is_same { DriftCheck::Unchanged } else { DriftCheck::Changed })
    }

    /// Returns true if this host needs only sysctls and addresses on `lo`, and still has them. That
    /// covers servers with direct routing, witnesses, and directors without services.
    async fn is_plain_and_intact(&self) -> bool {
        let Some((read_at, host)) = &self.host else { return false };
        let is_plain = self.lacks_services
            && host.reply_routes.is_empty()
            && host.nftables.tables.is_empty()
            && host.return_path.filters.is_empty();
        is_plain
            && read_at.elapsed() < PLAIN_HOST_TTL
            && self.settings.are_unchanged_sysctls(&host.settings)
            && (host.lo_addresses.is_empty()
                || self.addresses.list().await.is_ok_and(|all| {
                    on_lo(&all) == host.lo_addresses && networks_on_lo(&all) == host.lo_networks
                }))
    }

    /// Combines these tables with the host state, which is reread unless it is fresh.
    async fn with_host_state(&mut self, services: Tables) -> Result<KernelState, DataPlaneError> {
        let host = match self.host.take().filter(|(read, _)| read.elapsed() < HOST_STATE_TTL) {
            Some(host) => host,
            None => (Instant::now(), self.read_host_state().await?),
        };
        let (_, host) = self.host.insert(host).clone();
        let HostState {
            lo_addresses,
            lo_networks,
            lo_marked,
            networks,
            reply_routes,
            return_path,
            nftables,
            settings,
            original_settings,
        } = host;
        Ok(KernelState {
            services,
            lo_addresses,
            lo_networks,
            lo_marked,
            networks,
            reply_routes,
            return_path,
            nftables,
            settings,
            original_settings,
        })
    }

    fn watch_firewall(&mut self, ipvs: IpvsUse) {
        let watch = self.firewall.take();
        self.firewall = (ipvs == IpvsUse::Required).then(|| watch.unwrap_or_default());
    }

    async fn read_host_state(&mut self) -> Result<HostState, DataPlaneError> {
        let listed = self.addresses.list().await.map_err(DataPlaneError::Addresses)?;
        let reply_routes = reply_routes().map_err(DataPlaneError::Addresses)?;
        let mut nftables = self.read_nftables(&listed);
        let return_path =
            self.reply_filters.observe(&mut nftables.tables, !reply_routes.is_empty(), &listed);
        let lo_addresses = on_lo(&listed);
        let lo_networks = networks_on_lo(&listed);
        let lo_marked = marked_on_lo(&listed);
        let others =
            listed.into_iter().filter(|own| !own.is_host() && !is_bgp_interface(&own.interface));
        let on_other_links: Vec<_> = others.filter(|own| own.interface != LOOPBACK).collect();
        let original_settings = self.settings.original_values()?;
        let mut settings = self.interface_settings(&on_other_links).await?;
        settings.extend(self.settings.current_values(&original_settings).await?);
        let has_source_nat = nftables.tables.keys().any(|id| id.0 == TablePurpose::SourceNat);
        let had_source_nat = std::mem::replace(&mut self.had_source_nat, has_source_nat);
        self.transactions = if has_source_nat || had_source_nat || !reply_routes.is_empty() {
            // Without a subscription, the regular drift checks remain.
            self.transactions.take().or_else(|| Transactions::open().ok())
        } else {
            None
        };
        Ok(HostState {
            lo_addresses,
            lo_networks,
            lo_marked,
            networks: on_other_links
                .into_iter()
                .map(|installed| ((installed.address, installed.prefix), installed.interface))
                .collect(),
            reply_routes,
            return_path,
            nftables,
            settings,
            original_settings,
        })
    }

    fn read_nftables(&mut self, addresses: &[InstalledAddress]) -> NftState {
        let tables = self.own_tables.observe();
        // The tables show what an earlier worker knew about the firewall.
        let at_first = if tables.keys().any(|id| id.0 == TablePurpose::OneWay) {
            ConntrackUse::DropsInvalid
        } else if tables.values().any(|table| table.content.rules.contains_key(EXEMPT_IN)) {
            ConntrackUse::Unused
        } else {
            ConntrackUse::Possible
        };
        let firewall = self.firewall.as_mut().map(|watch| watch.conntrack_use(at_first));
        let networks = addresses.iter().filter(|own| !own.is_host() && !is_link_local(own.address));
        let mtus = self.own_tables.mtus(networks.map(|own| &own.interface));
        let local_clients_error = self.own_tables.local_clients_error();
        let with_detoured_calls = self.own_tables.with_detoured_calls.clone();
        NftState {
            tables,
            with_detoured_calls,
            local_clients_error,
            firewall: firewall.unwrap_or_default(),
            mtus,
        }
    }

    fn change_table(&mut self, step: &TableStep) -> Result<(), StepError> {
        let changed = match step {
            TableStep::Write(id, table) => self.own_tables.write(id, table),
            TableStep::Remove(id) => self.own_tables.remove(id),
        };
        changed.map_err(|error| StepError::Failed(with_sources(&error)))
    }

    async fn interface_settings(
        &mut self,
        own: &[InstalledAddress],
    ) -> Result<BTreeMap<String, String>, DataPlaneError> {
        let addresses: Vec<_> = own.iter().map(|own| (own.index, own.address)).collect();
        let now = Instant::now();
        if let Some(cached) = &self.interface_settings
            && now < cached.expires
            && cached.addresses == addresses
        {
            return Ok(cached.values.clone());
        }
        let ipv4 = own.iter().filter(|own| own.address.is_ipv4());
        let values = self
            .settings
            .interface_values(ipv4.map(|own| own.interface.as_str()).collect())
            .await?;
        let expires = now + Duration::from_secs((own.len() / ADDRESSES_PER_SECOND) as u64);
        self.interface_settings =
            Some(CachedSettings { addresses, values: values.clone(), expires });
        Ok(values)
    }

    async fn change_address(&self, step: &AddressStep) -> Result<(), StepError> {
        let changed = match step {
            AddressStep::Add(address) => self.addresses.install(LOOPBACK, *address, None).await,
            AddressStep::Remove(address) => self.addresses.remove(LOOPBACK, *address).await,
        };
        changed.map_err(|error| StepError::Failed(with_sources(&error)))
    }

    async fn change_route(&mut self, step: &RouteStep) -> Result<(), StepError> {
        fn failed(error: impl std::error::Error + 'static) -> StepError {
            StepError::Failed(with_sources(&error))
        }
        match step {
            RouteStep::Add(route) => add_reply_route(&self.addresses, route).await.map_err(failed),
            RouteStep::Remove(route) => {
                remove_reply_route(&self.addresses, route).await.map_err(failed)
            }
            RouteStep::SetFilter(family, filter) => {
                self.reply_filters.install(&mut self.own_tables, *family, filter).map_err(failed)
            }
            RouteStep::RemoveFilter(family) => {
                self.reply_filters.remove(&mut self.own_tables, *family).map_err(failed)
            }
        }
    }

    async fn change_setting(&mut self, step: &SettingStep) -> Result<(), StepError> {
        self.interface_settings = None;
        let changed = match step {
            SettingStep::Set(name, value) => self.settings.set(name, value).await,
            SettingStep::Restore(name) => self.settings.restore(name).await,
        };
        changed.map_err(|error| StepError::Failed(with_sources(&error)))
    }
}

impl DataPlane for Linux {
    async fn observe(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        self.watch_firewall(ipvs);
        let services = Tables::from(self.ipvs.read(ipvs).await?);
        // Cache only when IPVS is required: otherwise empty tables do not prove that it is loaded.
        let cached = (ipvs == IpvsUse::Required).then(|| services.clone());
        let summary = match &cached {
            Some(cached) => ServiceHashes::compute(cached).await,
            None => ServiceHashes::default(),
        };
        self.host = None;
        let state = self.with_host_state(services).await?;
        // Update the cache only after the last await. If the call is cancelled, the next one must
        // find the same drift.
        self.cached = cached;
        self.summary = summary;
        self.lacks_services = self.cached.is_none() && state.services.is_empty();
        self.last_checked_host = self.host.as_ref().map(|(_, host)| host.clone());
        Ok(state)
    }

    async fn observe_cached(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        self.watch_firewall(ipvs);
        match self.cached.clone() {
            Some(services) => self.with_host_state(services).await,
            None => self.observe(ipvs).await,
        }
    }

    async fn check_drift(&mut self) -> DriftCheck {
        if self.is_plain_and_intact().await {
            return DriftCheck::Unchanged;
        }
        self.compare().await.unwrap_or(DriftCheck::Unknown)
    }

    async fn urgent_drift(&mut self) {
        let Some(transactions) = &self.transactions else { return std::future::pending().await };
        let reading = OptionFuture::from(self.firewall.as_ref().map(FirewallWatch::urgent_reading));
        tokio::select! {
            Ok(()) = transactions.next() => {}
            Some(()) = reading => {}
            else => std::future::pending().await,
        }
    }

    fn watch_settings(&mut self, needed: &[Setting]) {
        self.settings.watch(needed.iter().map(|setting| setting.name.to_string()).collect());
    }

    async fn normalize_hash_order(&mut self, hashed: &HashedServices) -> Result<(), StepError> {
        let tables = self.cached.clone().unwrap_or_default();
        let failures = self.hash_tables.normalize(&mut self.ipvs, hashed, &tables).await;
        let failures = failures.map_err(|error| StepError::Failed(with_sources(&error)))?;
        if failures.is_empty() {
            return Ok(());
        }
        self.cached = None;
        Err(StepError::Failed(StepFailure::summary(&failures)))
    }

    async fn udp_flows(&mut self, servers: BTreeSet<IpAddr>) -> Vec<Connection> {
        // A persistence template has no client port.
        quick_look(move |flow| {
            let [client, _, server] = flow.ends;
            flow.protocol == "UDP" && client.port() != 0 && servers.contains(&server.ip())
        })
        .await
        .entries
    }

    async fn end_connections(&mut self, dests: &[(ServiceKey, DestKey)]) -> Vec<StepFailure> {
        let mut paused = BTreeMap::<_, BTreeMap<_, _>>::new();
        let mut resume = Vec::new();
        for of_service in dests.chunk_by(|one, next| one.0 == next.0) {
            let Ok(Some(current)) = self.ipvs.read_one(&of_service[0].0).await else { continue };
            for &(service, key) in of_service {
                let Some(&dest) = current.dests.get(&key) else { continue };
                paused.entry(service).or_default().insert(key, Dest { weight: 0, ..dest });
                resume.push(KernelStep::Ipvs(IpvsStep::EditDest(service, key, dest)));
            }
        }
        let taken = self.method_changes.end_connections(&mut self.ipvs, paused).await;
        self.hash_tables.record(&taken.iter().collect::<Vec<_>>());
        self.execute(&resume).await
    }

    async fn end_sorry_connections(&mut self, former: Vec<FormerSorry>) {
        abort_sorry_sockets(former).await;
    }

    async fn end_local_connections(&mut self, services: BTreeSet<SocketAddr>) {
        abort_served_sockets(services).await;
    }

    fn hidden_fault(&self) -> Option<String> {
        self.method_changes.fault()
    }

    async fn execute(&mut self, steps: &[KernelStep]) -> Vec<StepFailure> {
        let mut failures = Vec::new();
        let mut rest = steps;
        while let Some((step, after)) = rest.split_first() {
            rest = after;
            if let Some(failure) = skipped_after(step, &failures) {
                failures.push(failure);
                continue;
            }
            if step.ipvs().is_none() {
                self.host = None;
                self.last_checked_host = None;
            }
            let done = match step {
                KernelStep::Ipvs(first) => {
                    // Pipeline consecutive IPVS steps. Other steps are rare.
                    let run: Vec<&IpvsStep> = std::iter::once(first)
                        .chain(after.iter().map_while(KernelStep::ipvs))
                        .collect();
                    rest = &after[run.len() - 1..];
                    let cached = self.cached.as_deref();
                    let taken =
                        self.method_changes.end_old_connections(&mut self.ipvs, &run, cached).await;
                    self.hash_tables.record(&taken.iter().collect::<Vec<_>>());
                    let orphans = Orphans::left_by(&run).await;
                    let failed = self.ipvs.change(&run).await;
                    orphans.reset().await;
                    self.hash_tables.record(&run);
                    self.method_changes.record(&run, &failed);
                    self.cached =
                        self.cached.take().and_then(|cached| changed(cached, &run, &failed));
                    if let Some(cached) = &self.cached {
                        self.summary
                            .update(cached, run.iter().map(|step| *step.service()).collect())
                            .await;
                    }
                    failures.extend(failed);
                    continue;
                }
                KernelStep::Address(step) => self.change_address(step).await,
                KernelStep::Route(step) => self.change_route(step).await,
                KernelStep::Setting(step) => self.change_setting(step).await,
                KernelStep::Table(step) => self.change_table(step),
            };
            failures.extend(done.err().map(|error| StepFailure { step: step.clone(), error }));
        }
        failures
    }
}

/// The host addresses on `lo`, other than loopback addresses.
fn on_lo(listed: &[InstalledAddress]) -> BTreeSet<IpAddr> {
    let hosts = listed.iter().filter(|own| own.is_host() && own.interface == LOOPBACK);
    hosts.map(|own| own.address).filter(|address| !address.is_loopback()).collect()
}

fn marked_on_lo(listed: &[InstalledAddress]) -> BTreeSet<IpAddr> {
    let marked = listed.iter().filter(|own| own.proto == Some(MARK) && own.interface == LOOPBACK);
    marked.map(|own| own.address).collect()
}

/// The IPv4 addresses on `lo` that have a network prefix, other than loopback addresses.
fn networks_on_lo(listed: &[InstalledAddress]) -> BTreeSet<IpAddr> {
    let wide = listed.iter().filter(|own| !own.is_host() && own.interface == LOOPBACK);
    wide.map(|own| own.address).filter(|own| own.is_ipv4() && !own.is_loopback()).collect()
}

/// Applies the successful steps to the cached tables. Returns `None` if a failure invalidates the
/// cache.
fn changed(mut tables: Tables, steps: &[&IpvsStep], failed: &[StepFailure]) -> Option<Tables> {
    for step in StepFailure::successful(steps, failed) {
        step.apply_to(&mut tables);
    }
    (!failed.iter().any(|failure| failure.invalidates_cache(&tables))).then_some(tables)
}

/// Describes IPVS as in `ip_vs 1.2.1 4096` (version and connection table buckets). Empty if IPVS is
/// not loaded.
pub async fn capabilities() -> Vec<String> {
    let Ok(Some(info)) = Ipvs::default().info().await else { return Vec::new() };
    let [_, major, minor, patch] = info.version.to_be_bytes();
    vec![format!("ip_vs {major}.{minor}.{patch} {}", info.table_size)]
}
