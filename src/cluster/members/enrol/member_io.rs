//! A member gives tokens to directors that have the secret, and notices when its own data or that
//! of all others is lost.

use super::{
    io::exchange::{Responder, ask, load_secret, survey},
    member_rules::{Remedy, are_all_empty, check_applicant, is_electable_alone, predecessor},
    message::{Answer, EnrolRefusal, Question},
    standing::Standing,
};
use crate::{
    io::BootClock,
    raft::RaftNode,
    rpc::{Caller, RpcRequest, RpcResponse},
};
use lvs_base::clock::Clock;
use lvs_config::EnrolConfig;
use lvs_model::{
    NodeName, Role, Roles,
    state::{Command, SecurityChange, security::Token},
};
use lvs_transport::{tls::Credentials, token::JoinToken};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tokio::{
    sync::{Mutex, Notify},
    time::sleep,
};

const TOKEN_LIFETIME_S: u64 = 600;
/// It outlasts the caller's patience, so that on a slow disk the next request finds the token.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval for asking the listed directors that gossip does not reach.
const STANDING_INTERVAL: Duration = Duration::from_secs(5);

pub struct Enroller {
    raft: RaftNode,
    responder: Responder,
    /// The last token for each listed address, so that a join that keeps failing fills no log.
    tokens: Mutex<BTreeMap<SocketAddr, JoinToken>>,
    asked_without_quorum: Notify,
}

impl Enroller {
    pub fn new(
        raft: RaftNode,
        enrol: EnrolConfig,
        addr: SocketAddr,
        credentials: Credentials,
    ) -> Self {
        let responder = Responder::new(enrol, addr, credentials);
        Self { raft, responder, tokens: Mutex::default(), asked_without_quorum: Notify::new() }
    }

    pub async fn handle(&self, caller: &Caller, request: &RpcRequest) -> RpcResponse {
        self.responder.respond(caller, request, |question| self.answer(question)).await
    }

    async fn answer(&self, question: Question) -> Answer {
        match question {
            Question::Membership if self.is_joining() => Answer::Joining,
            Question::Membership => Answer::Member,
            Question::Standing { name, addr } => match self.check(&name, addr) {
                Ok(()) => {
                    let state = self.raft.directory().state();
                    Answer::Standing(Standing::new(&state, self.raft.id(), addr))
                }
                Err(refusal) => Answer::Refused(refusal),
            },
            Question::Token { name, addr } => match self.grant(&name, addr).await {
                Ok(token) => Answer::Token(token.text()),
                Err(refusal) => Answer::Refused(refusal),
            },
        }
    }

    /// True if this node has joined, and its state does not reach its own admission yet.
    fn is_joining(&self) -> bool {
        let directory = self.raft.directory();
        !directory.bootstrap_peers().is_empty() && directory.state().next_node < self.raft.id().0
    }

    fn is_director(&self) -> bool {
        let view = self.raft.view().borrow().clone();
        view.loaded
            && view.refused.is_none()
            && self.raft.directory().state().is_director(self.raft.name())
    }

    fn has_quorum(&self) -> bool {
        self.raft.view().borrow().quorum
    }

    fn check(&self, name: &NodeName, addr: SocketAddr) -> Result<(), EnrolRefusal> {
        if !self.is_director() {
            return Err(EnrolRefusal::NoDirector);
        }
        check_applicant(&self.raft.directory().state(), &self.responder.enrol.directors, name, addr)
    }

    async fn grant(&self, name: &NodeName, addr: SocketAddr) -> Result<JoinToken, EnrolRefusal> {
        if !self.is_joining() {
            self.check(name, addr)?;
        }
        if self.is_joining() || !self.has_quorum() {
            self.asked_without_quorum.notify_one();
            return Err(EnrolRefusal::NoQuorum);
        }
        let mut tokens = self.tokens.lock().await;
        if let Some(former) = predecessor(&self.raft.directory().state(), name, addr) {
            self.retire(former, addr).await?;
        }
        let token = match tokens.remove(&addr) {
            Some(token) if self.is_usable(&token) => token,
            _ => self.create_token(name).await?,
        };
        // A removal may have been committed before the token. A later one revokes it.
        self.check(name, addr)?;
        tokens.insert(addr, token.clone());
        Ok(token)
    }

    /// Removes a director that a machine with another name has replaced, and frees its address.
    async fn retire(&self, former: NodeName, addr: SocketAddr) -> Result<(), EnrolRefusal> {
        if former == *self.raft.name() || self.raft.live().borrow().contains(&former) {
            return Err(EnrolRefusal::Taken { name: former, addr });
        }
        tracing::warn!(node = %former, %addr, "removing a director whose address a new one has");
        let allowed = Command::Security(SecurityChange::NodeAllowed(former.clone()));
        for command in [Command::NodeRemoved(former.clone()), allowed] {
            if let Err(error) = self.raft.propose_and_apply(command, COMMIT_TIMEOUT).await {
                tracing::warn!(node = %former, %error, "cannot replace a director");
                return Err(EnrolRefusal::Taken { name: former, addr });
            }
        }
        Ok(())
    }

    fn is_usable(&self, token: &JoinToken) -> bool {
        let state = self.raft.directory().state();
        let Some(record) = state.security.tokens.get(&token.id()) else { return false };
        state.security.authorities.issuing == Some(record.authority)
            && record.expires_unix_s > BootClock.unix_now().as_secs() + TOKEN_LIFETIME_S / 2
    }

    async fn create_token(&self, name: &NodeName) -> Result<JoinToken, EnrolRefusal> {
        let state = self.raft.directory().state();
        let authority = state.security.authorities.issuing.ok_or(EnrolRefusal::NoDirector)?;
        let secret = JoinToken::generate(authority);
        let at_unix_s = BootClock.unix_now().as_secs();
        let token = Token {
            key: secret.public(),
            roles: Roles::new(Role::ALL).expect("the list of roles is not empty"),
            uses_left: 1,
            expires_unix_s: at_unix_s + TOKEN_LIFETIME_S,
            made_by: self.raft.name().clone(),
            authority,
            labels: state.labels.get(name).cloned().unwrap_or_default(),
        };
        let made =
            Command::Security(SecurityChange::TokenMade { id: secret.id(), token, at_unix_s });
        if let Err(error) = self.raft.propose_and_apply(made, COMMIT_TIMEOUT).await {
            tracing::warn!(node = %name, %error, "cannot create a token for an enrolling director");
            return Err(EnrolRefusal::NoQuorum);
        }
        tracing::info!(node = %name, "a director has the enrolment secret, and may join");
        Ok(secret)
    }

    /// Cancel-safe.
    pub async fn needed_remedy(&self) -> Remedy {
        let superseded = async {
            loop {
                sleep(STANDING_INTERVAL).await;
                if let Some(winner) = self.superseding_director().await {
                    return Remedy::GiveWay { was_replaced: winner.has_replaced(self.raft.id()) };
                }
            }
        };
        // Both arms are cancel-safe.
        tokio::select! {
            remedy = self.others_wiped() => remedy,
            remedy = superseded => remedy,
        }
    }

    /// Finds a director whose state must replace this node's, and which would admit this node.
    async fn superseding_director(&self) -> Option<Standing> {
        let Responder { enrol, addr, .. } = &self.responder;
        let state = self.raft.directory().state();
        let live = self.raft.live().borrow().clone();
        for &other in &enrol.directors {
            let is_live = state.node_at(other.ip()).is_some_and(|node| live.contains(&node.name));
            if other == *addr || (is_live && self.has_quorum()) {
                continue;
            }
            let secret = load_secret(enrol).await.ok()?;
            let question = Question::Standing { name: self.raft.name().clone(), addr: *addr };
            let Ok(Answer::Standing(theirs)) = ask(&secret, other, question).await else {
                continue;
            };
            let state = self.raft.directory().state();
            let must_give_way = if self.is_joining() {
                theirs.cluster_id != self.raft.cluster_id() || theirs.has_replaced(self.raft.id())
            } else {
                theirs.supersedes(other, &state, self.raft.id())
            };
            if must_give_way {
                return Some(theirs);
            }
        }
        None
    }

    /// Resolves once the other directors have proved that no leader can be elected any more.
    /// Cancel-safe, since a blank director keeps asking.
    async fn others_wiped(&self) -> Remedy {
        let Responder { enrol, addr, .. } = &self.responder;
        loop {
            self.asked_without_quorum.notified().await;
            let Ok(secret) = load_secret(enrol).await else { continue };
            let state = self.raft.directory().state();
            let mut directors = enrol.directors.clone();
            directors.extend(state.directors().map(|director| director.addr));
            let round = survey(&secret, &directors, *addr).await;
            let view = self.raft.view().borrow().clone();
            if view.quorum || view.refused.is_some() || !are_all_empty(&round, &enrol.directors) {
                continue;
            }
            if self.is_joining() {
                return Remedy::StartOver;
            }
            if self.is_director() && !is_electable_alone(&state, &view.voters, self.raft.id()) {
                return Remedy::Recover;
            }
        }
    }
}
