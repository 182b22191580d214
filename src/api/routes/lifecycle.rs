//! Handlers for upgrade, backup and recovery.

use super::{Api, JsonBody, read, run_blocking, slow_read};
use crate::{
    AdminError, BackupResponse, CHANGE_DEADLINE, FinishResponse, RecoverRequest, RecoverResponse,
    UpgradeStatus, failure::FailureResponse,
};
use axum::{Json, extract::State};
use lvs_cluster::members::Backup;

pub(super) async fn upgrade_status(
    State(api): State<Api>,
) -> Result<Json<UpgradeStatus>, FailureResponse> {
    read(api.admin.upgrade_status()).await.map(Json)
}

pub(super) async fn finish_upgrade(
    State(api): State<Api>,
) -> Result<Json<FinishResponse>, FailureResponse> {
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.finish_upgrade().await }).await.map(Json)
}

pub(super) async fn backup(
    State(api): State<Api>,
) -> Result<Json<BackupResponse>, FailureResponse> {
    slow_read(api.admin.backup()).await.map(Json)
}

pub(super) async fn recover(
    State(api): State<Api>,
    body: JsonBody<RecoverRequest>,
) -> Result<Json<RecoverResponse>, FailureResponse> {
    let Json(request) = body?;
    if !request.confirmed {
        return Err(AdminError::Unconfirmed(
            "shut down the lost voters permanently, then send `confirmed`".to_owned(),
        )
        .into());
    }
    let backup =
        run_blocking(move || request.file().map(|file| Backup::decode(&file)).transpose()).await?;
    let backup = backup.map_err(|error| AdminError::Invalid(format!("the file {error}")))?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.recover(backup).await }).await.map(Json)
}
