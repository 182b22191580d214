//! The RPC that carries bulk gossip messages between members.

use super::{call_error::CallError, directory::Directory, pool::Peers};
use crate::rpc::message::{Method, Rpc, RpcRequest, RpcResponse};
use lvs_model::NodeId;
use lvs_transport::bulk_message::{BulkInbox, BulkMessage};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Long enough for a new connection's handshake on a slow machine.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Gossip that is too long for datagrams.
#[derive(Serialize, Deserialize)]
pub struct BulkRequest {
    /// The sender's session.
    pub session: u64,
    pub body: Vec<u8>,
}

impl Rpc for BulkRequest {
    const METHOD: Method = Method::BulkMessage;
    type Response = ();
}

#[derive(Debug, thiserror::Error)]
pub enum BulkSendError {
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
pub async fn send_bulk_message(
    peers: &Peers,
    directory: &Directory,
    message: BulkMessage,
) -> Result<(), BulkSendError> {
    let BulkMessage { member, session, body } = message;
    let addr = directory.address_of(member).ok_or(BulkSendError::NoMember)?;
    Ok(peers.call(Some(member), addr, &BulkRequest { session, body }, TIMEOUT).await?)
}

/// Queues a member's bulk message and returns the response.
///
/// # Errors
/// The error response, if the request cannot be decoded.
pub fn receive_bulk_message(
    inbox: &BulkInbox,
    member: NodeId,
    request: &RpcRequest,
) -> Result<RpcResponse, RpcResponse> {
    let BulkRequest { session, body } = request.decode()?;
    let queued = inbox.push(BulkMessage { member, session, body });
    Ok(RpcResponse::from_result::<BulkRequest>(queued.map_err(|why| why.to_string())))
}
