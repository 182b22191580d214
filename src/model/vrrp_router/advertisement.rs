//! The content of a VRRP advertisement, independent of its encoding.

pub use crate::vrrp::OWNER;
use std::{fmt, net::IpAddr, time::Duration};

/// The priority with which a Master resigns (RFC 9568 §5.2.4).
pub const RESIGN_PRIORITY: u8 = 0;

/// A Master's periodic advertisement (RFC 9568 §5.2).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Advertisement {
    pub version: VrrpVersion,
    /// Virtual router id, 1 to 255. Unique per network and address family.
    pub vrid: u8,
    /// 1 to 254, [`OWNER`] or [`RESIGN_PRIORITY`].
    pub priority: u8,
    /// This Master's advertisement interval.
    pub interval: Duration,
    /// The virtual addresses, all of one family.
    pub addresses: Vec<IpAddr>,
}

/// Protocol version. Different versions do not interoperate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VrrpVersion {
    /// RFC 3768: IPv4 only, intervals of whole seconds.
    V2(Authentication),
    /// RFC 9568: IPv4 and IPv6, intervals of centiseconds.
    V3,
}

/// Authentication of a version 2 advertisement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Authentication {
    /// No authentication (RFC 3768 §5.3.6).
    None,
    /// A cleartext password (RFC 2338 §5.3.6; keepalived's `auth_type PASS`).
    SimpleText(Password),
}

/// The eight bytes of a simple text password (RFC 2338 §5.3.10). `Debug` does not show them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Password(pub [u8; 8]);

impl Password {
    /// Truncates or zero-pads `text` to eight bytes, as keepalived does with `auth_pass`.
    pub fn from_text(text: &str) -> Self {
        let mut bytes = [0; 8];
        bytes.iter_mut().zip(text.bytes()).for_each(|(byte, of_text)| *byte = of_text);
        Self(bytes)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}
