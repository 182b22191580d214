//! Keeps every server but the primary out of a service whose check selects a role. No I/O.

use super::{
    candidate::{Candidate, ServerReadiness, is_in_use},
    evidence::PoolEvidence,
};
use crate::decision::{Class, OutReason};
use lvs_model::{Service, primary::RoleOf, state::FailureKind};

pub(super) fn keep_only_primary(
    evidence: &dyn PoolEvidence,
    service: &Service,
    all: &mut [Candidate<'_>],
) {
    for is_ipv4 in [true, false] {
        let mut contenders: Vec<&mut Candidate<'_>> = all
            .iter_mut()
            .filter(|candidate| service.selects_role(candidate.server))
            .filter(|candidate| candidate.server.address.is_ipv4() == is_ipv4)
            .collect();
        let Some(any) = contenders.first() else { continue };
        let (role, _) = RoleOf::server(service, any.server);
        let record = evidence.role_record(&role);
        let recorded_name = |candidate: &Candidate<'_>| RoleOf::server(service, candidate.server).1;
        let recorded = record.and_then(|record| record.primary());
        let primary = match recorded {
            Some(name) => contenders.iter().find(|other| recorded_name(other) == name),
            // Until the active director has written a record, the first to pass has the role.
            None => contenders
                .iter()
                .filter(|other| matches!(other.class, Class::Healthy | Class::Unreachable))
                .min_by_key(|other| {
                    let is_in_use = is_in_use(evidence, service, other.server);
                    (!is_in_use, evidence.state().up_since(&other.target))
                }),
        };
        let primary = primary.map(|primary| primary.server.name.clone());
        if primary.is_none() && recorded.is_none() {
            // One that has not told its role may be a standby.
            for other in contenders {
                other.is_barred |= other.failure == Some(FailureKind::Hung);
            }
            continue;
        }
        contenders.retain(|other| Some(&other.server.name) != primary.as_ref());
        for other in contenders {
            other.is_barred = true;
            if matches!(other.finding, ServerReadiness::Unfit(_)) {
                continue;
            }
            let is_stale = record.is_some_and(|record| record.is_stale(&recorded_name(other)));
            other.finding = ServerReadiness::Unfit(match &primary {
                _ if is_stale => OutReason::Stale(other.target.clone()),
                Some(primary) => OutReason::RoleTaken(primary.clone()),
                // The primary has been removed, and its successor is about to be recorded.
                None => OutReason::NoVerdict,
            });
            other.class = Class::Standby;
            other.path_fault = None;
        }
    }
}
