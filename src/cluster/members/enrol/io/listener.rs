//! Answers "blank" on the cluster port of a director that has no identity.

use super::exchange::Responder;
use crate::{
    io::BootClock,
    members::{NodeIdentity, Past, enrol::message::Answer},
    rpc::{
        self, BootstrapPeer, Caller, Directory, Method, PublishedState, RpcHandler, RpcRequest,
        RpcResponse, RpcServer, VotingPeer,
    },
};
use futures_util::{FutureExt, future::BoxFuture};
use lvs_base::{clock::Clock, tasks::blocking};
use lvs_config::{AgentConfig, EnrolConfig};
use lvs_model::NodeId;
use lvs_transport::{
    authority::{self, Authority, NodeSubject},
    node_key::NodeKey,
    tls::{Credentials, TlsIdentity, Trust},
};
use std::{path::PathBuf, sync::Arc};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// Placeholders for the fields that a certificate must have.
const NO_CLUSTER: &str = "0000000000000000";
const NO_ID: NodeId = NodeId(u64::MAX);

/// Serves until it is dropped, which also closes its connections.
pub async fn serve(listener: TcpListener, config: &AgentConfig, enrol: &EnrolConfig) {
    let credentials = throwaway_credentials(config);
    // Members keep calling a wiped node. As known peers, they are not blocked for those failures.
    let peer = |&addr| BootstrapPeer { id: NO_ID, name: config.node.clone(), addr };
    let peers: Vec<BootstrapPeer> = enrol.directors.iter().map(peer).collect();
    let directory = Directory::new(NO_ID, "", watch::channel(PublishedState::default()).1, &peers);
    let responder = Responder::new(enrol.clone(), config.address, credentials.clone());
    let handler = Arc::new(Blank { responder, data_dir: config.data_dir.clone() });
    let server = RpcServer { me: NO_ID, directory, credentials, handler };
    let shutdown = CancellationToken::new();
    let _closes_connections = shutdown.clone().drop_guard();
    rpc::serve(listener, server, shutdown).await;
}

fn throwaway_credentials(config: &AgentConfig) -> Credentials {
    let key = NodeKey::generate();
    let now = BootClock.unix_now();
    let subject =
        NodeSubject { cluster_id: NO_CLUSTER, name: &config.node, id: NO_ID, roles: &config.roles };
    let signed =
        Authority::generate(NO_CLUSTER, now).sign_node(&authority::request(&key), &subject, now);
    let chain = vec![signed.expect("a fresh CA signs a fresh key").der];
    let identity = TlsIdentity { chain, key: Zeroizing::new(key.pkcs8().to_vec()) };
    Credentials::new(Some(identity), Trust::Authorities(Vec::new())).expect("the key matches")
}

struct Blank {
    responder: Responder,
    data_dir: PathBuf,
}

impl Blank {
    async fn answer(&self) -> Answer {
        let data_dir = self.data_dir.clone();
        let directors = self.responder.enrol.directors.clone();
        blocking(move || match Past::read(&data_dir) {
            None => Answer::Blank(directors),
            // The volume has just arrived.
            Some(_) if NodeIdentity::check_absent(&data_dir).is_err() => Answer::Member,
            Some(_) => Answer::Joining,
        })
        .await
    }
}

impl RpcHandler for Blank {
    fn voters(&self) -> Vec<VotingPeer> {
        Vec::new()
    }

    fn handle<'a>(&'a self, caller: &'a Caller, request: RpcRequest) -> BoxFuture<'a, RpcResponse> {
        async move {
            if request.method != Method::Enrol {
                return RpcResponse::Failed("it is not in a cluster yet".to_owned());
            }
            self.responder.respond(caller, &request, |_| self.answer()).await
        }
        .boxed()
    }
}
