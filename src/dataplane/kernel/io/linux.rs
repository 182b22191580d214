//! The Linux data plane: IPVS, addresses on `lo`, routes and settings of the agent's network
//! namespace.

use super::{
    address::{AddressError, Addresses, InstalledAddress, LOOPBACK},
    ipvs::{HashTables, Ipvs, LEAST_SLICE, Slices, Summary, size},
    reply_routes::ReplyFilters,
    settings::Settings,
    table_size::PROC_FILE,
};
use lvs_base::errors::with_sources;
use lvs_model::shared::Shared;
use crate::kernel::{
    AddressStep, DataPlane, DataPlaneError, IpvsService, IpvsStep, IpvsUse, KernelState, QuickLook, ReplyRoute, ReturnPathState,
    RouteStep, ServiceKey, SettingStep, Step, StepError, StepFailure, data_plane::voided, hash_order::HashedServices,
};
use lvs_model::tables::fill;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::Path,
    time::Duration,
};
use tokio::time::Instant;

/// How long the cached `HostState` is reused during a run of changes. When idle, drift checks
/// refresh it sooner.
const AROUND_STANDS: Duration = Duration::from_secs(2);

/// A [`DataPlane`] on Linux.
pub struct Linux {
    ipvs: Ipvs,
    addresses: Addresses,
    settings: Settings,
    reply_filters: ReplyFilters,
    /// The tables as last read, plus our changes since. `None` after a failure with an unknown
    /// outcome.
    known: Option<Tables>,
    /// The expected summary of /proc/net/ip_vs.
    summary: Summary,
    /// The cached host state and when it was read. `None` after steps have changed it.
    around: Option<(Instant, Surroundings)>,
    /// The host state at the last drift check. `None` after steps have changed it.
    looked_around: Option<Surroundings>,
    /// Selects the services that the next drift check reads in full.
    slices: Slices,
    hash_tables: HashTables,
}

/// All services with their destinations, shared copy-on-write with callers.
type Tables = Shared<BTreeMap<ServiceKey, IpvsService>>;

/// Everything except the IPVS tables.
#[derive(Clone, PartialEq)]
struct Surroundings {
    lo_addresses: BTreeSet<IpAddr>,
    lo_networks: BTreeSet<IpAddr>,
    networks: BTreeMap<(IpAddr, u8), String>,
    reply_routes: BTreeSet<ReplyRoute>,
    return_path: ReturnPathState,
    settings: BTreeMap<String, String>,
    former_settings: BTreeMap<String, String>,
}

impl Linux {
    /// Opens the calling thread's network namespace. Original values of settings are saved in
    /// `data_dir`, which must exist. Needs a tokio runtime.
    pub fn open(data_dir: &Path) -> Result<Self, AddressError> {
        let addresses = Addresses::open()?;
        let settings = Settings::open(data_dir, addresses.clone());
        Ok(Self {
            ipvs: Ipvs::default(),
            addresses,
            settings,
            reply_filters: ReplyFilters::open(data_dir),
            known: None,
            summary: Summary::default(),
            around: None,
            looked_around: None,
            slices: Slices::default(),
            hash_tables: HashTables::default(),
        })
    }

    /// Compares the kernel with the cache. Returns `None` if the tables are small or not cached, or
    /// if reading failed.
    async fn compare(&mut self) -> Option<QuickLook> {
        // Small tables are read in full every time.
        let known = self.known.clone().filter(|known| size(known) > LEAST_SLICE)?;
        let summary = Summary::read(Path::new(PROC_FILE)).await.ok()?;
        let around = self.surroundings().await.ok()?;
        let differing = self.summary.differences(&summary);
        let is_alike = differing.is_empty() && self.looked_around.as_ref() == Some(&around);
        // The /proc file omits thresholds and rarer options, so also read a rotating slice of
        // services.
        let (mut slices, mut changed) = (self.slices, Vec::new());
        for key in slices.next(&known).into_iter().chain(differing) {
            let service = self.ipvs.read_one(&key).await.ok()?;
            if service.as_ref() != known.get(&key) {
                changed.push((key, service));
            }
        }
        drop(known);
        let is_same = is_alike && changed.is_empty() && !self.hash_tables.is_pending(&self.ipvs);
        // No awaits from here on, so a cancelled check leaves the cache unchanged. Keep the summary
        // as it was read even if netlink did not confirm it, or the same services would be suspect
        // at every check.
        (self.summary, self.slices) = (summary, slices);
        (self.around, self.looked_around) = (Some((Instant::now(), around.clone())), Some(around));
        let tables = self.known.as_mut()?;
        for (key, service) in changed {
            match service {
                Some(service) => tables.insert(key, service),
                None => tables.remove(&key),
            };
        }
        Some(if is_same { QuickLook::Same } else { QuickLook::Changed })
    }

    /// Combines these tables with the host state, which is reread unless it is fresh.
    async fn remembered(&mut self, services: Tables) -> Result<KernelState, DataPlaneError> {
        let around = match self.around.take().filter(|(read, _)| read.elapsed() < AROUND_STANDS) {
            Some(around) => around,
            None => (Instant::now(), self.surroundings().await?),
        };
        let (_, around) = self.around.insert(around).clone();
        let Surroundings { lo_addresses, lo_networks, networks, reply_routes, return_path, settings, former_settings } = around;
        Ok(KernelState { services, lo_addresses, lo_networks, networks, reply_routes, return_path, settings, former_settings })
    }

    async fn surroundings(&self) -> Result<Surroundings, DataPlaneError> {
        let listed = self.addresses.list().await.map_err(DataPlaneError::Addresses)?;
        let reply_routes = self.addresses.reply_routes().await.map_err(DataPlaneError::Addresses)?;
        let return_path = self.reply_filters.observe(!reply_routes.is_empty(), &listed);
        let (hosts, others): (Vec<_>, Vec<_>) = listed.into_iter().partition(InstalledAddress::is_host);
        let on_lo = hosts.into_iter().filter(|installed| installed.interface == LOOPBACK && !installed.address.is_loopback());
        let (within, outside): (Vec<_>, Vec<_>) = others.into_iter().partition(|installed| installed.interface == LOOPBACK);
        let within = within.into_iter().map(|installed| installed.address);
        let former_settings = self.settings.former()?;
        let of_ipv4 = outside.iter().filter(|installed| installed.address.is_ipv4());
        let mut settings = self.settings.rp_filters(of_ipv4.map(|installed| installed.interface.as_str()).collect())?;
        settings.extend(self.settings.present(&former_settings).await?);
        Ok(Surroundings {
            lo_addresses: on_lo.map(|installed| installed.address).collect(),
            lo_networks: within.filter(|address| address.is_ipv4() && !address.is_loopback()).collect(),
            networks: outside.into_iter().map(|installed| ((installed.address, installed.prefix), installed.interface)).collect(),
            reply_routes,
            return_path,
            settings,
            former_settings,
        })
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
            RouteStep::Add(route) => self.addresses.add_reply_route(route).await.map_err(failed),
            RouteStep::Remove(route) => self.addresses.remove_reply_route(route).await.map_err(failed),
            RouteStep::SetFilter(family, filter) => self.reply_filters.install(*family, filter).map_err(failed),
            RouteStep::RemoveFilter(family) => self.reply_filters.remove(*family).map_err(failed),
        }
    }

    async fn change_setting(&self, step: &SettingStep) -> Result<(), StepError> {
        let changed = match step {
            SettingStep::Set(name, value) => self.settings.set(name, value).await,
            SettingStep::Restore(name) => self.settings.restore(name).await,
        };
        changed.map_err(|error| StepError::Failed(with_sources(&error)))
    }
}

impl DataPlane for Linux {
    async fn observe(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        let services = Tables::from(self.ipvs.read(ipvs).await?);
        // Cache only when IPVS is required: otherwise empty tables do not prove that it is loaded.
        let known = (ipvs == IpvsUse::Required).then(|| services.clone());
        let summary = match &known {
            Some(known) => Summary::of(known).await,
            None => Summary::default(),
        };
        self.around = None;
        let state = self.remembered(services).await?;
        // Update the cache only after the last await. If the call is cancelled, the next one must
        // find the same drift.
        (self.known, self.summary) = (known, summary);
        self.looked_around = self.around.as_ref().map(|(_, around)| around.clone());
        Ok(state)
    }

    async fn recall(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        match self.known.clone() {
            Some(services) => self.remembered(services).await,
            None => self.observe(ipvs).await,
        }
    }

    async fn look_quickly(&mut self) -> QuickLook {
        self.compare().await.unwrap_or(QuickLook::Unknown)
    }

    async fn settle_hashing(&mut self, hashed: &HashedServices) -> Result<(), StepError> {
        let tables = self.known.clone().unwrap_or_default();
        let failures = self.hash_tables.settle(&mut self.ipvs, hashed, &tables).await;
        let failures = failures.map_err(|error| StepError::Failed(with_sources(&error)))?;
        if failures.is_empty() {
            return Ok(());
        }
        self.known = None;
        Err(StepError::Failed(StepFailure::summary(&failures)))
    }

    async fn execute(&mut self, steps: &[Step]) -> Vec<StepFailure> {
        let mut failures = Vec::new();
        let mut rest = steps;
        while let Some((step, after)) = rest.split_first() {
            rest = after;
            if let Some(failure) = voided(step, &failures) {
                failures.push(failure);
                continue;
            }
            if step.ipvs().is_none() {
                (self.around, self.looked_around) = (None, None);
            }
            let done = match step {
                Step::Ipvs(first) => {
                    // Pipeline consecutive IPVS steps. Other steps are rare.
                    let run: Vec<&IpvsStep> = std::iter::once(first).chain(after.iter().map_while(Step::ipvs)).collect();
                    rest = &after[run.len() - 1..];
                    let failed = self.ipvs.change(&run).await;
                    self.hash_tables.note(&run);
                    self.known = self.known.take().and_then(|known| changed(known, &run, &failed));
                    if let Some(known) = &self.known {
                        self.summary.follow(known, run.iter().map(|step| *step.service()).collect()).await;
                    }
                    failures.extend(failed);
                    continue;
                }
                Step::Address(step) => self.change_address(step).await,
                Step::Route(step) => self.change_route(step).await,
                Step::Setting(step) => self.change_setting(step).await,
            };
            failures.extend(done.err().map(|error| StepFailure { step: step.clone(), error }));
        }
        failures
    }
}

/// Applies the successful steps to the cached tables. Returns `None` if a failure invalidates the
/// cache.
fn changed(mut tables: Tables, steps: &[&IpvsStep], failed: &[StepFailure]) -> Option<Tables> {
    // Failures are in step order.
    let mut undone = failed.iter().peekable();
    for step in steps {
        if undone.next_if(|failure| failure.step.ipvs() == Some(*step)).is_none() {
            step.apply_to(&mut tables);
        }
    }
    // A mostly new map was filled in key order, which leaves its nodes half empty. Repack it.
    for of_one in steps.chunk_by(|one, next| one.service() == next.service()) {
        if let Some(service) = tables.get_mut(of_one[0].service()).filter(|service| of_one.len() > service.dests.len() / 2) {
            fill(&mut service.dests);
        }
    }
    (!failed.iter().any(|failure| failure.casts_doubt_on(&tables))).then_some(tables)
}

/// Describes IPVS as in `ip_vs 1.2.1 4096` (version and connection table buckets). Empty if IPVS is
/// not loaded.
pub async fn capabilities() -> Vec<String> {
    let Ok(Some(info)) = Ipvs::default().info().await else { return Vec::new() };
    let [_, major, minor, patch] = info.version.to_be_bytes();
    vec![format!("ip_vs {major}.{minor}.{patch} {}", info.table_size)]
}
