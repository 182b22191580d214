//! The tables in the reconciler's desired and observed state.

use super::table::{Table, protocol};
use crate::Family;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    sync::{Arc, OnceLock},
};

const MSS_PREFIX: &str = "lvs-agent-mss-";
const LOCAL_PREFIX: &str = "lvs-agent-local-";

/// Identifies a table of the reconciler.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TableId(pub TablePurpose, pub Family);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TablePurpose {
    /// With the interface.
    Mss(String),
    Accept,
    OneWay,
    /// With the machine's address.
    LocalClients(IpAddr),
    SourceNat,
    Reply,
}

impl TableId {
    /// The table's name in the kernel.
    pub fn name(&self) -> String {
        match &self.0 {
            TablePurpose::Mss(interface) => format!("{MSS_PREFIX}{interface}"),
            TablePurpose::Accept => "lvs-agent-accept".to_owned(),
            TablePurpose::OneWay => "lvs-agent-one-way".to_owned(),
            TablePurpose::LocalClients(own) => format!("{LOCAL_PREFIX}{own}").replace(':', "."),
            TablePurpose::SourceNat => "lvs-agent-nat".to_owned(),
            TablePurpose::Reply => "lvs-agent-reply".to_owned(),
        }
    }

    /// The inverse of [`Self::name`].
    pub fn parse(family: Family, name: &str) -> Option<Self> {
        if let Some(interface) = name.strip_prefix(MSS_PREFIX) {
            return Some(Self(TablePurpose::Mss(interface.to_owned()), family));
        }
        if let Some(own) = name.strip_prefix(LOCAL_PREFIX) {
            let own =
                if family == Family::V4 { own.parse() } else { own.replace('.', ":").parse() };
            return Some(Self(TablePurpose::LocalClients(own.ok()?), family));
        }
        let others = [
            TablePurpose::Accept,
            TablePurpose::OneWay,
            TablePurpose::SourceNat,
            TablePurpose::Reply,
        ];
        others.into_iter().map(|purpose| Self(purpose, family)).find(|id| id.name() == name)
    }

    pub fn empty_table(&self) -> Table {
        Table::new(protocol(self.1), &self.name())
    }
}

/// The name in logs and conditions.
impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = if self.1 == Family::V4 { "ipv4" } else { "ipv6" };
        match &self.0 {
            TablePurpose::Mss(interface) => write!(f, "segments/{family}/{interface}"),
            TablePurpose::Accept => write!(f, "ipvs-alone/{family}"),
            TablePurpose::OneWay => write!(f, "one-way/{family}"),
            TablePurpose::LocalClients(own) => write!(f, "local-clients/{own}"),
            TablePurpose::SourceNat => write!(f, "source-nat/{family}"),
            TablePurpose::Reply => write!(f, "reply/{family}"),
        }
    }
}

/// The nftables part of the kernel's state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NftState {
    /// The agent's tables, whoever has loaded them. Reply tables belong to the return path instead.
    pub tables: BTreeMap<TableId, Installed>,
    /// The tables for local clients through which calls to a director may be open.
    pub with_detoured_calls: BTreeSet<TableId>,
    /// The error with which the kernel has refused a table for local clients.
    pub local_clients_error: Option<String>,
    pub firewall: ConntrackUse,
    /// The MTU of each interface that has an address.
    pub mtus: BTreeMap<String, u32>,
}

/// The use of conntrack by the host's firewall and NAT rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ConntrackUse {
    /// No rule depends on it.
    Unused,
    /// Some rule depends on it, or the rules are not known.
    #[default]
    Possible,
    /// Some rule drops arriving packets that conntrack calls invalid.
    DropsInvalid,
}

/// A table in the kernel.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Installed {
    pub content: Arc<TableContent>,
    /// The value that is known to result in this content. It spares later comparisons the encoding.
    pub written: Arc<OnceLock<Arc<Table>>>,
}

impl From<Arc<Table>> for Installed {
    fn from(table: Arc<Table>) -> Self {
        Self { content: Arc::default(), written: Arc::new(table.into()) }
    }
}

/// The parts of a table that affect packets, in a form that does not depend on the encoder. It
/// has no handles, comments, counters, elements of dynamic sets, or empty sets and chains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TableContent {
    /// `NFT_TABLE_F_*`, such as `dormant`.
    pub flags: u32,
    /// The type, hook, priority and policy of each chain.
    pub hooks: BTreeMap<String, [Vec<u8>; 4]>,
    /// By chain.
    pub rules: BTreeMap<String, Vec<Vec<Instruction>>>,
    /// By set.
    pub elements: BTreeMap<String, BTreeSet<Vec<u8>>>,
}

/// The name and the attributes of one of the kernel's expressions.
pub type Instruction = (String, BTreeMap<u16, Vec<u8>>);
