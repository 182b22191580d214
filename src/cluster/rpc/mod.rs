//! RPC between nodes over TLS: peer identification, connection pooling, limits and framing. Other
//! modules define the request types.

mod address_hints;
pub mod hello;
mod identify;
mod io;
pub(crate) mod message;
mod removal_report;

pub use hello::HelloRefusal;
pub use identify::{BootstrapPeer, PeerStatus, is_plausible};
#[cfg(test)]
pub use io::stream;
pub use io::{
    bulk::{BulkRequest, receive_bulk_message, send_bulk_message},
    call_error::CallError,
    directory::{Directory, PublishedState},
    inbound::{InboundRequest, RequestInbox},
    pool::{GreetingPurpose, Peers},
    server::{Caller, ClientIdentity, RpcHandler, RpcServer, VotingPeer, serve},
};
pub use message::{Method, Rpc, RpcRequest, RpcResponse, transfer_time};

#[cfg(feature = "testing")]
pub use message::MAX_FRAME_BYTES;
