//! Founds a cluster: creates its CA, its first gossip key and a log with this node as the only
//! voter.

use super::io::{
    identity::{IdentityError, NodeIdentity},
    past::has_authority_key,
};
use crate::{
    io::BootClock,
    raft::{BootstrapError, Founder, StoreError, bootstrap as found_log, create_log, discard_log},
};
use lvs_base::clock::Clock;
use lvs_model::{
    Labels, Level, NodeId, NodeName, Role, Roles, Secret, TimingProfile, ZoneName,
    state::{
        Command, Joining, SecurityChange,
        security::{Founding, Token},
    },
};
use lvs_transport::{
    authority::{self, Authority, AuthorityError, NodeSubject},
    files::{self, FileError},
    node_key::NodeKey,
    token::JoinToken,
};
use ring::rand::{SecureRandom, SystemRandom};
use std::{
    fs, io,
    net::SocketAddr,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::Duration,
};
use zeroize::Zeroize;

/// The founder's node ID.
const FOUNDER_ID: NodeId = NodeId(1);
/// The first tokens are for the initial setup.
const TOKEN_LIFETIME: Duration = Duration::from_hours(1);
/// A director gets the CA key, so its token is of no use to anyone who sees it after the join.
/// This crate's tests form whole clusters with it.
const DIRECTOR_TOKEN_USES: u32 = if cfg!(test) { 16 } else { 1 };
const SERVER_TOKEN_USES: u32 = 16;

/// Settings of a cluster's first node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitSettings {
    pub data_dir: PathBuf,
    pub name: NodeName,
    pub roles: Roles,
    /// The gossip and Raft address.
    pub addr: SocketAddr,
    pub zone: Option<ZoneName>,
    pub timing: TimingProfile,
    /// Use an external CA. The cluster then issues no certificates or tokens.
    pub external: bool,
    /// The initial cluster level.
    pub level: Level,
}

#[derive(Debug)]
pub struct FoundedCluster {
    /// The founder's identity.
    pub identity: NodeIdentity,
    /// A join token for any role, and the cluster's record of it.
    pub token: Option<(JoinToken, Token)>,
    /// The same for a token that admits only real servers.
    pub real_server_token: Option<(JoinToken, Token)>,
}

#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The node already belongs to a cluster.
    #[error("this node is {id} of cluster {cluster_id} already: move {} away to create another \
             cluster", data_dir.display())]
    Member { data_dir: PathBuf, cluster_id: String, id: NodeId },
    /// The founder must be a director, or no member would have the CA key.
    #[error(
        "{name} is not a director: agent.toml has `roles = [{}]`, and a cluster without a \
         director cannot be changed or admit nodes; run `lvs-agent init` on a director, or add \
         \"director\" to `roles` in agent.toml, reload the agent and try again",
        quoted(roles)
    )]
    NoDirector { name: NodeName, roles: Roles },
    #[error("cannot create the data directory {}", data_dir.display())]
    DataDir {
        data_dir: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Keys(#[from] FileError),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Log(#[from] BootstrapError),
}

/// Formats roles as in agent.toml.
fn quoted(roles: &Roles) -> String {
    roles.iter().map(|role| format!("\"{role}\"")).collect::<Vec<_>>().join(", ")
}

/// Founds a cluster with this node, a director, as its first member. Raft can be started
/// afterwards.
///
/// # Errors
/// The data directory is in use, the node is not a director, or the disk fails. Nothing is left
/// behind.
pub async fn init(settings: InitSettings) -> Result<FoundedCluster, InitError> {
    let data_dir = settings.data_dir.clone();
    if let Some(NodeIdentity { cluster_id, node_id, .. }) = NodeIdentity::load(&data_dir)? {
        return Err(InitError::Member { data_dir, cluster_id, id: node_id });
    }
    if !settings.roles.has(Role::Director) {
        return Err(InitError::NoDirector { name: settings.name, roles: settings.roles });
    }
    create_data_dir(&data_dir)
        .map_err(|source| InitError::DataDir { data_dir: data_dir.clone(), source })?;
    let cluster_id = format!("{:016x}", rand::random::<u64>());
    create_log(&data_dir, &cluster_id, FOUNDER_ID)?;
    let InitSettings { name, timing, .. } = &settings;
    let identity = NodeIdentity {
        cluster_id,
        node_id: FOUNDER_ID,
        name: name.clone(),
        timing: *timing,
        bootstrap_peers: Vec::new(),
    };
    let had_keys = has_authority_key(&data_dir);
    let founded = write_initial_state(&settings, &identity).await;
    if founded.is_err() && !NodeIdentity::is_displaced(&data_dir, &identity.cluster_id, FOUNDER_ID)
    {
        // Safe to discard: the log is new and no other node knows of it.
        let _ = discard_log(&data_dir);
        if !had_keys {
            let _ = files::remove_credentials(&data_dir);
        }
    }
    let [token, real_server_token] = founded?;
    Ok(FoundedCluster { identity, token, real_server_token })
}

/// Creates the data directory with mode 0700.
pub(super) fn create_data_dir(data_dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(data_dir)
}

async fn write_initial_state(
    settings: &InitSettings,
    identity: &NodeIdentity,
) -> Result<[Option<(JoinToken, Token)>; 2], InitError> {
    let data_dir = &settings.data_dir;
    let key = files::node_key(data_dir)?;
    let authority =
        (!settings.external).then(|| create_authority(settings, identity, &key)).transpose()?;
    let tokens = [&Role::ALL[..], &[Role::RealServer]]
        .map(|roles| authority.as_ref().map(|authority| first_token(settings, authority, roles)));
    let entries = first_entries(settings, identity, &key, authority.as_ref(), &tokens);
    let NodeIdentity { cluster_id, name, timing, .. } = identity;
    let founder = Founder {
        data_dir,
        cluster_id,
        me: FOUNDER_ID,
        name,
        addr: settings.addr,
        timing: *timing,
    };
    found_log(&founder, entries).await?;
    NodeIdentity::check_absent(data_dir)?;
    identity.save(data_dir)?;
    Ok(tokens)
}

/// Generates and stores the CA and this node's certificate.
fn create_authority(
    settings: &InitSettings,
    identity: &NodeIdentity,
    key: &NodeKey,
) -> Result<Authority, InitError> {
    let now = BootClock.unix_now();
    let authority = Authority::generate(&identity.cluster_id, now);
    let InitSettings { data_dir, name, roles, .. } = settings;
    let subject = NodeSubject { cluster_id: &identity.cluster_id, name, id: FOUNDER_ID, roles };
    let certificate = authority.sign_node(&authority::request(key), &subject, now)?;
    let trusted = authority.certificate().to_vec();
    files::save_authority(data_dir, &authority)?;
    files::save_certificate(data_dir, &[certificate.der, trusted.clone()])?;
    files::save_trusted(data_dir, &[trusted])?;
    Ok(authority)
}

fn first_token(
    settings: &InitSettings,
    authority: &Authority,
    roles: &[Role],
) -> (JoinToken, Token) {
    let token = JoinToken::generate(authority.fingerprint());
    let record = Token {
        key: token.public(),
        roles: Roles::new(roles.iter().copied()).expect("the list of roles is not empty"),
        uses_left: if roles.contains(&Role::Director) {
            DIRECTOR_TOKEN_USES
        } else {
            SERVER_TOKEN_USES
        },
        expires_unix_s: (BootClock.unix_now() + TOKEN_LIFETIME).as_secs(),
        made_by: settings.name.clone(),
        authority: authority.fingerprint(),
        labels: Labels::new(),
    };
    (token, record)
}

fn first_entries(
    settings: &InitSettings,
    identity: &NodeIdentity,
    key: &NodeKey,
    authority: Option<&Authority>,
    tokens: &[Option<(JoinToken, Token)>],
) -> Vec<Command> {
    let InitSettings { name, roles, addr, zone, .. } = settings.clone();
    let founding = Founding {
        authority: authority
            .map(|authority| (authority.fingerprint(), authority.certificate().to_vec())),
        key: gossip_key(),
    };
    let init = Command::Init {
        cluster_id: identity.cluster_id.clone(),
        timing: identity.timing,
        founding,
    };
    let joining =
        Joining { name, roles, addr, zone, key: key.public(), keeps_id: false, token: None };
    let made = |(token, record): &(JoinToken, Token)| {
        let at_unix_s = BootClock.unix_now().as_secs();
        Command::Security(SecurityChange::TokenMade {
            id: token.id(),
            token: record.clone(),
            at_unix_s,
        })
    };
    [init, Command::NodeJoined(joining)]
        .into_iter()
        .chain(tokens.iter().flatten().map(made))
        .chain([Command::RaiseLevel(settings.level)])
        .collect()
}

fn gossip_key() -> Secret {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).expect("the system RNG works");
    let key = Secret::new(bytes);
    bytes.zeroize();
    key
}
