//! Serves reloads, loads the cluster file at a member's start, and compares the files with what is
//! in force.

use super::{
    cluster_file_io::{ClusterFile, POLL, QUORUM_WAIT},
    io::file_record,
    pending::PendingLoad,
    precedence::{FileState, Occasion, is_blank},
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
use lvs_model::{
    Level, NodeName, Role, Severity,
    state::{ClusterState, FileRecord, RuleSet},
};
use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};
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

/// The parts of the state with which a cluster file is compared.
#[derive(Clone, PartialEq)]
struct Basis {
    rules_version: u64,
    is_confirmed: bool,
    level: Level,
    files: BTreeMap<NodeName, FileRecord>,
}

impl Basis {
    fn of(state: &ClusterState) -> Self {
        Self {
            rules_version: state.rules_version(),
            is_confirmed: state.revisions.unconfirmed.is_none(),
            level: state.level,
            files: state.files.clone(),
        }
    }
}

pub struct Reloader {
    settings: LoadedSettings,
    agent: Arc<Agent>,
    stage: watch::Receiver<Stage>,
    /// Makes other tasks reread their own files.
    reread: Arc<Notify>,
    /// The next attempt to load the cluster file, after a start or a reload without a quorum.
    start_at: Option<Instant>,
    pending: Option<PendingLoad>,
    /// The error of the last attempt, while a file differs.
    failure: Option<AdminError>,
    /// Spares the parsing of an unchanged cluster file, which is given by its digest.
    last_comparison: Option<(String, Basis, Option<FileProblemCause>)>,
    seen: Option<Basis>,
    /// The next comparison comes as soon as its budget allows, and after at least this time.
    interval: Duration,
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
            pending: None,
            failure: None,
            last_comparison: None,
            seen: None,
            interval: COMPARE_INTERVAL,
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
        let digest = self.digest_on_disk().await;
        self.set_pending(PendingLoad::inherit(&self.settings.file.pending, digest));
        loop {
            let pause = self.interval.max(COMPARE_BUDGET.pause_after(self.compare_time));
            // All arms are cancel-safe. A start comes before any reload of that member.
            tokio::select! {
                biased;
                Ok(()) = self.stage.changed() => self.schedule_start(),
                () = sleep_until_some(self.start_at) => self.start().await,
                basis = next_basis(&self.agent, self.seen.as_ref()) => self.notice(basis).await,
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
                // This worker must not write it again before it ends.
                std::mem::take(&mut self.settings.file.pending).write("");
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
    /// be recorded at once, or its revert would look like an unedited file. Another director may
    /// also be waiting to hear of this file, or have reported the one that a start here waits for.
    async fn notice(&mut self, basis: Basis) {
        let config = self.settings.current();
        let is_asked = config.roles.has(Role::Director) && !basis.files.is_empty();
        // A director that is removed has not agreed to the file that a start here waits with.
        let mut former = self.seen.iter().flat_map(|seen| seen.files.keys());
        let is_start = self.pending.as_ref().is_some_and(|load| load.author.is_none());
        if is_start && former.any(|name| !basis.files.contains_key(name)) {
            self.set_pending(None);
        }
        self.seen = Some(basis);
        if self.pending.is_some() && self.start_at.is_none() {
            self.schedule_start();
        }
        let on_disk = self.digest_on_disk().await;
        let is_recorded = matches!(
            &self.last_comparison,
            Some((digest, _, None | Some(FileProblemCause::Superseded))) if Some(digest) == on_disk.as_ref()
        );
        if on_disk.is_some() && !is_recorded {
            self.compare().await;
        } else if is_recorded || is_asked {
            self.interval = Duration::ZERO;
        }
    }

    fn set_pending(&mut self, load: Option<PendingLoad>) {
        PendingLoad::bequeath(load.as_ref(), &self.settings.file.pending);
        self.pending = load;
    }

    async fn digest_on_disk(&self) -> Option<String> {
        let path = self.settings.current().cluster_file.clone()?;
        ClusterFile::read(&path).await.ok().map(|file| file.digest)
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
    }

    async fn start(&mut self) {
        self.start_at = None;
        let Some(member) = self.informed_member().filter(|member| member.is_current()) else {
            self.start_at = Some(Instant::now() + POLL);
            return;
        };
        let is_blank = is_blank(&member.state());
        let load = if is_blank {
            Some(PendingLoad { digest: self.digest_on_disk().await, ..PendingLoad::default() })
        } else {
            self.pending.clone()
        };
        let Some(load) = load else { return self.compare().await };
        let failure = self.apply_unattended(&member, load).await.err();
        if let Some(error) = &failure {
            if self.failure != failure {
                tracing::warn!(error = details(error), "cannot load the cluster file");
            }
            // A new cluster serves nothing without the file, and may lack only a member.
            if is_transient(error) || is_blank {
                self.start_at = Some(Instant::now() + START_RETRY);
            }
        }
        self.finish(failure).await;
    }

    /// Finishes a start, or a reload that found no quorum. It stays pending while it fails.
    async fn apply_unattended(
        &mut self,
        member: &Member,
        mut load: PendingLoad,
    ) -> Result<(), AdminError> {
        let occasion = load.attempt(member.state().revision);
        self.set_pending(Some(load.clone()));
        let config = self.settings.current();
        let mut file = parse_cluster_file(config.cluster_file.as_deref()).await?;
        if load.digest != digest_of(file.as_ref()) {
            file = None;
            if load.author.is_some() {
                self.set_pending(None);
                let why = "it was edited again after a reload that found no quorum";
                return Err(AdminError::Refused(why.to_owned()));
            }
        }
        self.change_cluster(member, file, occasion, load.author.as_deref().unwrap_or(AGENT))
            .await?;
        self.set_pending(None);
        Ok(())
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
        let digest = digest_of(file.as_ref());
        let Some(member) = member else {
            self.set_pending(Some(PendingLoad { digest, ..PendingLoad::default() }));
            self.schedule_start();
            let cluster_file = file.map(|_| ClusterFileOutcome::Waiting);
            return Ok(ReloadResponse { agent_file_changed, cluster_file, ..Default::default() });
        };
        let revision = Some(member.state().revision);
        let start = self.pending.clone().filter(|it| it.author.is_none() && it.digest == digest);
        let occasion = if start.is_some() { Occasion::ReloadAfterStart } else { Occasion::Reload };
        let result = self.change_cluster(&member, file, occasion, author).await;
        let pending = match &result {
            Err(error) if is_transient(error) => {
                Some(PendingLoad { author: Some(author.to_owned()), digest, revision })
            }
            // A cancelled edit may be in the log already. This file must then revert it.
            Ok(_) if !member.is_current() => {
                self.pending.clone().map(|load| PendingLoad { digest, ..load })
            }
            Ok(_) => None,
            Err(_) => start,
        };
        if pending.is_some() {
            self.schedule_start();
        }
        self.set_pending(pending);
        let response = result?;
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
        self.interval = COMPARE_INTERVAL;
        if let Some(path) = &loaded.cluster_file {
            found.extend(self.compare_cluster_file(path).await.map(|cause| (path.clone(), cause)));
        } else {
            self.report_no_edit(true).await;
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
        match self.read_and_compare(path).await {
            Ok(cause) => cause,
            Err(error) => {
                self.report_no_edit(false).await;
                Some(FileProblemCause::Failed(error))
            }
        }
    }

    async fn read_and_compare(
        &mut self,
        path: &Path,
    ) -> Result<Option<FileProblemCause>, AdminError> {
        let file = ClusterFile::read(path).await?;
        let member = self.informed_member();
        let basis = member.as_ref().map(|member| Basis::of(&member.state()));
        if let Some((digest, compared, cause)) = &self.last_comparison
            && (digest, Some(compared)) == (&file.digest, basis.as_ref())
        {
            return Ok(cause.clone());
        }
        let rules = file.parse().await?;
        let Some((member, basis)) = member.zip(basis) else { return Ok(None) };
        let (compared, is_stored) = file.compare(&member, rules).await;
        let cause = match compared.result {
            FileState::InForce => None,
            FileState::Unedited => Some(FileProblemCause::Superseded),
            FileState::Edited | FileState::Reverted => Some(FileProblemCause::Edited),
            FileState::Older(_) | FileState::Outdated(_) => Some(FileProblemCause::Outdated),
        };
        self.last_comparison = is_stored.then(|| (file.digest, basis, cause.clone()));
        self.retry_unless(is_stored);
        Ok(cause)
    }

    /// Tells the other directors that this one has no `cluster_file`, or no usable one.
    async fn report_no_edit(&mut self, has_no_file: bool) {
        let Some(member) = self.informed_member() else { return };
        let state = member.state();
        if state.is_director(member.raft().name()) {
            let stored = file_record::read(&member, &state).await;
            let record = FileRecord { has_no_file, heard: None, ..stored };
            let is_stored = file_record::write(&member, &state, record).await;
            self.retry_unless(is_stored);
        }
    }

    fn retry_unless(&mut self, is_stored: bool) {
        if !is_stored {
            self.interval = START_RETRY;
        }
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

/// True if the change was not made for lack of a quorum, or its outcome is unknown.
fn is_transient(error: &AdminError) -> bool {
    matches!(error, AdminError::NoQuorum(_) | AdminError::Timeout(_))
}

/// Waits for another basis than `seen`; forever outside a cluster.
async fn next_basis(agent: &Agent, seen: Option<&Basis>) -> Basis {
    let states = agent.member().map(|member| member.raft().state());
    if let Ok(mut states) = states
        && let Ok(state) = states.wait_for(|state| Some(&Basis::of(state)) != seen).await
    {
        return Basis::of(&state);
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
