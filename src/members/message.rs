//! The questions that nodes ask members to join, to get a certificate, and to fetch a CA's key.

use super::request::{CertifyRefusal, JoinAccepted, JoinRefusal, SignedJoin};
use crate::{
    model::{Fingerprint, NodeId},
    peers::{Ask, Topic},
};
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
    /// A request for a certificate (PKCS#10, DER), by the key of a member.
    pub csr: Vec<u8>,
}

impl Ask for CertifyRequest {
    const TOPIC: Topic = Topic::Certify;
    /// The certificate (DER), and the CA's after it.
    type Answer = Result<Vec<Vec<u8>>, CertifyRefusal>;
}

/// A director asks another one for the private key of this CA.
#[derive(Serialize, Deserialize)]
pub struct AuthorityKeyOf(pub Fingerprint);

impl Ask for AuthorityKeyOf {
    const TOPIC: Topic = Topic::AuthorityKey;
    /// PKCS#8.
    type Answer = Zeroizing<Vec<u8>>;
}

/// A member says where it listens, and asks another the same.
#[derive(Serialize, Deserialize)]
pub struct Locate {
    /// The sender's address, from its agent.toml.
    pub addr: SocketAddr,
}

impl Ask for Locate {
    const TOPIC: Topic = Topic::Locate;
    type Answer = Located;
}

/// The answer to [`Locate`].
#[derive(Serialize, Deserialize)]
pub struct Located {
    /// The member that answers.
    pub node: NodeId,
    /// Its address, from its agent.toml.
    pub addr: SocketAddr,
    /// The new addresses that voters have announced to it.
    pub moved_voters: Vec<SocketAddr>,
    /// The sender's address in its state, if it has a quorum and that state is therefore current.
    pub recorded: Option<SocketAddr>,
}
