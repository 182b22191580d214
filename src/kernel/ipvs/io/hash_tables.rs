//! Brings services with a hash scheduler into their canonical state without ending connections.
//!
//! A destination changes its place only by removal and insertion. The kernel revives the removed
//! object from its trash, so its connections stay bound to it, unless `expire_nodest_conn` ends
//! them in between. That sysctl is therefore off while destinations move.

use super::client::Ipvs;
use crate::{
    DataPlaneError, Dest, DestKey, IpvsService, IpvsStep, KernelStep, ServiceKey, StepFailure,
    ipvs::hash_order::{HashedServices, to_reinsert},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};
use tokio::time::Instant;

const EXPIRE_NODEST: &str = "/proc/sys/net/ipv4/vs/expire_nodest_conn";
/// After a removal the kernel sweeps its table for connections without a destination. The sweep
/// would also end those of a destination that is just moving.
const SWEEP: Duration = Duration::from_millis(300);

/// Tracks the services whose hash tables may differ from those of other directors.
#[derive(Default)]
pub struct HashTables {
    /// Services whose order must be checked again.
    suspect: BTreeSet<ServiceKey>,
    /// The weights that `mh` is known to remember for destinations of weight 0.
    remembered: BTreeMap<(ServiceKey, DestKey), u32>,
    last_removal: Option<Instant>,
}

impl HashTables {
    /// Records executed steps.
    pub fn record(&mut self, steps: &[&IpvsStep]) {
        for step in steps {
            match step {
                IpvsStep::AddDest(key, dest, _) | IpvsStep::EditDest(key, dest, _) => {
                    self.remembered.remove(&(*key, *dest));
                    self.suspect.extend(matches!(step, IpvsStep::AddDest(..)).then_some(*key));
                }
                IpvsStep::EditService(key, _) => self.suspect.extend([*key]),
                IpvsStep::RemoveDest(..) | IpvsStep::RemoveService(_) => {
                    self.last_removal = Some(Instant::now())
                }
                IpvsStep::AddService(..) => {}
            }
        }
    }

    /// Returns true if work was deferred, so [`HashTables::normalize`] must run again.
    pub fn is_pending(&self, ipvs: &Ipvs) -> bool {
        !self.suspect.is_empty() || !ipvs.unordered.is_empty()
    }

    /// Makes these services canonical. `tables` is the kernel's present state.
    pub async fn normalize(
        &mut self,
        ipvs: &mut Ipvs,
        hashed: &HashedServices,
        tables: &BTreeMap<ServiceKey, IpvsService>,
    ) -> Result<Vec<StepFailure>, DataPlaneError> {
        self.suspect.append(&mut ipvs.unordered);
        self.suspect.retain(|key| hashed.contains_key(key));
        // The order comes first, because an insertion makes `mh` forget the last weight.
        let reordered = self.restore_order(ipvs).await;
        let resets = self.weight_resets(hashed, tables);
        let mut failures = if resets.is_empty() {
            Vec::new()
        } else {
            ipvs.change(&resets.iter().collect::<Vec<_>>()).await
        };
        self.record_failures(&failures);
        failures.extend(reordered?);
        Ok(failures)
    }

    async fn restore_order(&mut self, ipvs: &mut Ipvs) -> Result<Vec<StepFailure>, DataPlaneError> {
        let mut failures = Vec::new();
        if self.last_removal.is_some_and(|at| at.elapsed() < SWEEP) {
            return Ok(failures);
        }
        let mut steps = Vec::new();
        for key in &self.suspect {
            let listed = ipvs.dests_in_order(key).await?;
            let order: Vec<DestKey> = listed.iter().map(|(dest, _)| *dest).collect();
            let properties: BTreeMap<DestKey, Dest> = listed.into_iter().collect();
            for dest in to_reinsert(&order) {
                let current = properties[&dest];
                self.remembered.remove(&(*key, dest));
                steps.extend([
                    IpvsStep::RemoveDest(*key, dest, current),
                    IpvsStep::AddDest(*key, dest, current),
                ]);
            }
        }
        if !steps.is_empty() {
            failures.extend(change_keeping_connections(ipvs, &steps).await?);
            tracing::info!(
                moved = steps.len() / 2,
                "restored the order of servers for hash schedulers"
            );
        }
        self.suspect.clear();
        Ok(failures)
    }

    /// Makes the next pass repeat the weight resets that failed.
    fn record_failures(&mut self, failures: &[StepFailure]) {
        for failure in failures {
            if let KernelStep::Ipvs(IpvsStep::EditDest(key, dest, _)) = &failure.step {
                self.remembered.remove(&(*key, *dest));
            }
        }
    }

    /// The steps that give each destination of weight 0 its configured weight for a moment.
    fn weight_resets(
        &mut self,
        hashed: &HashedServices,
        tables: &BTreeMap<ServiceKey, IpvsService>,
    ) -> Vec<IpvsStep> {
        let idle = hashed.iter().flat_map(|(key, weights)| {
            weights.iter().map(|(dest, weight)| ((*key, *dest), *weight))
        });
        let wanted: BTreeMap<(ServiceKey, DestKey), u32> = idle.collect();
        let mut steps = Vec::new();
        for (&(key, dest), &weight) in
            wanted.iter().filter(|(at, weight)| self.remembered.get(at) != Some(weight))
        {
            if let Some(current) = tables.get(&key).and_then(|service| service.dests.get(&dest)) {
                steps.extend([
                    IpvsStep::EditDest(key, dest, Dest { weight, ..*current }),
                    IpvsStep::EditDest(key, dest, *current),
                ]);
            }
        }
        self.remembered = wanted;
        steps
    }
}

async fn change_keeping_connections(
    ipvs: &mut Ipvs,
    steps: &[IpvsStep],
) -> Result<Vec<StepFailure>, DataPlaneError> {
    let failed =
        |action| move |source| DataPlaneError::File { action, path: EXPIRE_NODEST.into(), source };
    let original = fs::read_to_string(EXPIRE_NODEST).map_err(failed("read"))?;
    let expires = original.trim() != "0";
    if expires {
        fs::write(EXPIRE_NODEST, "0").map_err(failed("write"))?;
    }
    let failures = ipvs.change(&steps.iter().collect::<Vec<_>>()).await;
    if expires {
        fs::write(EXPIRE_NODEST, original).map_err(failed("write"))?;
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        StepError,
        io::contract::{dest, options, service, weight},
    };
    use lvs_model::Scheduler;

    #[test]
    fn failed_weight_reset_is_repeated() {
        let hashed: HashedServices = [(service(80), [(dest(21), 5)].into())].into();
        let dests = [(dest(21), weight(0))].into();
        let tables = [(service(80), IpvsService { options: options(Scheduler::Mh), dests })].into();
        let mut hash_tables = HashTables::default();
        let resets = hash_tables.weight_resets(&hashed, &tables);
        assert_eq!(resets.len(), 2);
        assert!(hash_tables.weight_resets(&hashed, &tables).is_empty());

        let error = StepError::NoResponse("timed out".to_owned());
        hash_tables
            .record_failures(&[StepFailure { step: KernelStep::Ipvs(resets[0].clone()), error }]);
        assert_eq!(hash_tables.weight_resets(&hashed, &tables), resets);
    }
}
