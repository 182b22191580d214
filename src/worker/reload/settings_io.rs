//! Checks an edited agent.toml, and hands it to the runners, the guard and the worker's tasks.

use super::{
    io::agent_file::{Parsed, SettingsSource},
    scope::{Abilities, needs_restart},
};
use crate::lifecycle::member::Stage;
use lvs_api::{AdminError, ReloadPlan, SocketReaders};
use lvs_base::{
    errors::with_sources,
    log_filter,
    tasks::{Tasks, blocking, send_if_changed},
};
use lvs_cluster::members::renewal_task;
use lvs_config::{AgentConfig, LoadError};
use lvs_health::{
    ScriptRunner, restrict_check_files,
    script_runner::{check_commands, check_new_track_scripts},
};
use lvs_transport::files;
use lvs_vip::guard::{GuardHandle, runner::activate_root};
use std::{
    io,
    net::{SocketAddr, TcpListener},
    path::Path,
    sync::Arc,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The loaded agent.toml, and everything that must be told of a new one.
pub struct LoadedSettings {
    pub file: SettingsSource,
    pub loaded: watch::Sender<Arc<AgentConfig>>,
    /// See [`Abilities::has_bgp_groups`].
    pub has_bgp_groups: bool,
    pub guard: GuardHandle,
    pub scripts: ScriptRunner,
    pub readers: SocketReaders,
    pub tasks: Tasks,
    pub stop: CancellationToken,
}

impl LoadedSettings {
    pub(super) fn current(&self) -> Arc<AgentConfig> {
        self.loaded.borrow().clone()
    }

    pub(super) async fn read(&self) -> Result<Parsed, AdminError> {
        let file = self.file.clone();
        match blocking(move || file.read()).await {
            Ok(parsed) => Ok(parsed),
            Err(LoadError::Invalid(problems)) => Err(AdminError::InvalidFile(problems)),
            Err(error) => Err(AdminError::Invalid(with_sources(&error))),
        }
    }

    pub(super) fn plan(&self, edited: &AgentConfig, stage: &Stage) -> ReloadPlan {
        let loaded = self.current();
        let agent = Abilities {
            has_bgp_groups: self.has_bgp_groups,
            has_runners: self.scripts.can_serve(edited),
            is_retrying: matches!(stage, Stage::NotStarted(_)),
        };
        ReloadPlan {
            edited: *edited != *loaded,
            needs_restart: needs_restart(&loaded, edited, agent),
        }
    }

    /// Puts all of `parsed` in force, or nothing. Returns true if a setting has changed.
    pub(super) async fn load(&self, parsed: &Parsed, stage: &Stage) -> Result<bool, AdminError> {
        let edited = parsed.config.clone();
        let plan = self.plan(&edited, stage);
        if !plan.needs_restart.is_empty() {
            return Err(AdminError::Refused(format!(
                "nothing was changed, because an edit of agent.toml needs `lvs-agent restart`: {}",
                plan.needs_restart.join(", ")
            )));
        }
        if !plan.edited {
            // Users and groups may have changed. A lasting failure was logged when it began.
            let _ = self.scripts.reload(&edited).await;
            let _ = self.admit_readers(&edited).await;
            return Ok(false);
        }
        if let Err(why) = self.prepare(&edited, stage).await {
            // These readers had access until now.
            let _ = self.admit_readers(&self.current()).await;
            return Err(AdminError::Invalid(format!(
                "nothing was changed, because agent.toml cannot be used: {why}"
            )));
        }
        let config = edited.clone();
        let path = self.file.path.clone();
        blocking(move || restrict_check_files(&config, &path)).await;
        self.file.keep(parsed);
        log_filter::set(&edited.log);
        if let Stage::Running(member) = stage {
            member.probe_stats().set_paused(edited.http.is_none());
        }
        self.guard.settings(&edited).map_err(|gone| AdminError::Internal(gone.to_string()))?;
        Ok(send_if_changed(&self.loaded, edited))
    }

    /// Takes the steps that can fail. The runners come last, since they cannot go back.
    async fn prepare(&self, edited: &Arc<AgentConfig>, stage: &Stage) -> Result<(), String> {
        let loaded = self.current();
        if let Stage::Running(member) = stage {
            let known = member.missing_interfaces(&loaded);
            if let Some(name) = member.missing_interfaces(edited).difference(&known).next() {
                return Err(format!("this machine has no interface {name} for its VIPs"));
            }
        }
        let has_new_readers = edited.socket_group != loaded.socket_group;
        let config = edited.clone();
        let path = self.file.path.clone();
        blocking(move || check_machine(&loaded, &config, &path)).await?;
        if let Err(why) = self.admit_readers(edited).await
            && has_new_readers
        {
            return Err(why);
        }
        if let Some(socket) = self.scripts.spare_root().filter(|_| edited.needs_root_runner()) {
            blocking(move || activate_root(&socket)).await.map_err(|error| with_sources(&error))?;
            self.scripts.attach_root(&self.tasks, &self.stop).map_err(|error| error.to_string())?;
        }
        self.scripts.reload(edited).await
    }

    async fn admit_readers(&self, config: &AgentConfig) -> Result<(), String> {
        let readers = self.readers.clone();
        let group = config.socket_group.clone();
        blocking(move || readers.admit(group.as_deref())).await.map_err(|error| error.to_string())
    }
}

/// Checks that the machine has the users, files and ports that `edited` names.
fn check_machine(loaded: &AgentConfig, edited: &AgentConfig, path: &Path) -> Result<(), String> {
    check_commands(edited, path).map_err(|error| with_sources(&error))?;
    check_new_track_scripts(loaded, edited)?;
    if edited.tls.is_some() && edited.tls != loaded.tls {
        renewal_task::load(edited)?;
    }
    if let Some(enrol) = edited.enrol.as_ref().filter(|_| edited.enrol != loaded.enrol) {
        files::enrol_secret(&enrol.secret_file).map_err(|error| with_sources(&error))?;
    }
    let http = |config: &AgentConfig| config.http.as_ref().map(|http| http.listen);
    let _api = bind_if_new("[api]", loaded.api_listen, edited.api_listen)?;
    bind_if_new("[http]", http(loaded), http(edited)).map(drop)
}

fn bind_if_new(
    table: &str,
    loaded: Option<SocketAddr>,
    edited: Option<SocketAddr>,
) -> Result<Option<TcpListener>, String> {
    let Some(address) = edited.filter(|_| edited != loaded) else { return Ok(None) };
    let is_own_port = loaded.is_some_and(|own| own.port() == address.port());
    match TcpListener::bind(address) {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if is_own_port && error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        Err(error) => Err(format!("{table} cannot listen on {address}: {error}")),
    }
}
