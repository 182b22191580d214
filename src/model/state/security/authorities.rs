//! The cluster's built-in CAs: the issuing one and all trusted ones.

use super::SecurityRefusal;
use crate::{Fingerprint, NodeName, level::is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum number of CAs trusted at once.
pub const MAX_AUTHORITIES: usize = 4;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Authorities {
    /// Signs new certificates.
    pub issuing: Option<Fingerprint>,
    /// Takes over once all members trust it. Set during a rotation.
    pub upcoming: Option<Fingerprint>,
    /// The DER certificates of all trusted CAs.
    pub trusted: BTreeMap<Fingerprint, Vec<u8>>,
    /// The trusted CAs whose keys a former director has, each with the latest such director.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exposed: BTreeMap<Fingerprint, NodeName>,
}

impl Authorities {
    /// True if another CA is about to replace the issuing one.
    pub fn is_issuer_ending(&self) -> bool {
        self.upcoming.is_some() || self.is_issuer_exposed()
    }

    /// True if a former director has the key of the issuing CA.
    pub fn is_issuer_exposed(&self) -> bool {
        self.issuing.is_some_and(|issuing| self.exposed.contains_key(&issuing))
    }

    /// The certificates of the trusted CAs whose keys only directors have.
    pub fn unexposed(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.trusted.iter().filter(|(ca, _)| !self.exposed.contains_key(ca)).map(|(_, der)| der)
    }

    /// Checks that a CA is trusted, since a token or identity from any other would be useless.
    pub(super) fn check(&self, fingerprint: Fingerprint) -> Result<(), SecurityRefusal> {
        if self.issuing.is_none() {
            return Err(SecurityRefusal::NotOurs);
        }
        self.trusted
            .contains_key(&fingerprint)
            .then_some(())
            .ok_or(SecurityRefusal::NoSuchAuthority(fingerprint))
    }

    pub(super) fn add(
        &mut self,
        fingerprint: Fingerprint,
        der: &[u8],
    ) -> Result<(), SecurityRefusal> {
        if self.issuing.is_none() {
            return Err(SecurityRefusal::NotOurs);
        }
        if self.trusted.contains_key(&fingerprint) {
            // A retry by a proposer that missed the result.
            return Ok(());
        }
        if self.upcoming.is_some() || self.trusted.len() >= MAX_AUTHORITIES {
            return Err(SecurityRefusal::Rotating);
        }
        self.trusted.insert(fingerprint, der.to_vec());
        self.upcoming = Some(fingerprint);
        Ok(())
    }

    pub(super) fn promote(&mut self, fingerprint: Fingerprint) -> Result<(), SecurityRefusal> {
        if !self.trusted.contains_key(&fingerprint) {
            return Err(SecurityRefusal::NoSuchAuthority(fingerprint));
        }
        self.issuing = Some(fingerprint);
        self.upcoming = None;
        Ok(())
    }

    pub(super) fn drop_authority(
        &mut self,
        fingerprint: Fingerprint,
    ) -> Result<(), SecurityRefusal> {
        if self.issuing == Some(fingerprint) {
            return Err(SecurityRefusal::AuthorityInUse(fingerprint));
        }
        if self.upcoming == Some(fingerprint) {
            self.upcoming = None;
        }
        self.exposed.remove(&fingerprint);
        self.trusted
            .remove(&fingerprint)
            .map(|_| ())
            .ok_or(SecurityRefusal::NoSuchAuthority(fingerprint))
    }
}
