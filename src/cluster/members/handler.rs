//! A member's RPC handler: serves join, certificate and CA key requests, and routes all others.

use super::{
    admit::Admitter,
    certify::Certifier,
    enrol::{Enroller, no_secret},
    locate::handle_locate,
    message::{CertifyRequest, CheckPath, FetchAuthorityKey, Locate},
    path_check_io,
    request::{CertifyRefusal, JoinAccepted, JoinRefusal, SignedJoin},
};
use crate::{
    raft::{RaftNode, RaftServer},
    rpc::{
        Caller, ClientIdentity, Method, PeerStatus, RequestInbox, RpcHandler, RpcRequest,
        RpcResponse, VotingPeer, receive_bulk_message,
    },
};
use futures_util::{FutureExt, future::BoxFuture};
use lvs_model::NodeId;
use lvs_transport::{bulk_message::BulkInbox, certificate::Certificate};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::watch;

/// Routes each request to the part of the member that serves it.
pub(super) struct MemberHandler {
    pub raft: RaftNode,
    pub raft_server: RaftServer,
    pub admitter: Admitter,
    pub certifier: Certifier,
    pub enroller: watch::Sender<Option<Arc<Enroller>>>,
    /// This node's listen address.
    pub addr: SocketAddr,
    pub bulk_inbox: BulkInbox,
    pub request_inbox: RequestInbox,
}

impl RpcHandler for MemberHandler {
    fn voters(&self) -> Vec<VotingPeer> {
        self.raft.voters()
    }

    fn handle<'a>(&'a self, caller: &'a Caller, request: RpcRequest) -> BoxFuture<'a, RpcResponse> {
        async move {
            let result = match &caller.identity {
                ClientIdentity::NonMember { certificate } => {
                    self.handle_non_member(caller, certificate.as_ref(), &request).await
                }
                ClientIdentity::Member { id, certificate } => {
                    self.handle_member(*id, certificate, &request).await
                }
            };
            result.unwrap_or_else(|reply| reply)
        }
        .boxed()
    }
}

impl MemberHandler {
    async fn handle_non_member(
        &self,
        caller: &Caller,
        certificate: Option<&Certificate>,
        request: &RpcRequest,
    ) -> Result<RpcResponse, RpcResponse> {
        match request.method {
            Method::Join => {
                let signed = request.decode()?;
                Ok(RpcResponse::encode::<SignedJoin>(
                    &self.admit(caller, certificate, signed).await,
                ))
            }
            Method::Certify => {
                let CertifyRequest { csr } = request.decode()?;
                Ok(RpcResponse::encode::<CertifyRequest>(&self.certify(caller, &csr).await))
            }
            Method::Enrol => {
                let enroller = self.enroller.borrow().clone();
                let Some(enroller) = enroller else { return Ok(no_secret()) };
                Ok(enroller.handle(caller, request).await)
            }
            Method::Raft
            | Method::Propose
            | Method::Unused
            | Method::AuthorityKey
            | Method::BulkMessage
            | Method::Machine
            | Method::SwitchOver
            | Method::State
            | Method::Locate
            | Method::CheckPath
            | Method::Handover
            | Method::ZeroCounters => {
                Err(RpcResponse::Failed("only members may make this request".to_owned()))
            }
        }
    }

    async fn handle_member(
        &self,
        id: NodeId,
        certificate: &Certificate,
        request: &RpcRequest,
    ) -> Result<RpcResponse, RpcResponse> {
        let status = self.raft.directory().status(certificate, id);
        if let Some(reply) =
            self.raft_server.handle_request((id, certificate), &status, request).await
        {
            return Ok(reply);
        }
        let status = status.map_err(|refusal| self.raft_server.refusal_response(id, refusal))?;
        match request.method {
            // Forwarded by a member, so it is not forwarded again.
            Method::Join => {
                let signed: SignedJoin = request.decode()?;
                Ok(RpcResponse::encode::<SignedJoin>(&self.admitter.admit_forwarded(signed).await))
            }
            Method::Certify => {
                let CertifyRequest { csr } = request.decode()?;
                Ok(RpcResponse::encode::<CertifyRequest>(&self.certifier.certify(&csr).await))
            }
            Method::AuthorityKey => {
                let key_request: FetchAuthorityKey = request.decode()?;
                Ok(RpcResponse::from_result::<FetchAuthorityKey>(
                    self.export_authority_key(&status, &key_request).await,
                ))
            }
            Method::Locate => Ok(RpcResponse::encode::<Locate>(&handle_locate(
                &self.raft,
                self.addr,
                id,
                request.decode()?,
            ))),
            Method::Enrol => Err(RpcResponse::Failed("a member cannot enrol".to_owned())),
            Method::CheckPath => {
                let report = path_check_io::report(&self.raft, id, request.decode()?).await;
                Ok(RpcResponse::from_result::<CheckPath>(report))
            }
            Method::BulkMessage => receive_bulk_message(&self.bulk_inbox, id, request),
            Method::Machine => {
                let is_director = self.raft.directory().is_director(certificate, id);
                Ok(self.request_inbox.submit(request.clone(), (!is_director).then_some(id)).await)
            }
            Method::SwitchOver | Method::ZeroCounters | Method::Handover
                if matches!(status, PeerStatus::Member { director: true, .. }) =>
            {
                Ok(self.request_inbox.submit(request.clone(), None).await)
            }
            Method::SwitchOver | Method::Handover => {
                Err(RpcResponse::Failed("only directors may move VIPs".to_owned()))
            }
            Method::ZeroCounters => {
                Err(RpcResponse::Failed("only directors may reset IPVS counters".to_owned()))
            }
            Method::Unused => Err(RpcResponse::Failed("unknown request".to_owned())),
            Method::Raft | Method::Propose | Method::State => {
                Err(RpcResponse::Failed("this node's raft does not handle this request".to_owned()))
            }
        }
    }

    async fn export_authority_key(
        &self,
        status: &PeerStatus,
        FetchAuthorityKey(authority): &FetchAuthorityKey,
    ) -> Result<zeroize::Zeroizing<Vec<u8>>, String> {
        let PeerStatus::Member { record, director: true } = status else {
            return Err("only directors may fetch the CA key".to_owned());
        };
        let key = self.certifier.authority_key(authority).await?;
        tracing::info!(node = %record.name, %authority, "sent the CA key to a director");
        Ok(key)
    }

    async fn admit(
        &self,
        caller: &Caller,
        certificate: Option<&Certificate>,
        signed: SignedJoin,
    ) -> Result<JoinAccepted, JoinRefusal> {
        if let Some(wait) = caller.limits.retry_after(caller.from.ip()) {
            return Err(JoinRefusal::TooOften { wait_s: rounded_up(wait) });
        }
        let (name, admitted) = match signed.verify() {
            Ok(join) => {
                (Some(join.request().name.clone()), self.admitter.admit(&join, certificate).await)
            }
            Err(refusal) => (None, Err(refusal)),
        };
        let refused = admitted.as_ref().err().filter(|refusal| !refusal.is_transient());
        if let Some(reason) = refused.filter(|_| caller.limits.record_failure(caller.from.ip())) {
            let node = name.as_ref().map_or("(unverified)", |name| name.as_str());
            tracing::warn!(node, from = %caller.from, %reason, "join request rejected");
        }
        admitted
    }

    async fn certify(&self, caller: &Caller, csr: &[u8]) -> Result<Vec<Vec<u8>>, CertifyRefusal> {
        // Exempt members from the rate limit: one with an untrusted certificate fails every
        // connection, and needs this request to recover.
        let is_member_address = self.raft.directory().is_member_address(caller.from.ip());
        if let Some(wait) =
            caller.limits.retry_after(caller.from.ip()).filter(|_| !is_member_address)
        {
            return Err(CertifyRefusal::TooOften { wait_s: rounded_up(wait) });
        }
        let certified = self.certifier.certify(csr).await;
        if let Err(reason @ (CertifyRefusal::NoMember | CertifyRefusal::Request(_))) = &certified
            && caller.limits.record_failure(caller.from.ip())
        {
            tracing::warn!(from = %caller.from, %reason, "certificate request rejected");
        }
        certified
    }
}

fn rounded_up(wait: Duration) -> u64 {
    wait.as_secs() + u64::from(wait.subsec_nanos() > 0)
}
