//! Translates a rule into the kernel's expressions, which work on registers.

use super::{
    expr::{Expr, Field, SetKey, Value},
    table::Table,
    uapi::{self, nfta},
};
use crate::netlink::frame::Attributes;
use libc::{NFT_DYNSET_OP_ADD, NFT_DYNSET_OP_UPDATE, NFT_PAYLOAD_NETWORK_HEADER};
use std::time::Duration;

/// nft's own numbers for the types of keys, by which it prints them.
const TYPE_IPV4: u32 = 7;
const TYPE_IPV6: u32 = 8;
const TYPE_ETHER_ADDRESS: u32 = 9;
const TYPE_ETHER_TYPE: u32 = 10;
const TYPE_PROTOCOL: u32 = 12;
const TYPE_PORT: u32 = 13;
pub const TYPE_MARK: u32 = 19;
const TYPE_BITS: u32 = 6;
const IPV4_CHECKSUM_OFFSET: i32 = 10;
const TCP_OPTION_MSS: u8 = 2;
const ORIGINAL_DIRECTION: u8 = 0;
/// Holds a value, or the start of a key.
const REGISTER: i32 = libc::NFT_REG32_00;

pub fn compile(table: &Table, rule: &[Expr]) -> Vec<Attributes> {
    let mut compiler = Compiler { table, output: Vec::new() };
    for expr in rule {
        compiler.expr(expr);
    }
    compiler.output
}

/// The type and the length of a key. In a concatenation each field fills whole registers.
pub fn key_layout(table: &Table, key: &[Field]) -> (u32, u32) {
    let mut layout = (0, 0);
    for field in key {
        let (kind, length) = match field {
            Field::Mark => (TYPE_MARK, 4),
            Field::L4Proto => (TYPE_PROTOCOL, 1),
            Field::EtherType => (TYPE_ETHER_TYPE, 2),
            Field::EtherSaddr => (TYPE_ETHER_ADDRESS, 6),
            Field::Sport | Field::Dport | Field::CtSport | Field::CtDport => (TYPE_PORT, 2),
            // The other fields in keys are addresses.
            _ if table.is_ipv6() => (TYPE_IPV6, 16),
            _ => (TYPE_IPV4, 4_u32),
        };
        let padded = if key.len() == 1 { length } else { length.next_multiple_of(4) };
        layout = (layout.0 << TYPE_BITS | kind, layout.1 + padded);
    }
    layout
}

/// Rounds down, so that a timeout never exceeds a lease.
pub fn millis(timeout: Duration) -> [u8; 8] {
    u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX).to_be_bytes()
}

pub fn data(bytes: &[u8]) -> Attributes {
    Attributes::default().put(nfta::DATA_VALUE, bytes)
}

/// Attributes that start with this number.
pub fn with(kind: u16, number: impl Into<i64>) -> Attributes {
    Attributes::default().put_be32(kind, number)
}

/// The checksums that a write to the packet corrects.
#[derive(Clone, Copy, PartialEq)]
enum Checksums {
    None,
    Ip,
    IpAndTransport,
}

struct Compiler<'a> {
    table: &'a Table,
    output: Vec<Attributes>,
}

impl Compiler<'_> {
    fn expr(&mut self, expr: &Expr) {
        match expr {
            Expr::Match { field, mask, is_equal, value } => {
                self.load(*field, REGISTER);
                if let Some(mask) = mask.as_ref().map(Value::bytes) {
                    self.bitwise(&mask, &vec![0; mask.len()]);
                }
                self.compare(if *is_equal { libc::NFT_CMP_EQ } else { libc::NFT_CMP_NEQ }, value);
            }
            Expr::Within(field, ports) => {
                self.load(*field, REGISTER);
                self.compare(libc::NFT_CMP_GTE, &ports.first.into());
                self.compare(libc::NFT_CMP_LTE, &ports.last.into());
            }
            Expr::In(key, set) => self.lookup(key, set, None),
            Expr::NotIn(key, set) => {
                self.lookup(key, set, Some((nfta::LOOKUP_FLAGS, libc::NFT_LOOKUP_F_INV)));
            }
            Expr::Add(set, key, time) => self.change(NFT_DYNSET_OP_ADD, set, key, *time),
            Expr::Update(set, key, time) => self.change(NFT_DYNSET_OP_UPDATE, set, key, *time),
            Expr::Delete(set, key) => self.change(uapi::NFT_DYNSET_OP_DELETE, set, key, None),
            Expr::SaveMark(map, key, time) => {
                self.load_key(key);
                self.load(Field::Mark, libc::NFT_REG_2);
                let change = Self::dynset(NFT_DYNSET_OP_ADD, map, Some(*time));
                self.emit("dynset", change.put_be32(nfta::DYNSET_SREG_DATA, libc::NFT_REG_2));
            }
            Expr::RestoreMark(map, key) => {
                self.lookup(key, map, Some((nfta::LOOKUP_DREG, REGISTER)));
                self.store(Field::Mark, Checksums::None);
            }
            Expr::Assign(field, value) => {
                self.immediate(value);
                self.store(*field, Checksums::IpAndTransport);
            }
            Expr::AssignInFragment(field, value) => {
                self.immediate(value);
                self.store(*field, Checksums::Ip);
            }
            Expr::AssignFrom(field, source) => {
                self.load(*source, REGISTER);
                self.store(*field, Checksums::IpAndTransport);
            }
            Expr::Alter { field, mask, xor } => {
                self.load(*field, REGISTER);
                self.bitwise(&mask.bytes(), &xor.bytes());
                self.store(*field, Checksums::None);
            }
            Expr::ClampMss(size) => {
                self.immediate(&Value::Short(*size));
                let option = Attributes::default().put(nfta::EXTHDR_TYPE, &[TCP_OPTION_MSS]);
                let size =
                    second_short(option).put_be32(nfta::EXTHDR_OP, uapi::NFT_EXTHDR_OP_TCPOPT);
                self.emit("exthdr", size.put_be32(nfta::EXTHDR_SREG, REGISTER));
            }
            Expr::Masquerade => self.emit("masq", Attributes::default()),
            Expr::NoTrack => self.emit("notrack", Attributes::default()),
            Expr::Accept => self.verdict(libc::NF_ACCEPT, None),
            Expr::Drop => self.verdict(libc::NF_DROP, None),
            Expr::Return => self.verdict(libc::NFT_RETURN, None),
            Expr::Jump(chain) => self.verdict(libc::NFT_JUMP, Some(chain)),
            Expr::Goto(chain) => self.verdict(libc::NFT_GOTO, Some(chain)),
        }
    }

    /// Appends the field's location to `start`, and names the expression that accesses it. Offsets
    /// are those of RFC 791, RFC 8200 and RFC 9293.
    fn locate(&self, field: Field, start: Attributes) -> (&'static str, Attributes) {
        let keyed = |kind, key: i32| start.clone().put_be32(kind, key);
        let meta = |key| ("meta", keyed(nfta::META_KEY, key));
        let ct = |key| ("ct", keyed(nfta::CT_KEY, key));
        let original = |key| ("ct", ct(key).1.put(nfta::CT_DIRECTION, &[ORIGINAL_DIRECTION]));
        let fib =
            |key, flags| ("fib", keyed(nfta::FIB_RESULT, key).put_be32(nfta::FIB_FLAGS, flags));
        let payload = |header, offset: u32, length: u32| {
            let place = keyed(nfta::PAYLOAD_BASE, header).put_be32(nfta::PAYLOAD_OFFSET, offset);
            ("payload", place.put_be32(nfta::PAYLOAD_LEN, length))
        };
        let network = |offset, length| payload(NFT_PAYLOAD_NETWORK_HEADER, offset, length);
        let transport =
            |offset, length| payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset, length);
        let is_ipv6 = self.table.is_ipv6();
        match field {
            Field::Mark => meta(libc::NFT_META_MARK),
            Field::L4Proto => meta(libc::NFT_META_L4PROTO),
            Field::EtherType => meta(libc::NFT_META_PROTOCOL),
            Field::Iif => meta(libc::NFT_META_IIF),
            Field::Oif => meta(libc::NFT_META_OIF),
            Field::SocketUser => meta(libc::NFT_META_SKUID),
            Field::LinkType => meta(libc::NFT_META_IIFTYPE),
            Field::EtherSaddr => payload(libc::NFT_PAYLOAD_LL_HEADER, 6, 6),
            Field::Saddr if is_ipv6 => network(8, 16),
            Field::Saddr => network(12, 4),
            Field::Daddr if is_ipv6 => network(24, 16),
            Field::Daddr => network(16, 4),
            Field::Ttl => network(if is_ipv6 { 7 } else { 8 }, 1),
            Field::FragmentOffset if is_ipv6 => {
                let header = [libc::IPPROTO_FRAGMENT as u8];
                ("exthdr", second_short(start.clone()).put(nfta::EXTHDR_TYPE, &header))
            }
            Field::FragmentOffset => network(6, 2),
            Field::Sport => transport(0, 2),
            Field::Dport => transport(2, 2),
            Field::TcpFlags => transport(13, 1),
            Field::IcmpType => transport(0, 1),
            Field::Network(offset, length) => network(offset, length),
            Field::Transport(offset, length) => transport(offset, length),
            Field::CtState => ct(libc::NFT_CT_STATE),
            Field::CtDirection => ct(libc::NFT_CT_DIRECTION),
            Field::CtStatus => ct(libc::NFT_CT_STATUS),
            Field::CtSaddr if is_ipv6 => original(libc::NFT_CT_SRC_IP6),
            Field::CtSaddr => original(libc::NFT_CT_SRC_IP),
            Field::CtDaddr if is_ipv6 => original(libc::NFT_CT_DST_IP6),
            Field::CtDaddr => original(libc::NFT_CT_DST_IP),
            Field::CtSport => original(libc::NFT_CT_PROTO_SRC),
            Field::CtDport => original(libc::NFT_CT_PROTO_DST),
            Field::NextHop if is_ipv6 => ("rt", keyed(nfta::RT_KEY, uapi::NFT_RT_NEXTHOP6)),
            Field::NextHop => ("rt", keyed(nfta::RT_KEY, uapi::NFT_RT_NEXTHOP4)),
            Field::SaddrType => fib(uapi::NFT_FIB_RESULT_ADDRTYPE, uapi::NFTA_FIB_F_SADDR),
            Field::RouteBack => {
                fib(uapi::NFT_FIB_RESULT_OIF, uapi::NFTA_FIB_F_DADDR | uapi::NFTA_FIB_F_IIF)
            }
        }
    }

    fn load(&mut self, field: Field, register: i32) {
        let (name, attributes) = self.locate(field, with(nfta::DREG, register));
        self.emit(name, attributes);
    }

    fn load_key(&mut self, key: SetKey) {
        let mut register = REGISTER;
        for field in key {
            self.load(*field, register);
            let (_, length) = key_layout(self.table, &[*field]);
            register += length.div_ceil(4).cast_signed();
        }
    }

    /// Writes the register to the mark, or to a field of a header.
    fn store(&mut self, field: Field, checksums: Checksums) {
        if field == Field::Mark {
            let mark = with(nfta::META_KEY, libc::NFT_META_MARK);
            return self.emit("meta", mark.put_be32(nfta::META_SREG, REGISTER));
        }
        let (name, mut write) = self.locate(field, with(nfta::PAYLOAD_SREG, REGISTER));
        if checksums != Checksums::None {
            let (kind, offset) = if self.table.is_ipv6() {
                (libc::NFT_PAYLOAD_CSUM_NONE, 0)
            } else {
                (libc::NFT_PAYLOAD_CSUM_INET, IPV4_CHECKSUM_OFFSET)
            };
            let is_whole = checksums == Checksums::IpAndTransport;
            let flags = if is_whole { uapi::NFT_PAYLOAD_L4CSUM_PSEUDOHDR } else { 0 };
            write = write
                .put_be32(nfta::PAYLOAD_CSUM_TYPE, kind)
                .put_be32(nfta::PAYLOAD_CSUM_OFFSET, offset)
                .put_be32(nfta::PAYLOAD_CSUM_FLAGS, flags);
        }
        self.emit(name, write);
    }

    fn immediate(&mut self, value: &Value) {
        let register = with(nfta::DREG, REGISTER);
        self.emit("immediate", register.nest(nfta::IMMEDIATE_DATA, &data(&value.bytes())));
    }

    fn compare(&mut self, operator: i32, value: &Value) {
        let test = with(nfta::CMP_SREG, REGISTER).put_be32(nfta::CMP_OP, operator);
        self.emit("cmp", test.nest(nfta::CMP_DATA, &data(&value.bytes())));
    }

    fn bitwise(&mut self, mask: &[u8], xor: &[u8]) {
        let operation = with(nfta::BITWISE_SREG, REGISTER)
            .put_be32(nfta::BITWISE_DREG, REGISTER)
            .put_be32(nfta::BITWISE_LEN, mask.len() as u32)
            .nest(nfta::BITWISE_MASK, &data(mask))
            .nest(nfta::BITWISE_XOR, &data(xor));
        self.emit("bitwise", operation);
    }

    /// `option` is one more attribute.
    fn lookup(&mut self, key: SetKey, set: &str, option: Option<(u16, i32)>) {
        self.load_key(key);
        let register = with(nfta::LOOKUP_SREG, REGISTER);
        let name = Attributes::default().put_text(nfta::LOOKUP_SET, set);
        let option = option.map_or_default(|(kind, value)| with(kind, value));
        self.emit("lookup", Attributes::concat(&[register, option, name]));
    }

    fn change(&mut self, operation: i32, set: &str, key: SetKey, timeout: Option<Duration>) {
        self.load_key(key);
        self.emit("dynset", Self::dynset(operation, set, timeout));
    }

    fn dynset(operation: i32, set: &str, timeout: Option<Duration>) -> Attributes {
        let change = with(nfta::DYNSET_OP, operation)
            .put_be32(nfta::DYNSET_SREG_KEY, REGISTER)
            .put_text(nfta::DYNSET_SET_NAME, set);
        match timeout {
            Some(timeout) => change.put(nfta::DYNSET_TIMEOUT, &millis(timeout)),
            None => change,
        }
    }

    fn verdict(&mut self, code: i32, chain: Option<&str>) {
        let mut verdict = with(nfta::VERDICT_CODE, code);
        if let Some(chain) = chain {
            verdict = verdict.put_text(nfta::VERDICT_CHAIN, chain);
        }
        let value = Attributes::default().nest(nfta::DATA_VERDICT, &verdict);
        let register = with(nfta::DREG, libc::NFT_REG_VERDICT);
        self.emit("immediate", register.nest(nfta::IMMEDIATE_DATA, &value));
    }

    fn emit(&mut self, name: &str, attributes: Attributes) {
        let named = Attributes::default().put_text(nfta::EXPR_NAME, name);
        self.output.push(named.nest(nfta::EXPR_DATA, &attributes));
    }
}

/// Selects bytes 2 and 3 of an extension header or a TCP option.
fn second_short(start: Attributes) -> Attributes {
    start.put_be32(nfta::EXTHDR_OFFSET, 2).put_be32(nfta::EXTHDR_LEN, 2)
}
