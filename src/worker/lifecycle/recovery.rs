//! The worker's side of `backup` and `recover`.

use super::admin_errors::refusal_from;
use lvs_api::{AdminError, BackupResponse, RecoverResponse};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
};
use lvs_cluster::{
    gossip::ClusterView,
    members::{Backup, NodeIdentity, RecoverError, Recovery, RecoveryReport},
    raft::RaftNode,
};
use lvs_config::AgentConfig;
use lvs_model::NodeName;
use lvs_transport::files;
use std::sync::Arc;
use tokio::task::spawn_blocking;

fn internal(error: &dyn std::error::Error) -> AdminError {
    AdminError::Internal(with_sources(error))
}

/// Backs up this director's replica. It needs no quorum, since that is when a backup matters most.
pub async fn backup(raft: &RaftNode, config: &AgentConfig) -> Result<BackupResponse, AdminError> {
    let applied = raft.applied().borrow().clone();
    let state = applied.state.clone();
    let mut authorities = Vec::new();
    for (fingerprint, certificate) in &state.security.authorities.trusted {
        let authority =
            files::authority(&config.data_dir, certificate).map_err(|error| internal(&error))?;
        if authority.is_none() && state.security.authorities.issuing == Some(*fingerprint) {
            let why = "this director does not have the CA key yet: try again in a moment, or on \
                another director";
            return Err(AdminError::Refused(why.to_owned()));
        }
        authorities.extend(authority);
    }
    let me = config.node.clone();
    let now = BootClock.unix_now().as_secs();
    let encoded = spawn_blocking(move || Backup::encode(&applied, &authorities, &me, now)).await;
    let bytes = encoded.map_err(|error| internal(&error))?.map_err(|error| internal(&error))?;
    Ok(BackupResponse::new(&bytes, raft.view().borrow().quorum))
}

/// Checks a recovery on a running member.
pub async fn prepare_inside(
    config: &AgentConfig,
    raft: &RaftNode,
    view: &ClusterView,
    backup: Option<Backup>,
    returning: Vec<NodeName>,
) -> Result<Recovery, AdminError> {
    if backup.as_ref().is_some_and(|backup| backup.state.cluster_id != raft.cluster_id()) {
        // This cluster's quorum says nothing about the other one.
        return Recovery::prepare(config, Some(raft), backup, returning)
            .await
            .map_err(recover_error);
    }
    refuse_with_quorum(raft)?;
    let recovery =
        Recovery::prepare(config, Some(raft), backup, returning).await.map_err(recover_error)?;
    // Asking the members has taken a while.
    refuse_with_quorum(raft)?;
    // Gossip may reach a director that TCP does not.
    let applied = raft.applied().borrow().clone();
    let silent = recovery.report().members.iter().filter(|(_, revision)| revision.is_none());
    let silent: Vec<_> = silent.map(|(name, _)| name.clone()).collect();
    let mut directors = view
        .others(&config.node)
        .filter(|(name, _)| applied.state.is_director(name) && silent.contains(name));
    let ahead = directors.find(|(_, node)| {
        node.info.as_ref().is_some_and(|info| info.replica.applied > applied.index())
    });
    if let Some((name, node)) = ahead {
        let name = name.clone();
        let revision = node.revision;
        return Err(recover_error(RecoverError::DirectorAhead { name, revision }));
    }
    Ok(recovery)
}

fn refuse_with_quorum(raft: &RaftNode) -> Result<(), AdminError> {
    if raft.view().borrow().quorum {
        let why = "the cluster has a leader with a quorum, so there is nothing to recover: use \
            `lvs-agent node remove` for lost nodes and `lvs-agent apply` to change the \
            configuration";
        return Err(AdminError::Refused(why.to_owned()));
    }
    Ok(())
}

/// Makes every check of a recovery, and returns its effects.
pub async fn dry_run(
    config: &AgentConfig,
    running: Option<(&RaftNode, Arc<ClusterView>)>,
    backup: Option<Backup>,
) -> Result<RecoverResponse, AdminError> {
    let recovery = match running {
        Some((raft, view)) => prepare_inside(config, raft, &view, backup, Vec::new()).await?,
        None => Recovery::prepare(config, None, backup, Vec::new()).await.map_err(recover_error)?,
    };
    Ok(response(&recovery, config))
}

/// Recovers on a node without a running member.
pub async fn recover_outside(
    config: &AgentConfig,
    backup: Option<Backup>,
) -> Result<(NodeIdentity, RecoverResponse), AdminError> {
    write(
        &Recovery::prepare(config, None, backup, Vec::new()).await.map_err(recover_error)?,
        config,
    )
}

/// Writes a checked recovery to disk.
pub fn write(
    recovery: &Recovery,
    config: &AgentConfig,
) -> Result<(NodeIdentity, RecoverResponse), AdminError> {
    let identity = recovery.write(config).map_err(recover_error)?;
    Ok((identity, response(recovery, config)))
}

/// Like [`write`], in place of another cluster's data.
pub fn write_over(
    mut recovery: Recovery,
    config: &AgentConfig,
) -> Result<RecoverResponse, AdminError> {
    recovery.write_over(config, &lvs_events::EVENT_FILES).map_err(recover_error)?;
    Ok(response(&recovery, config))
}

fn response(recovery: &Recovery, config: &AgentConfig) -> RecoverResponse {
    let RecoveryReport { members, discards, restores, warnings } = recovery.report().clone();
    RecoverResponse {
        cluster_id: recovery.state().cluster_id.clone(),
        node: config.node.clone(),
        revision: recovery.state().revision,
        members,
        discards,
        restores,
        warnings,
    }
}

fn recover_error(error: RecoverError) -> AdminError {
    match error {
        RecoverError::Refused(_)
        | RecoverError::DirectorAlive { .. }
        | RecoverError::QuorumElsewhere(_)
        | RecoverError::DirectorAhead { .. }
        | RecoverError::NoHolder(_)
        | RecoverError::Tls(_)
        | RecoverError::NoAuthorityKey => refusal_from(&error),
        RecoverError::DataDir(_)
        | RecoverError::Files(_)
        | RecoverError::Authority(_)
        | RecoverError::Snapshot(_)
        | RecoverError::Store(_)
        | RecoverError::Identity(_) => internal(&error),
    }
}
