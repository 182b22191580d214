//! An in-memory data plane that rejects the same steps as the kernel.

use super::settings::{ARP_SILENCE, RESCHEDULING};
use super::{
    data_plane::{DataPlane, DataPlaneError, IpvsUse, QuickLook, StepError, StepFailure, voided},
    state::{Dest, IpvsService, KernelState, ServiceKey},
    step::{AddressStep, IpvsStep, RouteStep, SettingStep, Step},
};
use lvs_model::Scheduler;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// An in-memory kernel. Clones share state, so a test can inspect and edit it while a task uses it.
#[derive(Clone, Debug)]
pub struct FakeDataPlane(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    state: KernelState,
    /// Steps executed so far.
    done: Vec<Step>,
    /// Steps that always fail.
    broken: Vec<Step>,
    /// Makes `observe` fail.
    blind: bool,
    /// Makes `observe` fail when IPVS is required.
    lacks_ipvs: bool,
    /// The scheduler whose module is missing.
    lacks_scheduler: Option<Scheduler>,
    looks: u64,
    /// The cached state.
    observed: Option<KernelState>,
    quick_looks: u64,
    /// Duration of `observe`.
    slowness: Duration,
    /// Duration of `execute`.
    step_slowness: Duration,
}

/// A freshly booted kernel with IPVS.
impl Default for FakeDataPlane {
    fn default() -> Self {
        Self::holding(KernelState { settings: settings_as_booted(), ..KernelState::default() })
    }
}

/// Boot-time values of the ARP and rescheduling sysctls.
pub(crate) fn settings_as_booted() -> BTreeMap<String, String> {
    let booted = |name: &str| if name.ends_with("conn_reuse_mode") { "1" } else { "0" };
    let all = ARP_SILENCE.iter().chain(&RESCHEDULING);
    all.map(|setting| (setting.name.to_string(), booted(&setting.name).to_owned())).collect()
}

impl FakeDataPlane {
    pub fn holding(state: KernelState) -> Self {
        Self(Arc::new(Mutex::new(Inner { state, ..Inner::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("lock is not poisoned")
    }

    pub fn state(&self) -> KernelState {
        self.lock().state.clone()
    }

    /// Changes the state without a step, as another program would.
    pub fn edit(&self, change: impl FnOnce(&mut KernelState)) {
        change(&mut self.lock().state);
    }

    /// Returns the steps executed since the last call.
    pub fn take_done(&self) -> Vec<Step> {
        std::mem::take(&mut self.lock().done)
    }

    /// Number of `observe` calls.
    pub fn looks(&self) -> u64 {
        self.lock().looks
    }

    /// Number of `check_drift` calls.
    pub fn quick_looks(&self) -> u64 {
        self.lock().quick_looks
    }

    pub fn set_slowness(&self, slowness: Duration) {
        self.lock().slowness = slowness;
    }

    pub fn set_step_slowness(&self, slowness: Duration) {
        self.lock().step_slowness = slowness;
    }

    /// Replaces the set of steps that always fail.
    pub fn break_steps(&self, steps: Vec<Step>) {
        self.lock().broken = steps;
    }

    pub fn without_ipvs() -> Self {
        let fake = Self::default();
        fake.lock().lacks_ipvs = true;
        fake
    }

    /// Simulates a missing scheduler module.
    pub fn set_missing(&self, scheduler: Option<Scheduler>) {
        self.lock().lacks_scheduler = scheduler;
    }

    pub fn set_blind(&self, blind: bool) {
        self.lock().blind = blind;
    }
}

impl Inner {
    fn perform(&mut self, step: &Step) -> Result<(), i32> {
        if let Step::Ipvs(IpvsStep::AddService(_, options) | IpvsStep::EditService(_, options)) = step
            && self.lacks_scheduler.as_ref().is_some_and(|missing| missing.kernel_name() == options.scheduler)
        {
            return Err(libc::ENOENT);
        }
        perform(&mut self.state, step)
    }
}

impl DataPlane for FakeDataPlane {
    async fn observe(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        let slowness = self.lock().slowness;
        if slowness > Duration::ZERO {
            tokio::time::sleep(slowness).await;
        }
        let mut inner = self.lock();
        inner.looks += 1;
        if inner.lacks_ipvs && ipvs == IpvsUse::Required {
            return Err(DataPlaneError::NoIpvs { modprobe: "not found".to_owned() });
        }
        if inner.blind {
            return Err(DataPlaneError::Malformed("injected read failure"));
        }
        // Like `Linux`, cache only when IPVS was required: otherwise empty tables do not prove that
        // it is loaded.
        inner.observed = (ipvs == IpvsUse::Required).then(|| inner.state.clone());
        let mut found = inner.state.clone();
        if ipvs == IpvsUse::ToRemove {
            found.services.values_mut().for_each(|service| service.dests.clear());
        }
        Ok(found)
    }

    async fn recall(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        let known = Some(self.lock()).filter(|inner| !inner.blind).and_then(|inner| inner.observed.clone());
        match known {
            Some(known) => Ok(known),
            None => self.observe(ipvs).await,
        }
    }

    async fn look_quickly(&mut self) -> QuickLook {
        let mut inner = self.lock();
        inner.quick_looks += 1;
        if inner.blind || inner.observed.is_none() {
            return QuickLook::Unknown;
        }
        let now = Some(inner.state.clone());
        if inner.observed == now {
            return QuickLook::Same;
        }
        inner.observed = now;
        QuickLook::Changed
    }

    async fn execute(&mut self, steps: &[Step]) -> Vec<StepFailure> {
        let slowness = self.lock().step_slowness;
        if !steps.is_empty() && slowness > Duration::ZERO {
            tokio::time::sleep(slowness).await;
        }
        let mut inner = self.lock();
        let mut failures = Vec::new();
        for step in steps {
            if let Some(failure) = voided(step, &failures) {
                failures.push(failure);
            } else if inner.broken.contains(step) {
                failures.push(StepFailure { step: step.clone(), error: StepError::Failed("injected step failure".to_owned()) });
            } else if let Err(errno) = inner.perform(step) {
                let explained = std::io::Error::from_raw_os_error(errno).to_string();
                let failure = StepFailure { step: step.clone(), error: StepError::Refused { errno, explained } };
                inner.observed = inner.observed.take().filter(|observed| !failure.casts_doubt_on(&observed.services));
                failures.push(failure);
            } else {
                // Update the cache separately, so that it does not pick up external edits.
                let known = inner.observed.as_mut().map(|observed| perform(observed, step));
                if known.is_some_and(|known| known.is_err()) {
                    inner.observed = None;
                }
                inner.done.push(step.clone());
            }
        }
        failures
    }
}

/// Mimics the error numbers of `ip_vs_genl_set_cmd()` in `net/netfilter/ipvs/ip_vs_ctl.c`.
fn perform(kernel: &mut KernelState, step: &Step) -> Result<(), i32> {
    match step {
        Step::Ipvs(IpvsStep::AddService(key, options)) => {
            if kernel.services.contains_key(key) {
                return Err(libc::EEXIST);
            }
            known_scheduler(&options.scheduler)?;
            kernel.services.insert(*key, IpvsService { options: options.clone(), dests: [].into() });
        }
        Step::Ipvs(IpvsStep::EditService(key, options)) => {
            let service = service(kernel, key)?;
            known_scheduler(&options.scheduler)?;
            service.options = options.clone();
        }
        Step::Ipvs(IpvsStep::RemoveService(key)) => {
            kernel.services.remove(key).ok_or(libc::ESRCH)?;
        }
        Step::Ipvs(IpvsStep::AddDest(key, dest, to)) => {
            let service = service(kernel, key)?;
            legal_dest(to)?;
            if service.dests.contains_key(dest) {
                return Err(libc::EEXIST);
            }
            service.dests.insert(*dest, *to);
        }
        Step::Ipvs(IpvsStep::EditDest(key, dest, to)) => {
            let service = service(kernel, key)?;
            legal_dest(to)?;
            *service.dests.get_mut(dest).ok_or(libc::ENOENT)? = *to;
        }
        Step::Ipvs(IpvsStep::RemoveDest(key, dest, _)) => {
            service(kernel, key)?.dests.remove(dest).ok_or(libc::ENOENT)?;
        }
        Step::Setting(SettingStep::Set(name, value)) => {
            // These stand for nftables tables, which read as empty before they exist.
            if name.starts_with(super::settings::director::LOCAL_CLIENTS) {
                kernel.settings.entry(name.clone()).or_default();
            }
            let present = kernel.settings.get_mut(name).ok_or(libc::ENOENT)?;
            let before = std::mem::replace(present, value.clone());
            kernel.former_settings.entry(name.clone()).or_insert(before);
        }
        Step::Setting(SettingStep::Restore(name)) => {
            if let (Some(present), Some(former)) = (kernel.settings.get_mut(name), kernel.former_settings.remove(name)) {
                *present = former;
            }
        }
        Step::Route(RouteStep::Add(route)) => {
            kernel.reply_routes.insert(*route);
        }
        Step::Route(RouteStep::Remove(route)) => {
            kernel.reply_routes.remove(route);
        }
        Step::Route(RouteStep::SetFilter(family, filter)) => {
            kernel.return_path.filters.insert(*family, filter.clone());
        }
        Step::Route(RouteStep::RemoveFilter(family)) => {
            kernel.return_path.filters.remove(family);
        }
        Step::Address(AddressStep::Add(address)) => {
            kernel.lo_addresses.insert(*address);
        }
        Step::Address(AddressStep::Remove(address)) => {
            kernel.lo_addresses.remove(address);
            kernel.lo_networks.remove(address);
        }
    }
    Ok(())
}

fn service<'a>(kernel: &'a mut KernelState, key: &ServiceKey) -> Result<&'a mut IpvsService, i32> {
    kernel.services.get_mut(key).ok_or(libc::ESRCH)
}

fn known_scheduler(name: &str) -> Result<(), i32> {
    Scheduler::ALL.iter().any(|scheduler| scheduler.kernel_name() == name).then_some(()).ok_or(libc::ENOENT)
}

fn legal_dest(dest: &Dest) -> Result<(), i32> {
    let legal = dest.lower_threshold <= dest.upper_threshold && i32::try_from(dest.weight).is_ok();
    legal.then_some(()).ok_or(libc::ERANGE)
}
