//! Takes a node into its cluster without a command, by `[enrol]` or `token_file` in agent.toml.

use lvs_api::ClusterFiles;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_cluster::members::{
    self, ClusterMember, JoinError, JoinRefusal, MemberStartError, NodeIdentity, Past,
    enrol::{Entrance, REFUSED_PAUSE, Remedy, find_entrance},
};
use lvs_config::{AgentConfig, cluster};
use lvs_transport::{files, token::JoinToken};
use std::{collections::BTreeSet, future::pending, net::SocketAddr, path::PathBuf, time::Duration};
use tokio::time::sleep;

/// One answer shows that a cluster has outlived its directors, and all are called at once.
const MAX_SERVERS_ASKED: usize = 64;
/// The pause before a removed node asks again whether it was only replaced.
const REPLACED_RETRY: Duration = Duration::from_secs(30);

/// The end of a node's wait.
pub enum Enrolled {
    /// The caller founds the cluster, since that must not be cancelled.
    Founder,
    Joined(NodeIdentity),
}

/// Publishes what the node waits for, and returns true if that is new.
type ShowWait<'a> = dyn Fn(&str) -> bool + Sync + 'a;

pub struct Enrolment<'a> {
    config: &'a AgentConfig,
    show: &'a ShowWait<'a>,
    has_failed: bool,
}

impl<'a> Enrolment<'a> {
    /// Returns `None` if agent.toml leaves it to `init` and `join`.
    pub fn new(config: &'a AgentConfig, show: &'a ShowWait<'a>) -> Option<Self> {
        let peers: Vec<String> = match (&config.enrol, &config.token_file) {
            (Some(enrol), _) => enrol.directors.iter().map(ToString::to_string).collect(),
            (None, Some(_)) => config.seeds.iter().map(ToString::to_string).collect(),
            (None, None) => return None,
        };
        let enrolment = Self { config, show, has_failed: false };
        enrolment.report(format!("looking for one at {}", peers.join(", ")));
        Some(enrolment)
    }

    /// Retries until it works. Cancel-safe, because a join resumes.
    pub async fn run(&mut self) -> Enrolled {
        loop {
            if self.has_failed {
                sleep(REFUSED_PAUSE).await;
            }
            match self.attempt().await {
                Ok(enrolled) => return enrolled,
                Err(why) => self.fail(why),
            }
        }
    }

    /// Reports a failed attempt, and delays the next.
    pub fn fail(&mut self, why: String) {
        self.has_failed = true;
        self.report(why);
    }

    async fn attempt(&self) -> Result<Enrolled, String> {
        let config = self.config;
        let Some(enrol) = &config.enrol else {
            let path = config.token_file.clone().unwrap_or_default();
            let token = blocking(move || files::join_token(&path)).await;
            let token = token.map_err(|error| with_sources(&error))?;
            Past::check_token(&config.data_dir, &token).map_err(|past| past.to_string())?;
            return self.join(&config.seeds, token).await;
        };
        let cluster_file = config.cluster_file.clone();
        let port = config.address.port();
        let servers = blocking(move || server_agents(cluster_file, port)).await;
        let other_nodes = servers.iter().flatten().chain(&config.seeds).copied().collect();
        match find_entrance(config, enrol, &other_nodes, &|why| self.report(why)).await {
            // A bad cluster file hides the servers, which may still be in a cluster.
            Ok(Entrance::Found) => servers.map(|_| Enrolled::Founder),
            Ok(Entrance::Join { seeds, token }) => self.join(&seeds, token).await,
            Err(source) => {
                Err(with_sources(&MemberStartError::Listen { addr: config.address, source }))
            }
        }
    }

    async fn join(&self, seeds: &[SocketAddr], token: JoinToken) -> Result<Enrolled, String> {
        let settings = members::join_settings(self.config, Some(token))?;
        let joined = members::join(seeds, settings).await;
        joined.map(Enrolled::Joined).map_err(|error| with_sources(&error))
    }

    /// Shows the reason for waiting in `status`, and logs it when it changes.
    fn report(&self, why: String) {
        if (self.show)(&why) {
            tracing::info!(why, "not in a cluster yet");
        }
    }
}

/// Resolves if agent.toml lets a member repair a loss of data. Cancel-safe.
pub async fn needed_remedy(cluster: &ClusterMember, config: &AgentConfig) -> Remedy {
    let Some(token_file) = config.token_file.as_ref().filter(|_| config.enrol.is_none()) else {
        return cluster.needed_remedy().await;
    };
    // The channel is open, since the Raft node has the sender.
    drop(cluster.raft().peers().removed().wait_for(Option::is_some).await);
    loop {
        match was_replaced(config, token_file.clone()).await {
            Some(true) => return Remedy::GiveWay { was_replaced: true },
            Some(false) => return pending().await,
            None => sleep(REPLACED_RETRY).await,
        }
    }
}

/// Asks whether this machine has joined again while its volume was missing. A member's join changes
/// no file, and its refusal tells that from `node remove`. Returns `None` without an answer.
async fn was_replaced(config: &AgentConfig, token_file: PathBuf) -> Option<bool> {
    let data_dir = config.data_dir.clone();
    blocking(move || NodeIdentity::load(&data_dir)).await.ok()??;
    let token = blocking(move || files::join_token(&token_file)).await.ok()?;
    let settings = members::join_settings(config, Some(token)).ok()?;
    match members::join(&config.seeds, settings).await {
        Err(JoinError::Refused { refusal: JoinRefusal::OtherKey { .. }, .. }) => Some(true),
        Ok(_) | Err(JoinError::Refused { .. }) => Some(false),
        Err(_) => None,
    }
}

/// The cluster addresses of some servers in the cluster file that should run an agent.
fn server_agents(cluster_file: Option<PathBuf>, port: u16) -> Result<BTreeSet<SocketAddr>, String> {
    let Some(path) = cluster_file else { return Ok(BTreeSet::new()) };
    let files = ClusterFiles::read(&[path]).map_err(|error| error.to_string())?;
    let rules = cluster::parse_files(&files.joined(), false)
        .map_err(|problems| problems.lines().join("; "))?;
    let mut agents = BTreeSet::new();
    for (_, _, server) in rules.targets() {
        if !server.agentless && agents.len() < MAX_SERVERS_ASKED {
            agents.insert(SocketAddr::new(server.address, port));
        }
    }
    Ok(agents)
}
