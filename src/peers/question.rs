//! What nodes ask each other over TCP, as a connection sees it: a topic, the bytes of a question, and an answer of limited length. What the bytes
//! mean is known to the room that asks and answers.

use super::hello::HelloRefusal;
use crate::link::codec::{self, CodecError};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use zeroize::Zeroizing;

/// Longest question of a node that is no member yet: a signed request to join, or one for a certificate.
pub const MAX_STRANGERS_QUESTION_BYTES: usize = 4 << 10;
/// Longest question of a member: a snapshot of the cluster's state.
pub const MAX_QUESTION_BYTES: usize = (32 << 20) + (128 << 10);
/// Longest frame after the hello, either way.
pub const MAX_FRAME_BYTES: usize = MAX_QUESTION_BYTES + (1 << 10);
/// Longest answer to a request to join: a thousand members and some CAs.
const MAX_JOINED_BYTES: usize = 1 << 20;
/// Longest answer about a machine: an IPVS table of some hundred thousand entries.
const MAX_MACHINE_BYTES: usize = 32 << 20;
/// Longest answer to any other question: a result, a certificate chain, a reason.
const MAX_ANSWER_BYTES: usize = 64 << 10;

/// How much longer than a short message one of so many bytes may take: 4 MB in a second, which is a third of what a line of 100 Mbit/s carries.
pub const fn travel_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 / 4)
}

/// What a question is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Topic {
    /// A message of the Raft protocol.
    Raft,
    /// To the leader: commit this change.
    Propose,
    /// To any member, from a node that hears no leader: which nodes vote?
    Voters,
    /// To any member: the request to join. It is passed on to the leader unchanged.
    Join,
    /// To a director: sign this request for a certificate.
    Certify,
    /// From a director to another: the private key of a CA.
    AuthorityKey,
    /// From a member to another: gossip that is too long for datagrams, see `link::parcel`.
    Parcel,
    /// From a member to another: how is your machine? What that is, is known to the room `verify`.
    Machine,
    /// From a director to the holder of a VIP group: hand it over to another director.
    SwitchOver,
    /// From a director to any member: have IPVS count from 0 again.
    ZeroCounters,
    /// From a member to another: how far is your replica, and what is in it? Version 0.1.0 closes
    /// the connection at this topic and the following ones.
    State,
    /// Between members without a leader: where the sender and the voters listen now.
    Locate,
    /// Between directors: the connections of VIP groups that move.
    Handover,
}

impl Topic {
    /// A node that is no member may ask this.
    pub fn is_for_strangers(self) -> bool {
        matches!(self, Topic::Join | Topic::Certify)
    }

    /// Longest answer, in bytes.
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

/// A question with a known answer.
pub trait Ask: Serialize + DeserializeOwned + Sync {
    /// Its topic. Each topic has one type.
    const TOPIC: Topic;
    /// The type of the answer.
    type Answer: Serialize + DeserializeOwned;
}

/// The frame of a question.
#[derive(Clone, Serialize, Deserialize)]
pub struct QuestionFrame {
    /// What it is about.
    pub topic: Topic,
    /// The [`Ask`] of that topic, encoded.
    #[serde(with = "serde_bytes")]
    pub body: Vec<u8>,
}

impl QuestionFrame {
    /// The frame of `asked`.
    ///
    /// # Errors
    /// A question that is too long.
    pub fn of<Q: Ask>(asked: &Q) -> Result<Self, CodecError> {
        Ok(Self { topic: Q::TOPIC, body: codec::encode(asked, MAX_QUESTION_BYTES)? })
    }

    /// What is asked. `Q` must be of this question's topic.
    ///
    /// # Errors
    /// The reply to bytes that are no such question.
    pub fn read<Q: Ask>(&self) -> Result<Q, AnswerFrame> {
        debug_assert_eq!(self.topic, Q::TOPIC);
        codec::decode(&self.body, MAX_QUESTION_BYTES)
            .map_err(|error| AnswerFrame::Failed(format!("the question is not understood: {error}")))
    }
}

/// The frame of an answer.
#[derive(Serialize, Deserialize)]
pub enum AnswerFrame {
    /// The [`Ask::Answer`], encoded. It may hold a private key.
    Answer(Zeroizing<Vec<u8>>),
    /// The connection is refused and closed.
    Refused(HelloRefusal),
    /// The question could not be answered here and now.
    Failed(String),
}

impl AnswerFrame {
    /// The answer to a question of the type `Q`.
    pub fn to<Q: Ask>(answer: &Q::Answer) -> Self {
        match codec::encode(answer, Q::TOPIC.answer_limit()) {
            Ok(bytes) => AnswerFrame::Answer(Zeroizing::new(bytes)),
            Err(error) => AnswerFrame::Failed(format!("the answer cannot be sent: {error}")),
        }
    }

    /// What `answered` gives, or why it could not be done.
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
    fn a_question_is_read_as_it_was_asked_and_rubbish_is_answered() {
        let question = QuestionFrame::of(&Double(7)).unwrap();
        assert_eq!(question.read::<Double>().ok(), Some(Double(7)));
        let rubbish = QuestionFrame { topic: Topic::Voters, body: vec![255; 9] };
        assert!(
            matches!(rubbish.read::<Double>(), Err(AnswerFrame::Failed(why)) if why.starts_with("the question is not understood"))
        );
    }

    #[test]
    fn an_answer_that_is_too_long_is_a_failure() {
        assert!(matches!(AnswerFrame::to::<Double>(&vec![1; 9]), AnswerFrame::Answer(_)));
        assert!(matches!(AnswerFrame::to::<Double>(&vec![1; MAX_ANSWER_BYTES + 1]), AnswerFrame::Failed(_)));
        assert!(Topic::Join.answer_limit() > Topic::Certify.answer_limit());
    }
}
