//! Handles administrators' changes to tokens, members, keys, CAs and remote identities. Each is one
//! Raft proposal.

use super::safety;
use crate::lifecycle::{admin_errors::refusal_from, gossip_wait::until_allowed, member::Member};
use lvs_api::{
    AdminError, CreatedIdentity, CreatedToken, IdentityRequest, IdentityStatus, TokenRequest,
    TokenStatus, TrafficGuard,
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
};
use lvs_cluster::members::{RemovalCheck, key_inventory, rotation_task};
use lvs_config::AgentConfig;
use lvs_model::{
    Fingerprint, IdentityName, NodeName, Role, Roles, TokenId,
    state::{
        ClusterState, Command, SecurityChange,
        rotation::{RotationStage, distributed_authority},
        security::{RemoteIdentity, Token},
    },
};
use lvs_transport::{files, token::JoinToken};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// Time for which a request waits for a new CA to come into use.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(10);
const REPLACEMENT_POLL: Duration = Duration::from_millis(100);

/// Fails, naming the directors, unless this node is one.
pub fn require_director(state: &ClusterState, me: &NodeName) -> Result<(), AdminError> {
    let directors: Vec<&NodeName> = state.directors().map(|node| &node.name).collect();
    if directors.contains(&me) {
        return Ok(());
    }
    let names: Vec<String> = directors.iter().map(ToString::to_string).collect();
    Err(AdminError::Refused(format!(
        "only directors can change the cluster: run this on {}, or use --server with an admin \
         certificate",
        if names.is_empty() { "a director".to_owned() } else { names.join(" or ") }
    )))
}

async fn change(member: &Member, change: SecurityChange) -> Result<(), AdminError> {
    member.change(Command::Security(change)).await.map(drop)
}

fn unix_s() -> u64 {
    BootClock.unix_now().as_secs()
}

/// The issuing CA. Clusters with an external CA have none.
fn issuing(state: &ClusterState) -> Result<Fingerprint, AdminError> {
    let external_ca = "this cluster uses an external CA ([tls] in agent.toml): issue certificates \
        with that CA; nodes join with their certificate and need no token";
    state.security.authorities.issuing.ok_or_else(|| AdminError::Invalid(external_ca.to_owned()))
}

/// The state once a CA that is being replaced is out of use, if that is imminent. A token or
/// identity from the old CA would stop working within seconds.
async fn state_with_lasting_ca(member: &Member) -> Arc<ClusterState> {
    let until = Instant::now() + REPLACEMENT_WAIT;
    loop {
        let state = member.state();
        let authorities = &state.security.authorities;
        let live = key_inventory(&state, &member.view());
        let is_imminent = match authorities.issuing.filter(|_| !authorities.exposed.is_empty()) {
            None => authorities.upcoming.is_some() && member.has_quorum(),
            Some(_) if authorities.is_issuer_exposed() => live.len() == state.nodes.len(),
            Some(new) => RotationStage::Certificates(new).pending_members(&live).next().is_some(),
        };
        if !is_imminent || Instant::now() >= until {
            return state;
        }
        sleep(REPLACEMENT_POLL).await;
    }
}

/// Creates a join token. Its secret is returned once and never stored.
pub async fn create_token(
    member: &Member,
    me: &NodeName,
    request: TokenRequest,
) -> Result<CreatedToken, AdminError> {
    let authority = issuing(&*state_with_lasting_ca(member).await)?;
    let secret = JoinToken::generate(authority);
    let now = unix_s();
    let token = Token {
        key: secret.public(),
        roles: request.roles,
        uses_left: request.uses,
        expires_unix_s: now.saturating_add(request.ttl_s),
        made_by: me.clone(),
        authority,
        labels: request.labels,
    };
    let status = token_status(secret.id(), &token);
    change(member, SecurityChange::TokenMade { id: secret.id(), token, at_unix_s: now }).await?;
    tracing::info!(
        token = %secret.id(),
        roles = %status.roles,
        uses = status.uses_left,
        "join token created"
    );
    Ok(CreatedToken { token: secret.text(), status })
}

fn token_status(id: TokenId, token: &Token) -> TokenStatus {
    let Token { roles, uses_left, expires_unix_s, made_by, labels, .. } = token.clone();
    TokenStatus { id, roles, uses_left, expires_unix_s, made_by, labels }
}

/// The tokens that have not expired.
pub fn tokens(state: &ClusterState) -> Vec<TokenStatus> {
    let now = unix_s();
    let valid = state.security.tokens.iter().filter(|(_, token)| token.expires_unix_s > now);
    valid.map(|(id, token)| token_status(*id, token)).collect()
}

pub async fn revoke_token(member: &Member, id: TokenId) -> Result<(), AdminError> {
    change(member, SecurityChange::TokenRevoked(id)).await
}

/// Removes another node permanently, unless the cluster would lose its quorum.
pub async fn remove_node(
    member: &Member,
    me: &NodeName,
    name: NodeName,
    guard: TrafficGuard,
) -> Result<(), AdminError> {
    if name == *me {
        return Err(AdminError::Invalid(format!(
            "{name} is this node: use `lvs-agent leave`, which also cleans up locally"
        )));
    }
    until_allowed(|| check_removal(member, &name)).await?;
    safety::commit(member, Command::NodeRemoved(name.clone()), (guard, None), |_| Ok(())).await?;
    tracing::info!(node = %name, "administrator removed a node");
    Ok(())
}

fn check_removal(member: &Member, name: &NodeName) -> Result<(), AdminError> {
    let state = member.state();
    let Some(node) = state.nodes.get(name) else { return Ok(()) };
    let voters = member.raft().view().borrow().voters.clone();
    let check = RemovalCheck { state: &state, view: &member.view(), voters: &voters };
    check.check_directors_without(name).map_err(AdminError::Refused)?;
    check.check_quorum_without(node.id).map_err(AdminError::NoQuorum)
}

/// A node that stops being a director deletes its copy of the CA key.
fn check_demotion(member: &Member, name: &NodeName) -> Result<(), AdminError> {
    let state = member.state();
    let check = RemovalCheck { state: &state, view: &member.view(), voters: &BTreeSet::new() };
    check.check_directors_without(name).map_err(AdminError::Refused)?;
    if !state.directors().any(|node| node.name != *name) {
        return Err(AdminError::Refused(format!(
            "{name} is the only director: add another director first"
        )));
    }
    Ok(())
}

pub async fn set_roles(
    member: &Member,
    name: NodeName,
    roles: Roles,
    guard: TrafficGuard,
) -> Result<(), AdminError> {
    if !roles.has(Role::Director) {
        until_allowed(|| check_demotion(member, &name)).await?;
    }
    let command = Command::NodeRoles { name: name.clone(), roles: roles.clone() };
    safety::commit(member, command, (guard, None), |_| Ok(())).await?;
    tracing::info!(node = %name, %roles, "node roles changed");
    Ok(())
}

/// Adds a gossip key. The rotation task continues once every member has it.
pub async fn rotate_keys(member: &Member) -> Result<(), AdminError> {
    let key = rotation_task::new_key().ok_or_else(|| {
        AdminError::Internal("cannot get random bytes from the system".to_owned())
    })?;
    // It is not known here whether a departed node can still receive the key.
    change(member, SecurityChange::KeyAdded { key, departures: None }).await
}

/// Creates a new CA and adds it to the trusted ones. The rotation and renewal tasks do the rest.
pub async fn rotate_authority(member: &Member, config: &AgentConfig) -> Result<(), AdminError> {
    issuing(&member.state())?;
    let is_being_replaced = member.state().security.authorities.is_issuer_exposed();
    let lock = member.key_files().lock().await;
    drop_lost_authority(member, config).await?;
    if is_being_replaced {
        drop(lock);
        return finish_replacement(member).await;
    }
    let cluster_id = member.state().cluster_id.clone();
    let data_dir = config.data_dir.clone();
    let added =
        lvs_base::tasks::blocking(move || rotation_task::new_authority(&cluster_id, &data_dir))
            .await
            .map_err(|error| AdminError::Internal(with_sources(&error)))?;
    change(member, added).await
}

/// Switches to the CA that the leader adds after a director's departure, without waiting for
/// unreachable members as the leader does.
async fn finish_replacement(member: &Member) -> Result<(), AdminError> {
    let until = Instant::now() + REPLACEMENT_WAIT;
    while Instant::now() < until {
        let state = member.state();
        let authorities = &state.security.authorities;
        let view = member.view();
        let live = key_inventory(&state, &view);
        if !authorities.is_issuer_exposed() {
            return Ok(());
        }
        if let Some(new) = distributed_authority(authorities, &live)
            && member.raft().view().borrow().has_live_majority(&state, &view)
        {
            return change(member, SecurityChange::AuthorityPromoted(new)).await;
        }
        sleep(REPLACEMENT_POLL).await;
    }
    Err(AdminError::NoQuorum(
        "the new CA has not reached every reachable node, or no majority of the voters: \
         `lvs-agent status` names the nodes that lack it or are unreachable"
            .to_owned(),
    ))
}

/// Abandons a rotation whose CA key no director has, to make room for a new one.
async fn drop_lost_authority(member: &Member, config: &AgentConfig) -> Result<(), AdminError> {
    let state = member.state();
    let view = member.view();
    let voters = BTreeSet::new();
    let check = RemovalCheck { state: &state, view: &view, voters: &voters };
    let has_key =
        |certificate: &[u8]| matches!(files::authority(&config.data_dir, certificate), Ok(Some(_)));
    let Some(lost) = check.orphaned_upcoming_ca(has_key) else { return Ok(()) };
    change(member, SecurityChange::AuthorityDropped(lost)).await?;
    tracing::warn!(ca = %lost, "abandoned an earlier CA rotation, whose key no director has");
    Ok(())
}

/// Issues a certificate for the remote API.
pub async fn make_identity(
    member: &Member,
    config: &AgentConfig,
    request: IdentityRequest,
) -> Result<CreatedIdentity, AdminError> {
    let state = state_with_lasting_ca(member).await;
    let authorities = &state.security.authorities;
    let certificate =
        authorities.trusted.get(&issuing(&state)?).expect("the issuing CA is trusted");
    let authority = files::authority(&config.data_dir, certificate)
        .map_err(|error| AdminError::Internal(with_sources(&error)))?;
    let authority = authority.ok_or_else(|| {
        AdminError::Refused(
            "this director does not have the CA key yet: try again in a moment, or on another \
             director"
                .to_owned(),
        )
    })?;
    let IdentityRequest { name, access, ttl_s } = request;
    let lifetime = Duration::from_secs(ttl_s);
    let made =
        authority.issue_identity(&state.cluster_id, &name, access, lifetime, BootClock.unix_now());
    let (leaf, key) = made.map_err(|error| refusal_from(&error))?;
    let status = IdentityStatus {
        name: name.clone(),
        access,
        certificate: leaf.fingerprint,
        expires_unix_s: leaf.not_after_unix_s,
    };
    let certificate = leaf.fingerprint;
    let expires_unix_s = leaf.not_after_unix_s;
    let identity =
        RemoteIdentity { access, certificate, expires_unix_s, authority: authority.fingerprint() };
    change(member, SecurityChange::IdentityAdded { name: name.clone(), identity }).await?;
    tracing::info!(%name, %access, "remote identity created");
    let trusted: Vec<Vec<u8>> = authorities.trusted.values().cloned().collect();
    Ok(CreatedIdentity { bundle: files::identity_bundle(&key, &leaf.der, &trusted), status })
}

/// The identities that may use the remote API.
pub fn identities(state: &ClusterState) -> Vec<IdentityStatus> {
    let known = state.security.identities.iter();
    known
        .map(|(name, identity)| IdentityStatus {
            name: name.clone(),
            access: identity.access,
            certificate: identity.certificate,
            expires_unix_s: identity.expires_unix_s,
        })
        .collect()
}

pub async fn revoke_identity(member: &Member, name: IdentityName) -> Result<(), AdminError> {
    change(member, SecurityChange::IdentityRevoked(name)).await
}
