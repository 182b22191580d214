//! Encodes a table, or parts of it, as the messages of a batch.

use super::{
    batch::{Batch, in_table},
    compile::{TYPE_MARK, compile, data, key_layout, millis, with},
    expr::{Expr, Field},
    table::{Chain, Element, Set, Table, element_bytes},
    uapi::{self, nfta},
};
use crate::netlink::frame::Attributes;
use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_REQUEST};

/// This many fit a 64 KiB attribute.
const ELEMENTS_PER_MESSAGE: usize = 1000;
/// The flags of a set that rules fill.
pub const DYNAMIC: i32 = libc::NFT_SET_TIMEOUT | libc::NFT_SET_EVAL;
/// Types and values in nft's user data. It prints marks byte-swapped unless told their order.
const KEY_BYTE_ORDER: u8 = 0;
const DATA_BYTE_ORDER: u8 = 1;
const HOST_ORDER: [u8; 4] = 1_u32.to_ne_bytes();

/// The names of the chains and sets that a table has in the kernel.
#[derive(Default)]
pub struct Existing {
    pub chains: Vec<String>,
    pub sets: Vec<String>,
}

/// Adds one table's messages to a batch.
pub struct Encoder<'a> {
    pub batch: &'a mut Batch,
    pub table: &'a Table,
}

impl Encoder<'_> {
    /// Creates the table in place of any other of its name.
    pub fn replace(&mut self) {
        self.batch.remove_table(self.table.family, &self.table.name);
        self.batch.create_table(self.table.family, &self.table.name);
        self.fill();
    }

    /// Creates the table for this socket alone (Linux 5.12).
    pub fn create_owned(&mut self) {
        let owned = in_table(&self.table.name).put_be32(nfta::TABLE_FLAGS, uapi::NFT_TABLE_F_OWNER);
        self.send(uapi::NEW_TABLE, &owned);
        self.fill();
    }

    /// Replaces the rules and the constant elements. Dynamic sets keep their elements.
    pub fn update(&mut self, existing: &Existing) {
        let table = self.table;
        self.batch.create_table(table.family, &table.name);
        self.send(uapi::DELETE_RULE, &in_table(&table.name));
        for name in &existing.chains {
            if table.chains.iter().all(|chain| chain.name != *name) {
                self.delete_chain(name);
            }
        }
        for name in existing.sets.iter().filter(|name| table.set_named(name).is_none()) {
            self.send(uapi::DELETE_SET, &in_set(&table.name, name));
        }
        for set in &table.sets {
            if !existing.sets.contains(&set.name) {
                self.declare_set(set);
            }
            // With changing names, other elements come with another name.
            if set.dynamic.is_none() && !table.has_changing_names {
                self.flush_set(&set.name);
            }
            self.elements(uapi::NEW_ELEMENTS, &set.name, &set.elements);
        }
        self.chains(existing);
    }

    /// Adds the sets and chains to an empty table.
    fn fill(&mut self) {
        for set in &self.table.sets {
            self.declare_set(set);
            self.elements(uapi::NEW_ELEMENTS, &set.name, &set.elements);
        }
        self.chains(&Existing::default());
    }

    /// The rules come last, because they may jump to later chains.
    fn chains(&mut self, existing: &Existing) {
        let chains = &self.table.chains;
        for chain in chains.iter().filter(|chain| !existing.chains.contains(&chain.name)) {
            self.declare_chain(chain);
        }
        for chain in chains {
            self.rules(chain);
        }
    }

    pub fn declare_chain(&mut self, chain: &Chain) {
        self.send(uapi::NEW_CHAIN, &chain_attributes(self.table, chain));
    }

    pub fn flush_chain(&mut self, name: &str) {
        self.send(uapi::DELETE_RULE, &in_table(&self.table.name).put_text(nfta::RULE_CHAIN, name));
    }

    pub fn delete_chain(&mut self, name: &str) {
        self.send(uapi::DELETE_CHAIN, &in_table(&self.table.name).put_text(nfta::CHAIN_NAME, name));
    }

    pub fn rules(&mut self, chain: &Chain) {
        for rule in &chain.rules {
            self.send(uapi::NEW_RULE, &rule_attributes(self.table, &chain.name, rule));
        }
    }

    pub fn declare_set(&mut self, set: &Set) {
        let (kind, length) = key_layout(self.table, set.key);
        let key = with(nfta::SET_KEY_TYPE, kind).put_be32(nfta::SET_KEY_LEN, length);
        // The kernel demands an ID, but rules and elements refer to the set by its name.
        let key = key.put_be32(nfta::SET_ID, 0);
        let dynamic = set.dynamic.unwrap_or_default();
        let mut flags = if set.dynamic.is_some() { DYNAMIC } else { 0 };
        let mut options = Attributes::default();
        let mut byte_order = Attributes::default();
        if dynamic.has_marks {
            flags |= libc::NFT_SET_MAP;
            options = with(nfta::SET_DATA_TYPE, TYPE_MARK).put_be32(nfta::SET_DATA_LEN, 4);
            byte_order = set_note(DATA_BYTE_ORDER, &HOST_ORDER);
        } else if set.key == [Field::Mark] {
            byte_order = set_note(KEY_BYTE_ORDER, &HOST_ORDER);
        }
        if let Some(timeout) = dynamic.timeout {
            options = options.put(nfta::SET_TIMEOUT, &millis(timeout));
        }
        if let Some(interval) = dynamic.gc_interval_ms {
            options = options.put_be32(nfta::SET_GC_INTERVAL, interval);
        }
        if let Some(size) = dynamic.size {
            options = options.nest(nfta::SET_DESC, &with(nfta::SET_DESC_SIZE, size));
        }
        let name = in_set(&self.table.name, &set.name);
        let flags = with(nfta::SET_FLAGS, flags);
        self.send(uapi::NEW_SET, &Attributes::concat(&[name, key, flags, options, byte_order]));
    }

    pub fn flush_set(&mut self, name: &str) {
        self.send(uapi::DELETE_ELEMENTS, &in_set(&self.table.name, name));
    }

    /// Adds or deletes elements, as the type of `message` says.
    pub fn elements(&mut self, message: u16, set: &str, elements: &[Element]) {
        for chunk in elements.chunks(ELEMENTS_PER_MESSAGE) {
            let keys = chunk.iter().map(|values| element(&element_bytes(values)));
            self.send(message, &element_list(&self.table.name, set, keys));
        }
    }

    pub fn send(&mut self, message: u16, attributes: &Attributes) {
        let flags = match message {
            uapi::NEW_RULE => NLM_F_CREATE | NLM_F_APPEND,
            uapi::NEW_TABLE | uapi::NEW_CHAIN | uapi::NEW_SET | uapi::NEW_ELEMENTS => NLM_F_CREATE,
            _ => 0,
        };
        self.batch.put(message, NLM_F_REQUEST | flags, self.table.family, attributes);
    }
}

pub fn chain_attributes(table: &Table, chain: &Chain) -> Attributes {
    let named = in_table(&table.name).put_text(nfta::CHAIN_NAME, &chain.name);
    let Some(hook) = chain.hook else { return named };
    let place = with(nfta::HOOK_HOOKNUM, hook.number).put_be32(nfta::HOOK_PRIORITY, hook.priority);
    let typed = named.put_text(nfta::CHAIN_TYPE, hook.kind);
    typed.put_be32(nfta::CHAIN_POLICY, libc::NF_ACCEPT).nest(nfta::CHAIN_HOOK, &place)
}

pub fn rule_attributes(table: &Table, chain: &str, rule: &[Expr]) -> Attributes {
    let in_chain = in_table(&table.name).put_text(nfta::RULE_CHAIN, chain);
    in_chain.nest(nfta::RULE_EXPRESSIONS, &list(compile(table, rule)))
}

/// The start of a message about a set or its elements.
pub fn in_set(table: &str, set: &str) -> Attributes {
    in_table(table).put_text(nfta::SET_NAME, set)
}

pub fn element_list(
    table: &str,
    set: &str,
    all: impl IntoIterator<Item = Attributes>,
) -> Attributes {
    in_set(table, set).nest(nfta::SET_ELEM_LIST_ELEMENTS, &list(all))
}

pub fn element(key: &[u8]) -> Attributes {
    Attributes::default().nest(nfta::SET_ELEM_KEY, &data(key))
}

fn list(items: impl IntoIterator<Item = Attributes>) -> Attributes {
    items.into_iter().fold(Attributes::default(), |list, item| list.nest(nfta::LIST_ELEM, &item))
}

fn set_note(kind: u8, value: &[u8]) -> Attributes {
    Attributes::default().put(nfta::SET_USERDATA, &[&[kind, value.len() as u8], value].concat())
}
