//! Prepares the other directors, and this machine's kernel, for the agent's stop.

use super::{copy_io::Handovers, groups::Forwarded};
use lvs_base::errors::with_sources;
use lvs_director::Resources;
use lvs_kernel::{DataPlane, IPVS_SYSCTLS, KernelStep, SettingStep, io::Linux};
use lvs_vip::guard::GuardHandle;
use std::path::Path;
use tokio_util::sync::CancellationToken;

/// Stops the units and makes the other directors copy the connections, before a stopping guard
/// releases its VIPs.
pub async fn before_stop(
    handovers: Handovers,
    resources: Resources,
    about_to_stop: CancellationToken,
    guard: GuardHandle,
    shutdown: CancellationToken,
) {
    let prepare = async {
        about_to_stop.cancelled().await;
        let units_stopped = resources.pause(None).await;
        handovers.prepare_successors(&handovers.me).await;
        // If the guard is gone, it is not waiting for this.
        let _ = guard.may_stop();
        units_stopped
    };
    let _units_stopped = shutdown.run_until_cancelled(prepare).await;
    shutdown.cancelled().await;
}

/// Multicast sync daemons outlive the agent, and the nftables rules do not. On a director that is a
/// real server too, `backup_only` takes their place until the next agent resets it.
pub async fn after_stop(handovers: &Handovers, data_dir: &Path) {
    let state = handovers.raft.state().borrow().clone();
    if !handovers.is_multicast() || Forwarded::new(&state, &handovers.me).served.is_empty() {
        return;
    }
    let step = KernelStep::Setting(SettingStep::Set(
        format!("{IPVS_SYSCTLS}/backup_only"),
        "1".to_owned(),
    ));
    let error = match Linux::open(data_dir) {
        Ok(mut kernel) => kernel.execute(&[step]).await.pop().map(|failure| failure.to_string()),
        Err(error) => Some(with_sources(&error)),
    };
    error.into_iter().for_each(|error| {
        tracing::warn!(
            error,
            "IPVS may send packets back to the active director while the agent is stopped"
        )
    });
}
