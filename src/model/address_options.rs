//! The prefix length, label and broadcast address with which a director adds a VIP.

use serde::{Deserialize, Serialize};
use std::{fmt, net::Ipv4Addr};

/// Options of `ip address add`. The default is a plain host address.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AddressOptions {
    /// Shorter than a host prefix. The holder gets a route to that network.
    pub prefix: Option<u8>,
    /// An alias such as `eth0:1`. IPv4 only.
    pub label: Option<String>,
    pub broadcast: Option<Ipv4Addr>,
}

/// Renders what follows the address: `/24 brd 10.0.0.255 label eth0:1`.
impl fmt::Display for AddressOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prefix, label, broadcast } = self;
        prefix.iter().try_for_each(|prefix| write!(f, "/{prefix}"))?;
        broadcast.iter().try_for_each(|broadcast| write!(f, " brd {broadcast}"))?;
        label.iter().try_for_each(|label| write!(f, " label {label}"))
    }
}
