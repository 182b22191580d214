//! The matches and statements of a rule, one for each phrase of its `nft` listing.

use lvs_model::{PortRange, Protocol};
use std::{fmt, net::IpAddr, time::Duration};

/// TCP flags (RFC 9293 §3.1).
pub const FIN: u8 = 0x01;
pub const SYN: u8 = 0x02;
pub const RST: u8 = 0x04;
pub const ACK: u8 = 0x10;
pub const ICMP: u8 = libc::IPPROTO_ICMP as u8;
pub const ICMPV6: u8 = libc::IPPROTO_ICMPV6 as u8;
/// The index of `lo`, the same in every network namespace.
pub const LOOPBACK_INDEX: u32 = 1;
/// A value of [`Field::SaddrType`].
pub const LOCAL: u32 = libc::RTN_LOCAL as u32;
/// A value of [`Field::LinkType`].
pub const ETHERNET: [u8; 2] = libc::ARPHRD_ETHER.to_ne_bytes();

pub type Rule = Vec<Expr>;
/// The fields that are concatenated into the key of a set.
pub type SetKey = &'static [Field];

/// A `String` names a set or a chain.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Expr {
    /// `FIELD & MASK == VALUE`, or `!=`
    Match {
        field: Field,
        mask: Option<Value>,
        is_equal: bool,
        value: Value,
    },
    /// `FIELD FIRST-LAST`
    Within(Field, PortRange),
    /// `KEY @SET`
    In(SetKey, String),
    /// `KEY != @SET`
    NotIn(SetKey, String),
    /// `add @SET { KEY timeout TIME }`. An existing element stays as it is.
    Add(String, SetKey, Option<Duration>),
    /// `update @SET { KEY timeout TIME }`. An existing element's timeout starts again.
    Update(String, SetKey, Option<Duration>),
    /// `delete @SET { KEY }`
    Delete(String, SetKey),
    /// `add @MAP { KEY timeout TIME : meta mark }`, for a key of up to 16 bytes
    SaveMark(String, SetKey, Duration),
    /// `meta mark set KEY map @MAP`
    RestoreMark(String, SetKey),
    /// `FIELD set VALUE`
    Assign(Field, Value),
    /// The same in a fragment, which has no transport checksum to correct.
    AssignInFragment(Field, Value),
    /// `FIELD set OTHER`
    AssignFrom(Field, Field),
    /// `FIELD set FIELD & MASK ^ XOR`. It corrects no checksum.
    Alter {
        field: Field,
        mask: Value,
        xor: Value,
    },
    /// `tcp option maxseg size set SIZE`
    ClampMss(u16),
    Masquerade,
    NoTrack,
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

pub fn is_in(key: SetKey, set: &str) -> Expr {
    Expr::In(key, set.to_owned())
}

pub fn is_not_in(key: SetKey, set: &str) -> Expr {
    Expr::NotIn(key, set.to_owned())
}

pub fn goto(chain: &str) -> Expr {
    Expr::Goto(chain.to_owned())
}

/// Matches all fragments but the first (RFC 791 §3.1, RFC 8200 §4.5).
pub fn is_later_fragment(is_ipv6: bool) -> Expr {
    Field::FragmentOffset.masked_is_not(if is_ipv6 { 0xfff8_u16 } else { 0x1fff }, 0)
}

/// A property of a packet. Addresses are those of the table's family.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Field {
    /// `meta mark`
    Mark,
    /// `meta l4proto`
    L4Proto,
    /// `meta protocol`
    EtherType,
    Iif,
    Oif,
    /// `meta skuid`
    SocketUser,
    /// `meta iiftype`
    LinkType,
    /// `ether saddr`
    EtherSaddr,
    /// `ip saddr`
    Saddr,
    Daddr,
    /// `ip ttl` or `ip6 hoplimit`
    Ttl,
    /// `frag-off`, with the flags beside it
    FragmentOffset,
    /// `th sport`
    Sport,
    Dport,
    TcpFlags,
    IcmpType,
    /// `@nh,OFFSET,LENGTH`, but in bytes
    Network(u32, u32),
    /// `@th,OFFSET,LENGTH`, but in bytes
    Transport(u32, u32),
    CtState,
    CtDirection,
    CtStatus,
    /// `ct original ip saddr`
    CtSaddr,
    CtDaddr,
    /// `ct original proto-src`
    CtSport,
    CtDport,
    /// `rt nexthop`
    NextHop,
    /// `fib saddr type`
    SaddrType,
    /// `fib daddr . iif oif`: 0 unless the packet's route leads back out of its interface
    RouteBack,
}

impl Field {
    pub fn is(self, value: impl Into<Value>) -> Expr {
        Expr::Match { field: self, mask: None, is_equal: true, value: value.into() }
    }

    pub fn is_not(self, value: impl Into<Value>) -> Expr {
        Expr::Match { field: self, mask: None, is_equal: false, value: value.into() }
    }

    pub fn masked_is<T: Into<Value>>(self, mask: T, value: T) -> Expr {
        Expr::Match { field: self, mask: Some(mask.into()), is_equal: true, value: value.into() }
    }

    pub fn masked_is_not<T: Into<Value>>(self, mask: T, value: T) -> Expr {
        Expr::Match { field: self, mask: Some(mask.into()), is_equal: false, value: value.into() }
    }

    pub fn set(self, value: impl Into<Value>) -> Expr {
        Expr::Assign(self, value.into())
    }

    pub fn alter<T: Into<Value>>(self, mask: T, xor: T) -> Expr {
        Expr::Alter { field: self, mask: mask.into(), xor: xor.into() }
    }
}

/// A constant in a rule, or one part of a set's element.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Value {
    Address(IpAddr),
    Protocol(Protocol),
    Byte(u8),
    /// A number in a header, such as a port.
    Short(u16),
    /// A number in host byte order, such as a mark.
    Word(u32),
    Bytes(Vec<u8>),
}

impl Value {
    pub fn bytes(&self) -> Vec<u8> {
        match self {
            Value::Address(address) => octets(*address),
            Value::Protocol(protocol) => vec![protocol_byte(*protocol)],
            Value::Byte(byte) => vec![*byte],
            Value::Short(number) => number.to_be_bytes().to_vec(),
            Value::Word(number) => number.to_ne_bytes().to_vec(),
            Value::Bytes(bytes) => bytes.clone(),
        }
    }
}

macro_rules! value_from {
    ($($variant:ident($source:ty)),*) => {$(
        impl From<$source> for Value {
            fn from(value: $source) -> Self {
                Value::$variant(value)
            }
        }
    )*};
}
value_from!(Address(IpAddr), Protocol(Protocol), Byte(u8), Short(u16), Word(u32), Bytes(Vec<u8>));

impl<const N: usize> From<[u8; N]> for Value {
    fn from(bytes: [u8; N]) -> Self {
        Value::Bytes(bytes.to_vec())
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Address(address) => address.fmt(f),
            Value::Protocol(protocol) => protocol.fmt(f),
            Value::Short(number) => number.fmt(f),
            Value::Word(number) => number.fmt(f),
            Value::Byte(_) | Value::Bytes(_) => write!(f, "{:02x?}", self.bytes()),
        }
    }
}

/// The address in network byte order.
pub fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// The inverse of [`octets`].
pub fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// The protocol's number in the IP header.
pub fn protocol_byte(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => libc::IPPROTO_TCP as u8,
        Protocol::Udp => libc::IPPROTO_UDP as u8,
        Protocol::Sctp => libc::IPPROTO_SCTP as u8,
    }
}
