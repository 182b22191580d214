//! Compares a table in the kernel with a wanted one, by content.
//!
//! The kernel does not list what it was sent. It reorders attributes, adds some with the value 0,
//! drops the IDs of sets and renames registers. So both sides are reduced to a [`TableContent`].

use super::{
    batch::{find, text},
    encode::{chain_attributes, rule_attributes},
    state::{Installed, Instruction, TableContent},
    table::{Table, element_bytes},
    uapi::nfta,
};
use crate::netlink::frame::attributes_of;
use std::{collections::BTreeMap, sync::Arc};

impl Installed {
    pub fn matches(&self, wanted: &Arc<Table>) -> bool {
        if let Some(written) = self.written.get() {
            return written == wanted;
        }
        let is_equal = *self.content == TableContent::from_table(wanted);
        if is_equal {
            self.written.get_or_init(|| wanted.clone());
        }
        is_equal
    }

    /// Takes note of a new reading.
    pub fn refresh(&mut self, content: TableContent) {
        if *self.content != content {
            *self = Self { content: Arc::new(content), written: Arc::default() };
        }
    }
}

impl TableContent {
    pub fn from_table(table: &Table) -> Self {
        let mut content = Self::default();
        for chain in table.chains.iter().filter(|chain| !chain.rules.is_empty()) {
            content.add_chain(chain_attributes(table, chain).bytes());
            for rule in &chain.rules {
                content.add_rule(rule_attributes(table, &chain.name, rule).bytes());
            }
        }
        for set in table.sets.iter().filter(|set| !set.elements.is_empty()) {
            let keys = set.elements.iter().map(|element| element_bytes(element));
            content.elements.insert(set.name.clone(), keys.collect());
        }
        content
    }

    pub fn add_chain(&mut self, message: &[u8]) {
        let paths: [&[u16]; 4] = [
            &[nfta::CHAIN_TYPE],
            &[nfta::CHAIN_HOOK, nfta::HOOK_HOOKNUM],
            &[nfta::CHAIN_HOOK, nfta::HOOK_PRIORITY],
            &[nfta::CHAIN_POLICY],
        ];
        let hook = paths.map(|path| find(message, path).unwrap_or_default().to_vec());
        self.hooks.insert(text(message, nfta::CHAIN_NAME), hook);
    }

    pub fn add_rule(&mut self, message: &[u8]) {
        let all = children(message, nfta::RULE_EXPRESSIONS).map(|(_, item)| instruction(item));
        let rule = all.filter(|(name, _)| name != "counter").collect();
        self.rules.entry(text(message, nfta::RULE_CHAIN)).or_default().push(rule);
    }

    pub fn add_elements(&mut self, message: &[u8]) {
        let set = text(message, nfta::SET_NAME);
        for (_, element) in children(message, nfta::SET_ELEM_LIST_ELEMENTS) {
            let key = find(element, &[nfta::SET_ELEM_KEY, nfta::DATA_VALUE]).unwrap_or_default();
            self.elements.entry(set.clone()).or_default().insert(key.to_vec());
        }
    }
}

fn instruction(expression: &[u8]) -> Instruction {
    let name = text(expression, nfta::EXPR_NAME);
    let mut attributes = BTreeMap::new();
    for (kind, value) in children(expression, nfta::EXPR_DATA) {
        let value = match (name.as_str(), kind) {
            _ if value.iter().all(|byte| *byte == 0) => continue,
            // The kernel does not flag a verdict as nested.
            ("immediate", nfta::IMMEDIATE_DATA) => {
                find(value, &[nfta::DATA_VERDICT]).unwrap_or(value).to_vec()
            }
            ("payload" | "meta" | "ct" | "rt" | "fib" | "exthdr" | "immediate", nfta::DREG)
            | ("payload", nfta::PAYLOAD_SREG)
            | ("meta", nfta::META_SREG)
            | ("exthdr", nfta::EXTHDR_SREG)
            | ("cmp", nfta::CMP_SREG)
            | ("bitwise", nfta::BITWISE_SREG | nfta::BITWISE_DREG)
            | ("lookup", nfta::LOOKUP_SREG | nfta::LOOKUP_DREG)
            | ("dynset", nfta::DYNSET_SREG_KEY | nfta::DYNSET_SREG_DATA) => narrow_register(value),
            _ => value.to_vec(),
        };
        attributes.insert(kind, value);
    }
    (name, attributes)
}

/// Each register of 16 bytes is another name for the first of four narrow ones.
fn narrow_register(register: &[u8]) -> Vec<u8> {
    match register.try_into().map(i32::from_be_bytes) {
        Ok(wide @ libc::NFT_REG_1..=libc::NFT_REG_4) => {
            (libc::NFT_REG32_00 + (wide - libc::NFT_REG_1) * 4).to_be_bytes().to_vec()
        }
        _ => register.to_vec(),
    }
}

fn children(message: &[u8], kind: u16) -> impl Iterator<Item = (u16, &[u8])> {
    attributes_of(find(message, &[kind]).unwrap_or_default()).flatten()
}
