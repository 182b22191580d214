//! Lets `enable` override the staleness of a replaced primary. That needs no quorum.

use crate::lifecycle::member::Member;
use lvs_api::{AdminError, MaintenanceRequest};
use lvs_model::{
    NodeName,
    primary::{RoleOf, RoleRecords},
    state::{ClusterState, Target},
};
use std::sync::Arc;

/// A stale server or director that a request selects.
pub(super) struct Stale {
    role: RoleOf,
    /// Its name in the record.
    name: String,
    /// `None` for a director that has a track.
    target: Option<Target>,
}

impl Stale {
    fn label(&self) -> String {
        self.target.as_ref().map_or_else(|| self.name.clone(), ToString::to_string)
    }
}

/// The directors that the request names, and that are stale for a VIP group.
pub(super) fn directors(
    state: &ClusterState,
    records: &RoleRecords,
    request: &MaintenanceRequest,
) -> Vec<Stale> {
    let is_named = |name: &NodeName| {
        let names_it = |text: &str| name.as_str().eq_ignore_ascii_case(text);
        (request.service.is_none() && request.nodes.contains(name))
            || request.selectors().any(|of| of.service.is_none() && names_it(of.server()))
    };
    let mut found = Vec::new();
    for node in state.directors().filter(|node| is_named(&node.name)) {
        for (role, record) in records {
            if matches!(role, RoleOf::Group(_)) && record.is_stale(node.name.as_str()) {
                found.push(Stale { role: role.clone(), name: node.name.to_string(), target: None });
            }
        }
    }
    found
}

/// Those of `targets` that are stale.
pub(super) fn servers(
    state: &ClusterState,
    records: &RoleRecords,
    targets: &[Target],
) -> Vec<Stale> {
    let if_stale = |target: &Target| {
        let (service, server) = state.rules.server(target)?;
        let (role, name) = RoleOf::server(service, server);
        let is_stale = records.get(&role)?.is_stale(&name);
        is_stale.then(|| Stale { role, name, target: Some(target.clone()) })
    };
    targets.iter().filter_map(if_stale).collect()
}

/// Fails if there are any, with the warning to which an operator must agree.
pub(super) fn refuse(stale: &[Stale]) -> Result<(), AdminError> {
    if stale.is_empty() {
        return Ok(());
    }
    let warning = |stale: &Stale| {
        format!(
            "writes may be lost: {} is a stale primary, which lacks those of its successor, and \
             would get clients as soon as no other server has the role",
            stale.label()
        )
    };
    Err(AdminError::Unconfirmed(stale.iter().map(warning).collect::<Vec<_>>().join("; ")))
}

pub(super) fn readmit(member: &Member, stale: &[Stale]) {
    for one in stale {
        tracing::warn!(server = one.label(), "administrator readmitted a stale primary");
        member.primaries().send_modify(|records| {
            if let Some(record) = Arc::make_mut(records).get_mut(&one.role) {
                record.readmit(&one.name);
            }
        });
    }
}
