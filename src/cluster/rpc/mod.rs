//! RPC between nodes over TLS: peer identification, connection pooling, limits and framing. Other
//! modules define the request types.

pub mod hello;
mod identify;
mod io;
pub mod question;
mod removal_report;
mod sightings;

pub use hello::HelloRefusal;
pub use identify::{BootstrapPeer, PeerStatus, is_plausible};
#[cfg(test)]
pub use io::stream;
pub use io::{
    call_error::CallError,
    directory::{Directory, Published},
    parcels::{ParcelBody, send_parcel, take_parcel},
    pool::{GreetingPurpose, Peers},
    server::{Answers, Asker, Caller, Port, VotingPeer, serve},
    visits::{Visit, VisitInbox},
};
pub use question::{AnswerFrame, Ask, QuestionFrame, Topic, travel_time};
