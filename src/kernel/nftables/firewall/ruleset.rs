//! Reads the firewall's filter chains and sets in a form that a packet can be traced through.
//!
//! The attribute numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.

use super::{
    DROP, FAMILIES, GET_CHAIN, GET_RULE, NftError, chain_name,
    expression::{Expression, FirewallField, Range, RuleVerdict},
    extensions, find, number,
};
use crate::{
    netlink::frame::{Attributes, attributes_of, text_of},
    nftables::{
        NftSocket,
        batch::in_table,
        io::install::generation,
        uapi::{GET_ELEMENTS, GET_SET, GET_TABLE},
    },
};
use std::{collections::BTreeMap, sync::Arc};

/// The rules of nftables and iptables-nft, without those of the agent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ruleset {
    /// By name, as `nft list chain` takes it.
    pub(super) chains: BTreeMap<String, FirewallChain>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct FirewallChain {
    /// `NF_INET_*`, for a base chain of the type `filter`.
    pub(super) hook: Option<u32>,
    pub(super) drops_by_default: bool,
    pub(crate) rules: Vec<Vec<Expression>>,
}

impl Ruleset {
    /// A number that changes with the rules, and is cheap to read.
    pub fn generation() -> Result<Option<u32>, NftError> {
        generation(&mut NftSocket::open()?)
    }

    /// Reads all chains and rules, and the sets that they use. Blocking.
    pub fn read() -> Result<Self, NftError> {
        Self::read_within(usize::MAX, usize::MAX)
    }

    /// Like [`Self::read`], in the little memory that a running agent can spare. It fails on more
    /// than about 10,000 rules, and treats a large set, such as a blocklist, as unknown.
    pub fn read_small() -> Result<Self, NftError> {
        Self::read_within(4 << 20, 128 << 10)
    }

    fn read_within(list_bytes: usize, set_bytes: usize) -> Result<Self, NftError> {
        let mut chains = BTreeMap::new();
        let mut socket = NftSocket::open()?.with_list_limit(list_bytes);
        let all = Attributes::default();
        for (family, family_name) in FAMILIES.into_iter().filter(|(_, name)| *name != "netdev") {
            let dormant = dormant_tables(&mut socket, family)?;
            // `NFTA_CHAIN_*`: 1 table, 3 name, 4 hook, 5 policy, 7 type.
            socket.list(GET_CHAIN, family, &all, |message| {
                let is_filter = find(message, &[7]).is_some_and(|kind| text_of(kind) == "filter");
                let is_dormant =
                    find(message, &[1]).is_some_and(|table| dormant.contains(&text_of(table)));
                let chain = FirewallChain {
                    hook: number(message, &[4, 1]).filter(|_| is_filter && !is_dormant),
                    drops_by_default: number(message, &[5]) == Some(DROP),
                    rules: Vec::new(),
                };
                chains.extend(chain_name(family_name, message, 3).map(|name| (name, chain)));
                Ok(())
            })?;
            let mut sets = BTreeMap::new();
            socket.list(GET_RULE, family, &all, |message| {
                let name = chain_name(family_name, message, 2);
                if let Some(chain) = name.and_then(|name| chains.get_mut(&name)) {
                    let name = find(message, &[1]).map_or_default(text_of);
                    let mut table =
                        FirewallTable { family, family_name, name, sets: &mut sets, set_bytes };
                    let list = attributes_of(find(message, &[4]).unwrap_or_default()).flatten();
                    chain.rules.push(list.flat_map(|(_, one)| table.expressions(one)).collect());
                }
                Ok(())
            })?;
        }
        Ok(Self { chains })
    }
}

/// The tables whose chains see no packets. `NFTA_TABLE_*`: 1 name, 2 flags.
fn dormant_tables(socket: &mut NftSocket, family: u8) -> Result<Vec<String>, NftError> {
    const DORMANT: u32 = 1; // NFT_TABLE_F_DORMANT
    let mut names = Vec::new();
    socket.list(GET_TABLE, family, &Attributes::default(), |message| {
        let is_dormant = number(message, &[2]).unwrap_or(0) & DORMANT != 0;
        names.extend(find(message, &[1]).filter(|_| is_dormant).map(text_of));
        Ok(())
    })?;
    Ok(names)
}

/// A rule that passes the packet to another program or module, which may accept it.
fn decided_elsewhere() -> Vec<Expression> {
    vec![Expression::Unknown, Expression::Verdict(RuleVerdict::Accept)]
}

/// The table of the rule that is being parsed.
struct FirewallTable<'a> {
    /// `NFPROTO_*`
    family: u8,
    family_name: &'a str,
    name: String,
    /// By table and name. `None` for a set that could not be read.
    sets: &'a mut BTreeMap<(String, String), Option<Arc<[Range]>>>,
    /// A larger set is not read.
    set_bytes: usize,
}

impl FirewallTable<'_> {
    fn expressions(&mut self, message: &[u8]) -> Vec<Expression> {
        let data = find(message, &[2]).unwrap_or_default();
        let extension = || find(data, &[1]).map_or_default(text_of);
        match find(message, &[1]).map_or_default(text_of).as_str() {
            "match" => extensions::expressions(&extension(), find(data, &[3]).unwrap_or_default()),
            "target" if extension() == "REJECT" => vec![Expression::Verdict(RuleVerdict::Drop)],
            "queue" | "synproxy" => decided_elsewhere(),
            "target" if ["NFQUEUE", "SYNPROXY"].contains(&extension().as_str()) => {
                decided_elsewhere()
            }
            "target" if ["DNAT", "REDIRECT"].contains(&extension().as_str()) => {
                vec![Expression::Unknown]
            }
            "counter" | "log" | "notrack" | "target" => Vec::new(),
            name => vec![self.native(name, data).unwrap_or(Expression::Unknown)],
        }
    }

    fn native(&mut self, name: &str, data: &[u8]) -> Option<Expression> {
        let at = |attribute| number(data, &[attribute]);
        // `NFT_REG_1` to `NFT_REG_4` have four words each, and `NFT_REG32_00` is 8.
        let register = |attribute| match at(attribute)? as usize {
            0 => None,
            wide @ 1..8 => Some((wide - 1) * 4),
            narrow => Some(narrow - 8),
        };
        let load =
            |(field, length)| Some(Expression::Load { register: register(1)?, field, length });
        let test = |low: &[u8], high: &[u8], is_inverted| {
            let ranges = [Range::new(low, high)].into();
            Some(Expression::Test { register: register(1)?, ranges, is_inverted })
        };
        match name {
            // `NFT_META_*`
            "meta" => load(match at(2)? {
                1 => (FirewallField::EtherType, 2),
                4 => (FirewallField::InputIndex, 4),
                5 => (FirewallField::OutputIndex, 4),
                6 => (FirewallField::InputName, 16),
                7 => (FirewallField::OutputName, 16),
                15 => (FirewallField::Family, 1),
                16 => (FirewallField::Protocol, 1),
                _ => (FirewallField::Unknown, 4),
            }),
            // `NFT_CT_*`
            "ct" => match at(2)? {
                0 => load((FirewallField::State, 4)),
                2 => load((FirewallField::Status, 4)),
                _ => None,
            },
            // Header, offset and length.
            "payload" => load(match (at(2)?, at(3)?, at(4)? as usize) {
                (1, offset, length) => (FirewallField::Network(offset), length),
                (2, offset, length) => (FirewallField::Transport(offset), length),
                (_, _, length) => (FirewallField::Unknown, length),
            }),
            // `NFT_FIB_RESULT_OIF`, with `NFTA_FIB_F_SADDR` and `NFTA_FIB_F_IIF`.
            "fib" if at(2)? == 1 && at(3)? & 9 == 9 => load((FirewallField::ReversePath, 4)),
            "bitwise" => Some(Expression::Mask {
                from: register(1)?,
                to: register(2)?,
                mask: find(data, &[4, 1])?.to_vec(),
                xor: find(data, &[5, 1])?.to_vec(),
            }),
            // `NFT_CMP_*`: =, !=, <, <=, >, >=.
            "cmp" => {
                let operator = at(2)?;
                let value = find(data, &[3, 1])?;
                match operator {
                    0 | 1 => test(value, value, operator == 1),
                    2 | 5 => test(value, &vec![u8::MAX; value.len()], operator == 2),
                    _ => test(&vec![0; value.len()], value, operator == 4),
                }
            }
            "range" => test(find(data, &[3, 1])?, find(data, &[4, 1])?, at(2)? == 1),
            // A map of anything but verdicts has a destination register above 0.
            "lookup" if at(3).unwrap_or(0) == 0 => Some(Expression::Test {
                register: register(2)?,
                ranges: self.set(text_of(find(data, &[1])?))?,
                is_inverted: at(5) == Some(1),
            }),
            "immediate" => self.verdict(find(data, &[2, 2])?).map(Expression::Verdict),
            "reject" => Some(Expression::Verdict(RuleVerdict::Drop)),
            _ => None,
        }
    }

    /// `NFTA_VERDICT_*`: 1 code, 2 chain.
    fn verdict(&self, data: &[u8]) -> Option<RuleVerdict> {
        let chain =
            || Some(format!("{} {} {}", self.family_name, self.name, text_of(find(data, &[2])?)));
        match number(data, &[1])?.cast_signed() {
            libc::NF_ACCEPT => Some(RuleVerdict::Accept),
            libc::NF_DROP => Some(RuleVerdict::Drop),
            libc::NFT_JUMP => chain().map(RuleVerdict::Jump),
            libc::NFT_GOTO => chain().map(RuleVerdict::Goto),
            libc::NFT_RETURN => Some(RuleVerdict::Return),
            _ => None,
        }
    }

    fn set(&mut self, name: String) -> Option<Arc<[Range]>> {
        let key = (self.name.clone(), name);
        if !self.sets.contains_key(&key) {
            let ranges = self.read_set(&key.1).ok().map(Arc::from);
            self.sets.insert(key.clone(), ranges);
        }
        self.sets.get(&key)?.clone()
    }

    /// `NFTA_SET_ELEM_*`: 1 key, 2 data, 3 flags, 10 the last key of a concatenated range.
    fn read_set(&self, name: &str) -> Result<Vec<Range>, NftError> {
        const INTERVAL: u32 = 4; // NFT_SET_INTERVAL
        const INTERVAL_END: u32 = 1; // NFT_SET_ELEM_INTERVAL_END
        let mut socket = NftSocket::open()?.with_list_limit(self.set_bytes);
        let set = in_table(&self.name).put_text(2, name);
        let flags = socket.get(GET_SET, self.family, &set)?.and_then(|set| number(set, &[3]));
        let mut ranges = Vec::new();
        let mut bounds = Vec::new();
        socket.list(GET_ELEMENTS, self.family, &set, |message| {
            for (_, element) in attributes_of(find(message, &[3]).unwrap_or_default()).flatten() {
                let key = find(element, &[1, 1]);
                let last = find(element, &[10, 1]);
                let range = Range {
                    verdict: find(element, &[2, 2]).and_then(|data| self.verdict(data)),
                    ..Range::new(key.unwrap_or_default(), last.or(key).unwrap_or_default())
                };
                if flags.unwrap_or(0) & INTERVAL == 0 || last.is_some() || key.is_none() {
                    ranges.push(range);
                } else {
                    bounds.push((range, number(element, &[3]).unwrap_or(0) & INTERVAL_END == 0));
                }
            }
            Ok(())
        })?;
        ranges.extend(intervals(bounds));
        // The catch-all element has no key.
        ranges.sort_by_key(|range| range.low.is_empty());
        Ok(ranges)
    }
}

/// Pairs each start (`true`) with the next element, which is the first key after the interval.
fn intervals(mut bounds: Vec<(Range, bool)>) -> Vec<Range> {
    bounds.sort_by(|one, other| (&one.0.low, one.1).cmp(&(&other.0.low, other.1)));
    let starts = bounds.iter().enumerate().filter(|(_, (_, is_start))| *is_start);
    let interval = |(nth, (start, _)): (usize, &(Range, bool))| {
        // Without an end it reaches the last key, which precedes 0.
        let mut high =
            bounds.get(nth + 1).map_or(vec![0; start.low.len()], |(end, _)| end.low.clone());
        for byte in high.iter_mut().rev() {
            *byte = byte.wrapping_sub(1);
            if *byte != u8::MAX {
                break;
            }
        }
        Range { high, ..start.clone() }
    };
    starts.map(interval).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_ends_before_the_next_element() {
        let ports = |low: u16, high: u16| Range::new(&low.to_be_bytes(), &high.to_be_bytes());
        let bounds =
            [(9000, true), (256, true), (512, false), (256, false), (80, true), (0, false)];
        assert_eq!(
            intervals(bounds.map(|(port, is_start)| (ports(port, port), is_start)).into()),
            [ports(80, 255), ports(256, 511), ports(9000, 65535)]
        );
    }
}
