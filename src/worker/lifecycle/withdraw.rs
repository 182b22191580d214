//! Restores the kernel, and withdraws a node that has no running member.

use lvs_api::{AdminError, WithdrawResponse};
use lvs_base::errors::with_sources;

use lvs_config::AgentConfig;
use lvs_vip::guard::GuardHandle;
use tokio::sync::watch;

/// Reverts the agent's remaining changes to the kernel. Returns their number.
pub async fn restore_kernel(config: &AgentConfig) -> Result<usize, AdminError> {
    let done = lvs_reconcile::restore_kernel(&config.data_dir)
        .await
        .map_err(|error| AdminError::Internal(with_sources(&error)));
    if let Err(error) = &done {
        tracing::error!(%error, "cannot fully restore the kernel's settings");
    }
    done
}

/// Outside a cluster there is nothing to withdraw from, so this only restores the kernel.
pub async fn outside(config: &AgentConfig) -> Result<WithdrawResponse, AdminError> {
    let changes = restore_kernel(config).await?;
    Ok(WithdrawResponse {
        changed: changes > 0,
        node: config.node.clone(),
        withdrawn: false,
        changes,
        warnings: Vec::new(),
    })
}

/// Withdraws a node whose member cannot start. It cannot notify the cluster, but stays withdrawn if
/// it starts later.
pub async fn not_started(
    config: &AgentConfig,
    guard: &GuardHandle,
    withdrawn: &watch::Sender<bool>,
) -> Result<WithdrawResponse, AdminError> {
    let is_first = !withdrawn.send_replace(true);
    tracing::info!(node = %config.node, "withdrawn before the member started");
    guard.withdraw().await.map_err(|gone| AdminError::Internal(gone.to_string()))?;
    let changes = restore_kernel(config).await?;
    Ok(WithdrawResponse {
        changed: is_first || changes > 0,
        node: config.node.clone(),
        withdrawn: true,
        changes,
        warnings: Vec::new(),
    })
}
