//! An in-memory data plane that rejects the same steps as the kernel.

use super::{
    data_plane::{
        DataPlane, DataPlaneError, DriftCheck, IpvsUse, StepError, StepFailure, skipped_after,
    },
    state::{Dest, IpvsService, KernelState, ServiceKey},
    step::{AddressStep, IpvsStep, KernelStep, RouteStep, SettingStep, TableStep},
    sysctls::settings::{ARP_SILENCE, RESCHEDULING},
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
    executed: Vec<KernelStep>,
    /// Steps that always fail.
    failing_steps: Vec<KernelStep>,
    /// Makes `observe` fail.
    fail_reads: bool,
    /// Makes `observe` fail when IPVS is required.
    lacks_ipvs: bool,
    /// The scheduler whose module is missing.
    lacks_scheduler: Option<Scheduler>,
    full_reads: u64,
    /// The cached state.
    cached: Option<KernelState>,
    drift_checks: u64,
    /// Duration of `observe`.
    delay: Duration,
    /// Duration of `execute`.
    step_delay: Duration,
    hidden_fault: Option<String>,
}

/// A freshly booted kernel with IPVS.
impl Default for FakeDataPlane {
    fn default() -> Self {
        Self::with_state(KernelState { settings: boot_settings(), ..KernelState::default() })
    }
}

/// Boot-time values of the ARP and rescheduling sysctls.
pub(crate) fn boot_settings() -> BTreeMap<String, String> {
    let booted = |name: &str| if name.ends_with("conn_reuse_mode") { "1" } else { "0" };
    let all = ARP_SILENCE.iter().chain(&RESCHEDULING);
    all.map(|setting| (setting.name.to_string(), booted(&setting.name).to_owned())).collect()
}

impl FakeDataPlane {
    pub fn with_state(state: KernelState) -> Self {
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
    pub fn take_executed(&self) -> Vec<KernelStep> {
        std::mem::take(&mut self.lock().executed)
    }

    /// Number of `observe` calls.
    pub fn full_reads(&self) -> u64 {
        self.lock().full_reads
    }

    /// Number of `check_drift` calls.
    pub fn drift_checks(&self) -> u64 {
        self.lock().drift_checks
    }

    pub fn set_read_delay(&self, delay: Duration) {
        self.lock().delay = delay;
    }

    pub fn set_step_delay(&self, delay: Duration) {
        self.lock().step_delay = delay;
    }

    pub fn set_hidden_fault(&self, fault: Option<&str>) {
        self.lock().hidden_fault = fault.map(str::to_owned);
    }

    /// Replaces the set of steps that always fail.
    pub fn fail_steps(&self, steps: Vec<KernelStep>) {
        self.lock().failing_steps = steps;
    }

    pub fn without_ipvs() -> Self {
        let fake = Self::default();
        fake.lock().lacks_ipvs = true;
        fake
    }

    /// Simulates a missing scheduler module.
    pub fn set_missing_scheduler(&self, scheduler: Option<Scheduler>) {
        self.lock().lacks_scheduler = scheduler;
    }

    pub fn set_fail_reads(&self, fail_reads: bool) {
        self.lock().fail_reads = fail_reads;
    }
}

impl Inner {
    fn perform(&mut self, step: &KernelStep) -> Result<(), i32> {
        if let KernelStep::Ipvs(
            IpvsStep::AddService(_, options) | IpvsStep::EditService(_, options),
        ) = step
            && self
                .lacks_scheduler
                .as_ref()
                .is_some_and(|missing| missing.kernel_name() == options.scheduler)
        {
            return Err(libc::ENOENT);
        }
        perform(&mut self.state, step)
    }
}

impl DataPlane for FakeDataPlane {
    async fn observe(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        let delay = self.lock().delay;
        if delay > Duration::ZERO {
            tokio::time::sleep(delay).await;
        }
        let mut inner = self.lock();
        inner.full_reads += 1;
        if inner.lacks_ipvs && ipvs == IpvsUse::Required {
            return Err(DataPlaneError::NoIpvs { modprobe: "not found".to_owned() });
        }
        if inner.fail_reads {
            return Err(DataPlaneError::Malformed("injected read failure"));
        }
        // Like `Linux`, cache only when IPVS was required: otherwise empty tables do not prove that
        // it is loaded.
        inner.cached = (ipvs == IpvsUse::Required).then(|| inner.state.clone());
        let mut found = inner.state.clone();
        if ipvs == IpvsUse::ToRemove {
            found.services.values_mut().for_each(|service| service.dests.clear());
        }
        Ok(found)
    }

    async fn observe_cached(&mut self, ipvs: IpvsUse) -> Result<KernelState, DataPlaneError> {
        let known = Some(self.lock())
            .filter(|inner| !inner.fail_reads)
            .and_then(|inner| inner.cached.clone());
        match known {
            Some(known) => Ok(known),
            None => self.observe(ipvs).await,
        }
    }

    fn hidden_fault(&self) -> Option<String> {
        self.lock().hidden_fault.clone()
    }

    async fn check_drift(&mut self) -> DriftCheck {
        let mut inner = self.lock();
        inner.drift_checks += 1;
        if inner.fail_reads || inner.cached.is_none() {
            return DriftCheck::Unknown;
        }
        let now = Some(inner.state.clone());
        if inner.cached == now {
            return DriftCheck::Unchanged;
        }
        inner.cached = now;
        DriftCheck::Changed
    }

    async fn execute(&mut self, steps: &[KernelStep]) -> Vec<StepFailure> {
        let delay = self.lock().step_delay;
        if !steps.is_empty() && delay > Duration::ZERO {
            tokio::time::sleep(delay).await;
        }
        let mut inner = self.lock();
        let mut failures = Vec::new();
        for step in steps {
            if let Some(failure) = skipped_after(step, &failures) {
                failures.push(failure);
            } else if inner.failing_steps.contains(step) {
                failures.push(StepFailure {
                    step: step.clone(),
                    error: StepError::Failed("injected step failure".to_owned()),
                });
            } else if let Err(errno) = inner.perform(step) {
                let explained = std::io::Error::from_raw_os_error(errno).to_string();
                let failure = StepFailure {
                    step: step.clone(),
                    error: StepError::Refused { errno, explanation: explained },
                };
                inner.cached = inner
                    .cached
                    .take()
                    .filter(|cached| !failure.invalidates_cache(&cached.services));
                failures.push(failure);
            } else {
                // Update the cache separately, so that it does not pick up external edits.
                let known = inner.cached.as_mut().map(|cached| perform(cached, step));
                if known.is_some_and(|known| known.is_err()) {
                    inner.cached = None;
                }
                inner.executed.push(step.clone());
            }
        }
        failures
    }
}

/// Mimics the error numbers of `ip_vs_genl_set_cmd()` in `net/netfilter/ipvs/ip_vs_ctl.c`.
fn perform(kernel: &mut KernelState, step: &KernelStep) -> Result<(), i32> {
    match step {
        KernelStep::Ipvs(IpvsStep::AddService(key, options)) => {
            if kernel.services.contains_key(key) {
                return Err(libc::EEXIST);
            }
            validate_scheduler(&options.scheduler)?;
            kernel
                .services
                .insert(*key, IpvsService { options: options.clone(), dests: [].into() });
        }
        KernelStep::Ipvs(IpvsStep::EditService(key, options)) => {
            let service = service(kernel, key)?;
            validate_scheduler(&options.scheduler)?;
            service.options = options.clone();
        }
        KernelStep::Ipvs(IpvsStep::RemoveService(key)) => {
            kernel.services.remove(key).ok_or(libc::ESRCH)?;
        }
        KernelStep::Ipvs(IpvsStep::AddDest(key, dest, to)) => {
            let service = service(kernel, key)?;
            validate_dest(to)?;
            if service.dests.contains_key(dest) {
                return Err(libc::EEXIST);
            }
            service.dests.insert(*dest, *to);
        }
        KernelStep::Ipvs(IpvsStep::EditDest(key, dest, to)) => {
            let service = service(kernel, key)?;
            validate_dest(to)?;
            *service.dests.get_mut(dest).ok_or(libc::ENOENT)? = *to;
        }
        KernelStep::Ipvs(IpvsStep::RemoveDest(key, dest, _)) => {
            service(kernel, key)?.dests.remove(dest).ok_or(libc::ENOENT)?;
        }
        KernelStep::Setting(SettingStep::Set(name, value)) => {
            let present = kernel.settings.get_mut(name).ok_or(libc::ENOENT)?;
            let before = std::mem::replace(present, value.clone());
            kernel.original_settings.entry(name.clone()).or_insert(before);
        }
        KernelStep::Setting(SettingStep::Restore(name)) => {
            if let (Some(present), Some(original)) =
                (kernel.settings.get_mut(name), kernel.original_settings.remove(name))
            {
                *present = original;
            }
        }
        KernelStep::Table(TableStep::Write(id, table)) => {
            kernel.nftables.tables.insert(id.clone(), table.clone().into());
        }
        KernelStep::Table(TableStep::Remove(id)) => {
            kernel.nftables.tables.remove(id);
        }
        KernelStep::Route(RouteStep::Add(route)) => {
            kernel.reply_routes.insert(*route);
        }
        KernelStep::Route(RouteStep::Remove(route)) => {
            kernel.reply_routes.remove(route);
        }
        KernelStep::Route(RouteStep::SetFilter(family, filter)) => {
            kernel.return_path.filters.insert(*family, filter.clone());
        }
        KernelStep::Route(RouteStep::RemoveFilter(family)) => {
            kernel.return_path.filters.remove(family);
        }
        KernelStep::Address(AddressStep::Add(address)) => {
            kernel.lo_addresses.insert(*address);
        }
        KernelStep::Address(AddressStep::Remove(address)) => {
            kernel.lo_addresses.remove(address);
            kernel.lo_networks.remove(address);
        }
    }
    Ok(())
}

fn service<'a>(kernel: &'a mut KernelState, key: &ServiceKey) -> Result<&'a mut IpvsService, i32> {
    kernel.services.get_mut(key).ok_or(libc::ESRCH)
}

fn validate_scheduler(name: &str) -> Result<(), i32> {
    Scheduler::ALL
        .iter()
        .any(|scheduler| scheduler.kernel_name() == name)
        .then_some(())
        .ok_or(libc::ENOENT)
}

fn validate_dest(dest: &Dest) -> Result<(), i32> {
    let legal = dest.lower_threshold <= dest.upper_threshold && i32::try_from(dest.weight).is_ok();
    legal.ok_or(libc::ERANGE)
}
