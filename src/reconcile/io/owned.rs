//! Records which VIPs and marks are or were the cluster's, so that the agent may remove their
//! kernel state later.

use crate::{claims::Claims, desired::Desired};
use lvs_base::io::{write_behind, write_failures::refuses_writes};
use lvs_kernel::{DataPlaneError, sysctls::settings::Calls};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    io::ErrorKind,
    net::IpAddr,
    path::{Path, PathBuf},
};

/// Size limit of the record: tens of thousands of addresses.
const RECORD_BYTES: u64 = 1 << 20;
const RECORD: &str = "owned-vips.json";
const VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct OwnedRecord {
    version: u32,
    #[serde(flatten)]
    claims: Claims,
    #[serde(flatten)]
    boot: BootRecord,
    /// Absent up to 0.4.0, which adopted every VIP that it served.
    #[serde(default)]
    added_to_lo: Option<BTreeSet<IpAddr>>,
}

/// The kernel state that a real server sets up at its next boot, even after a withdrawal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct BootRecord {
    /// The VIPs that this node last served from `lo`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lo_vips: BTreeSet<IpAddr>,
    /// These are refused until the agent knows which server has their role.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub refused: BTreeSet<Calls>,
}

impl From<&Desired> for BootRecord {
    fn from(desired: &Desired) -> Self {
        let own = desired.role_ports.keys().copied().map(Calls::own);
        let refused = own.chain(desired.stray_clients.iter().cloned()).collect();
        Self { lo_vips: desired.lo_vips.clone(), refused }
    }
}

/// The record, in memory and on disk.
#[derive(Debug)]
pub struct Owned {
    path: PathBuf,
    claims: Claims,
    boot: BootRecord,
    /// The disk refused it, so the next call writes the record again.
    is_unsaved: bool,
}

impl Owned {
    /// Reads the record from the data directory. Without one, nothing is owned yet. A damaged one
    /// is rebuilt from the configuration, so services stay on a VIP that was removed meanwhile.
    ///
    /// # Errors
    /// The record cannot be read, or is of a later version.
    pub fn open(data_dir: &Path) -> Result<Self, DataPlaneError> {
        let path = data_dir.join(RECORD);
        let content = match write_behind::read(&path, RECORD_BYTES) {
            Err(error) if error.source.kind() == ErrorKind::FileTooLarge => Some(Vec::new()),
            read => read?,
        };
        let record = content.as_deref().map(|content| parse(&path, content)).transpose()?.flatten();
        let is_unsaved = content.is_some() && record.is_none();
        if is_unsaved {
            tracing::warn!(file = %path.display(), "rebuilding a damaged record of the VIPs");
        }
        let (claims, boot) = record.map_or_default(|record| (record.claims, record.boot));
        Ok(Self { path, claims, boot, is_unsaved })
    }

    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Replaces the record, unless it is unchanged. On error the old record stays. A stalled or full
    /// disk gets it later.
    pub fn set(&mut self, claims: Claims) -> Result<(), DataPlaneError> {
        if claims == self.claims && !self.is_unsaved {
            Ok(())
        } else {
            self.write(claims, self.boot.clone())
        }
    }

    pub fn for_boot(&self) -> &BootRecord {
        &self.boot
    }

    /// Like [`Self::set`], for the next boot.
    pub fn record_for_boot(&mut self, boot: BootRecord) -> Result<(), DataPlaneError> {
        if boot == self.boot { Ok(()) } else { self.write(self.claims.clone(), boot) }
    }

    fn write(&mut self, claims: Claims, boot: BootRecord) -> Result<(), DataPlaneError> {
        let added_to_lo = Some(claims.added_to_lo.clone());
        let content = OwnedRecord { version: VERSION, claims, boot, added_to_lo };
        let text = serde_json::to_vec(&content).expect("addresses and numbers are JSON");
        self.is_unsaved = match write_behind::replace(&self.path, Some(text)) {
            Ok(_) => false,
            Err(error) if refuses_writes(&error.source) => true,
            Err(error) => return Err(error.into()),
        };
        self.claims = content.claims;
        self.boot = content.boot;
        Ok(())
    }
}

/// Returns `None` for a damaged record.
fn parse(path: &Path, content: &[u8]) -> Result<Option<OwnedRecord>, DataPlaneError> {
    let Ok(mut content) = serde_json::from_slice::<OwnedRecord>(content) else { return Ok(None) };
    if content.version != VERSION {
        let why =
            format!("it has version {}: delete it, and the agent rebuilds it", content.version);
        let source = std::io::Error::other(why);
        return Err(DataPlaneError::File { action: "parse", path: path.to_owned(), source });
    }
    let adopted = &content.boot.lo_vips & &content.claims.vips;
    content.claims.added_to_lo = content.added_to_lo.take().unwrap_or(adopted);
    Ok(Some(content))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_survives_restart_and_damage_is_repaired() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-owned-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let vips = ["192.0.2.10", "2001:db8::10"].map(|vip| vip.parse().unwrap()).into();
        let added_to_lo = [IpAddr::from([192, 0, 2, 10])].into();
        let claims = Claims { vips, marks: [8].into(), added_to_lo };
        let mut owned = Owned::open(&dir).unwrap();
        assert_eq!(owned.claims(), &Claims::default());
        owned.set(claims.clone()).unwrap();
        assert_eq!(Owned::open(&dir).unwrap().claims(), &claims);
        let adopting = r#"{"version":1,"vips":["192.0.2.10"],"lo_vips":["192.0.2.10"]}"#;
        std::fs::write(dir.join(RECORD), adopting).unwrap();
        assert_eq!(Owned::open(&dir).unwrap().claims().added_to_lo, claims.added_to_lo);
        let older = r#"{"version":1,"vips":["192.0.2.10"]}"#;
        std::fs::write(dir.join(RECORD), older).unwrap();
        assert_eq!(
            Owned::open(&dir).unwrap().claims().vips.len(),
            1,
            "a record from before marks existed"
        );
        std::fs::write(dir.join(RECORD), "{\"version\":1,\"vips\":[").unwrap();
        let mut owned = Owned::open(&dir).unwrap();
        owned.set(Claims::default()).unwrap();
        assert!(!Owned::open(&dir).unwrap().is_unsaved);
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
