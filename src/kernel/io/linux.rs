//! The data plane on Linux: IPVS, addresses on `lo` and settings of the agent's network namespace.

use super::{
    address::{AddressError, Addresses, InstalledAddress, LOOPBACK},
    ipvs::{HashTables, Ipvs, LEAST_SLICE, Slices, Summary, size},
    reply_routes::ReplyFilters,
    settings::Settings,
    table_size::PROC_FILE,
};
use crate::base::{errors::with_sources, shared::Shared};
use crate::kernel::{
    AddressStep, DataPlane, DataPlaneError, IpvsService, IpvsStep, IpvsUse, KernelState, QuickLook, ReplyRoute, ReturnPathState,
    RouteStep, ServiceKey, SettingStep, Step, StepError, StepFailure, data_plane::voided, hash_order::HashedServices,
};
use crate::model::tables::fill;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::Path,
    time::Duration,
};
use tokio::time::Instant;

/// For so long all but IPVS's tables is taken to be what a look has found, while changes follow one another. Where nothing changes, looks come sooner.
const AROUND_STANDS: Duration = Duration::from_secs(2);

/// A [`DataPlane`] on Linux.
pub struct Linux {
    ipvs: Ipvs,
    addresses: Addresses,
    settings: Settings,
    reply_filters: ReplyFilters,
    /// The tables as they were last read, and changed since. `None`: a change failed so that nobody knows what they are.
    known: Option<Tables>,
    /// What the kernel's text of them comes to.
    summary: Summary,
    /// All else, and when it was last read. `None`: steps have changed it since.
    around: Option<(Instant, Surroundings)>,
    /// All else as the last look found it. `None`: steps have changed it since.
    looked_around: Option<Surroundings>,
    /// Which services the next quick look reads whole.
    slices: Slices,
    hash_tables: HashTables,
}

/// All services with their destinations. Whoever was given them shares them.
type Tables = Shared<BTreeMap<ServiceKey, IpvsService>>;

/// All but IPVS's tables.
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
    /// Opens the network namespace of the calling thread. Former settings are saved in `data_dir`, which must exist. Must be called within a tokio
    /// runtime.
    ///
    /// # Errors
    /// The netlink socket could not be opened.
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

    /// Compares the kernel with what is known of it. `None`: its tables are small or not known, or it could not be read.
    async fn compare(&mut self) -> Option<QuickLook> {
        // Small tables are read whole at every look.
        let known = self.known.clone().filter(|known| size(known) > LEAST_SLICE)?;
        let summary = Summary::read(Path::new(PROC_FILE)).await.ok()?;
        let around = self.surroundings().await.ok()?;
        let differing = self.summary.differences(&summary);
        let is_alike = differing.is_empty() && self.looked_around.as_ref() == Some(&around);
        // The text lacks thresholds and rarer options: for these a few services more have their turn at each look.
        let (mut slices, mut changed) = (self.slices, Vec::new());
        for key in slices.next(&known).into_iter().chain(differing) {
            let service = self.ipvs.read_one(&key).await.ok()?;
            if service.as_ref() != known.get(&key) {
                changed.push((key, service));
            }
        }
        drop(known);
        let is_same = is_alike && changed.is_empty() && !self.hash_tables.is_pending(&self.ipvs);
        // Nothing is waited for from here on: a look that is broken off changes nothing of what is known. The text is remembered as it was read, also
        // where the tables do not confirm it: the same services are not in doubt again and again.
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

    /// These tables, and all else as it was a moment ago, unless steps have changed it since.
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
        // Where IPVS need not be loaded, no tables are no reason to take it for loaded later.
        let known = (ipvs == IpvsUse::Required).then(|| services.clone());
        let summary = match &known {
            Some(known) => Summary::of(known).await,
            None => Summary::default(),
        };
        self.around = None;
        let state = self.remembered(services).await?;
        // Not before the last wait: nobody is told what a look found that was broken off, and the next one must find it again.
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
                    // Those that follow one another are sent in one pipeline; other steps are few.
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

/// What tables are after these steps, of which some have failed. `None`: nobody knows.
fn changed(mut tables: Tables, steps: &[&IpvsStep], failed: &[StepFailure]) -> Option<Tables> {
    // They are in the order of their steps.
    let mut undone = failed.iter().peekable();
    for step in steps {
        if undone.next_if(|failure| failure.step.ipvs() == Some(*step)).is_none() {
            step.apply_to(&mut tables);
        }
    }
    // Where most of a table is new, it has been filled in order.
    for of_one in steps.chunk_by(|one, next| one.service() == next.service()) {
        if let Some(service) = tables.get_mut(of_one[0].service()).filter(|service| of_one.len() > service.dests.len() / 2) {
            fill(&mut service.dests);
        }
    }
    (!failed.iter().any(|failure| failure.casts_doubt_on(&tables))).then_some(tables)
}

/// What this kernel's IPVS is, for example `ip_vs 1.2.1 4096` (version, and buckets of the connection table). Empty where IPVS is not loaded.
pub async fn capabilities() -> Vec<String> {
    let Ok(Some(info)) = Ipvs::default().info().await else { return Vec::new() };
    let [_, major, minor, patch] = info.version.to_be_bytes();
    vec![format!("ip_vs {major}.{minor}.{patch} {}", info.table_size)]
}
