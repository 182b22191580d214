//! Reads a director's `cluster_file`, and applies an edit unless it cannot work.

use super::{
    io::file_record,
    outage::{closed_ports, stranded_clients, takes_vip_down},
    precedence::{Comparison, FileState, Obstacle, Occasion, last_change},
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
use lvs_config::{Budget, Files, cluster, diff, undone_edits};
use lvs_model::{
    short_digest,
    state::{ChangeNote, ChangeSource, ClusterState, CommandRefusal, RuleSet, join_abbreviated},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Longer than an election.
pub const QUORUM_WAIT: Duration = Duration::from_secs(5);
/// Longer than a starting sole voter waits for its partner.
const PARTNER_WAIT: Duration = Duration::from_secs(25);
/// The interval for asking whether the member can commit.
pub const POLL: Duration = Duration::from_millis(200);
/// The other directors report their files within this time of seeing this one's.
const HEARING_WAIT: Duration = Duration::from_secs(3);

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

    /// Compares the file, which contains `rules`, with the cluster, and updates the director's
    /// record. Also returns whether that is stored.
    pub async fn compare(&self, member: &Member, rules: RuleSet) -> (Comparison, bool) {
        let state = member.state();
        let stored = file_record::read(member, &state).await;
        let me = member.raft().name().clone();
        let file = (rules, self.digest.clone());
        let compared = blocking(move || Comparison::new(state, me, stored, file)).await;
        let is_stored = file_record::write(member, &compared.state, compared.record.clone()).await;
        (compared, is_stored)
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
        let until = Instant::now() + HEARING_WAIT;
        loop {
            let (compared, _) = self.compare(&member, rules.clone()).await;
            let obstacle = match compared.result {
                FileState::InForce | FileState::Unedited => {
                    return Ok(unchanged(&member, &compared));
                }
                FileState::Edited
                | FileState::Reverted
                | FileState::Older(_)
                | FileState::Outdated(_) => compared.obstacle(occasion),
            };
            let awaits_others =
                matches!(compared.result, FileState::Older(_) | FileState::Reverted)
                    && occasion == Occasion::ReloadAfterStart;
            match obstacle {
                Some(_) if awaits_others && Instant::now() < until => sleep(POLL).await,
                Some(obstacle) => return Err(self.obstructed(&obstacle)),
                None => match self.commit(agent, &compared, author).await {
                    // Another director came first, probably with the same file.
                    Err(AdminError::Refused(_))
                        if member.state().revision != compared.state.revision => {}
                    result => return result,
                },
            }
        }
    }

    /// Fails if the cluster has changed since the comparison.
    async fn commit(
        &self,
        agent: &Agent,
        compared: &Comparison,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let Comparison { state, rules, result, .. } = compared;
        let member = agent.director()?;
        await_quorum(&member, &self.path.display().to_string()).await?;
        let previous = state.rules_back().nth(1).filter(|(_, previous)| previous == rules);
        let is_revert = previous.is_some() || *result == FileState::Reverted;
        let warnings = self.judge(agent, state, rules, is_revert).await?;
        let source = match previous {
            // Only a rollback may follow a change that awaits `confirm`.
            Some((to, _)) if state.revisions.unconfirmed.is_some() => ChangeSource::Rollback { to },
            Some(_) | None => ChangeSource::File,
        };
        let change = Change {
            author: author.to_owned(),
            source,
            message: Some(ChangeNote::LOAD_MARK.to_owned()),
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
            Ok(now.with_members(rules.clone()))
        };
        let applied = revise(&member, &change, None, unless_overtaken).await?;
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

    fn obstructed(&self, obstacle: &Obstacle) -> AdminError {
        let why = match obstacle {
            Obstacle::Outdated(revision) => {
                return self
                    .refusal(&format!("it is revision {revision}, and would undo later changes"));
            }
            Obstacle::MayUndoChanges => "it may undo other changes".to_owned(),
            Obstacle::Unheard(names) => {
                format!("the same file is not known to be on {}", join_abbreviated(names))
            }
        };
        let path = self.path.display();
        AdminError::Refused(format!("{why}, so it waits for a reload: see `lvs-agent plan {path}`"))
    }

    fn refusal(&self, why: &str) -> AdminError {
        AdminError::Refused(format!(
            "the cluster file was not applied: {why}; if that is intended, run `lvs-agent apply {}`",
            self.path.display()
        ))
    }
}

/// The response for a file that is in force, or unedited.
fn unchanged(member: &Member, compared: &Comparison) -> ReloadResponse {
    let mut response = ReloadResponse::default();
    if compared.result == FileState::InForce {
        response.cluster_file = Some(ClusterFileOutcome::InForce);
    } else {
        response.cluster_file = Some(ClusterFileOutcome::Superseded);
        response.superseded_by = last_change(&compared.state).map(|change| {
            let ChangeNote { author, node, source, .. } = &change.note;
            let how =
                if change.note.is_load() { "cluster file".to_owned() } else { source.to_string() };
            format!("revision {} ({how}, by {author} on {node})", change.number)
        });
        tracing::info!(by = response.superseded_by, "the unedited cluster file is superseded");
    }
    if !member.has_quorum() {
        response.warnings.push(format!(
            "this node has no quorum, so the cluster may have a later revision than {}",
            compared.state.revision
        ));
    }
    response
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
