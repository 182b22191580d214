//! The parts of the last changes that are still in progress.

use crate::impact::emptied_by_rollback;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Code, DurationText, Fault, Subject,
    state::{ClusterState, Unconfirmed, join_abbreviated},
};

pub(super) fn faults(state: &ClusterState, view: &ClusterView) -> impl Iterator<Item = Fault> {
    [unconfirmed(state), draining(state), unsafe_rollback(state, view)].into_iter().flatten()
}

fn unconfirmed(state: &ClusterState) -> Option<Fault> {
    let Unconfirmed { revision, within, .. } = state.revisions.unconfirmed?;
    let message = format!(
        "revision {revision} is rolled back unless it is confirmed within {} of the change",
        DurationText(within)
    );
    let fix = format!(
        "keep it with `lvs-agent confirm {revision}`, or undo it now with `lvs-agent rollback`"
    );
    Some(Fault::info(Code::ChangeUnconfirmed, Subject::Cluster, message, fix))
}

fn draining(state: &ClusterState) -> Option<Fault> {
    let mut names = Vec::new();
    for (service, servers) in state.draining.by_service() {
        names.extend(servers.iter().map(|removed| format!("{service}/{}", removed.server.name)));
    }
    if names.is_empty() {
        return None;
    }
    let message = format!("removed servers are draining: {}", join_abbreviated(&names));
    let fix = "`lvs-agent history` shows when their connections end, and `lvs-agent disable` ends \
               them now";
    Some(Fault::info(Code::RemovedServerDraining, Subject::Cluster, message, fix))
}

/// Warns of the outage that the rollback of an unconfirmed change would cause.
fn unsafe_rollback(state: &ClusterState, view: &ClusterView) -> Option<Fault> {
    let services = emptied_by_rollback(state, view);
    if services.is_empty() {
        return None;
    }
    let revision = state.revision;
    let message = format!(
        "service {} goes down if revision {revision} is rolled back, because none of its former \
         servers can take clients",
        join_abbreviated(&services)
    );
    let fix = format!(
        "keep the change with `lvs-agent confirm {revision}`, or enable or restore a former \
         server before its deadline"
    );
    Some(Fault::warning(Code::RollbackUnsafe, Subject::Cluster, message, fix))
}
