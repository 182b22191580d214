//! The questions and answers of enrolment, and their authentication by the secret.

use super::standing::Standing;
use crate::rpc::{Method, Rpc, message::MAX_NON_MEMBER_REQUEST_BYTES};
use lvs_model::{Level, NodeName, codec};
use lvs_transport::enrol_secret::{Binding, EnrolSecret, Tag};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::BTreeSet, net::SocketAddr};
use zeroize::Zeroizing;

/// An encoded [`EnrolRequest`] or [`EnrolResponse`] with its tag.
#[derive(Serialize, Deserialize)]
pub struct Sealed {
    body: Zeroizing<Vec<u8>>,
    pub(super) tag: Tag,
}

impl Rpc for Sealed {
    const METHOD: Method = Method::Enrol;
    type Response = Result<Sealed, Unverified>;
}

impl Sealed {
    pub fn new(secret: &EnrolSecret, binding: Binding, content: &impl Serialize) -> Self {
        let body = codec::encode(content, MAX_NON_MEMBER_REQUEST_BYTES);
        let body = Zeroizing::new(body.expect("enrolment messages are bounded in size"));
        Self { tag: secret.tag(binding, &body), body }
    }

    /// Decodes the content only if the tag is right.
    pub fn open<T: DeserializeOwned>(
        &self,
        secret: &EnrolSecret,
        binding: Binding,
    ) -> Result<T, Unverified> {
        if !secret.verify(binding, &self.body, &self.tag) {
            return Err(Unverified::OtherSecret);
        }
        codec::decode(&self.body, MAX_NON_MEMBER_REQUEST_BYTES).map_err(|_| Unverified::Unreadable)
    }
}

/// The reason why a peer's message was not read. Anyone can claim it, so it is only reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Unverified {
    #[error("it has another secret: copy the same `secret_file` to every director")]
    OtherSecret,
    #[error("it has no [enrol] or no usable secret: run `lvs-agent validate` there")]
    NoSecret,
    #[error("it has an incompatible version of lvs-agent")]
    Unreadable,
}

#[derive(Serialize, Deserialize)]
pub struct EnrolRequest {
    /// Makes the tag unique, so that an earlier response cannot be replayed.
    pub nonce: [u8; 16],
    pub question: Question,
}

#[derive(Serialize, Deserialize)]
pub enum Question {
    Membership,
    Token {
        name: NodeName,
        addr: SocketAddr,
    },
    /// Answered only if the member would admit this node.
    Standing {
        name: NodeName,
        addr: SocketAddr,
    },
}

#[derive(Serialize, Deserialize)]
pub struct EnrolResponse {
    /// The responder's `address`, so that it cannot be taken for another director.
    pub from: SocketAddr,
    pub answer: Answer,
}

/// It has no `Debug`, because of the token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The node has no identity, and lists these directors.
    Blank(BTreeSet<SocketAddr>),
    /// The node has no state, but founds nothing: it was admitted, or has been a member before.
    Joining,
    Member,
    Token(Zeroizing<String>),
    Refused(EnrolRefusal),
    Standing(Standing),
}

/// The reason why a member gives no token. It is worded for the node that has asked.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum EnrolRefusal {
    #[error("it is not a director of a cluster now")]
    NoDirector,
    /// Not sent any more. It keeps the numbers of the later variants.
    #[error("its cluster is at level {0}")]
    Level(Level),
    #[error("its `directors` lacks this node: add the address there, and reload")]
    NotListed,
    #[error(
        "{0} at this address was removed from the cluster's directors: to admit it again, run \
         `lvs-agent node allow {0}` there"
    )]
    Removed(NodeName),
    #[error(
        "this node's name or address is taken by {name} at {addr}: correct the host name or \
         `node`, or run `lvs-agent node remove {name}` there, and for a director \
         `lvs-agent node allow {name}`"
    )]
    Taken { name: NodeName, addr: SocketAddr },
    #[error("its cluster has no quorum: if that lasts, see `lvs-agent status` there")]
    NoQuorum,
}

/// The reason why a call brought no answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoAnswer {
    #[error("no answer: {0}")]
    Silent(String),
    #[error(transparent)]
    Unverified(#[from] Unverified),
    #[error("the director with the address {0} answers there: list each director once")]
    OtherNode(SocketAddr),
    /// An agent accepted the connection, but not the request.
    #[error("{0}")]
    Failed(String),
}

/// The outcome of one question to each of several nodes.
pub type AnswerRound = Vec<(SocketAddr, Result<Answer, NoAnswer>)>;
