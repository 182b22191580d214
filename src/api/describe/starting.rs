//! Describes a cluster that is starting to serve.

use crate::status::{Health, Status, VipStatus};
use lvs_model::{Code, Condition, Scope, state::join_abbreviated};
use std::collections::BTreeSet;

/// Says what the cluster is waiting for, if that is all that is wrong with it. Any other warning,
/// a lost quorum, or a running service without an active director gives `None`.
pub fn starting(status: &Status) -> Option<String> {
    let mut problems = status.problem_conditions();
    let has_quorum = status.cluster.as_ref().is_some_and(|cluster| cluster.quorum);
    if status.health == Health::Unknown || !has_quorum || !problems.all(|of| is_copying(status, of))
    {
        return None;
    }
    let new = status.conditions.iter().filter(|of| of.is(Code::ServiceStarting));
    let new: Vec<&str> = new.map(|of| of.subject.as_str()).collect();
    let is_new = |vip: &VipStatus| {
        let mut services = status.services.iter().filter(|of| of.vip == vip.name).peekable();
        services.peek().is_some() && services.all(|of| new.contains(&of.name.as_str()))
    };
    if !status.vips.iter().filter(|vip| vip.why_unheld.is_some()).all(is_new) {
        return None;
    }
    if !new.is_empty() {
        return Some(format!("waiting for the first health checks of {}", join_abbreviated(&new)));
    }
    let copying = status.conditions.iter().filter(|of| is_copying(status, of));
    let directors = Vec::from_iter(BTreeSet::from_iter(copying.filter_map(|of| of.node.as_ref())));
    let verb = if directors.len() == 1 { "is" } else { "are" };
    (!directors.is_empty()).then(|| {
        format!("{} {verb} copying open connections (a few seconds)", join_abbreviated(&directors))
    })
}

fn is_copying(status: &Status, condition: &Condition) -> bool {
    let is_subject =
        |vip: &&VipStatus| condition.scope == Scope::Vip && vip.name.as_str() == condition.subject;
    let mut degraded = status.vips.iter().filter(is_subject).flat_map(|vip| &vip.less_fit);
    condition.is(Code::DirectorLessFit)
        && degraded.any(|of| of.starting && condition.node.as_ref() == Some(&of.node))
}
