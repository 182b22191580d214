//! The RPC that carries bulk gossip messages between members.

use super::{call_error::CallError, directory::Directory, pool::Peers};
use lvs_transport::parcel::{Parcel, ParcelInbox};
use lvs_model::NodeId;
use crate::rpc::question::{AnswerFrame, Ask, QuestionFrame, Topic};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Long enough for a new connection's handshake on a slow machine.
const WITHIN: Duration = Duration::from_secs(4);

/// Gossip that is too long for datagrams.
#[derive(Serialize, Deserialize)]
pub struct ParcelBody {
    /// The sender's session.
    pub session: u64,
    pub body: Vec<u8>,
}

impl Ask for ParcelBody {
    const TOPIC: Topic = Topic::Parcel;
    type Answer = ();
}

#[derive(Debug, thiserror::Error)]
pub enum NotSent {
    #[error("no member has that node ID")]
    NoMember,
    /// The member did not respond, or rejected the message.
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Sends a bulk message to its recipient. It may arrive twice.
///
/// # Errors
/// The message may not have arrived.
pub async fn send_parcel(peers: &Peers, directory: &Directory, parcel: Parcel) -> Result<(), NotSent> {
    let Parcel { member, session, body } = parcel;
    let addr = directory.address_of(member).ok_or(NotSent::NoMember)?;
    Ok(peers.call(Some(member), addr, &ParcelBody { session, body }, WITHIN).await?)
}

/// Queues a member's bulk message and returns the response.
///
/// # Errors
/// The error response, if the request cannot be decoded.
pub fn take_parcel(slot: &ParcelInbox, member: NodeId, question: &QuestionFrame) -> Result<AnswerFrame, AnswerFrame> {
    let ParcelBody { session, body } = question.read()?;
    let taken = slot.take(Parcel { member, session, body });
    Ok(AnswerFrame::of::<ParcelBody>(taken.map_err(|why| why.to_string())))
}
