//! An nftables table as a value.

use super::expr::{Expr, Rule, SetKey, Value};
use crate::Family;
use std::{net::IpAddr, time::Duration};

/// The size limit of a flow set. An element takes about 100 bytes. The kernel's default of 65,535
/// would fill up with one client's ports for three busy services.
pub const MAX_FLOWS: u32 = 1_000_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Table {
    /// `NFPROTO_*`
    pub family: u8,
    pub name: String,
    pub sets: Vec<Set>,
    pub chains: Vec<Chain>,
    /// The names of its chains and sets follow their content, so an update deletes the former ones.
    pub has_changing_names: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Set {
    pub name: String,
    pub key: SetKey,
    pub elements: Vec<Element>,
    /// Present if rules fill the set.
    pub dynamic: Option<Dynamic>,
}

/// One value for each field of the set's key.
pub type Element = Vec<Value>;

/// `flags dynamic,timeout`, and the options that go with it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Dynamic {
    pub size: Option<u32>,
    pub timeout: Option<Duration>,
    pub gc_interval_ms: Option<u32>,
    /// The set is a map from keys to marks.
    pub has_marks: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Chain {
    pub name: String,
    pub hook: Option<ChainHook>,
    pub rules: Vec<Rule>,
}

/// `type KIND hook NUMBER priority PRIORITY; policy accept`
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ChainHook {
    pub kind: &'static str,
    /// `NF_INET_*` or `NF_ARP_*`
    pub number: i32,
    pub priority: i32,
}

impl ChainHook {
    pub const fn filter(number: i32, priority: i32) -> Self {
        Self { kind: "filter", number, priority }
    }

    /// On output, in a chain after which the packet is routed again.
    pub const fn route(priority: i32) -> Self {
        Self { kind: "route", number: libc::NF_INET_LOCAL_OUT, priority }
    }
}

impl Table {
    pub fn new(family: u8, name: &str) -> Self {
        Self {
            family,
            name: name.to_owned(),
            sets: Vec::new(),
            chains: Vec::new(),
            has_changing_names: false,
        }
    }

    pub fn is_ipv6(&self) -> bool {
        self.family == protocol(Family::V6)
    }

    /// Adds a set, unless there is one of that name.
    pub fn set(&mut self, name: &str, key: SetKey, elements: Vec<Element>) {
        self.add_set(Set { name: name.to_owned(), key, elements, dynamic: None });
    }

    /// Like [`Self::set`], for a set that rules fill.
    pub fn dynamic_set(&mut self, name: &str, key: SetKey, options: Dynamic) {
        let dynamic = Some(options);
        self.add_set(Set { name: name.to_owned(), key, elements: Vec::new(), dynamic });
    }

    fn add_set(&mut self, set: Set) {
        if self.set_named(&set.name).is_none() {
            self.sets.push(set);
        }
    }

    pub fn set_named(&self, name: &str) -> Option<&Set> {
        self.sets.iter().find(|set| set.name == name)
    }

    /// Adds sets, and gives each the elements that name it, in alphabetical order.
    pub fn fill_sets(&mut self, sets: &[(&str, SetKey)], elements: &[(impl AsRef<str>, Element)]) {
        for (name, key) in sets {
            let own = elements.iter().filter(|(set, _)| set.as_ref() == *name);
            let mut own: Vec<Element> = own.map(|(_, element)| element.clone()).collect();
            own.sort_by_cached_key(|element| element_text(element));
            own.dedup();
            self.set(name, key, own);
        }
    }

    pub fn chain(&mut self, name: &str, hook: impl Into<Option<ChainHook>>, rules: Vec<Rule>) {
        self.chains.push(Chain { name: name.to_owned(), hook: hook.into(), rules });
    }

    /// Drops the sets that stay empty, the rules that can then never match, and empty chains. Every
    /// packet pays for a chain on its hook.
    pub fn pruned(mut self) -> Self {
        self.sets.retain(|set| set.dynamic.is_some() || !set.elements.is_empty());
        let can_match = |expr: &Expr| match expr {
            Expr::In(_, name) => self.sets.iter().any(|set| set.name == *name),
            _ => true,
        };
        for chain in &mut self.chains {
            chain.rules.retain(|rule| rule.iter().all(can_match));
        }
        self.chains.retain(|chain| !chain.rules.is_empty());
        self
    }

    /// The elements for logs, as in `masqueraded=10.0.0.21,80`.
    pub fn summary(&self) -> String {
        let mut items = Vec::new();
        for set in &self.sets {
            for text in set.elements.iter().map(|element| element_text(element)) {
                items.push(format!("{}={text}", set.name));
            }
        }
        items.sort();
        items.join(" ")
    }
}

fn element_text(element: &[Value]) -> String {
    element.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// An element as the kernel stores it, with each value in whole registers.
pub fn element_bytes(element: &[Value]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for value in element {
        bytes.extend(value.bytes());
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
    bytes
}

/// The addresses of one family, as elements.
pub fn addresses<'a>(family: Family, all: impl IntoIterator<Item = &'a IpAddr>) -> Vec<Element> {
    let own = all.into_iter().filter(|address| Family::from_address(address) == family);
    own.map(|address| vec![Value::Address(*address)]).collect()
}

/// `NFPROTO_*`
pub const fn protocol(family: Family) -> u8 {
    match family {
        Family::V4 => libc::NFPROTO_IPV4 as u8,
        Family::V6 => libc::NFPROTO_IPV6 as u8,
    }
}
