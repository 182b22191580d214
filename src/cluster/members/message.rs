//! RPC types for joining, certificates, CA keys and address discovery.

use super::request::{CertifyRefusal, JoinAccepted, JoinRefusal, SignedJoin};
use lvs_model::{Fingerprint, NodeId};
use crate::rpc::{Ask, Topic};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use zeroize::Zeroizing;

impl Ask for SignedJoin {
    const TOPIC: Topic = Topic::Join;
    type Answer = Result<JoinAccepted, JoinRefusal>;
}

/// Asks a director to sign a certificate.
#[derive(Serialize, Deserialize)]
pub struct CertifyRequest {
    /// A certificate request (PKCS#10, DER) signed with a member's key.
    pub csr: Vec<u8>,
}

impl Ask for CertifyRequest {
    const TOPIC: Topic = Topic::Certify;
    /// The certificate (DER), followed by the CA's.
    type Answer = Result<Vec<Vec<u8>>, CertifyRefusal>;
}

/// Asks another director for this CA's private key.
#[derive(Serialize, Deserialize)]
pub struct AuthorityKeyOf(pub Fingerprint);

impl Ask for AuthorityKeyOf {
    const TOPIC: Topic = Topic::AuthorityKey;
    /// PKCS#8.
    type Answer = Zeroizing<Vec<u8>>;
}

/// Announces a member's address and requests the receiver's.
#[derive(Serialize, Deserialize)]
pub struct Locate {
    /// The sender's address, from its agent.toml.
    pub addr: SocketAddr,
}

impl Ask for Locate {
    const TOPIC: Topic = Topic::Locate;
    type Answer = Located;
}

/// The response to [`Locate`].
#[derive(Serialize, Deserialize)]
pub struct Located {
    pub node: NodeId,
    /// The responder's address, from its agent.toml.
    pub addr: SocketAddr,
    /// New addresses that voters have announced to the responder.
    pub moved_voters: Vec<SocketAddr>,
    /// The sender's registered address, if the responder has a quorum and so a current state.
    pub recorded: Option<SocketAddr>,
}
