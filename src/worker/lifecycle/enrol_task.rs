//! Takes a node into its cluster without a command, by `[enrol]` or `token_file` in agent.toml.

use lvs_api::ClusterFiles;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_cluster::members::{
    self, MemberStartError, NodeIdentity,
    enrol::{Entrance, REFUSED_PAUSE, find_entrance},
};
use lvs_model::config::{AgentConfig, cluster};
use lvs_transport::{files, token::JoinToken};
use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf};
use tokio::time::sleep;

/// One answer shows that a cluster has outlived its directors, and all are called at once.
const MAX_SERVERS_ASKED: usize = 64;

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
            return self.join(&config.seeds, token.map_err(|error| with_sources(&error))?).await;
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
