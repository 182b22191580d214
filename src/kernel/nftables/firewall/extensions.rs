//! Translates the matches of iptables-nft, which nftables stores as C structures
//! (`include/uapi/linux/netfilter/xt_*.h`).

use super::{
    STATE_MASK_AT,
    expression::{Expression, FirewallField, Range},
};
use crate::netlink::frame::{u16_at, u32_at};

const SOURCE_PORT: FirewallField = FirewallField::Transport(0);
const PORT: FirewallField = FirewallField::Transport(2);

/// The conditions of one match.
pub(super) fn expressions(name: &str, info: &[u8]) -> Vec<Expression> {
    let known = match name {
        "tcp" => tcp(info),
        "udp" => info.get(8).and_then(|inverted| both_ports(info, *inverted)),
        "sctp" => ports_at(info, 0)
            .map(|ports| [test(PORT, vec![ports], false), vec![Expression::Unknown]].concat()),
        "multiport" => multiport(info),
        "conntrack" => conntrack(info),
        "state" => u32_at(info, 0).map(|mask| states(mask, false)),
        "comment" => Some(Vec::new()),
        _ => None,
    };
    known.unwrap_or_else(|| vec![Expression::Unknown])
}

fn test(field: FirewallField, ranges: Vec<Range>, is_inverted: bool) -> Vec<Expression> {
    let length = ranges.first().map_or(0, |range| range.low.len());
    vec![
        Expression::Load { register: 0, field, length },
        Expression::Test { register: 0, ranges: ranges.into(), is_inverted },
    ]
}

fn port_range(low: u16, high: u16) -> Range {
    Range::new(&low.to_be_bytes(), &high.to_be_bytes())
}

fn ports_at(info: &[u8], at: usize) -> Option<Range> {
    Some(port_range(u16_at(info, at)?, u16_at(info, at + 2)?))
}

/// `struct xt_tcp` and `struct xt_udp` start with the source and destination ports.
fn both_ports(info: &[u8], inverted: u8) -> Option<Vec<Expression>> {
    let mut expressions = Vec::new();
    for (field, at, flag) in [(SOURCE_PORT, 0, 1), (PORT, 4, 2)] {
        let ports = ports_at(info, at)?;
        if ports != port_range(0, u16::MAX) {
            expressions.extend(test(field, vec![ports], inverted & flag != 0));
        }
    }
    Some(expressions)
}

fn tcp(info: &[u8]) -> Option<Vec<Expression>> {
    let &[option, mask, flags, inverted] = info.get(8..)?.first_chunk()?;
    let mut expressions = both_ports(info, inverted)?;
    let mut has_flags =
        test(FirewallField::Transport(13), vec![Range::new(&[flags], &[flags])], inverted & 4 != 0);
    has_flags.insert(1, Expression::Mask { from: 0, to: 0, mask: vec![mask], xor: vec![0] });
    expressions.extend(has_flags);
    expressions.extend((option != 0).then_some(Expression::Unknown));
    Some(expressions)
}

/// `struct xt_multiport_v1`: the direction, the count, 15 ports, for each whether it starts a
/// range, and the inversion.
fn multiport(info: &[u8]) -> Option<Vec<Expression>> {
    let &[direction, count] = info.first_chunk()?;
    let mut ranges = Vec::new();
    let mut nth = 0;
    while nth < usize::from(count) {
        let last = nth + usize::from(*info.get(32 + nth)? != 0);
        ranges.push(port_range(u16_at(info, 2 + 2 * nth)?, u16_at(info, 2 + 2 * last)?));
        nth = last + 1;
    }
    Some(test(if direction == 0 { SOURCE_PORT } else { PORT }, ranges, *info.get(47)? != 0))
}

fn conntrack(info: &[u8]) -> Option<Vec<Expression>> {
    const STATE: u16 = 1; // XT_CONNTRACK_STATE
    const STATE_ALIAS: u16 = 1 << 13;
    const ESTABLISHED: u32 = 1 << 1;
    const SNAT: u32 = 1 << 6;
    const UNTRACKED: u32 = 1 << 8;
    // The flags of the conditions that are used, and of those that are inverted.
    let used = u16_at(info, STATE_MASK_AT - 4)?;
    let inverted = u16_at(info, STATE_MASK_AT - 2)?;
    let mask = u32::from(u16_at(info, STATE_MASK_AT)?);
    // The bit that nftables has for `untracked` means `SNAT` here.
    let untracked = if mask & UNTRACKED == 0 { 0 } else { 1 << 6 };
    // Of the traced packets, source NAT's responses are the established ones.
    let translated = if mask & SNAT == 0 { 0 } else { ESTABLISHED };
    (used & !STATE_ALIAS == STATE)
        .then(|| states(mask & 0xf | untracked | translated, inverted & STATE != 0))
}

fn states(mask: u32, is_inverted: bool) -> Vec<Expression> {
    let bits = (0..8).map(|bit| 1_u32 << bit).filter(|bit| mask & bit != 0).map(u32::to_ne_bytes);
    test(FirewallField::State, bits.map(|bit| Range::new(&bit, &bit)).collect(), is_inverted)
}
