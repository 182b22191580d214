//! Fake upgrade, backup and recovery: a fully upgraded cluster with quorum.

use super::Fake;
use crate::{
    AdminError, BackupResponse, FinishResponse, LifecycleAdmin, RecoverResponse, UpgradeStatus,
};
use async_trait::async_trait;
use lvs_cluster::members::Backup;
use lvs_model::Level;

#[async_trait]
impl LifecycleAdmin for Fake {
    fn level(&self) -> Option<Level> {
        None
    }

    async fn upgrade_status(&self) -> Result<UpgradeStatus, AdminError> {
        self.require_cluster()?;
        Ok(UpgradeStatus { level: Level::MAX, max_level: Level::MAX, nodes: Vec::new() })
    }

    async fn finish_upgrade(&self) -> Result<FinishResponse, AdminError> {
        self.require_cluster()?;
        Ok(FinishResponse { level: Level::MAX, changed: false })
    }

    async fn backup(&self) -> Result<BackupResponse, AdminError> {
        self.require_cluster()?;
        Ok(BackupResponse::new(b"secret", true))
    }

    async fn recover(&self, _backup: Option<Backup>) -> Result<RecoverResponse, AdminError> {
        Err(AdminError::Refused("the cluster has a quorum".to_owned()))
    }
}
