//! Reads a director's `cluster_file`, and applies an edit unless it cannot work.

use super::{
    io::records,
    outage::{closed_ports, stranded_clients, takes_vip_down},
    precedence::{CandidateFile, FileRecord, FileState, LOADED},
};
use crate::{
    admin::{Agent, revise::revise},
    lifecycle::member::Member,
};
use futures_util::FutureExt;
use lvs_api::{
    AdminError, Change, ClusterFileOutcome, ClusterFiles, InputError, ReloadResponse, RemovalKind,
    RulesAdmin, TrafficGuard, describe,
};
use lvs_base::tasks::blocking;
use lvs_model::{
    config::{Budget, Files, cluster},
    short_digest,
    state::{ChangeSource, ClusterState, CommandRefusal, RuleSet, diff, undone_edits},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The file in the data directory that has the [`FileRecord`].
const RECORD_FILE: &str = "cluster-file.json";
/// Longer than an election.
pub const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// Longer than a starting sole voter waits for its partner.
const PARTNER_WAIT: Duration = Duration::from_secs(25);
/// The interval for asking whether the member can commit.
pub const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Occasion {
    Start,
    Reload,
    /// The retry of a reload that found no quorum at this revision.
    Retry(u64),
}

impl Occasion {
    /// True if the file may undo changes up to this revision.
    fn may_undo(self, revision: u64) -> bool {
        self == Self::Reload || self == Self::Retry(revision)
    }
}

/// A file beside one state of the cluster.
pub struct FileComparison {
    pub result: FileState,
    state: Arc<ClusterState>,
    file: CandidateFile,
    record: Option<FileRecord>,
}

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

    pub async fn parse(&self) -> Result<RuleSet, AdminError> {
        let files = self.files.clone();
        let parse = move || cluster::parse_files_within(&files, false, Budget::FULL);
        blocking(parse).await.map_err(AdminError::InvalidFile)
    }

    /// Compares the file, which contains `rules`, with the cluster. Records it if it is in force.
    pub async fn compare(&self, member: &Member, rules: RuleSet) -> FileComparison {
        let record: Option<FileRecord> = records::read(member, RECORD_FILE).await;
        let state = member.state();
        let digest = self.digest.clone();
        let compared = blocking(move || {
            let file = CandidateFile::new(&state, rules, digest);
            FileComparison { result: file.compare(&state, record.as_ref()), state, file, record }
        })
        .await;
        if matches!(compared.result, FileState::InForce | FileState::Unedited) {
            compared.remember(member, compared.state.revision).await;
        }
        compared
    }

    /// Puts an edited file in force, or fails.
    pub async fn apply(
        &self,
        agent: &Agent,
        rules: RuleSet,
        occasion: Occasion,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let member = agent.director()?;
        let outcome = loop {
            let compared = self.compare(&member, rules.clone()).await;
            match compared.result {
                FileState::InForce => break ClusterFileOutcome::InForce,
                FileState::Unedited => break ClusterFileOutcome::Superseded,
                FileState::Outdated(revision) => return Err(self.outdated(revision)),
                FileState::Diverged if !occasion.may_undo(compared.state.revision) => {
                    return Err(AdminError::Refused(format!(
                        "it may undo other changes, so it waits for a reload: see \
                         `lvs-agent plan {}`",
                        self.path.display()
                    )));
                }
                FileState::Edited | FileState::Diverged => {}
            }
            match self.commit(agent, &compared, author).await {
                // Another director came first, probably with the same file.
                Err(AdminError::Refused(_))
                    if member.state().revision != compared.state.revision => {}
                result => return result,
            }
        };
        Ok(ReloadResponse { cluster_file: Some(outcome), ..ReloadResponse::default() })
    }

    /// Fails if the cluster has changed since the comparison.
    async fn commit(
        &self,
        agent: &Agent,
        compared: &FileComparison,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let FileComparison { state, file, record, .. } = compared;
        let member = agent.director()?;
        await_quorum(&member, &self.path.display().to_string()).await?;
        let previous = state.rules_back().nth(1).filter(|(_, rules)| *rules == file.rules);
        let is_revert =
            previous.is_some() || record.as_ref().is_some_and(|old| file.is_previous(old));
        let warnings = self.judge(agent, state, &file.rules, is_revert).await?;
        let source = match previous {
            // Only a rollback may follow a change that awaits `confirm`.
            Some((to, _)) if state.revisions.unconfirmed.is_some() => ChangeSource::Rollback { to },
            Some(_) | None => ChangeSource::File,
        };
        let change = Change {
            author: author.to_owned(),
            source,
            message: Some(LOADED.to_owned()),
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
            Ok(now.with_members(file.rules.clone()))
        };
        let applied = revise(&member, &change, None, unless_overtaken).await?;
        compared.remember(&member, applied.revision).await;
        let revision = applied.changed.then_some(applied.revision);
        let mut outcome = ClusterFileOutcome::InForce;
        if applied.changed {
            outcome = ClusterFileOutcome::Applied;
            tracing::info!(file = %self.path.display(), revision, "applied the cluster file");
        }
        for warning in &warnings {
            tracing::warn!(warning, "the cluster file may have a mistake");
        }
        Ok(ReloadResponse { cluster_file: Some(outcome), revision, warnings, ..Default::default() })
    }

    /// Returns the warnings about `wanted`. Fails if it cannot work, but never blocks a revert.
    async fn judge(
        &self,
        agent: &Agent,
        state: &Arc<ClusterState>,
        wanted: &RuleSet,
        is_revert: bool,
    ) -> Result<Vec<String>, AdminError> {
        let (warnings, traffic) =
            tokio::try_join!(agent.warnings(wanted), agent.traffic_effect(wanted.clone(), None))?;
        let lost_vip = warnings.iter().find(|warning| takes_vip_down(warning, state, wanted));
        let notes = agent.misfits(wanted).await;
        let before = state.clone();
        let wanted = wanted.clone();
        let (undone, stranded, closed) = blocking(move || {
            let undone = undone_edits(&before, &diff(&before.rules, &wanted));
            let after = before.with_rules(wanted, 0);
            (undone, stranded_clients(&before, &after), closed_ports(&before, &after))
        })
        .await;
        if !is_revert && let Some(why) = lost_vip.map(ToString::to_string).or(stranded) {
            return Err(self.refusal(&why));
        }
        let stopped = traffic.removed.iter().filter(|part| part.kind != RemovalKind::Server);
        let mut lines: Vec<String> = stopped.map(describe::removal).collect();
        lines.extend(closed);
        lines.extend(warnings.iter().chain(&undone).map(ToString::to_string));
        lines.extend(notes);
        Ok(lines)
    }

    fn outdated(&self, revision: Option<u64>) -> AdminError {
        let age = match revision {
            Some(revision) => format!("is revision {revision}"),
            None => "may be older than the history".to_owned(),
        };
        self.refusal(&format!("it {age}, and would undo later changes"))
    }

    fn refusal(&self, why: &str) -> AdminError {
        AdminError::Refused(format!(
            "the cluster file was not applied: {why}; if that is intended, run `lvs-agent apply {}`",
            self.path.display()
        ))
    }
}

impl FileComparison {
    async fn remember(&self, member: &Member, revision: u64) {
        let record = self.file.record(&self.state, self.record.as_ref(), revision);
        if self.record.as_ref() != Some(&record) {
            records::write(member, RECORD_FILE, record).await;
        }
    }
}

/// Waits for an election to end, and for a voter that may have been restored to hear its partner.
/// `edit` names what needs the quorum.
pub async fn await_quorum(member: &Member, edit: &str) -> Result<(), AdminError> {
    let started = Instant::now();
    while !member.is_current() {
        let limit = if member.has_quorum() { PARTNER_WAIT } else { QUORUM_WAIT };
        if started.elapsed() >= limit || member.raft().stopped().now_or_never().is_some() {
            return Err(AdminError::NoQuorum(format!(
                "agent.toml is loaded, but {edit} was not applied; the agent applies it when the \
                 quorum returns, unless you undo the edit here and reload: bring back the voters \
                 that `lvs-agent status` names, or run `lvs-agent recover`"
            )));
        }
        sleep(POLL).await;
    }
    Ok(())
}
