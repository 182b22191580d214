//! RPC framing: a method, an encoded request and a size-limited response. Callers and handlers
//! define the payloads.

use super::hello::HelloRefusal;
use lvs_model::codec::{self, CodecError};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use zeroize::Zeroizing;

/// Request limit for non-members: enough for a join or certificate request.
pub const MAX_STRANGERS_QUESTION_BYTES: usize = 4 << 10;
/// Request limit for members: enough for a snapshot of the cluster state.
pub const MAX_QUESTION_BYTES: usize = (32 << 20) + (128 << 10);
/// Limit for any frame after the hello, in either direction.
pub const MAX_FRAME_BYTES: usize = MAX_QUESTION_BYTES + (1 << 10);
/// Response limit for a join: a thousand members and a few CAs.
const MAX_JOINED_BYTES: usize = 1 << 20;
/// Response limit for machine state: an IPVS table with a few hundred thousand entries.
const MAX_MACHINE_BYTES: usize = 32 << 20;
/// Response limit for all other methods.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// Extra time allowed for a message of this size. Assumes 4 MB/s, a third of a 100 Mbit/s link.
pub const fn travel_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 / 4)
}

/// The RPC methods.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Topic {
    /// A Raft protocol message.
    Raft,
    /// Asks the leader to commit a change.
    Propose,
    /// Asks any member for the voters, when no leader is reachable.
    Voters,
    /// A join request to any member, which forwards it unchanged to the leader.
    Join,
    /// Asks a director to sign a certificate request.
    Certify,
    /// Fetches a CA's private key, between directors.
    AuthorityKey,
    /// Gossip that is too long for datagrams.
    Parcel,
    /// Fetches a member's machine state, for `verify` and IPVS listings.
    Machine,
    /// Asks the holder of a VIP group to hand it to another director.
    SwitchOver,
    /// Asks a member to reset its IPVS counters.
    ZeroCounters,
    /// Fetches the position or content of a member's replica. Version 0.1.0 closes the connection
    /// on this and the following methods.
    State,
    /// Exchanges the current addresses of the sender and the voters, when there is no leader.
    Locate,
    /// Transfers the connections of a moving VIP group between directors.
    Handover,
}

impl Topic {
    /// True if non-members may call this method.
    pub fn is_for_strangers(self) -> bool {
        matches!(self, Topic::Join | Topic::Certify)
    }

    /// The response size limit in bytes.
    pub fn answer_limit(self) -> usize {
        match self {
            Topic::Join => MAX_JOINED_BYTES,
            Topic::Machine | Topic::Handover => MAX_MACHINE_BYTES,
            Topic::State => MAX_QUESTION_BYTES,
            Topic::Raft
            | Topic::Propose
            | Topic::Voters
            | Topic::Certify
            | Topic::AuthorityKey
            | Topic::Parcel
            | Topic::SwitchOver
            | Topic::Locate
            | Topic::ZeroCounters => MAX_ANSWER_BYTES,
        }
    }
}

/// A request type, with its method and response type.
pub trait Ask: Serialize + DeserializeOwned + Sync {
    /// Each method has exactly one request type.
    const TOPIC: Topic;
    type Answer: Serialize + DeserializeOwned;
}

/// A request frame.
#[derive(Clone, Serialize, Deserialize)]
pub struct QuestionFrame {
    pub topic: Topic,
    /// The encoded request.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
}

impl QuestionFrame {
    /// Encodes a request. Fails if it is too long.
    pub fn of<Q: Ask>(asked: &Q) -> Result<Self, CodecError> {
        Ok(Self { topic: Q::TOPIC, body: codec::encode(asked, MAX_QUESTION_BYTES)? })
    }

    /// Decodes the request. `Q` must be the type for this method.
    ///
    /// # Errors
    /// The error response to send if decoding fails.
    pub fn read<Q: Ask>(&self) -> Result<Q, AnswerFrame> {
        debug_assert_eq!(self.topic, Q::TOPIC);
        codec::decode(&self.body, MAX_QUESTION_BYTES)
            .map_err(|error| AnswerFrame::Failed(format!("invalid request: {error}")))
    }
}

/// A response frame.
#[derive(Serialize, Deserialize)]
pub enum AnswerFrame {
    /// The encoded response, which may contain a private key.
    Answer(Zeroizing<Vec<u8>>),
    /// The client is rejected and the connection closes.
    Refused(HelloRefusal),
    /// The request failed on this node for now.
    Failed(String),
}

impl AnswerFrame {
    /// Encodes the response to a request of type `Q`.
    pub fn to<Q: Ask>(answer: &Q::Answer) -> Self {
        match codec::encode(answer, Q::TOPIC.answer_limit()) {
            Ok(bytes) => AnswerFrame::Answer(Zeroizing::new(bytes)),
            Err(error) => AnswerFrame::Failed(format!("the response cannot be sent: {error}")),
        }
    }

    /// Encodes a handler's result.
    pub fn of<Q: Ask>(answered: Result<Q::Answer, String>) -> Self {
        answered.map_or_else(AnswerFrame::Failed, |answer| Self::to::<Q>(&answer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct Double(u32);

    impl Ask for Double {
        const TOPIC: Topic = Topic::Voters;
        type Answer = Vec<u8>;
    }

    #[test]
    fn request_round_trips_and_junk_gets_an_error() {
        let question = QuestionFrame::of(&Double(7)).unwrap();
        assert_eq!(question.read::<Double>().ok(), Some(Double(7)));
        let rubbish = QuestionFrame { topic: Topic::Voters, body: vec![255; 9] };
        assert!(
            matches!(rubbish.read::<Double>(), Err(AnswerFrame::Failed(why)) if why.starts_with("invalid request"))
        );
    }

    #[test]
    fn oversized_response_becomes_an_error() {
        assert!(matches!(AnswerFrame::to::<Double>(&vec![1; 9]), AnswerFrame::Answer(_)));
        assert!(matches!(AnswerFrame::to::<Double>(&vec![1; MAX_ANSWER_BYTES + 1]), AnswerFrame::Failed(_)));
        assert!(Topic::Join.answer_limit() > Topic::Certify.answer_limit());
    }
}
