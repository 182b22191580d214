//! Recovers a cluster on this node: asks the other members whether that is right, then writes
//! keys, log and identity.

use super::{
    backup::Backup,
    init::create_data_dir,
    io::identity::{IdentityError, NodeIdentity},
    join_settings::external_credentials,
    recovery_plan::{Recoverer, RecoveryPlan, RecoveryRefusal, plan},
    recovery_report::{RecoveryReport, RecoverySources, ReplicaAnswer, groups_without},
    recovery_survey_io::RecoverySurvey,
    renewal_task,
};
use crate::{
    io::BootClock,
    raft::{LogPosition, RaftNode, Replacement, StoreError},
    rpc::{Directory, Peers, PublishedState},
};
use futures_util::future::join_all;
use lvs_base::clock::Clock;
use lvs_config::AgentConfig;
use lvs_model::{
    Fingerprint, NodeName, VipName,
    codec::CodecError,
    state::{ClusterState, Joining},
};
use lvs_transport::{
    authority::{self, Authority, AuthorityError, NodeSubject},
    files::{self, FileError},
    tls::{Credentials, TlsIdentity, Trust},
};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::watch;
use zeroize::Zeroizing;

/// Timeout for probing each director listed in the backup.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Refused(#[from] RecoveryRefusal),
    #[error(
        "director {name} of this cluster is alive at {addr}: run `lvs-agent recover` there if the \
         cluster has no quorum, then `lvs-agent join` here with a token"
    )]
    DirectorAlive { name: NodeName, addr: SocketAddr },
    #[error(
        "director {0} follows a leader with a quorum, so the cluster is alive and this node is \
         only cut off: repair the network"
    )]
    QuorumElsewhere(NodeName),
    #[error(
        "director {name} has a newer state than this node, at revision {revision}: run `lvs-agent \
         recover` there"
    )]
    DirectorAhead { name: NodeName, revision: u64 },
    #[error(
        "VIP group {0} would go down, because `only` in the backup lists no director that is left: \
         recover without --from, then apply the configuration that you want"
    )]
    NoHolder(VipName),
    /// agent.toml and the cluster disagree about who issues certificates, or `[tls]` is unusable.
    #[error("{0}")]
    Tls(String),
    #[error(
        "neither this node nor the backup has the key of the cluster's CA: use a backup that was \
         made on another director"
    )]
    NoAuthorityKey,
    #[error("cannot create the data directory")]
    DataDir(#[source] io::Error),
    #[error(transparent)]
    Files(#[from] FileError),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Snapshot(#[from] CodecError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// A recovery that has passed its checks and has changed nothing yet.
pub struct Recovery {
    plan: RecoveryPlan,
    authorities: Vec<Authority>,
    report: RecoveryReport,
}

impl Recovery {
    /// Validates a recovery. `raft` is this node's, if its member is running. `returning` are the
    /// directors that have lost their data, and wait to be admitted again.
    pub async fn prepare(
        config: &AgentConfig,
        raft: Option<&RaftNode>,
        mut backup: Option<Backup>,
        returning: Vec<NodeName>,
    ) -> Result<Self, RecoverError> {
        let dir = &config.data_dir;
        // A director of a rebuilt cluster returns to the former one as a new machine. The others
        // then give way to it, as to a returning volume.
        let rebuilt = raft.map(|raft| raft.applied().borrow().state.clone()).filter(|own| {
            config.enrol.is_some()
                && backup.as_ref().is_some_and(|old| is_rebuilt_from(own, &old.state))
        });
        let identity = NodeIdentity::load(dir)?.filter(|_| rebuilt.is_none());
        let raft = raft.filter(|_| rebuilt.is_none());
        create_data_dir(dir).map_err(RecoverError::DataDir)?;
        let name = config.node.clone();
        let roles = config.roles.clone();
        let zone = config.zone.clone();
        let key = files::node_key(dir)?.public();
        let raft = raft.filter(|raft| !raft.applied().borrow().state.cluster_id.is_empty());
        let mut answers = match raft {
            Some(raft) => ask_as_member(raft, config.address).await,
            None => Vec::new(),
        };
        let replica = raft.map(|raft| raft.applied().borrow().clone());
        let replica = replica.as_deref();
        let directors = answers.iter().filter(|answer| answer.is_director);
        let node = Recoverer {
            joining: Joining {
                name,
                roles,
                addr: config.address,
                zone,
                key,
                keeps_id: false,
                token: None,
            },
            member: identity
                .as_ref()
                .map(|identity| (identity.cluster_id.as_str(), identity.node_id)),
            replica: replica.map(|replica| (&*replica.state, LogPosition::from_applied(replica))),
            live_directors: directors.map(|answer| answer.node.clone()).chain(returning).collect(),
        };
        let mut plan = plan(node, backup.as_ref(), BootClock.unix_now())?;
        if let Some(rebuilt) = &rebuilt {
            // Of two clusters, the one with the latest command wins.
            let rules = plan.state.rules.clone();
            plan.state.revision += 1;
            plan.state.record_restore(&rules, &config.node, BootClock.unix_now().as_secs());
            // The files on the disks are those of the rebuilt cluster, and the restore supersedes them.
            for (name, record) in &mut plan.state.files {
                *record = rebuilt.files.get(name).cloned().unwrap_or_default();
                record.loaded.iter_mut().for_each(|file| file.revision = plan.state.revision);
            }
        }
        let credentials = credentials(config, &plan.state)?;
        if let Some(backup) = backup.as_ref().filter(|_| replica.is_none()) {
            refuse_if_alive(&backup.state, config, credentials).await?;
        }
        let own = replica.map(|replica| &*replica.state);
        check(&plan, own, &config.node, &answers)?;
        let mut authorities =
            backup.as_mut().map_or_default(|backup| std::mem::take(&mut backup.authorities));
        for certificate in plan.state.security.authorities.trusted.values() {
            match files::authority(dir, certificate) {
                // The backup's key replaces it, or else `ca rotate` does.
                Err(FileError::Damaged { .. }) => {}
                stored => authorities.extend(stored?),
            }
        }
        if identity.is_none() {
            skip_exposed_issuer(&mut plan.state, &authorities);
        }
        let mut recovery = Self { plan, authorities, report: RecoveryReport::default() };
        // An existing member already has a certificate, and can run `ca rotate` afterwards.
        if identity.is_none() && config.tls.is_none() && recovery.issuer().is_none() {
            return Err(RecoverError::NoAuthorityKey);
        }
        if replica.is_none() {
            answers = recovery.ask_as_successor(config).await?;
        }
        let me = &config.node;
        let backup = backup.as_ref();
        let sources = RecoverySources { me, own, backup, answers: &answers, plan: &recovery.plan };
        recovery.report = sources.report(BootClock.unix_now().as_secs());
        recovery.report.discards.extend(rebuilt.map(|own| {
            format!("the rebuilt cluster {}, at revision {}", own.cluster_id, own.revision)
        }));
        Ok(recovery)
    }

    /// What it discards and restores.
    pub fn report(&self) -> &RecoveryReport {
        &self.report
    }

    /// Asks the members with the identity that this node is about to get. Nothing is stored.
    async fn ask_as_successor(
        &self,
        config: &AgentConfig,
    ) -> Result<Vec<ReplicaAnswer>, RecoverError> {
        let RecoveryPlan { state, me, position, .. } = &self.plan;
        let credentials = match self.certificate(config)? {
            Some(chain) => {
                let key = Zeroizing::new(files::node_key(&config.data_dir)?.pkcs8().to_vec());
                Credentials::new(
                    Some(TlsIdentity { chain, key }),
                    Trust::Authorities(trusted(state)),
                )
                .ok()
            }
            None => renewal_task::load(config).ok(),
        };
        let Some(credentials) = credentials else { return Ok(Vec::new()) };
        let published = PublishedState { state: Arc::new(state.clone()), ..Default::default() };
        let directory = Directory::new(*me, &state.cluster_id, watch::channel(published).1, &[]);
        let peers = Peers::for_member(*me, directory.clone(), credentials);
        Ok(RecoverySurvey { peers: &peers, directory: &directory, state, me: *me }
            .answers(*position)
            .await)
    }

    /// A new certificate chain for this node, if it has the key of the issuing CA.
    fn certificate(&self, config: &AgentConfig) -> Result<Option<Vec<Vec<u8>>>, RecoverError> {
        let RecoveryPlan { state, me, .. } = &self.plan;
        let Some(issuer) = self.issuer() else { return Ok(None) };
        let roles = &state.nodes[&config.node].roles;
        let subject =
            NodeSubject { cluster_id: &state.cluster_id, name: &config.node, id: *me, roles };
        let request = authority::request(&files::node_key(&config.data_dir)?);
        let certificate = issuer.sign_node(&request, &subject, BootClock.unix_now())?;
        Ok(Some(vec![certificate.der, issuer.certificate().to_vec()]))
    }

    /// The state that the cluster will continue with.
    pub fn state(&self) -> &ClusterState {
        &self.plan.state
    }

    fn issuer(&self) -> Option<&Authority> {
        let issuing = self.plan.state.security.authorities.issuing;
        self.authorities.iter().find(|authority| Some(authority.fingerprint()) == issuing)
    }

    /// Moves the data of the rebuilt cluster aside, with the files in `also`, and then writes.
    pub fn write_over(&mut self, config: &AgentConfig, also: &[&str]) -> Result<(), RecoverError> {
        NodeIdentity::set_aside(&config.data_dir, also)?;
        if let Some(own) = self.plan.state.nodes.get_mut(&config.node) {
            own.key = files::node_key(&config.data_dir)?.public();
        }
        self.write(config).map(drop)
    }

    /// Writes everything, the identity last. Raft must not be running. The recovery can be repeated
    /// after a failure or crash.
    pub fn write(&self, config: &AgentConfig) -> Result<NodeIdentity, RecoverError> {
        let RecoveryPlan { state, me, position, .. } = &self.plan;
        let dir = &config.data_dir;
        let now = BootClock.unix_now();
        let log = Replacement::recovered(state, *me, *position, now)?;
        self.authorities.iter().try_for_each(|authority| files::save_authority(dir, authority))?;
        if let Some(chain) = self.certificate(config)? {
            files::save_trusted(dir, &trusted(state))?;
            files::save_certificate(dir, &chain)?;
        }
        log.install(dir, &state.cluster_id, *me)?;
        let cluster_id = state.cluster_id.clone();
        let name = config.node.clone();
        let identity = NodeIdentity {
            cluster_id,
            node_id: *me,
            name,
            timing: state.timing,
            bootstrap_peers: Vec::new(),
        };
        identity.save(dir)?;
        tracing::warn!(
            cluster = identity.cluster_id,
            revision = state.revision,
            "cluster recovered with this node as its only voter"
        );
        Ok(identity)
    }
}

/// True if `cluster` is another one, and has only directors at the addresses of those of `former`.
/// Nobody else could follow, and the backup of another site must not replace this one.
fn is_rebuilt_from(cluster: &ClusterState, former: &ClusterState) -> bool {
    cluster.cluster_id != former.cluster_id
        && !cluster.nodes.is_empty()
        && cluster.nodes.values().all(|node| {
            cluster.is_director(&node.name) && former.directors().any(|old| old.addr == node.addr)
        })
}

async fn ask_as_member(raft: &RaftNode, addr: SocketAddr) -> Vec<ReplicaAnswer> {
    let own = raft.applied().borrow().clone();
    let survey = RecoverySurvey {
        peers: raft.peers(),
        directory: raft.directory(),
        state: &own.state,
        me: raft.id(),
    };
    let mut answers = survey.answers(LogPosition::from_applied(&own)).await;
    survey.find_quorum(raft, addr, &mut answers).await;
    answers
}

/// Only a director's answer can stop a recovery. Otherwise a real server could block it forever.
fn check(
    plan: &RecoveryPlan,
    own: Option<&ClusterState>,
    me: &NodeName,
    answers: &[ReplicaAnswer],
) -> Result<(), RecoverError> {
    let directors = || answers.iter().filter(|answer| answer.is_director);
    if let Some(follower) = directors().find(|answer| answer.has_quorum) {
        return Err(RecoverError::QuorumElsewhere(follower.node.clone()));
    }
    let newest = directors().max_by_key(|answer| answer.position);
    if let Some(ReplicaAnswer { node, revision, .. }) =
        newest.filter(|it| it.position > plan.position)
    {
        return Err(RecoverError::DirectorAhead { name: node.clone(), revision: *revision });
    }
    let excludes = |state: &ClusterState, node: &NodeName, group: &VipName| {
        groups_without(state, node).any(|barred| barred == group)
    };
    let dropped = groups_without(&plan.state, me).find(|group| {
        own.is_some_and(|own| own.rules.vips.contains_key(*group) && !excludes(own, me, group))
            && directors().all(|other| excludes(&plan.state, &other.node, group))
    });
    dropped.map_or(Ok(()), |group| Err(RecoverError::NoHolder(group.clone())))
}

/// Survivors believe a new machine's certificate only if no former director can have signed it. So
/// a replacement of the CA that was waiting for unreachable members is completed.
fn skip_exposed_issuer(state: &mut ClusterState, keys: &[Authority]) {
    let authorities = &mut state.security.authorities;
    let has_key = |ca: &Fingerprint| keys.iter().any(|key| key.fingerprint() == *ca);
    if authorities.is_issuer_exposed() && authorities.upcoming.as_ref().is_some_and(has_key) {
        authorities.issuing = authorities.upcoming.take();
    }
}

fn trusted(state: &ClusterState) -> Vec<Vec<u8>> {
    state.security.authorities.trusted.values().cloned().collect()
}

/// Credentials that recognise the cluster's nodes.
fn credentials(config: &AgentConfig, state: &ClusterState) -> Result<Credentials, RecoverError> {
    let mismatch = |text: &str| Err(RecoverError::Tls(text.to_owned()));
    match (
        external_credentials(config).map_err(RecoverError::Tls)?,
        state.security.uses_external_ca(),
    ) {
        (Some(credentials), true) => Ok(credentials),
        (None, false) => Credentials::new(None, Trust::Authorities(trusted(state)))
            .map_err(|error| RecoverError::Tls(error.to_string())),
        (None, true) => mismatch(
            "the cluster uses an external CA: add [tls] to agent.toml and restart the agent",
        ),
        (Some(_), false) => mismatch(
            "the cluster uses its built-in CA: remove [tls] from agent.toml and restart the agent",
        ),
    }
}

/// A running director has a newer state than any backup, and may hold the VIPs.
async fn refuse_if_alive(
    state: &ClusterState,
    config: &AgentConfig,
    credentials: Credentials,
) -> Result<(), RecoverError> {
    let credentials = &credentials;
    let probes =
        state.directors().filter(|node| node.addr != config.address).map(|node| async move {
            // The CA may have been replaced since the backup, but the director's key has not.
            let by_key = Credentials::new(None, Trust::Key(node.key)).ok();
            let probes = by_key.into_iter().chain([credentials.clone()]).map(|trust| async {
                Peers::for_non_member(trust).certificate_at(node.addr, PROBE_TIMEOUT).await.is_ok()
            });
            join_all(probes).await.contains(&true).then_some(node)
        });
    match join_all(probes).await.into_iter().flatten().next() {
        Some(node) => Err(RecoverError::DirectorAlive { name: node.name.clone(), addr: node.addr }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name};
    use std::assert_matches;

    const HERE: LogPosition = LogPosition { term: 2, index: 20 };

    fn checked(state: ClusterState, answers: &[ReplicaAnswer]) -> Result<(), RecoverError> {
        let own = cluster();
        let me = name("d1");
        let plan = RecoveryPlan { me: own.nodes[&me].id, state, position: HERE };
        check(&plan, Some(&own), &me, answers)
    }

    fn answer(is_director: bool, index: u64, has_quorum: bool) -> [ReplicaAnswer; 1] {
        let position = LogPosition { index, ..HERE };
        [ReplicaAnswer {
            node: name("n"),
            is_director,
            position,
            revision: 1,
            has_quorum,
            state: None,
        }]
    }

    #[test]
    fn only_a_director_can_stop_a_recovery() {
        let with = |answers: [ReplicaAnswer; 1]| checked(cluster(), &answers);
        assert!(
            with(answer(false, u64::MAX, true)).is_ok() && with(answer(true, 20, false)).is_ok()
        );
        assert_matches!(with(answer(true, 21, false)), Err(RecoverError::DirectorAhead { .. }));
        assert_matches!(with(answer(true, 20, true)), Err(RecoverError::QuorumElsewhere(_)));
    }

    #[test]
    fn backup_that_leaves_a_vip_without_a_director_is_refused() {
        let mut restored = cluster();
        restored
            .rules
            .vips
            .values_mut()
            .for_each(|group| group.preference.only = [name("n")].into());
        assert_matches!(checked(restored.clone(), &[]), Err(RecoverError::NoHolder(_)));
        assert!(checked(restored, &answer(true, 20, false)).is_ok());
    }
}
