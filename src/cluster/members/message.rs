//! RPC types for joining, certificates, CA keys and address discovery.

use super::request::{CertifyRefusal, JoinAccepted, JoinRefusal, SignedJoin};
use crate::rpc::{Method, Rpc};
use lvs_model::{Fingerprint, NodeId};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use zeroize::Zeroizing;

impl Rpc for SignedJoin {
    const METHOD: Method = Method::Join;
    type Response = Result<JoinAccepted, JoinRefusal>;
}

/// Asks a director to sign a certificate.
#[derive(Serialize, Deserialize)]
pub struct CertifyRequest {
    /// A certificate request (PKCS#10, DER) signed with a member's key.
    pub csr: Vec<u8>,
}

impl Rpc for CertifyRequest {
    const METHOD: Method = Method::Certify;
    /// The certificate (DER), followed by the CA's.
    type Response = Result<Vec<Vec<u8>>, CertifyRefusal>;
}

/// Asks another director for this CA's private key.
#[derive(Serialize, Deserialize)]
pub struct FetchAuthorityKey(pub Fingerprint);

impl Rpc for FetchAuthorityKey {
    const METHOD: Method = Method::AuthorityKey;
    /// PKCS#8.
    type Response = Zeroizing<Vec<u8>>;
}

/// Announces a member's address and requests the receiver's.
#[derive(Serialize, Deserialize)]
pub struct Locate {
    /// The sender's address, from its agent.toml.
    pub addr: SocketAddr,
}

impl Rpc for Locate {
    const METHOD: Method = Method::Locate;
    type Response = LocateResponse;
}

/// The response to [`Locate`].
#[derive(Serialize, Deserialize)]
pub struct LocateResponse {
    pub node: NodeId,
    /// The responder's address, from its agent.toml.
    pub addr: SocketAddr,
    /// New addresses that voters have announced to the responder.
    pub moved_voters: Vec<SocketAddr>,
    /// The sender's registered address, if the responder has a quorum and so a current state.
    pub recorded: Option<SocketAddr>,
}

/// Asks the leader whether it reaches the sender at its registered address.
#[derive(Serialize, Deserialize)]
pub struct CheckPath {
    /// Also test TCP, by connecting to the sender.
    pub call_back: bool,
}

impl Rpc for CheckPath {
    const METHOD: Method = Method::CheckPath;
    type Response = PathReport;
}

/// The response to [`CheckPath`].
#[derive(Serialize, Deserialize)]
pub enum PathReport {
    AskLeader(NodeId, SocketAddr),
    /// The leader's TCP connection to the sender failed.
    NoConnection {
        to: SocketAddr,
        why: String,
    },
    Gossip {
        hears_sender: bool,
        /// The number of members that the leader hears.
        live: usize,
    },
}
