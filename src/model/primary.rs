//! Remembers which server has the role that a check or track selects, and which are stale. Pure.
//!
//! A server is stale if a former standby has taken the role from it, or if it claims the role beside
//! the primary without having been a standby. It then lacks writes of the primary, so it gets no
//! clients until it has answered as a standby, or an operator overrides that.
//!
//! A standby that stops, and returns with a claim while the primary works, has not been promoted: it
//! has merely started writable. So it no longer counts as a former standby.
//!
//! The records must work without a quorum, so directors gossip them and keep them on disk. Of two
//! records for one role, the greater is the newer.

use crate::{BadName, RealServer, Service, ServiceName, VipName};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
};

/// Stale servers that have left the configuration are remembered up to this number, since a
/// rollback may bring them back.
const MAX_STALE: usize = 16;

/// The subject of a role.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum RoleOf {
    /// The address families are independent, since one machine may be a server in both.
    Service {
        name: ServiceName,
        is_ipv4: bool,
    },
    Group(VipName),
}

impl RoleOf {
    /// The role for which `server` competes, and its name in the record. That is its address, which
    /// outlasts a renaming or a change of ports. Only servers that share one add their ports.
    pub fn server(service: &Service, server: &RealServer) -> (Self, String) {
        let role = Self::Service { name: service.name.clone(), is_ipv4: server.address.is_ipv4() };
        let shares =
            |other: &RealServer| other.address == server.address && other.name != server.name;
        if service.servers.values().any(shares) {
            return (role, service.endpoint(server).to_string());
        }
        (role, server.address.to_string())
    }
}

impl fmt::Display for RoleOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { name, is_ipv4: true } => write!(f, "ipv4/{name}"),
            Self::Service { name, is_ipv4: false } => write!(f, "ipv6/{name}"),
            Self::Group(name) => write!(f, "vip/{name}"),
        }
    }
}

impl FromStr for RoleOf {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let role: Result<Self, BadName> = match text.split_once('/') {
            Some(("vip", name)) => name.parse().map(Self::Group),
            Some((family @ ("ipv4" | "ipv6"), name)) => {
                name.parse().map(|name| Self::Service { name, is_ipv4: family == "ipv4" })
            }
            Some(_) | None => return Err("unknown kind of role".to_owned()),
        };
        role.map_err(|error| error.to_string())
    }
}

impl From<RoleOf> for String {
    fn from(role: RoleOf) -> Self {
        role.to_string()
    }
}

impl TryFrom<String> for RoleOf {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// The latest result of a server's role check or track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleAnswer {
    Claims,
    Standby,
    /// It is down, stalled or starting, or has answered with an error.
    None,
    /// The first result is still to come.
    Pending,
}

/// A server or director that competes for a role.
#[derive(Clone, Debug)]
pub struct Contender {
    pub name: String,
    pub answer: RoleAnswer,
    /// False if the operator has taken it out of service.
    pub is_in_service: bool,
}

/// The history of one role.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct RoleRecord {
    /// Counts takeovers and overrides. It outranks any number of other edits.
    term: u64,
    edits: u64,
    /// The only server that may get clients. It keeps the role through failures, until another
    /// takes it.
    primary: Option<String>,
    /// Those that have answered as standbys since they last had the role.
    standbys: BTreeSet<String>,
    /// The standbys that have stopped answering.
    #[serde(default)]
    stopped: BTreeSet<String>,
    stale: BTreeSet<String>,
}

pub type RoleRecords = BTreeMap<RoleOf, RoleRecord>;

impl RoleRecord {
    pub fn primary(&self) -> Option<&str> {
        self.primary.as_deref()
    }

    pub fn is_stale(&self, name: &str) -> bool {
        self.stale.contains(name)
    }

    pub fn has_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    /// Records who has answered as a standby.
    pub fn note_answers(&mut self, contenders: &[Contender]) {
        let before = self.clone();
        let primary_works = self.primary_works(contenders);
        for Contender { name, answer, .. } in contenders {
            match answer {
                RoleAnswer::Standby => {
                    self.stale.remove(name);
                    self.stopped.remove(name);
                    self.standbys.insert(name.clone());
                }
                RoleAnswer::Claims => {
                    let has_started_writable = primary_works && self.stopped.contains(name);
                    if has_started_writable || self.primary() == Some(name) {
                        self.standbys.remove(name);
                    }
                }
                RoleAnswer::None => {
                    self.stopped.insert(name.clone());
                }
                RoleAnswer::Pending => {}
            }
        }
        let is_contender = |name: &String| contenders.iter().any(|other| other.name == *name);
        self.standbys.retain(is_contender);
        self.stopped.retain(|name| self.standbys.contains(name));
        if self.stale.len() > MAX_STALE {
            self.stale.retain(is_contender);
        }
        self.edits += u64::from(*self != before);
    }

    /// The contender that should take the role now, if the primary no longer has it. A former
    /// standby goes first, and then the order of `contenders` counts.
    pub fn successor<'a>(&self, contenders: &'a [Contender]) -> Option<&'a str> {
        let keeps_role = self.primary_among(contenders).is_some_and(|primary| {
            primary.is_in_service
                && matches!(primary.answer, RoleAnswer::Claims | RoleAnswer::Pending)
        });
        if keeps_role {
            return None;
        }
        let able = self.claimants(contenders).filter(|other| other.is_in_service);
        let best = able.min_by_key(|other| !self.standbys.contains(&other.name))?;
        Some(&best.name)
    }

    /// Gives the role to `successor`. `is_conclusive` is false if a stopped server looks like a
    /// standby: the successor may then be the other half of a pair with a shared disk.
    pub fn hand_over(&mut self, successor: &str, contenders: &[Contender], is_conclusive: bool) {
        let was_standby = self.standbys.remove(successor);
        let is_demoted = self
            .primary_among(contenders)
            .is_some_and(|primary| primary.answer == RoleAnswer::Standby);
        let former = self.primary.replace(successor.to_owned());
        if let Some(former) = former.filter(|_| !is_demoted) {
            self.standbys.remove(&former);
            self.stale.extend((was_standby && is_conclusive).then_some(former));
        }
        self.term += 1;
    }

    /// Those that claim the role beside the primary without having been standbys. They are stale
    /// once it is certain that the primary has not just failed.
    pub fn rivals<'a>(&self, contenders: &'a [Contender]) -> Vec<&'a str> {
        if !self.primary_works(contenders) {
            return Vec::new();
        }
        let names = self.claimants(contenders).map(|other| other.name.as_str());
        names.filter(|name| !self.standbys.contains(*name)).collect()
    }

    pub fn mark_stale(&mut self, rival: &str) {
        self.edits += u64::from(self.stale.insert(rival.to_owned()));
    }

    /// The operator's override: a stale server counts as a former standby from now on.
    pub fn readmit(&mut self, name: &str) {
        if self.stale.remove(name) {
            self.standbys.insert(name.to_owned());
            self.term += 1;
        }
    }

    fn primary_works(&self, contenders: &[Contender]) -> bool {
        self.primary_among(contenders).is_some_and(|primary| primary.answer == RoleAnswer::Claims)
    }

    fn primary_among<'a>(&self, contenders: &'a [Contender]) -> Option<&'a Contender> {
        contenders.iter().find(|contender| self.primary() == Some(&contender.name))
    }

    fn claimants<'a>(&self, contenders: &'a [Contender]) -> impl Iterator<Item = &'a Contender> {
        contenders.iter().filter(|other| {
            other.answer == RoleAnswer::Claims
                && self.primary() != Some(&other.name)
                && !self.is_stale(&other.name)
        })
    }
}

/// Adds the records of `heard` that are newer than those in `known`.
pub fn merge_records(known: &mut RoleRecords, heard: &RoleRecords) {
    for (role, record) in heard {
        if known.get(role) < Some(record) {
            known.insert(role.clone(), record.clone());
        }
    }
}
