//! Serves reloads, loads the cluster file at a member's start, and compares the files with what is
//! in force.

use super::{
    cluster_file_task::{ClusterFile, level_of},
    precedence::{Occasion, is_blank},
    problem::{Cause, NotLoaded},
    settings_task::Settings,
};
use crate::{
    admin::{
        Agent,
        reloads_task::{Difference, ReloadRequest},
    },
    lifecycle::member::{Member, Stage},
};
use lvs_api::{AdminError, ClusterFileOutcome, ReloadResponse};
use lvs_base::{budget::Budget, tasks::sleep_until_some};
use lvs_model::Level;
use std::{path::Path, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, sleep_until},
};

/// The other members learn of an edit within this time.
const COMPARE_INTERVAL: Duration = Duration::from_secs(15);
/// Any reader's `status` asks for a comparison, and a cluster file may be large.
const COMPARE_BUDGET: Budget = Budget::one_part_in(3);
/// The interval for asking whether a new member can commit.
const START_POLL: Duration = Duration::from_millis(200);
const START_RETRY: Duration = Duration::from_secs(2);
/// The author of a revision that no command has asked for.
const AGENT: &str = "lvs-agent";

/// The inputs of a comparison: the file's digest, and the version and level of the configuration.
type Compared = (String, Option<u64>, Level);

pub struct Reloader {
    settings: Settings,
    agent: Arc<Agent>,
    stage: watch::Receiver<Stage>,
    /// Makes other tasks reread their own files.
    reread: Arc<Notify>,
    /// The next attempt to load the cluster file for a member that has started.
    start_at: Option<Instant>,
    /// The error of the last attempt, while a file differs.
    failure: Option<AdminError>,
    /// Spares the parsing of an unchanged cluster file.
    last_comparison: Option<(Compared, Option<Cause>)>,
    problem: Option<NotLoaded>,
    compared_at: Instant,
    compare_time: Duration,
}

impl Reloader {
    pub fn new(
        settings: Settings,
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
            failure: None,
            last_comparison: None,
            problem: None,
            compared_at: Instant::now(),
            compare_time: Duration::ZERO,
        }
    }

    /// Runs until the worker stops. The next worker reads the files itself.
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
                () = signalled.notified() => drop(self.reload(AGENT).await),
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
                let _ = reply.send(edited.map(|edited| self.settings.plan(&edited, &stage)));
            }
            ReloadRequest::Compare(reply) => {
                if self.compared_at.elapsed() >= COMPARE_BUDGET.pause_after(self.compare_time) {
                    self.compare().await;
                }
                let _ = reply.send(self.problem.clone().map(|found| Box::new(found) as Difference));
            }
        }
    }

    /// The member, once it has the cluster's state.
    fn informed_member(&self) -> Option<Arc<Member>> {
        let member = self.agent.member().ok()?;
        let is_loaded = member.raft().view().borrow().loaded;
        (is_loaded && member.state().node_by_id(member.raft().id()).is_some()).then_some(member)
    }

    fn schedule_start(&mut self) {
        let has_file = self.settings.current().cluster_file.is_some();
        self.start_at = (has_file && self.agent.member().is_ok()).then(Instant::now);
    }

    async fn start(&mut self) {
        self.start_at = None;
        let Some(path) = self.settings.current().cluster_file.clone() else { return };
        let Some(member) = self.informed_member().filter(|member| member.has_quorum()) else {
            self.start_at = Some(Instant::now() + START_POLL);
            return;
        };
        let applying = async {
            let file = ClusterFile::read(&path).await?;
            let rules = file.parse(member.state().level).await?;
            file.apply(&self.agent, rules, Occasion::Start, AGENT).await
        };
        let failure = applying.await.err();
        if let Some(error) = &failure {
            if self.failure != failure {
                tracing::error!(error = details(error), "cannot load the cluster file");
            }
            // A new cluster serves nothing without the file, and may lack only a member.
            let is_transient = matches!(error, AdminError::NoQuorum(_) | AdminError::Timeout(_));
            if is_transient || is_blank(&member.state()) {
                self.start_at = Some(Instant::now() + START_RETRY);
            }
        }
        self.finish(failure).await;
    }

    async fn reload(&mut self, author: &str) -> Result<ReloadResponse, AdminError> {
        let result = self.load_files(author).await;
        match &result {
            Ok(response) => {
                tracing::info!(changed = response.agent_file_changed, "reloaded agent.toml");
                for warning in &response.warnings {
                    tracing::warn!(warning, "the cluster file may have a mistake");
                }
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
        let stage = self.stage.borrow().clone();
        let member = self.informed_member();
        let edited = self.settings.read().await?;
        let mut cluster_file = None;
        if let Some(path) = &edited.cluster_file {
            let file = ClusterFile::read(path).await?;
            cluster_file = Some((file.parse(level_of(member.as_deref())).await?, file));
        }
        let occasion =
            if self.start_at.is_some() { Occasion::EarlyReload } else { Occasion::Reload };
        let agent_file_changed = self.settings.load(edited, &stage).await?;
        let mut response = ReloadResponse::default();
        match cluster_file {
            Some((rules, file)) if member.is_some() => {
                response = file.apply(&self.agent, rules, occasion, author).await?;
            }
            Some(_) => {
                self.schedule_start();
                response.cluster_file = Some(ClusterFileOutcome::Waiting);
            }
            None => {}
        }
        Ok(ReloadResponse { agent_file_changed, ..response })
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
        let mut found = Vec::new();
        let agent_file = self.settings.file.path.clone();
        match self.settings.read().await {
            Ok(edited) if edited == loaded => {}
            Ok(_) => found.push((agent_file, Cause::Edited)),
            Err(error) => found.push((agent_file, Cause::Failed(error))),
        }
        if let Some(path) = &loaded.cluster_file
            && let Some(cause) = self.compare_cluster_file(path).await
        {
            found.push((path.clone(), cause));
        }
        self.failure.take_if(|_| found.is_empty());
        let worst = found.into_iter().min_by_key(|(_, cause)| !matches!(cause, Cause::Failed(_)));
        self.problem = worst.map(|(file, cause)| {
            let cause = match (cause, &self.failure) {
                (Cause::Edited, Some(error)) => Cause::Failed(error.clone()),
                (cause, _) => cause,
            };
            NotLoaded { node: loaded.node.clone(), file, cause }
        });
        if let Ok(member) = self.agent.member() {
            member.board().set("reload", self.problem.clone());
        }
        self.compared_at = Instant::now();
        self.compare_time = started.elapsed();
    }

    async fn compare_cluster_file(&mut self, path: &Path) -> Option<Cause> {
        let file = match ClusterFile::read(path).await {
            Ok(file) => file,
            Err(error) => return Some(Cause::Failed(error)),
        };
        let member = self.informed_member();
        let version = member.as_ref().map(|member| member.state().rules_version());
        let inputs = (file.digest.clone(), version, level_of(member.as_deref()));
        if let Some((compared, cause)) = &self.last_comparison
            && *compared == inputs
        {
            return cause.clone();
        }
        let cause = file.difference(member.as_deref()).await;
        self.last_comparison = Some((inputs, cause.clone()));
        cause
    }
}

/// The error in one line, with the place of each problem in a file.
fn details(error: &AdminError) -> String {
    match error {
        AdminError::InvalidFile(problems) => problems.lines().join("; "),
        error => error.to_string(),
    }
}
