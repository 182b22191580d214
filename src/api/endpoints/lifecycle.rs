//! Endpoints for versions, reload, upgrade, the timing profile, backup and recovery.

use crate::{
    access::{
        Author,
        RouteAccess::{Change, LocalOnly, Read},
    },
    error::{AdminError, AdminFuture},
    failure::FailureResponse,
    formats::Formats,
    handler::{Api, JsonBody, read, run_blocking, slow_read},
    limits::{CHANGE_DEADLINE, RELOAD_DEADLINE},
    route::ApiRoute,
};
use axum::{Json, extract::State};
use data_encoding::BASE64;
use lvs_base::build_info;
use lvs_cluster::members::Backup;
use lvs_model::{Level, NodeName, TimingProfile, is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use zeroize::Zeroizing;

/// Reload, upgrade, backup and recovery.
pub trait LifecycleAdmin: Send + Sync + 'static {
    /// The cluster's level; `None` without a running member.
    fn level(&self) -> Option<Level>;

    /// Loads this node's agent.toml, and applies its `cluster_file`.
    fn reload(&self, author: String) -> AdminFuture<'_, ReloadResponse>;

    /// Compares agent.toml with the loaded settings.
    fn plan_reload(&self) -> AdminFuture<'_, ReloadPlan>;

    /// Returns the cluster's level and the level that each member supports.
    fn upgrade_status(&self) -> AdminFuture<'_, UpgradeStatus>;

    /// Raises the cluster's level to this build's, unless a member blocks that.
    fn finish_upgrade(&self) -> AdminFuture<'_, FinishResponse>;

    /// Returns the cluster's timing profile, and the one that this node uses.
    fn timing(&self) -> AdminFuture<'_, TimingStatus>;

    /// Starts the change to another timing profile.
    fn set_timing(&self, timing: TimingProfile) -> AdminFuture<'_, TimingStatus>;

    /// Returns the replicated state and the CA keys.
    fn backup(&self) -> AdminFuture<'_, BackupResponse>;

    /// Makes this node the only voter of its cluster, or of the backup's.
    fn recover(&self, backup: Option<Backup>) -> AdminFuture<'_, RecoverResponse>;

    /// Checks a recovery and returns its effects, without changing anything.
    fn plan_recovery(&self, backup: Option<Backup>) -> AdminFuture<'_, RecoverResponse>;
}

pub(crate) fn routes() -> Vec<ApiRoute<dyn LifecycleAdmin>> {
    vec![
        ApiRoute::get(Read, "/v1/version", version, "Get the version of the agent"),
        ApiRoute::get(
            LocalOnly,
            "/v1/reload",
            plan_reload,
            "Compare agent.toml with what is loaded",
        ),
        ApiRoute::post(LocalOnly, "/v1/reload", reload, "Reload this node's files"),
        ApiRoute::get(Read, "/v1/upgrade", upgrade_status, "Get the upgrade progress"),
        ApiRoute::post(Change, "/v1/upgrade/finish", finish_upgrade, "Finish the upgrade"),
        ApiRoute::get(Read, "/v1/timing", timing, "Get the timing profile"),
        ApiRoute::post(Change, "/v1/timing", set_timing, "Change the timing profile"),
        ApiRoute::get(LocalOnly, "/v1/backup", backup, "Back up the state and keys"),
        ApiRoute::post(LocalOnly, "/v1/recover", recover, "Recover from a lost quorum"),
    ]
}

/// The version of the program.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Version {
    pub version: String,
    /// The formats in use, which depend on `level`. `None` from older agents.
    #[serde(default)]
    pub formats: Option<Formats>,
    /// The worker's process ID, which lets a client detect a restart. `None` from older agents.
    #[serde(default)]
    pub pid: Option<u32>,
    #[serde(default)]
    pub commit: Option<String>,
    /// The highest level that it supports.
    #[serde(default)]
    pub max_level: Level,
    /// The level of its cluster; `None` without a running member, and from version 0.1.0.
    #[serde(default)]
    pub level: Option<Level>,
}

impl Version {
    /// This build's version, outside a cluster.
    pub fn current() -> Self {
        Self::running_at(None)
    }

    /// This build's version, as an agent in a cluster at `level`.
    pub fn running_at(level: Option<Level>) -> Self {
        Self {
            version: build_info::version().to_owned(),
            formats: Some(Formats::at(level.unwrap_or_default())),
            pid: Some(std::process::id()),
            commit: build_info::commit().map(str::to_owned),
            max_level: Level::MAX,
            level,
        }
    }
}

/// The difference between agent.toml and the loaded settings.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReloadPlan {
    /// True if any setting differs.
    pub edited: bool,
    /// The edits that a reload cannot load.
    pub needs_restart: Vec<String>,
}

/// The result of a reload.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReloadResponse {
    /// True if agent.toml had new settings.
    pub agent_file_changed: bool,
    /// Null without `cluster_file`.
    pub cluster_file: Option<ClusterFileOutcome>,
    /// The revision that the cluster file has become, if it was applied.
    pub revision: Option<u64>,
    /// The change that has made the configuration in force, if an unedited file differs from that.
    #[serde(default)]
    pub superseded_by: Option<String>,
    /// The warnings of `apply`, one line each.
    pub warnings: Vec<String>,
}

/// The result of a reload for `cluster_file`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterFileOutcome {
    Applied,
    /// The cluster has this configuration already.
    InForce,
    /// The file is unchanged, and the cluster keeps its different configuration.
    Superseded,
    /// The node is not in a cluster yet.
    Waiting,
}

/// The cluster's level and the level that each member supports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStatus {
    /// The current level.
    pub level: Level,
    /// The level that `upgrade finish` sets.
    pub max_level: Level,
    /// The members, by name.
    pub nodes: Vec<NodeVersion>,
}

impl UpgradeStatus {
    /// The reasons why the upgrade cannot be finished now.
    pub fn blockers(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().filter_map(|node| node.blocks.as_deref())
    }
}

/// One member's build. The optional fields are `None` until its gossip has been received.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    pub name: NodeName,
    pub reachable: bool,
    /// The version of its worker.
    pub version: Option<String>,
    /// The commit that it was built from, if reported.
    pub commit: Option<String>,
    /// The highest level that it supports.
    pub max_level: Option<Level>,
    /// The reason why it blocks `upgrade finish`, and the next step.
    pub blocks: Option<String>,
}

/// The result of `upgrade finish`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FinishResponse {
    /// The level after the request.
    pub level: Level,
    /// True if the level was raised.
    pub changed: bool,
}

/// A new timing profile.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TimingRequest {
    pub timing: TimingProfile,
}

/// The timing profile.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TimingStatus {
    /// The cluster's profile.
    pub timing: TimingProfile,
    /// The profile of this node. It follows a change within half a minute.
    pub running: TimingProfile,
    /// The profiles of the reachable nodes, except those of versions before 0.5.0.
    #[serde(default)]
    pub nodes: BTreeMap<NodeName, TimingProfile>,
    /// True if the request changed the cluster's profile.
    pub changed: bool,
}

/// A backup. It holds private keys, so it has no `Debug`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct BackupResponse {
    /// The file, in base64.
    #[schemars(with = "String")]
    backup: Zeroizing<String>,
    /// True if the director was in contact with a leader that had quorum, so the backup is current.
    pub quorum: bool,
    /// The reasons why the backup is about to be outdated, one line each.
    #[serde(default)]
    pub warnings: Vec<String>,
}

impl BackupResponse {
    pub fn new(file: &[u8], quorum: bool) -> Self {
        Self { backup: to_base64(file), quorum, warnings: Vec::new() }
    }

    /// Decodes the file. Returns `None` for invalid base64.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        from_base64(&self.backup)
    }
}

/// Request to recover the cluster on this node.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// A backup file in base64; without it, this node's own replica is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    backup: Option<Zeroizing<String>>,
    /// The operator confirms that the lost voters are shut down. Without it the response is 428.
    #[serde(default)]
    pub confirmed: bool,
    /// Only report the effects. This needs no confirmation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dry_run: bool,
}

impl RecoverRequest {
    /// A confirmed request.
    pub fn confirmed(file: Option<&[u8]>) -> Self {
        Self { backup: file.map(to_base64), confirmed: true, dry_run: false }
    }

    /// A request that changes nothing.
    pub fn dry_run(file: Option<&[u8]>) -> Self {
        Self { backup: file.map(to_base64), confirmed: false, dry_run: true }
    }

    /// Decodes the backup file, if any. Invalid base64 yields an empty file.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.backup.as_ref().map(|text| from_base64(text).unwrap_or_default())
    }
}

/// The effects of a recovery. Except in a dry run, it has been written to this node's disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RecoverResponse {
    /// That of the backup, or else unchanged.
    pub cluster_id: String,
    /// This node, the only voter for the moment.
    pub node: NodeName,
    /// The configuration revision.
    pub revision: u64,
    /// The other members, each with the revision that it reported, or null if it did not answer.
    #[serde(default)]
    pub members: BTreeMap<NodeName, Option<u64>>,
    /// The changes that are lost, as far as the members that answered know. One line each.
    #[serde(default)]
    pub discards: Vec<String>,
    /// The configuration, overrides and pending changes that the cluster continues with.
    #[serde(default)]
    pub restores: Vec<String>,
    #[serde(default)]
    pub warnings: Vec<String>,
}

fn to_base64(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(BASE64.encode(bytes))
}

fn from_base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    BASE64.decode(text.as_bytes()).ok().map(Zeroizing::new)
}

async fn version(State(api): State<Api<dyn LifecycleAdmin>>) -> Json<Version> {
    Json(Version::running_at(api.admin.level()))
}

async fn plan_reload(
    State(api): State<Api<dyn LifecycleAdmin>>,
) -> Result<Json<ReloadPlan>, FailureResponse> {
    slow_read(api.admin.plan_reload()).await.map(Json)
}

async fn reload(
    State(api): State<Api<dyn LifecycleAdmin>>,
    Author(author): Author,
) -> Result<Json<ReloadResponse>, FailureResponse> {
    let admin = api.admin.clone();
    let work = async move { admin.reload(author).await };
    // A join, or a change without a quorum, must not hold it up.
    api.overtaking().change(RELOAD_DEADLINE, work).await.map(Json)
}

async fn upgrade_status(
    State(api): State<Api<dyn LifecycleAdmin>>,
) -> Result<Json<UpgradeStatus>, FailureResponse> {
    read(api.admin.upgrade_status()).await.map(Json)
}

async fn finish_upgrade(
    State(api): State<Api<dyn LifecycleAdmin>>,
) -> Result<Json<FinishResponse>, FailureResponse> {
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.finish_upgrade().await }).await.map(Json)
}

async fn timing(
    State(api): State<Api<dyn LifecycleAdmin>>,
) -> Result<Json<TimingStatus>, FailureResponse> {
    read(api.admin.timing()).await.map(Json)
}

async fn set_timing(
    State(api): State<Api<dyn LifecycleAdmin>>,
    body: JsonBody<TimingRequest>,
) -> Result<Json<TimingStatus>, FailureResponse> {
    let Json(TimingRequest { timing }) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.set_timing(timing).await }).await.map(Json)
}

async fn backup(
    State(api): State<Api<dyn LifecycleAdmin>>,
) -> Result<Json<BackupResponse>, FailureResponse> {
    slow_read(api.admin.backup()).await.map(Json)
}

async fn recover(
    State(api): State<Api<dyn LifecycleAdmin>>,
    body: JsonBody<RecoverRequest>,
) -> Result<Json<RecoverResponse>, FailureResponse> {
    let Json(request) = body?;
    let is_dry_run = request.dry_run;
    if !request.confirmed && !is_dry_run {
        return Err(AdminError::Unconfirmed(
            "shut down the lost voters permanently, then send `confirmed`".to_owned(),
        )
        .into());
    }
    let backup =
        run_blocking(move || request.file().map(|file| Backup::decode(&file)).transpose()).await?;
    let backup = backup.map_err(|error| AdminError::Invalid(format!("the file {error}")))?;
    let admin = api.admin.clone();
    // Without a quorum, a change in progress can only time out. With one, the agent refuses this.
    let work = async move {
        if is_dry_run { admin.plan_recovery(backup).await } else { admin.recover(backup).await }
    };
    api.overtaking().change(CHANGE_DEADLINE, work).await.map(Json)
}
