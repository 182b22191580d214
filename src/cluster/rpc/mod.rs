//! RPC between nodes over TLS: peer identification, connection pooling, limits and framing. Other
//! modules define the request types.

pub mod hello;
mod identify;
mod io;
pub(crate) mod message;
mod removal_report;
mod address_hints;

pub use hello::HelloRefusal;
pub use identify::{BootstrapPeer, PeerStatus, is_plausible};
#[cfg(test)]
pub use io::stream;
pub use io::{
    call_error::CallError,
    directory::{Directory, PublishedState},
    bulk::{BulkRequest, send_bulk_message, receive_bulk_message},
    pool::{GreetingPurpose, Peers},
    server::{RpcHandler, ClientIdentity, Caller, RpcServer, VotingPeer, serve},
    inbound::{InboundRequest, RequestInbox},
};
pub use message::{RpcResponse, Rpc, RpcRequest, Method, transfer_time};

#[cfg(feature = "testing")]
pub use message::MAX_FRAME_BYTES;

