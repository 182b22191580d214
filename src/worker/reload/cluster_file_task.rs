//! Reads a director's `cluster_file`, and applies it unless that would harm clients.

use super::{
    precedence::{Decision, Occasion, Record, decide},
    problem::Cause,
};
use crate::{
    admin::{Agent, revise_task::revise},
    lifecycle::member::Member,
};
use lvs_api::{
    AdminError, Change, ClusterFileOutcome, ClusterFiles, InputError, ReloadResponse, Removal,
    RemovalKind, RulesAdmin, TrafficGuard, describe,
};
use lvs_base::{errors::with_sources, io::write_behind, tasks::blocking};
use lvs_model::{
    Level,
    config::{Budget, Files, cluster},
    short_digest,
    state::{ChangeSource, ClusterState, CommandRefusal, RuleSet, Warning, diff, undone_edits},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

/// The file in the data directory that has the [`Record`].
const RECORD_FILE: &str = "cluster-file.json";
const MAX_RECORD_BYTES: u64 = 4096;
/// Longer than an election.
const QUORUM_WAIT: Duration = Duration::from_secs(5);

/// The content of `cluster_file`.
pub struct ClusterFile {
    path: PathBuf,
    files: Arc<Files>,
    pub digest: String,
}

impl ClusterFile {
    pub async fn read(path: &Path) -> Result<Self, AdminError> {
        let path = path.to_owned();
        blocking(move || {
            let files =
                ClusterFiles::read(std::slice::from_ref(&path)).map_err(|error| match error {
                    InputError::Unusable(why) => AdminError::Invalid(why),
                    InputError::Undecodable(problems) => AdminError::InvalidFile(problems),
                })?;
            let mut digest = short_digest(&files.text);
            for file in &files.more_files {
                digest = short_digest(&(digest + &file.text));
            }
            Ok(Self { path, files: Arc::new(files.joined()), digest })
        })
        .await
    }

    pub async fn parse(&self, level: Level) -> Result<RuleSet, AdminError> {
        let files = self.files.clone();
        let parse =
            move || cluster::parse_files_within(&files, false, Budget { level, ..Budget::FULL });
        blocking(parse).await.map_err(AdminError::InvalidFile)
    }

    /// The reason why the file differs from the cluster's configuration, if it does.
    pub async fn difference(&self, member: Option<&Member>) -> Option<Cause> {
        let rules = match self.parse(level_of(member)).await {
            Ok(rules) => rules,
            Err(error) => return Some(Cause::Failed(error)),
        };
        let member = member?;
        match self.decide(member, member.state(), rules, Occasion::Reload).await.0 {
            Decision::InForce => None,
            Decision::Apply => Some(Cause::Edited),
            Decision::Remember | Decision::Leave | Decision::Stale(_) => Some(Cause::Superseded),
        }
    }

    /// Applies the file, which contains `rules`, if it is newer than the cluster's configuration.
    pub async fn apply(
        &self,
        agent: &Agent,
        rules: RuleSet,
        occasion: Occasion,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let member = agent.director()?;
        let outcome = loop {
            let state = member.state();
            let (decision, wanted) =
                self.decide(&member, state.clone(), rules.clone(), occasion).await;
            match decision {
                Decision::Leave => break ClusterFileOutcome::Superseded,
                Decision::InForce => {
                    self.remember(&member, state.revision).await;
                    break ClusterFileOutcome::InForce;
                }
                Decision::Remember => {
                    self.remember(&member, state.revision).await;
                    break ClusterFileOutcome::Superseded;
                }
                Decision::Stale(revision) => {
                    self.remember(&member, revision).await;
                    let why = format!("it is revision {revision}, and would undo later changes");
                    return Err(self.refusal(&why));
                }
                Decision::Apply => match self.commit(agent, &state, wanted, author).await {
                    // Another director came first, probably with the same file.
                    Err(AdminError::Refused(_)) if member.state().revision != state.revision => {}
                    result => return result,
                },
            }
        };
        Ok(ReloadResponse { cluster_file: Some(outcome), ..ReloadResponse::default() })
    }

    /// Also returns the configuration that the cluster would have with `rules`.
    async fn decide(
        &self,
        member: &Member,
        state: Arc<ClusterState>,
        rules: RuleSet,
        occasion: Occasion,
    ) -> (Decision, RuleSet) {
        let record = read_record(member).await;
        let digest = self.digest.clone();
        blocking(move || {
            let wanted = state.complete(rules);
            (decide(&state, &wanted, &digest, record.as_ref(), occasion), wanted)
        })
        .await
    }

    /// Fails if the cluster is no longer at the revision of `state`.
    async fn commit(
        &self,
        agent: &Agent,
        state: &Arc<ClusterState>,
        wanted: RuleSet,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let member = agent.director()?;
        if timeout(QUORUM_WAIT, member.raft().view().wait_for(|raft| raft.quorum)).await.is_err() {
            return Err(AdminError::NoQuorum(format!(
                "agent.toml is loaded, but {} was not applied: reload again when the cluster has \
                 a quorum",
                self.path.display()
            )));
        }
        let warnings = self.judge(agent, state, &wanted).await?;
        let change = Change {
            author: author.to_owned(),
            source: ChangeSource::File,
            message: Some("loaded from `cluster_file`".to_owned()),
            confirm_within: None,
            drain: None,
            guard: TrafficGuard::default(),
        };
        let unless_overtaken = |now: &ClusterState| {
            if now.revision != state.revision {
                return Err(
                    CommandRefusal::Stale { base: state.revision, current: now.revision }.into()
                );
            }
            Ok(now.complete(wanted.clone()))
        };
        let applied = revise(&member, &change, None, unless_overtaken).await?;
        self.remember(&member, applied.revision).await;
        let revision = applied.changed.then_some(applied.revision);
        let mut outcome = ClusterFileOutcome::InForce;
        if applied.changed {
            outcome = ClusterFileOutcome::Applied;
            tracing::info!(file = %self.path.display(), revision, "applied the cluster file");
        }
        Ok(ReloadResponse { cluster_file: Some(outcome), revision, warnings, ..Default::default() })
    }

    /// Returns the warnings about `wanted`. Nobody can be asked, so an outage is refused.
    async fn judge(
        &self,
        agent: &Agent,
        state: &Arc<ClusterState>,
        wanted: &RuleSet,
    ) -> Result<Vec<String>, AdminError> {
        let (mut warnings, traffic) =
            tokio::try_join!(agent.warnings(wanted), agent.traffic_effect(wanted.clone(), None))?;
        if let Some(stopped) = traffic.removed.iter().find(|part| needs_apply(part, wanted)) {
            return Err(self.refusal(&describe::removal(stopped)));
        }
        if let Some(warning) = warnings.iter().find(|warning| takes_vip_down(warning, state)) {
            return Err(self.refusal(&warning.to_string()));
        }
        let state = state.clone();
        let wanted = wanted.clone();
        warnings.extend(blocking(move || undone_edits(&state, &diff(&state.rules, &wanted))).await);
        Ok(warnings.iter().map(ToString::to_string).collect())
    }

    fn refusal(&self, why: &str) -> AdminError {
        AdminError::Refused(format!(
            "the cluster file was not applied: {why}; if that is intended, run `lvs-agent apply {}`",
            self.path.display()
        ))
    }

    async fn remember(&self, member: &Member, revision: u64) {
        let cluster_id = member.raft().cluster_id().to_owned();
        let record = Record { cluster_id, digest: self.digest.clone(), revision };
        let json = serde_json::to_vec(&record).expect("strings and numbers always serialise");
        let path = member.config().data_dir.join(RECORD_FILE);
        if let Err(error) = blocking(move || write_behind::replace(&path, Some(json))).await {
            tracing::warn!(error = with_sources(&error), "cannot record the loaded cluster file");
        }
    }
}

/// The level at which a file must be valid.
pub fn level_of(member: Option<&Member>) -> Level {
    member.map_or(Level::MAX, |member| member.state().level)
}

/// A damaged record, or that of a former cluster, counts as none.
async fn read_record(member: &Member) -> Option<Record> {
    let path = member.config().data_dir.join(RECORD_FILE);
    let json = blocking(move || write_behind::read(&path, MAX_RECORD_BYTES)).await.ok()??;
    let record: Record = serde_json::from_slice(&json).ok()?;
    (record.cluster_id == member.raft().cluster_id()).then_some(record)
}

/// Returns true if a service that may have clients stops, or the file looks truncated.
fn needs_apply(removal: &Removal, wanted: &RuleSet) -> bool {
    match removal.kind {
        // Its services are listed too. Nobody knows the clients of a floating address.
        RemovalKind::Vip => false,
        RemovalKind::Service if wanted.services.is_empty() => true,
        RemovalKind::Service | RemovalKind::AllServers | RemovalKind::Server => removal.is_outage(),
    }
}

fn takes_vip_down(warning: &Warning, state: &ClusterState) -> bool {
    match warning {
        Warning::NoDirectorHasInterface { holder, .. } => holder.is_some(),
        Warning::VipNamesNoDirectors { vip, nobody: true, .. } => {
            let Some(group) = state.rules.vips.get(vip) else { return false };
            state.directors().any(|director| group.preference.allows(&director.name))
        }
        _ => false,
    }
}
