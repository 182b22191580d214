//! RPC framing: a method, an encoded request and a size-limited response. Callers and handlers
//! define the payloads.

use super::hello::HelloRefusal;
use lvs_base::budget::CpuBudget;
use lvs_model::codec::{self, CodecError};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use zeroize::Zeroizing;

/// Request limit for non-members: enough for a join or certificate request.
pub const MAX_NON_MEMBER_REQUEST_BYTES: usize = 4 << 10;
/// Request limit for members that cannot lead: enough for a bulk gossip message.
pub const MAX_NON_DIRECTOR_REQUEST_BYTES: usize = 128 << 10;
/// Request limit for directors: enough for a snapshot of the cluster state.
pub const MAX_REQUEST_BYTES: usize = (32 << 20) + (128 << 10);
/// Limit for any frame after the hello, in either direction.
pub const MAX_FRAME_BYTES: usize = MAX_REQUEST_BYTES + (1 << 10);
/// Response limit for a join: a thousand members and a few CAs.
const MAX_JOINED_BYTES: usize = 1 << 20;
/// Response limit for machine state: an IPVS table with a few hundred thousand entries.
const MAX_MACHINE_BYTES: usize = 32 << 20;
/// The same from a member that is not a director. It has no IPVS table, only events and findings.
const MAX_NON_DIRECTOR_MACHINE_BYTES: usize = 4 << 20;
/// Response limit for all other methods.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Extra time allowed for a message of this size. Assumes 4 MB/s, a third of a 100 Mbit/s link.
pub const fn transfer_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 / 4)
}

/// The RPC methods.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Method {
    /// A Raft protocol message.
    Raft,
    /// Asks the leader to commit a change.
    Propose,
    /// Keeps the numbers of the later methods.
    Unused,
    /// A join request to any member, which forwards it unchanged to the leader.
    Join,
    /// Asks a director to sign a certificate request.
    Certify,
    /// Fetches a CA's private key, between directors.
    AuthorityKey,
    /// Gossip that is too long for datagrams.
    BulkMessage,
    /// Fetches a member's machine state, for `verify` and IPVS listings.
    Machine,
    /// Asks the holder of a VIP group to hand it to another director.
    SwitchOver,
    /// Asks a member to reset its IPVS counters.
    ZeroCounters,
    /// Fetches the position or content of a member's replica.
    State,
    /// Exchanges the current addresses of the sender and the voters, when there is no leader.
    Locate,
    /// Transfers the connections of a moving VIP group between directors.
    Handover,
    /// Asks a director that has the same secret whether it is a member, or for a join token.
    Enrol,
    /// Asks the leader whether it reaches the sender, which has just joined.
    CheckPath,
}

impl Method {
    /// True if non-members may call this method.
    pub fn allows_non_members(self) -> bool {
        matches!(self, Method::Join | Method::Certify | Method::Enrol)
    }

    /// The sustained interval between such requests from one peer that is not a director.
    pub fn cost(self) -> Duration {
        Duration::from_millis(match self {
            Method::State => 1000,
            Method::Join | Method::Certify | Method::Enrol => 200,
            Method::Machine | Method::CheckPath => 100,
            Method::Raft
            | Method::Propose
            | Method::Unused
            | Method::AuthorityKey
            | Method::BulkMessage
            | Method::SwitchOver
            | Method::Locate
            | Method::Handover
            | Method::ZeroCounters => 10,
        })
    }

    /// The charge beyond [`Self::cost`] for a request that took this long. The work for `State`
    /// grows with the configuration. `Machine` queries are charged by the task that serves them.
    pub fn further_cost(self, took: Duration) -> Option<Duration> {
        let cost = CpuBudget::one_part_in(10).pause_after(took);
        cost.checked_sub(self.cost()).filter(|_| self == Method::State)
    }

    /// The size limit in bytes of a response from a member that is not a director.
    pub fn non_director_response_limit(self) -> usize {
        match self {
            Method::Machine | Method::Handover => MAX_NON_DIRECTOR_MACHINE_BYTES,
            _ => self.response_limit(),
        }
    }

    /// The response size limit in bytes.
    pub fn response_limit(self) -> usize {
        match self {
            Method::Join => MAX_JOINED_BYTES,
            Method::Machine | Method::Handover => MAX_MACHINE_BYTES,
            Method::State => MAX_REQUEST_BYTES,
            Method::Raft
            | Method::Propose
            | Method::Unused
            | Method::Certify
            | Method::AuthorityKey
            | Method::BulkMessage
            | Method::SwitchOver
            | Method::Locate
            | Method::Enrol
            | Method::CheckPath
            | Method::ZeroCounters => MAX_RESPONSE_BYTES,
        }
    }
}

/// A request type, with its method and response type.
pub trait Rpc: Serialize + DeserializeOwned + Sync {
    /// Each method has exactly one request type.
    const METHOD: Method;
    type Response: Serialize + DeserializeOwned;
}

/// A request frame.
#[derive(Clone, Serialize, Deserialize)]
pub struct RpcRequest {
    pub method: Method,
    /// The encoded request.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
}

impl RpcRequest {
    /// Encodes a request. Fails if it is too long.
    pub fn encode<Q: Rpc>(request: &Q) -> Result<Self, CodecError> {
        Ok(Self { method: Q::METHOD, body: codec::encode(request, MAX_REQUEST_BYTES)? })
    }

    /// Decodes the request. `Q` must be the type for this method.
    ///
    /// # Errors
    /// The error response to send if decoding fails.
    pub fn decode<Q: Rpc>(&self) -> Result<Q, RpcResponse> {
        debug_assert_eq!(self.method, Q::METHOD);
        codec::decode(&self.body, MAX_REQUEST_BYTES)
            .map_err(|error| RpcResponse::Failed(format!("invalid request: {error}")))
    }
}

/// A response frame.
#[derive(Serialize, Deserialize)]
pub enum RpcResponse {
    /// The encoded response, which may contain a private key.
    Success(Zeroizing<Vec<u8>>),
    /// The client is rejected and the connection closes.
    Refused(HelloRefusal),
    /// The request failed on this node for now.
    Failed(String),
}

impl RpcResponse {
    /// Encodes the response to a request of type `Q`.
    pub fn encode<Q: Rpc>(response: &Q::Response) -> Self {
        match codec::encode(response, Q::METHOD.response_limit()) {
            Ok(bytes) => RpcResponse::Success(Zeroizing::new(bytes)),
            Err(error) => RpcResponse::Failed(format!("the response cannot be sent: {error}")),
        }
    }

    /// Encodes a handler's result.
    pub fn from_result<Q: Rpc>(result: Result<Q::Response, String>) -> Self {
        result.map_or_else(RpcResponse::Failed, |response| Self::encode::<Q>(&response))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct Double(u32);

    impl Rpc for Double {
        const METHOD: Method = Method::Unused;
        type Response = Vec<u8>;
    }

    #[test]
    fn request_round_trips_and_junk_gets_an_error() {
        let request = RpcRequest::encode(&Double(7)).unwrap();
        assert_eq!(request.decode::<Double>().ok(), Some(Double(7)));
        let junk = RpcRequest { method: Method::Unused, body: vec![255; 9] };
        assert!(
            matches!(junk.decode::<Double>(), Err(RpcResponse::Failed(why)) if why.starts_with("invalid request"))
        );
    }

    #[test]
    fn oversized_response_becomes_an_error() {
        assert!(matches!(RpcResponse::encode::<Double>(&vec![1; 9]), RpcResponse::Success(_)));
        assert!(matches!(
            RpcResponse::encode::<Double>(&vec![1; MAX_RESPONSE_BYTES + 1]),
            RpcResponse::Failed(_)
        ));
        assert!(Method::Join.response_limit() > Method::Certify.response_limit());
    }

    #[test]
    fn large_state_is_charged_for_its_time() {
        let ms = Duration::from_millis;
        assert_eq!([5, 500].map(|it| Method::State.further_cost(ms(it))), [None, Some(ms(4000))]);
        assert_eq!(Method::Propose.further_cost(ms(500)), None, "it only waits");
    }
}
