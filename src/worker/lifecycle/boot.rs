//! The step that runs at boot, before the agent and the network services.

use lvs_config::AgentConfig;
use lvs_reconcile::{BootError, add_recorded_vips};
use lvs_transport::files;

/// Puts the VIPs that this node last served on `lo`, unless it has left its cluster since.
///
/// # Errors
/// The record cannot be read, or the kernel refuses a change.
pub async fn add_boot_addresses(config: &AgentConfig) -> Result<(), BootError> {
    let is_member = config.data_dir.join(files::IDENTITY).exists();
    if is_member { add_recorded_vips(&config.data_dir).await } else { Ok(()) }
}
