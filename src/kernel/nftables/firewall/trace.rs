//! Follows an imagined packet through the firewall's rules. No I/O.
//!
//! A condition that cannot be decided, such as a rate limit, never drops the packet. [`Doubt`] says
//! whether it accepts the packet.

use super::{
    HOOK_FORWARD, HOOK_INPUT, HOOK_PREROUTING, MAX_DEPTH,
    expression::{Expression, FirewallField, Range, RuleVerdict},
    ruleset::Ruleset,
};
use crate::nftables::expr::octets;
use std::{collections::BTreeMap, net::IpAddr};

/// The values are the bits of `ct state`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConntrackState {
    Invalid = 1,
    Established = 2,
    New = 8,
    Untracked = 64,
}

/// An interface. The index is 0 if it does not exist at the moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Device {
    pub name: String,
    pub index: u32,
}

/// An arriving packet. `None` stands for a value that is unknown or varies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    pub is_ipv4: bool,
    /// The IP protocol number.
    pub protocol: u8,
    pub source: Option<IpAddr>,
    pub source_port: Option<u16>,
    pub destination: Option<IpAddr>,
    pub port: Option<u16>,
    pub tcp_flags: u8,
    pub state: ConntrackState,
    pub input: Device,
    /// Set for a packet that is forwarded.
    pub output: Option<Device>,
    /// False if the route back to the source leaves by another interface.
    pub has_reverse_path: bool,
}

/// The place where a packet is dropped or rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    /// As `nft list chain` takes it.
    pub chain: String,
    pub reason: BlockReason,
    /// The chains that the packet has entered, in order.
    pub path: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BlockReason {
    /// A rule names its port or protocol.
    Named,
    /// A policy, or a rule for all remaining packets.
    Default,
    ReversePath,
}

impl Ruleset {
    /// One block for each base chain that does not let the packet pass.
    pub fn blocks(&self, packet: &Packet) -> Vec<Block> {
        let block = |name| {
            let block = self.block(name, packet, Doubt::AcceptsNamed)?;
            (!self.admits_listed_sources(name, packet)).then_some(block)
        };
        self.base_chains(packet).filter_map(block).collect()
    }

    /// The first block that holds whatever the packet's unknown values are.
    pub fn certain_block(&self, packet: &Packet) -> Option<Block> {
        self.base_chains(packet).find_map(|name| self.block(name, packet, Doubt::Accepts))
    }

    fn base_chains(&self, packet: &Packet) -> impl Iterator<Item = &str> {
        let hooks =
            [HOOK_PREROUTING, if packet.output.is_some() { HOOK_FORWARD } else { HOOK_INPUT }];
        let other_family = if packet.is_ipv4 { "ip6 " } else { "ip " };
        let chains = self.chains.iter().filter(move |(name, chain)| {
            chain.hook.is_some_and(|hook| hooks.contains(&hook)) && !name.starts_with(other_family)
        });
        chains.map(|(name, _)| name.as_str())
    }

    /// The packet's source is one node of many, so a rule that admits the port from others counts
    /// too. A rule for everybody does not: this source has been singled out, as by a firewalld zone.
    fn admits_listed_sources(&self, base: &str, packet: &Packet) -> bool {
        let packet = &Packet { source: None, ..packet.clone() };
        let mut trace =
            Trace { ruleset: self, packet, doubt: Doubt::AcceptsNamed, path: Vec::new() };
        matches!(trace.run(base, Match::ALWAYS, 0), Some(TraceEnd::Accepted { is_certain: false }))
    }

    fn block(&self, base: &str, packet: &Packet, doubt: Doubt) -> Option<Block> {
        let mut trace = Trace { ruleset: self, packet, doubt, path: Vec::new() };
        let (chain, reason) = match trace.run(base, Match::ALWAYS, 0) {
            Some(TraceEnd::Dropped(chain, reason)) => (chain, reason),
            None if self.chains.get(base)?.drops_by_default => (base, BlockReason::Default),
            Some(TraceEnd::Accepted { .. }) | None => return None,
        };
        let path = trace.path.into_iter().map(str::to_owned).collect();
        Some(Block { chain: chain.to_owned(), reason, path })
    }
}

/// What a rule does that would accept the packet, but has a condition that cannot be decided.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    Accepts,
    /// It accepts only together with a condition on the port, or on a protocol without ports.
    AcceptsNamed,
}

/// The result of testing the packet against the conditions so far.
#[derive(Clone, Copy)]
struct Match {
    is_certain: bool,
    reason: BlockReason,
}

impl Match {
    const ALWAYS: Self = Self { is_certain: true, reason: BlockReason::Default };
}

enum TraceEnd<'a> {
    Accepted { is_certain: bool },
    Dropped(&'a str, BlockReason),
}

/// The content of a register.
#[derive(Clone)]
struct RegisterValue {
    field: FirewallField,
    length: usize,
    bytes: Option<Vec<u8>>,
}

struct Trace<'a> {
    ruleset: &'a Ruleset,
    packet: &'a Packet,
    doubt: Doubt,
    path: Vec<&'a str>,
}

impl<'a> Trace<'a> {
    /// Returns `None` if the packet leaves the chain undecided.
    fn run(&mut self, name: &'a str, mut entry: Match, depth: usize) -> Option<TraceEnd<'a>> {
        let chain = self.ruleset.chains.get(name).filter(|_| depth <= MAX_DEPTH)?;
        self.path.extend(entry.is_certain.then_some(name));
        for rule in &chain.rules {
            let Some((verdict, own)) = self.packet.verdict(rule) else { continue };
            let here = Match {
                is_certain: entry.is_certain && own.is_certain,
                reason: if own.reason == BlockReason::Default { entry.reason } else { own.reason },
            };
            let end = match verdict {
                RuleVerdict::Accept => {
                    let counts = self.doubt == Doubt::Accepts || here.reason == BlockReason::Named;
                    (here.is_certain || counts)
                        .then_some(TraceEnd::Accepted { is_certain: here.is_certain })
                }
                RuleVerdict::Drop => {
                    here.is_certain.then_some(TraceEnd::Dropped(name, here.reason))
                }
                RuleVerdict::Jump(next) | RuleVerdict::Goto(next) => {
                    self.run(next, here, depth + 1)
                }
                RuleVerdict::Return => None,
            };
            if end.is_some() || own.is_certain && !matches!(verdict, RuleVerdict::Jump(_)) {
                return end;
            }
            entry.is_certain &= *verdict != RuleVerdict::Return;
        }
        None
    }
}

impl Packet {
    /// Returns `None` if the rule has no verdict, or surely does not apply.
    fn verdict<'a>(&self, rule: &'a [Expression]) -> Option<(&'a RuleVerdict, Match)> {
        let mut registers = BTreeMap::<usize, RegisterValue>::new();
        let mut found = Match::ALWAYS;
        for expression in rule {
            match expression {
                &Expression::Load { register, field, length } => {
                    let bytes = self.read(field).and_then(|all| Some(all.get(..length)?.to_vec()));
                    registers.insert(register, RegisterValue { field, length, bytes });
                }
                Expression::Mask { from, to, mask, xor } => {
                    let mut value = registers.get(from).unwrap_or(&UNKNOWN).clone();
                    for ((byte, mask), xor) in value.bytes.iter_mut().flatten().zip(mask).zip(xor) {
                        *byte = *byte & mask ^ xor;
                    }
                    registers.insert(*to, value);
                }
                Expression::Test { register, ranges, is_inverted } => {
                    let length = ranges.first().map_or(1, |range| range.low.len());
                    let key = key(&registers, *register, length);
                    let is_known = key.iter().all(|(_, value)| value.bytes.is_some());
                    // In a verdict map, an undecided drop must not hide an element that accepts.
                    let counts =
                        |range: &&Range| is_known || range.verdict != Some(RuleVerdict::Drop);
                    let range = ranges.iter().filter(counts).find(|range| may_contain(range, &key));
                    if if *is_inverted { range.is_some() && is_known } else { range.is_none() } {
                        return None;
                    }
                    found.is_certain &= is_known || range.is_none();
                    let reason = key.iter().find_map(|(_, value)| self.reason(value.field));
                    found.reason = reason.filter(|_| !is_inverted).unwrap_or(found.reason);
                    if let Some(verdict) = range.and_then(|range| range.verdict.as_ref()) {
                        return Some((verdict, found));
                    }
                }
                Expression::Verdict(verdict) => return Some((verdict, found)),
                Expression::Unknown => {
                    registers.clear();
                    found.is_certain = false;
                }
            }
        }
        None
    }

    /// Returns the block reason of a rule that tests this field, if the field implies one.
    fn reason(&self, field: FirewallField) -> Option<BlockReason> {
        let is_named = match (self.port, self.source_port) {
            (Some(_), _) => field == FirewallField::Transport(2),
            (None, Some(_)) => field == FirewallField::Transport(0),
            (None, None) => {
                [FirewallField::Protocol, FirewallField::Network(if self.is_ipv4 { 9 } else { 6 })]
                    .contains(&field)
            }
        };
        let reverse_path =
            (field == FirewallField::ReversePath).then_some(BlockReason::ReversePath);
        is_named.then_some(BlockReason::Named).or(reverse_path)
    }

    /// The bytes that the kernel would load, if they are known.
    fn read(&self, field: FirewallField) -> Option<Vec<u8>> {
        let word = |number: u32| Some(number.to_ne_bytes().to_vec());
        let port = |port: Option<u16>| Some(port?.to_be_bytes().to_vec());
        let name = |name: &str| Some(name.bytes().chain([0; 16]).collect());
        match (field, self.is_ipv4) {
            (FirewallField::Protocol, _)
            | (FirewallField::Network(9), true)
            | (FirewallField::Network(6), false) => Some(vec![self.protocol]),
            (FirewallField::Network(12), true) | (FirewallField::Network(8), false) => {
                self.source.map(octets)
            }
            (FirewallField::Network(16), true) | (FirewallField::Network(24), false) => {
                self.destination.map(octets)
            }
            (FirewallField::Transport(0), _) => port(self.source_port),
            (FirewallField::Transport(2), _) => port(self.port),
            (FirewallField::Transport(13), _) => Some(vec![self.tcp_flags]),
            (FirewallField::Family, is_ipv4) => Some(vec![if is_ipv4 { 2 } else { 10 }]),
            (FirewallField::EtherType, is_ipv4) => {
                port(Some(if is_ipv4 { 0x0800 } else { 0x86dd }))
            }
            (FirewallField::InputIndex, _) => word(self.input.index),
            (FirewallField::InputName, _) => name(&self.input.name),
            (FirewallField::OutputIndex, _) => word(self.output.as_ref()?.index),
            (FirewallField::OutputName, _) => name(&self.output.as_ref()?.name),
            (FirewallField::State, _) => word(self.state as u32),
            // An established connection may have been translated.
            (FirewallField::Status, _) => {
                word(0).filter(|_| self.state != ConntrackState::Established)
            }
            (FirewallField::ReversePath, _) => Some(vec![self.has_reverse_path.into(), 0, 0, 0]),
            (
                FirewallField::Network(_) | FirewallField::Transport(_) | FirewallField::Unknown,
                _,
            ) => None,
        }
    }
}

static UNKNOWN: RegisterValue =
    RegisterValue { field: FirewallField::Unknown, length: 4, bytes: None };

/// The values that make up a key of `length` bytes, with their offsets in it.
fn key(
    registers: &BTreeMap<usize, RegisterValue>,
    first: usize,
    length: usize,
) -> Vec<(usize, &RegisterValue)> {
    let mut key = Vec::new();
    let mut offset = 0;
    while offset < length {
        let value = registers.get(&(first + offset / 4)).unwrap_or(&UNKNOWN);
        key.push((offset, value));
        offset += value.length.max(1).next_multiple_of(4);
    }
    key
}

fn may_contain(range: &Range, key: &[(usize, &RegisterValue)]) -> bool {
    key.iter().all(|&(offset, value)| {
        let Some(bytes) = &value.bytes else { return true };
        let part = offset..range.low.len().min(offset + bytes.len());
        let bounds = range.low.get(part.clone()).zip(range.high.get(part));
        bounds.is_none_or(|(low, high)| (low..=high).contains(&&bytes[..low.len()]))
    })
}

#[cfg(test)]
mod tests {
    use super::{super::ruleset::FirewallChain, *};

    const INPUT_CHAIN: &str = "inet wall input";

    fn test(field: FirewallField, ranges: &[(&[u8], &[u8])]) -> Vec<Expression> {
        let length = ranges[0].0.len();
        let ranges = ranges.iter().map(|(low, high)| Range::new(low, high)).collect();
        vec![
            Expression::Load { register: 0, field, length },
            Expression::Test { register: 0, ranges, is_inverted: false },
        ]
    }

    fn rule(conditions: &[&[Expression]], verdict: RuleVerdict) -> Vec<Expression> {
        [conditions.concat(), vec![Expression::Verdict(verdict)]].concat()
    }

    /// The block reason for a SYN from 10.0.0.12 to this port. The input chain drops by default.
    fn reason(
        port: u16,
        input: &[Vec<Expression>],
        other: &[Vec<Expression>],
    ) -> Option<BlockReason> {
        ruleset(input, other).blocks(&syn(port)).first().map(|block| block.reason)
    }

    fn ruleset(input: &[Vec<Expression>], other: &[Vec<Expression>]) -> Ruleset {
        let base =
            FirewallChain { hook: Some(HOOK_INPUT), drops_by_default: true, rules: input.to_vec() };
        let other = FirewallChain { rules: other.to_vec(), ..FirewallChain::default() };
        let chains = [(INPUT_CHAIN.to_owned(), base), ("other".to_owned(), other)].into();
        Ruleset { chains }
    }

    fn syn(port: u16) -> Packet {
        Packet {
            is_ipv4: true,
            protocol: 6,
            source: Some([10, 0, 0, 12].into()),
            source_port: None,
            destination: None,
            port: Some(port),
            tcp_flags: 2,
            state: ConntrackState::New,
            input: Device { name: "eth0".to_owned(), index: 2 },
            output: None,
            has_reverse_path: true,
        }
    }

    #[test]
    fn block_is_certain_only_if_no_rule_may_accept() {
        let from_office = test(FirewallField::Network(12), &[(&[10, 9, 0, 0], &[10, 9, 0, 255])]);
        let to_ssh = test(FirewallField::Transport(2), &[(&[0, 22], &[0, 22])]);
        let any_client = Packet { source: None, ..syn(80) };
        let is_certain = |conditions: &[&[Expression]]| {
            let rules = ruleset(&[rule(conditions, RuleVerdict::Accept)], &[]);
            assert_eq!(rules.blocks(&any_client).len(), 1);
            rules.certain_block(&any_client).is_some()
        };
        assert!(is_certain(&[&from_office, &to_ssh]));
        assert!(!is_certain(&[&from_office]));

        let entry = |last: u8, verdict| Range {
            verdict: Some(verdict),
            ..Range::new(&[10, 9, 0, last], &[10, 9, 0, last])
        };
        let ranges = [entry(1, RuleVerdict::Drop), entry(2, RuleVerdict::Accept)].into();
        let map = vec![
            from_office[0].clone(),
            Expression::Test { register: 0, ranges, is_inverted: false },
        ];
        assert_eq!(ruleset(&[map], &[]).certain_block(&any_client), None);
    }

    #[test]
    fn first_verdict_on_the_path_decides() {
        let ports =
            test(FirewallField::Transport(2), &[(&[0, 22], &[0, 22]), (&[0, 80], &[0, 90])]);
        let accept = [rule(&[&ports], RuleVerdict::Accept)];
        assert_eq!(reason(85, &accept, &[]), None);
        assert_eq!(reason(91, &accept, &[]), Some(BlockReason::Default));
        assert_eq!(reason(85, &[], &accept), Some(BlockReason::Default), "nothing jumps there");
        let jump = rule(&[], RuleVerdict::Jump("other".to_owned()));
        assert_eq!(reason(85, std::slice::from_ref(&jump), &accept), None);
        assert_eq!(
            reason(85, &[rule(&[&ports], RuleVerdict::Drop), jump], &accept),
            Some(BlockReason::Named)
        );
        let goto = rule(&[], RuleVerdict::Goto("other".to_owned()));
        assert_eq!(reason(85, &[goto, accept[0].clone()], &[]), Some(BlockReason::Default));
    }

    #[test]
    fn undecided_rule_counts_only_if_it_accepts_the_port() {
        let port = test(FirewallField::Transport(2), &[(&[0, 80], &[0, 80])]);
        let from =
            |last: u8| test(FirewallField::Network(12), &[(&[10, 0, 0, last], &[10, 0, 0, last])]);
        let passes = |rules: &[Vec<Expression>]| reason(80, rules, &[]).is_none();
        assert!(passes(&[rule(&[&from(12)], RuleVerdict::Accept)]));
        assert!(!passes(&[rule(&[&from(99)], RuleVerdict::Accept)]));
        assert!(passes(&[rule(&[&from(99), &port], RuleVerdict::Accept)]));
        let limited = rule(&[&port, &[Expression::Unknown]], RuleVerdict::Drop);
        assert!(passes(&[limited, rule(&[], RuleVerdict::Accept)]));
    }

    #[test]
    fn zone_of_the_source_blocks_a_port_that_is_open_to_others() {
        let port = test(FirewallField::Transport(2), &[(&[0, 80], &[0, 80])]);
        let nodes = test(FirewallField::Network(12), &[(&[10, 0, 0, 0], &[10, 0, 0, 255])]);
        let input = [
            rule(&[&nodes], RuleVerdict::Goto("other".to_owned())),
            rule(&[&port], RuleVerdict::Accept),
        ];
        assert_eq!(reason(80, &input, &[]), Some(BlockReason::Default));
        assert_eq!(reason(80, &input, &input[1..]), None);
    }
}
