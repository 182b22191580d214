//! Reasons for refusing a change to the security state.

use crate::{Fingerprint, IdentityName, KeyId, NodeName, TokenId};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum SecurityRefusal {
    /// The token never existed, is used up or revoked, or expired long ago.
    #[error(
        "token {0} is not valid: it is used up, revoked, expired, from another cluster, or older \
         than a director's departure; create one with `lvs-agent token create`"
    )]
    NoSuchToken(TokenId),
    #[error(
        "token {0} has expired according to the leader's clock: create another with `lvs-agent \
         token create`, or correct the leader's clock if it is wrong"
    )]
    TokenExpired(TokenId),
    #[error(
        "token {id} allows {allowed}, but this node requests {asked}: create one with `lvs-agent \
         token create --roles {asked}`; if the roles are the mistake, run `lvs-agent configure \
         --roles ROLES` here"
    )]
    TokenRoles {
        id: TokenId,
        allowed: String,
        /// The requested roles, separated by commas.
        asked: String,
    },
    #[error("there are already {0} {1}: revoke some first")]
    TooMany(usize, String),
    #[error("there is no gossip key {0}")]
    NoSuchKey(KeyId),
    #[error("gossip key {0} is in use")]
    KeyInUse(KeyId),
    #[error("CA {0} is not trusted")]
    NoSuchAuthority(Fingerprint),
    #[error("CA {0} is the issuing CA")]
    AuthorityInUse(Fingerprint),
    #[error("a rotation is in progress: wait for it to finish (`lvs-agent status`)")]
    Rotating,
    #[error(
        "this cluster uses an external CA ([tls] in agent.toml): rotate that CA with its own tools"
    )]
    NotOurs,
    #[error("no remote identity is named {0}")]
    NoSuchIdentity(IdentityName),
    #[error("{0} is not barred: run `lvs-agent join SEED` on it")]
    NotBarred(NodeName),
    /// Names are only barred with an external CA.
    #[error(
        "{0} is not barred: create a token with `lvs-agent token create`, and run \
         `lvs-agent join SEED --token T` on {0}"
    )]
    NeedsToken(NodeName),
    #[error(
        "{0} removed nodes are already barred: unbar those whose certificates have expired \
         (`lvs-agent node allow NAME`), then remove this one"
    )]
    TooManyBarred(usize),
    /// The token to revoke does not exist.
    #[error("token {0} does not exist: see `lvs-agent token list`")]
    NotThere(TokenId),
}
