//! Estimates whether the firewall lets a protocol or port in.
//!
//! Only rules that name a protocol, a port or a port range are understood. Their order, jumps and
//! other conditions are ignored, so the result is a hint.

use super::{
    DROP, FAMILIES, GET_CHAIN, GET_RULE, HOOK_INPUT, NftError, Socket, chain_name, find, number,
};
use crate::kernel::{
    DataPlaneError,
    io::ipvs::frame::{Attributes, attributes_of, text_of, u16_at},
};
use std::{collections::BTreeSet, ops::RangeInclusive};

const ACCEPT: u32 = 1;
/// `NFT_META_L4PROTO`
const META_PROTOCOL: u32 = 16;
/// `NFT_CMP_*`
const EQUAL: u32 = 0;
const AT_MOST: u32 = 3;
const AT_LEAST: u32 = 5;
/// The offset of `dpts` in `struct xt_tcp` and `struct xt_udp`.
const XT_PORTS_AT: usize = 4;

/// The firewall's treatment of some incoming traffic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Admission {
    /// A rule accepts it, or nothing drops it.
    Open,
    /// A rule in this chain drops it.
    Dropped(String),
    /// This chain drops all that no rule accepts, and no accepting rule was found.
    NotAccepted(String),
}

/// The firewall's rules about protocols and destination ports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PortRules {
    rules: Vec<Rule>,
    input_chains: BTreeSet<String>,
    /// An input chain with a drop policy or an unconditional drop.
    closed_chain: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Rule {
    chain: String,
    accepts: Option<bool>,
    protocol: Option<u8>,
    ports: Option<RangeInclusive<u16>>,
    has_other_conditions: bool,
}

/// The packet field that the last load of a rule has read.
#[derive(Clone, Copy)]
enum Field {
    Protocol,
    Port,
    Other,
}

impl PortRules {
    /// Reads all chains and rules. Blocking.
    pub fn read() -> Result<Self, NftError> {
        let (mut found, mut socket, all) =
            (Self::default(), Socket::open()?, Attributes::default());
        for (family, name) in FAMILIES.into_iter().filter(|(_, name)| *name != "netdev") {
            socket.list(GET_CHAIN, family, &all, |chain| {
                found.add_chain(name, chain);
                Ok(())
            })?;
            socket.list(GET_RULE, family, &all, |rule| {
                let Some(chain) = chain_name(name, rule, 2) else { return Ok(()) };
                found.add_rule(parse_rule(chain, rule)?);
                Ok(())
            })?;
        }
        Ok(found)
    }

    /// `protocol` is an IP protocol number.
    pub fn admission(&self, protocol: u8, port: Option<u16>) -> Admission {
        let names_it = |rule: &&Rule| {
            rule.protocol.is_none_or(|own| own == protocol)
                && match (&rule.ports, port) {
                    (Some(ports), Some(port)) => ports.contains(&port),
                    (Some(_), None) => false,
                    (None, Some(_)) => rule.protocol.is_some() && !rule.has_other_conditions,
                    (None, None) => rule.protocol.is_some(),
                }
        };
        let with =
            |accepts| self.rules.iter().filter(names_it).find(|rule| rule.accepts == Some(accepts));
        match (with(true), with(false), &self.closed_chain) {
            (Some(_), ..) | (None, None, None) => Admission::Open,
            (None, Some(rule), _) => Admission::Dropped(rule.chain.clone()),
            (None, None, Some(chain)) => Admission::NotAccepted(chain.clone()),
        }
    }

    fn add_chain(&mut self, family: &str, chain: &[u8]) {
        let is_input = number(chain, &[4, 1]) == Some(HOOK_INPUT);
        let Some(name) = chain_name(family, chain, 3).filter(|_| is_input) else { return };
        if number(chain, &[5]) == Some(DROP) {
            self.closed_chain.get_or_insert(name.clone());
        }
        self.input_chains.insert(name);
    }

    fn add_rule(&mut self, rule: Rule) {
        if rule.protocol.is_some() || rule.ports.is_some() {
            self.rules.push(rule);
        } else if rule.accepts == Some(false)
            && !rule.has_other_conditions
            && self.input_chains.contains(&rule.chain)
        {
            self.closed_chain.get_or_insert(rule.chain);
        }
    }
}

/// The attribute numbers are those of `include/uapi/linux/netfilter/nf_tables.h`.
fn parse_rule(chain: String, message: &[u8]) -> Result<Rule, DataPlaneError> {
    let (mut rule, mut field) = (Rule { chain, ..Rule::default() }, Field::Other);
    for expression in attributes_of(find(message, &[4]).unwrap_or_default()) {
        let (_, expression) = expression?;
        let data = find(expression, &[2]).unwrap_or_default();
        let port = |path: &[u16]| Some(u16::from_be_bytes(find(data, path)?.try_into().ok()?));
        let extension = find(data, &[1]).map(text_of).unwrap_or_default();
        match (find(expression, &[1]).map(text_of).unwrap_or_default().as_str(), field) {
            ("meta", _) if number(data, &[2]) == Some(META_PROTOCOL) => field = Field::Protocol,
            // Header, offset and length.
            ("payload", _) => {
                field = match [2, 3, 4].map(|attribute| number(data, &[attribute])) {
                    [Some(1), Some(9 | 6), Some(1)] => Field::Protocol,
                    [Some(2), Some(2), Some(2)] => Field::Port,
                    _ => Field::Other,
                }
            }
            ("cmp", Field::Protocol) if number(data, &[2]) == Some(EQUAL) => {
                rule.protocol = find(data, &[3, 1]).and_then(|value| value.first().copied());
            }
            ("cmp", Field::Port) => {
                let (low, high) = rule.ports.clone().unwrap_or(0..=u16::MAX).into_inner();
                match (number(data, &[2]), port(&[3, 1])) {
                    (Some(EQUAL), Some(port)) => rule.ports = Some(port..=port),
                    (Some(AT_LEAST), Some(port)) => rule.ports = Some(port..=high),
                    (Some(AT_MOST), Some(port)) => rule.ports = Some(low..=port),
                    _ => rule.has_other_conditions = true,
                }
            }
            ("range", Field::Port) if number(data, &[2]) == Some(EQUAL) => {
                rule.ports = port(&[3, 1]).zip(port(&[4, 1])).map(|(low, high)| low..=high);
            }
            ("match", _) if extension == "tcp" || extension == "udp" => {
                let info = find(data, &[3]).unwrap_or_default();
                let ports = u16_at(info, XT_PORTS_AT).zip(u16_at(info, XT_PORTS_AT + 2));
                rule.ports = ports.filter(|ports| *ports != (0, u16::MAX)).map(|(a, b)| a..=b);
                rule.has_other_conditions |= rule.ports.is_none();
            }
            ("immediate", _) => {
                rule.accepts = match number(data, &[2, 2, 1]) {
                    Some(ACCEPT) => Some(true),
                    Some(DROP) => Some(false),
                    _ => rule.accepts,
                }
            }
            ("reject", _) => rule.accepts = Some(false),
            ("target", _) if extension == "REJECT" => rule.accepts = Some(false),
            ("counter" | "log" | "target", _) => {}
            _ => (field, rule.has_other_conditions) = (Field::Other, true),
        }
    }
    Ok(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INPUT: &str = "inet filter input";

    fn rule(accepts: bool, protocol: Option<u8>, ports: Option<RangeInclusive<u16>>) -> Rule {
        let chain = INPUT.to_owned();
        Rule { chain, accepts: Some(accepts), protocol, ports, has_other_conditions: false }
    }

    #[test]
    fn accepting_rule_wins_over_drops_and_policy() {
        let mut rules = PortRules { input_chains: [INPUT.to_owned()].into(), ..Default::default() };
        assert_eq!(rules.admission(6, Some(7400)), Admission::Open);
        rules.add_rule(rule(false, Some(17), Some(7400..=7401)));
        rules.add_rule(rule(true, Some(17), Some(7401..=7401)));
        assert_eq!(rules.admission(17, Some(7400)), Admission::Dropped(INPUT.to_owned()));
        assert_eq!(rules.admission(17, Some(7401)), Admission::Open);
        assert_eq!(rules.admission(112, None), Admission::Open);
        rules.add_rule(rule(false, None, None));
        assert_eq!(rules.admission(112, None), Admission::NotAccepted(INPUT.to_owned()));
        rules.add_rule(rule(true, Some(112), None));
        assert_eq!(rules.admission(112, None), Admission::Open);
    }
}
