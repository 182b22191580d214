//! Keeps a new VIP from the guard until IPVS has its services. Until then, clients would be refused
//! or reach a program on the director itself.

use lvs_model::{VipName, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use lvs_vip::guard::protocol::GroupSpec;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

type Specs = Arc<Vec<GroupSpec>>;

#[derive(Default)]
pub struct NewAddresses {
    wanted: Specs,
    /// The revision at which `wanted` last changed. Later revisions do not prolong the wait.
    revision: u64,
    /// `None` at first, since the guard may hold any address from an earlier worker.
    passed: Option<Specs>,
}

impl NewAddresses {
    /// Returns the groups for the guard. `wanted` is derived from `state`.
    pub fn step(
        &mut self,
        wanted: &Specs,
        state: &ClusterState,
        report: &ReconcileReport,
    ) -> Specs {
        if self.wanted != *wanted {
            self.revision = state.revision;
        }
        self.wanted = wanted.clone();
        let waits = report.ready && !report.has_worked_on(self.revision);
        let passed = match &self.passed {
            Some(passed) if waits => Arc::new(without_additions(wanted, passed, state)),
            Some(_) | None => wanted.clone(),
        };
        self.passed.insert(passed).clone()
    }
}

/// While a group with services is to get a new address, no group's addresses change. One change may
/// also remove or move addresses, and the guard must get all of that together.
fn without_additions(
    wanted: &[GroupSpec],
    passed: &[GroupSpec],
    state: &ClusterState,
) -> Vec<GroupSpec> {
    let known: BTreeSet<IpAddr> =
        passed.iter().flat_map(|spec| &spec.group.addresses).copied().collect();
    let served: BTreeSet<&VipName> =
        state.rules.services.values().map(|service| &service.vip).collect();
    let must_wait = |spec: &GroupSpec| {
        served.contains(&spec.group.name) && !spec.group.addresses.is_subset(&known)
    };
    if !wanted.iter().any(must_wait) {
        return wanted.to_vec();
    }
    let by_name: BTreeMap<&VipName, &GroupSpec> =
        wanted.iter().map(|spec| (&spec.group.name, spec)).collect();
    let for_guard = |before: &GroupSpec| match by_name.get(&before.group.name) {
        Some(&spec) if spec.group.addresses == before.group.addresses => spec.clone(),
        Some(_) | None => before.clone(),
    };
    passed.iter().map(for_guard).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_specs;
    use lvs_model::state::fixture::{cluster, name};

    /// The last bytes of the addresses that the guard gets. Without any, the group does not exist.
    fn step(gate: &mut NewAddresses, wanted: &[u8], (revision, applied): (u64, u64)) -> Vec<u8> {
        let address = |last: &u8| IpAddr::from([192, 0, 2, *last]);
        let state = ClusterState { revision, ..cluster() };
        let mut specs = group_specs(&state, &name("d1"), &[].into(), &[].into());
        specs[0].group.addresses = wanted.iter().map(address).collect();
        specs.retain(|_| !wanted.is_empty());
        let report =
            ReconcileReport { ready: true, applied_revision: applied, ..Default::default() };
        let passed = gate.step(&Arc::new(specs), &state, &report);
        let has = |last: &u8| passed.iter().any(|of| of.group.addresses.contains(&address(last)));
        (0..=u8::MAX).filter(has).collect()
    }

    #[test]
    fn new_group_and_new_address_wait_for_their_own_revision() {
        let gate = &mut NewAddresses::default();
        step(gate, &[], (1, 1));
        assert!(step(gate, &[100], (2, 1)).is_empty());
        assert_eq!(step(gate, &[100], (2, 2)), [100]);
        assert_eq!(step(gate, &[100, 101], (3, 2)), [100]);
        assert_eq!(step(gate, &[100, 101], (4, 3)), [100, 101]);
    }

    #[test]
    fn new_worker_and_removals_do_not_wait() {
        let gate = &mut NewAddresses::default();
        assert_eq!(step(gate, &[100, 101], (2, 1)), [100, 101]);
        assert_eq!(step(gate, &[100], (3, 1)), [100]);
    }

    #[test]
    fn address_that_replaces_another_waits_too() {
        let gate = &mut NewAddresses::default();
        step(gate, &[100, 101], (1, 1));
        assert_eq!(step(gate, &[100, 102], (2, 1)), [100, 101]);
        assert_eq!(step(gate, &[100, 102], (2, 2)), [100, 102]);
    }
}
