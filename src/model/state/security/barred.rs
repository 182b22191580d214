//! Barred node names. With an external CA, a removed node's certificate stays valid, so its name is
//! barred instead. The built-in CA needs no bars: a removed node gets no new certificate.

use super::refusal::SecurityRefusal;
use crate::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// At this limit removals are refused. Evicting an old name would let that node return without an
/// administrator's consent.
pub const MAX_BARRED: usize = 4096;

/// Removed nodes that have not been readmitted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Barred(BTreeSet<NodeName>);

impl Barred {
    pub fn contains(&self, name: &NodeName) -> bool {
        self.0.contains(name)
    }

    pub fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.0.iter()
    }

    pub(in crate::state) fn add(&mut self, name: &NodeName) -> Result<(), SecurityRefusal> {
        if self.0.len() >= MAX_BARRED && !self.contains(name) {
            return Err(SecurityRefusal::TooManyBarred(MAX_BARRED));
        }
        self.0.insert(name.clone());
        Ok(())
    }

    pub(super) fn lift(&mut self, name: &NodeName) -> Result<(), SecurityRefusal> {
        if self.0.remove(name) { Ok(()) } else { Err(SecurityRefusal::NotBarred(name.clone())) }
    }
}
