//! Serves reloads, loads the cluster file at a member's start, and compares the files with what is
//! in force.

use super::{
    cluster_file_io::{ClusterFile, Occasion, POLL, QUORUM_WAIT},
    precedence::{FileState, is_blank, was_loaded},
    problem::{FileProblemCause, not_loaded},
    roles_io,
    settings_io::LoadedSettings,
};
use crate::{
    admin::{Agent, reloads::ReloadRequest},
    lifecycle::member::{Member, Stage},
};
use lvs_api::{AdminError, ClusterFileOutcome, ReloadResponse};
use lvs_base::{
    budget::CpuBudget,
    tasks::{blocking, sleep_until_some},
};
use lvs_model::{Role, Severity, state::RuleSet};
use std::{path::Path, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

/// The other members learn of an edit within this time.
const COMPARE_INTERVAL: Duration = Duration::from_secs(15);
/// Any reader's `status` asks for a comparison, and a cluster file may be large.
const COMPARE_BUDGET: CpuBudget = CpuBudget::one_part_in(3);
const START_RETRY: Duration = Duration::from_secs(2);
/// The author of a revision that no command has asked for.
const AGENT: &str = "lvs-agent";
/// The author of a reload by signal, which counts as a command when two states compete.
const SIGNAL: &str = "SIGHUP";

/// The inputs of a comparison: the file's digest, and the version of the configuration.
type ComparisonKey = (String, Option<u64>);

/// A reload that found no quorum. A handler that runs only when a file changes does not repeat it.
struct UnfinishedReload {
    author: String,
    /// Of the cluster file, if there is one.
    digest: Option<String>,
    /// The cluster's revision at that time.
    revision: u64,
}

pub struct Reloader {
    settings: LoadedSettings,
    agent: Arc<Agent>,
    stage: watch::Receiver<Stage>,
    /// Makes other tasks reread their own files.
    reread: Arc<Notify>,
    /// The next attempt to load the cluster file, after a start or a reload without a quorum.
    start_at: Option<Instant>,
    unfinished: Option<UnfinishedReload>,
    /// The error of the last attempt, while a file differs.
    failure: Option<AdminError>,
    /// Spares the parsing of an unchanged cluster file.
    last_comparison: Option<(ComparisonKey, Option<FileProblemCause>)>,
    /// The last revision that the cluster file could have become.
    seen_revision: Option<u64>,
    compared_at: Instant,
    compare_time: Duration,
}

impl Reloader {
    pub fn new(
        settings: LoadedSettings,
        agent: Arc<Agent>,
        stage: watch::Receiver<Stage>,
        reread: Arc<Notify>,
    ) -> Self {
        Self {
            settings,
            agent,
            stage,
            reread,
            start_at: None,
            unfinished: None,
            failure: None,
            last_comparison: None,
            seen_revision: None,
            compared_at: Instant::now(),
            compare_time: Duration::ZERO,
        }
    }

    /// Runs until the worker stops. The next worker compares the files itself.
    pub async fn run(self, requests: mpsc::Receiver<ReloadRequest>, signalled: Arc<Notify>) {
        let stop = self.settings.stop.clone();
        stop.run_until_cancelled(self.serve(requests, &signalled)).await;
    }

    async fn serve(mut self, mut requests: mpsc::Receiver<ReloadRequest>, signalled: &Notify) {
        loop {
            let pause = COMPARE_INTERVAL.max(COMPARE_BUDGET.pause_after(self.compare_time));
            // All arms are cancel-safe. A start comes before any reload of that member.
            tokio::select! {
                biased;
                Ok(()) = self.stage.changed() => self.schedule_start(),
                () = sleep_until_some(self.start_at) => self.start().await,
                revision = next_revision(&self.agent, self.seen_revision) => {
                    self.notice_revision(revision).await;
                }
                () = signalled.notified() => drop(self.reload(SIGNAL).await),
                Some(request) = requests.recv() => self.answer(request).await,
                () = sleep_until(self.compared_at + pause) => self.compare().await,
            }
        }
    }

    /// The caller may have timed out, so replies can fail.
    async fn answer(&mut self, request: ReloadRequest) {
        match request {
            ReloadRequest::Reload { author, reply } => drop(reply.send(self.reload(&author).await)),
            ReloadRequest::Plan(reply) => {
                let edited = self.settings.read().await;
                let stage = self.stage.borrow().clone();
                let _ = reply.send(edited.map(|edited| self.settings.plan(&edited.config, &stage)));
            }
            ReloadRequest::KeepEdit(reply) => {
                let file = self.settings.file.clone();
                blocking(move || file.keep_edit()).await;
                let _ = reply.send(Ok(()));
            }
            ReloadRequest::Compare(reply) => {
                if self.compared_at.elapsed() >= COMPARE_BUDGET.pause_after(self.compare_time) {
                    self.compare().await;
                }
                let _ = reply.send(());
            }
        }
    }

    /// `apply` or another director may have put an edit of this director's file in force. That must
    /// be recorded at once, or its revert would look like an unedited file.
    async fn notice_revision(&mut self, revision: u64) {
        self.seen_revision = Some(revision);
        let Some(path) = self.settings.current().cluster_file.clone() else { return };
        let Ok(file) = ClusterFile::read(&path).await else { return };
        let is_recorded = matches!(
            &self.last_comparison,
            Some(((digest, ..), None | Some(FileProblemCause::Superseded))) if *digest == file.digest
        );
        let is_from_file =
            self.agent.member().is_ok_and(|member| was_loaded(&member.state(), revision));
        if is_from_file || !is_recorded {
            self.compare().await;
        }
    }

    /// The member, once it has the cluster's state and knows its own interfaces.
    fn informed_member(&self) -> Option<Arc<Member>> {
        let member = self.agent.member().ok()?;
        let raft = member.raft();
        let is_informed = raft.view().borrow().loaded
            && member.state().node_by_id(raft.id()).is_some()
            && member.view().nodes.get(raft.name()).is_some_and(|own| own.network.is_some());
        is_informed.then_some(member)
    }

    /// A reload often follows a start at once.
    async fn await_informed_member(&self) -> Option<Arc<Member>> {
        let until = Instant::now() + QUORUM_WAIT;
        while self.start_at.is_some() && self.informed_member().is_none() && Instant::now() < until
        {
            sleep(POLL).await;
        }
        self.informed_member()
    }

    fn schedule_start(&mut self) {
        let is_director = self.settings.current().roles.has(Role::Director);
        self.start_at = (is_director && self.agent.member().is_ok()).then(Instant::now);
        self.unfinished.take_if(|_| self.start_at.is_none());
    }

    async fn start(&mut self) {
        self.start_at = None;
        let Some(member) = self.informed_member().filter(|member| member.is_current()) else {
            self.start_at = Some(Instant::now() + POLL);
            return;
        };
        let failure = self.apply_unattended(&member).await.err();
        if let Some(error) = &failure {
            if self.failure != failure {
                tracing::warn!(error = details(error), "cannot load the cluster file");
            }
            // A new cluster serves nothing without the file, and may lack only a member.
            let is_transient = matches!(error, AdminError::NoQuorum(_) | AdminError::Timeout(_));
            if is_transient || is_blank(&member.state()) {
                self.start_at = Some(Instant::now() + START_RETRY);
            }
        }
        self.unfinished.take_if(|_| self.start_at.is_none());
        self.finish(failure).await;
    }

    /// Finishes a reload that found no quorum, or else does what a start does.
    async fn apply_unattended(&self, member: &Member) -> Result<(), AdminError> {
        let config = self.settings.current();
        let file = parse_cluster_file(config.cluster_file.as_deref()).await?;
        let state = member.state();
        let (occasion, author) = match self.unfinished.as_ref().filter(|_| !is_blank(&state)) {
            // Nobody has asked for this edit, which may be incomplete.
            Some(reload) if reload.digest != digest_of(file.as_ref()) => {
                let why = "it was edited again after a reload that found no quorum";
                return Err(AdminError::Refused(why.to_owned()));
            }
            Some(reload) => (Occasion::Retry(reload.revision), &*reload.author),
            None => (Occasion::Start, AGENT),
        };
        self.change_cluster(member, file, occasion, author).await.map(drop)
    }

    async fn reload(&mut self, author: &str) -> Result<ReloadResponse, AdminError> {
        let result = self.load_files(author).await;
        match &result {
            Ok(response) => {
                tracing::info!(changed = response.agent_file_changed, "reloaded agent.toml");
            }
            Err(error) => tracing::error!(error = details(error), "reload failed"),
        }
        self.finish(result.as_ref().err().cloned()).await;
        // Also after a failure: a renewed certificate must not wait for a correct agent.toml.
        self.reread.notify_one();
        result
    }

    /// Both files are parsed before anything changes.
    async fn load_files(&mut self, author: &str) -> Result<ReloadResponse, AdminError> {
        let member = self.await_informed_member().await;
        let stage = self.stage.borrow().clone();
        let edited = self.settings.read().await?;
        let file = parse_cluster_file(edited.config.cluster_file.as_deref()).await?;
        self.record_roles().await;
        let agent_file_changed = self.settings.load(&edited, &stage).await?;
        let mut response = ReloadResponse::default();
        if let Some(member) = member {
            let digest = digest_of(file.as_ref());
            let revision = member.state().revision;
            let result = self.change_cluster(&member, file, Occasion::Reload, author).await;
            if matches!(result, Err(AdminError::NoQuorum(_))) {
                self.unfinished =
                    Some(UnfinishedReload { author: author.to_owned(), digest, revision });
                self.schedule_start();
            }
            response = result?;
            if self.unfinished.take().is_some() {
                self.start_at = None;
            }
        } else {
            self.schedule_start();
            response.cluster_file = file.map(|_| ClusterFileOutcome::Waiting);
        }
        Ok(ReloadResponse { agent_file_changed, ..response })
    }

    /// A director is a real server before the file sends it clients, and until it no longer does.
    async fn change_cluster(
        &self,
        member: &Member,
        file: Option<(RuleSet, ClusterFile)>,
        occasion: Occasion,
        author: &str,
    ) -> Result<ReloadResponse, AdminError> {
        let mut roles = roles_io::pending(member).await;
        if let Some(more) = roles.take_if(|roles| roles.has(Role::RealServer)) {
            roles_io::adopt(member, more).await?;
        }
        let response = match file {
            Some((rules, file)) => file.apply(&self.agent, rules, occasion, author).await?,
            None => ReloadResponse::default(),
        };
        if let Some(fewer) = roles {
            roles_io::adopt(member, fewer).await?;
        }
        Ok(response)
    }

    async fn record_roles(&self) {
        if let Some(member) = self.informed_member() {
            roles_io::pending(&member).await;
        }
    }

    async fn finish(&mut self, failure: Option<AdminError>) {
        self.failure = failure;
        self.last_comparison = None;
        self.compare().await;
    }

    /// Posts the more serious of the two files' problems.
    async fn compare(&mut self) {
        let started = Instant::now();
        let loaded = self.settings.current();
        self.record_roles().await;
        let mut found = Vec::new();
        let agent_file = self.settings.file.path.clone();
        match self.settings.read().await {
            Ok(edited) if edited.config == loaded => {}
            Ok(_) => found.push((agent_file, FileProblemCause::Edited)),
            Err(error) => found.push((agent_file, FileProblemCause::Failed(error))),
        }
        if let Some(path) = &loaded.cluster_file
            && let Some(cause) = self.compare_cluster_file(path).await
        {
            found.push((path.clone(), cause));
        }
        self.failure.take_if(|_| {
            found.iter().all(|(_, cause)| matches!(cause, FileProblemCause::Superseded))
        });
        let problems = found.into_iter().map(|(file, cause)| {
            let cause = match (cause, &self.failure) {
                (FileProblemCause::Edited, Some(error)) => FileProblemCause::Failed(error.clone()),
                (cause, _) => cause,
            };
            not_loaded(&loaded.node, &file, &cause)
        });
        let worst = problems.min_by_key(|problem| problem.severity == Severity::Info);
        self.agent.board().set(crate::faults_task::RELOAD, worst);
        self.compared_at = Instant::now();
        self.compare_time = started.elapsed();
    }

    async fn compare_cluster_file(&mut self, path: &Path) -> Option<FileProblemCause> {
        let file = match ClusterFile::read(path).await {
            Ok(file) => file,
            Err(error) => return Some(FileProblemCause::Failed(error)),
        };
        let member = self.informed_member();
        let version = member.as_ref().map(|member| member.state().rules_version());
        let inputs = (file.digest.clone(), version);
        if let Some((compared, cause)) = &self.last_comparison
            && *compared == inputs
        {
            return cause.clone();
        }
        let cause = match (file.parse().await, member) {
            (Err(error), _) => Some(FileProblemCause::Failed(error)),
            (Ok(_), None) => return None,
            (Ok(rules), Some(member)) => match file.compare(&member, rules).await.result {
                FileState::InForce => None,
                FileState::Unedited => Some(FileProblemCause::Superseded),
                FileState::Edited | FileState::Diverged => Some(FileProblemCause::Edited),
                FileState::Outdated(_) => Some(FileProblemCause::Outdated),
            },
        };
        self.last_comparison = Some((inputs, cause.clone()));
        cause
    }
}

async fn parse_cluster_file(
    path: Option<&Path>,
) -> Result<Option<(RuleSet, ClusterFile)>, AdminError> {
    let Some(path) = path else { return Ok(None) };
    let file = ClusterFile::read(path).await?;
    Ok(Some((file.parse().await?, file)))
}

fn digest_of(file: Option<&(RuleSet, ClusterFile)>) -> Option<String> {
    file.map(|(_, file)| file.digest.clone())
}

/// Waits for another revision than `seen`; forever outside a cluster.
async fn next_revision(agent: &Agent, seen: Option<u64>) -> u64 {
    let states = agent.member().map(|member| member.raft().state());
    if let Ok(mut states) = states
        && let Ok(state) = states.wait_for(|state| Some(state.revision) != seen).await
    {
        return state.revision;
    }
    std::future::pending().await
}

/// The error in one line, with the place of each problem in a file.
fn details(error: &AdminError) -> String {
    match error {
        AdminError::InvalidFile(problems) => problems.lines().join("; "),
        error => error.to_string(),
    }
}
