//! DNS health checks.

use super::{keys::CheckKeys, steps::Transport};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct DnsCheck {
    pub transport: Transport,
    /// The name to query, without the trailing dot.
    pub name: String,
    /// The record type, such as `A` or `SOA`.
    pub record: String,
    /// A record that the answer must contain, in zone file syntax. If `None`, any successful
    /// response passes.
    pub answer: Option<String>,
}

pub const DEFAULT_RECORD: &str = "A";

impl DnsCheck {
    pub(super) fn keys(&self) -> CheckKeys {
        let Self { transport, name, record, answer } = self;
        let mut keys = CheckKeys::default();
        if *transport != Transport::Udp {
            keys.text("transport", &transport.to_string());
        }
        keys.text("name", name);
        if record != DEFAULT_RECORD {
            keys.text("record", record);
        }
        keys.optional("answer", answer.as_deref());
        keys
    }
}
