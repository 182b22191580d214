//! Inspects the host's firewall for rules that could explain a failing service.
//!
//! Rules created by iptables-nft are in nftables too, with their matches and targets as opaque
//! structures. Rules of iptables-legacy are not, so only the names of its tables are read.

mod expression;
mod extensions;
mod ruleset;
mod trace;

pub use ruleset::Ruleset;
pub use trace::{Block, BlockReason, ConntrackState, Device, Packet};

use super::{
    NftError,
    batch::{find, number, text},
    uapi::{GET_CHAIN, GET_RULE, nfta},
};
use crate::{
    DataPlaneError,
    netlink::{
        frame::{attributes_of, text_of, u16_at, u32_at},
        io::dump::Dump,
    },
};
use libc::NETLINK_NETFILTER;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    ops::ControlFlow,
    time::Duration,
};

/// `NFPROTO_*` with nft's names. The last one has no input or forward hook, but can set marks.
const FAMILIES: [(u8, &str); 4] = [(2, "ip"), (10, "ip6"), (1, "inet"), (5, "netdev")];
const HOOK_PREROUTING: u32 = 0;
const HOOK_INPUT: u32 = 1;
const HOOK_FORWARD: u32 = 2;
const DROP: u32 = 0;
/// The bit of the state `invalid`, in nftables and in both iptables matches.
const INVALID: u32 = 1;
/// `NFT_JUMP_STACK_SIZE`. Rules that changed while they were read could form a loop.
const MAX_DEPTH: usize = 16;
/// The offset of `state_mask` in `struct xt_conntrack_mtinfo3`.
const STATE_MASK_AT: usize = 150;
/// Attempts at a ruleset that changes while it is read, and the CPU time for each list.
const ATTEMPTS: usize = 3;
const LISTING_TIME: Duration = Duration::from_secs(30);
const OWN_TABLES: &str = "lvs-agent";

/// A summary of the firewall. Chains are named as `nft list chain` takes them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Firewall {
    /// Input chains whose policy is to drop.
    pub input_drops: BTreeSet<String>,
    /// Forward chains whose policy is to drop.
    pub forward_drops: BTreeSet<String>,
    /// Chains that may drop packets for this host because their conntrack state is `invalid`.
    pub invalid_drops: BTreeSet<String>,
    /// Some rule may depend on conntrack.
    pub uses_conntrack: bool,
    /// The constant marks that rules set.
    pub marks: BTreeSet<u32>,
    /// Some rule sets a mark that is computed, so `marks` is incomplete.
    pub computes_marks: bool,
    /// The loaded tables of iptables-legacy.
    pub legacy_tables: BTreeSet<String>,
    /// The ruleset is too large or kept changing, so any of these sets may lack entries.
    pub is_partial: bool,
}

impl Firewall {
    /// Reads all chains and rules, but no set elements. Blocking.
    pub fn read() -> Result<Self, NftError> {
        for _ in 1..ATTEMPTS {
            let firewall = Self::read_once()?;
            if !firewall.is_partial {
                return Ok(firewall);
            }
        }
        Self::read_once()
    }

    fn read_once() -> Result<Self, NftError> {
        let mut firewall = Self { legacy_tables: legacy_tables(), ..Self::default() };
        let mut calls = Calls::default();
        for (family, name) in FAMILIES {
            for kind in [GET_CHAIN, GET_RULE] {
                // Each message starts with `struct nfgenmsg`.
                let dump = Dump::new(NETLINK_NETFILTER, kind, vec![family, 0, 0, 0]);
                let listed = dump.within(LISTING_TIME).scan(|frame| {
                    let object = frame.payload.get(4..).unwrap_or_default();
                    let added = if kind == GET_CHAIN {
                        calls.add_chain(name, object);
                        firewall.add_chain(name, object)
                    } else {
                        firewall.add_rule(name, object, &mut calls)
                    };
                    added.map(ControlFlow::Continue).map_err(io::Error::other)
                });
                let listed = listed.map_err(|source| NftError::Socket("read a list", source))?;
                firewall.is_partial |= !listed.is_complete();
            }
        }
        firewall.invalid_drops.retain(|chain| calls.may_see_arrivals(chain));
        Ok(firewall)
    }

    /// Returns true if no rule can set this mark.
    pub fn cannot_set(&self, mark: u32) -> bool {
        !self.computes_marks
            && !self.is_partial
            && !self.legacy_tables.contains("mangle")
            && !self.marks.contains(&mark)
    }

    /// `NFTA_CHAIN_*`: 1 table, 3 name, 4 hook, 5 policy.
    fn add_chain(&mut self, family: &str, chain: &[u8]) -> Result<(), DataPlaneError> {
        if let Some(name) = chain_name(family, chain, 3)
            .filter(|_| number(chain, &[5]) == Some(DROP) && family != "netdev")
        {
            match number(chain, &[4, 1]) {
                Some(HOOK_INPUT) => drop(self.input_drops.insert(name)),
                Some(HOOK_FORWARD) => drop(self.forward_drops.insert(name)),
                _ => {}
            }
        }
        Ok(())
    }

    /// `NFTA_RULE_*`: 1 table, 2 chain, 4 expressions, each with 1 its name and 2 its data.
    fn add_rule(
        &mut self,
        family: &str,
        rule: &[u8],
        calls: &mut Calls,
    ) -> Result<(), DataPlaneError> {
        let Some(chain) = chain_name(family, rule, 2) else { return Ok(()) };
        let mut matches_invalid = false;
        let mut drops = false;
        let mut previous = Loaded::Other;
        for expression in attributes_of(find(rule, &[4]).unwrap_or_default()) {
            let (_, expression) = expression?;
            self.uses_conntrack |= may_use_conntrack(expression);
            let data = find(expression, &[2]).unwrap_or_default();
            let extension =
                || (find(data, &[1]).map_or_default(text_of), find(data, &[3]).unwrap_or_default());
            let mut loaded = Loaded::Other;
            match (find(expression, &[1]).map_or_default(text_of).as_str(), previous) {
                ("ct", _) if number(data, &[2]) == Some(0) => loaded = Loaded::State,
                ("bitwise", Loaded::State) => {
                    matches_invalid |= native(data, &[4, 1]).is_some_and(|mask| mask & INVALID != 0)
                }
                // A set or verdict map of states. Nearly all that drop include `invalid`.
                ("lookup", Loaded::State) => {
                    (matches_invalid, drops) = (true, number(data, &[3]) == Some(0))
                }
                ("immediate", _) => {
                    // A jump commonly leads to a chain that logs and drops.
                    let target = find(data, &[2, 2, 2]).map(text_of);
                    drops |= number(data, &[2, 2, 1]) == Some(DROP) || target.is_some();
                    if let Some(target) = target {
                        calls.add(&chain, &target);
                    }
                    loaded = native(data, &[2, 1]).map_or(Loaded::Other, Loaded::Constant);
                }
                ("reject", _) => drops = true,
                // NFT_META_MARK with a source register.
                ("meta", _) if number(data, &[2]) == Some(3) && find(data, &[3]).is_some() => {
                    match previous {
                        Loaded::Constant(mark) => drop(self.marks.insert(mark)),
                        Loaded::State | Loaded::Other => self.computes_marks = true,
                    }
                }
                ("match", _) => {
                    let states = match extension() {
                        (name, info) if name == "conntrack" => {
                            u16_at(info, STATE_MASK_AT).map(u32::from)
                        }
                        (name, info) if name == "state" => u32_at(info, 0),
                        _ => None,
                    };
                    matches_invalid |= states.is_some_and(|states| states & INVALID != 0);
                }
                ("target", _) => match extension() {
                    (name, info) if name == "MARK" && u32_at(info, 4) == Some(u32::MAX) => {
                        self.marks.extend(u32_at(info, 0))
                    }
                    (name, _) if name.ends_with("MARK") => self.computes_marks = true,
                    (name, _) => drops |= name == "REJECT",
                },
                _ => {}
            }
            previous = loaded;
        }
        self.invalid_drops.extend((matches_invalid && drops).then_some(chain));
        Ok(())
    }
}

/// True unless the expression is known to work without conntrack.
fn may_use_conntrack(expression: &[u8]) -> bool {
    /// `NFTA_MATCH_NAME` and `NFTA_TARGET_NAME`
    const EXTENSION_NAME: u16 = 1;
    const STATELESS: &str = "bitwise byteorder cmp counter exthdr fib immediate limit log lookup \
        meta notrack payload range reject rt addrtype comment icmp icmp6 iprange mac mark \
        multiport pkttype sctp set tcp udp LOG MARK NFLOG REJECT TCPMSS";
    let mut name = text(expression, nfta::EXPR_NAME);
    if name == "match" || name == "target" {
        name = text(find(expression, &[nfta::EXPR_DATA]).unwrap_or_default(), EXTENSION_NAME);
    }
    !STATELESS.split(' ').any(|known| known == name)
}

/// The jumps between chains, without those of verdict maps.
#[derive(Default)]
struct Calls {
    callers: BTreeMap<String, BTreeSet<String>>,
    /// Base chains that see only forwarded or outgoing packets.
    elsewhere: BTreeSet<String>,
}

impl Calls {
    fn add_chain(&mut self, family: &str, chain: &[u8]) {
        if number(chain, &[4, 1]).is_some_and(|hook| ![HOOK_PREROUTING, HOOK_INPUT].contains(&hook))
        {
            self.elsewhere.extend(chain_name(family, chain, 3));
        }
    }

    /// `target` is a chain's name within the table of `caller`.
    fn add(&mut self, caller: &str, target: &str) {
        let table = caller.rsplit_once(' ').map_or("", |(table, _)| table);
        self.callers.entry(format!("{table} {target}")).or_default().insert(caller.to_owned());
    }

    fn may_see_arrivals(&self, chain: &str) -> bool {
        let mut level = BTreeSet::from([chain]);
        for _ in 0..MAX_DEPTH {
            level.retain(|chain| !self.elsewhere.contains(*chain));
            let callers: Option<Vec<_>> =
                level.iter().map(|chain| self.callers.get(*chain)).collect();
            let Some(callers) = callers else { return true };
            level = callers.into_iter().flatten().map(String::as_str).collect();
        }
        false
    }
}

pub(super) fn legacy_tables() -> BTreeSet<String> {
    let files = ["/proc/net/ip_tables_names", "/proc/net/ip6_tables_names"].map(fs::read_to_string);
    files.iter().flatten().flat_map(|names| names.lines()).map(str::to_owned).collect()
}

/// The value that the previous expression of a rule left in its register.
#[derive(Clone, Copy)]
enum Loaded {
    State,
    Constant(u32),
    Other,
}

/// `None` for the agent's own tables.
fn chain_name(family: &str, message: &[u8], attribute: u16) -> Option<String> {
    let table = find(message, &[1]).map(text_of).filter(|table| !table.starts_with(OWN_TABLES))?;
    Some(format!("{family} {table} {}", text_of(find(message, &[attribute])?)))
}

/// Register values are in native byte order.
fn native(bytes: &[u8], path: &[u16]) -> Option<u32> {
    find(bytes, path)?.try_into().ok().map(u32::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_sees_arrivals_unless_only_other_hooks_call_it() {
        let mut calls =
            Calls { elsewhere: ["ip filter FORWARD".to_owned()].into(), ..Calls::default() };
        calls.add("ip filter FORWARD", "pods");
        calls.add("ip filter pods", "state");
        assert!(!calls.may_see_arrivals("ip filter state"));
        calls.add("ip filter INPUT", "state");
        assert!(
            calls.may_see_arrivals("ip filter state") && !calls.may_see_arrivals("ip filter pods")
        );
    }
}
