//! Records which VIPs and marks are or were the cluster's, so that the agent may remove their
//! kernel state later.

use crate::{kernel::DataPlaneError, reconcile::claims::Claims};
use lvs_base::io::durable;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Size limit of the record: tens of thousands of addresses.
const RECORD_BYTES: u64 = 1 << 20;
const RECORD: &str = "owned-vips.json";
const VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct Content {
    version: u32,
    #[serde(flatten)]
    claims: Claims,
}

/// The record, in memory and on disk.
#[derive(Debug)]
pub struct Owned {
    path: PathBuf,
    claims: Claims,
}

impl Owned {
    /// Reads the record from the data directory. Without one, nothing is owned yet.
    ///
    /// # Errors
    /// The record cannot be read or decoded. An operator may delete it, but then services stay on
    /// any VIP that was removed from the configuration while the agent was down.
    pub fn open(data_dir: &Path) -> Result<Self, DataPlaneError> {
        let path = data_dir.join(RECORD);
        let claims = match durable::read(&path, RECORD_BYTES)? {
            None => Claims::default(),
            Some(content) => parse(&path, &content)?,
        };
        Ok(Self { path, claims })
    }

    pub fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Durably replaces the record, unless it is unchanged. On error the old record stays.
    pub fn set(&mut self, claims: Claims) -> Result<(), DataPlaneError> {
        if claims != self.claims {
            let content = Content { version: VERSION, claims };
            durable::write(
                &self.path,
                &serde_json::to_vec(&content).expect("addresses and numbers are JSON"),
            )?;
            self.claims = content.claims;
        }
        Ok(())
    }
}

fn parse(path: &Path, content: &[u8]) -> Result<Claims, DataPlaneError> {
    let broken = |source: std::io::Error| DataPlaneError::File {
        action: "parse",
        path: path.to_owned(),
        source,
    };
    let content: Content = serde_json::from_slice(content).map_err(|error| broken(error.into()))?;
    if content.version != VERSION {
        return Err(broken(std::io::Error::other(format!(
            "unsupported version {}",
            content.version
        ))));
    }
    Ok(content.claims)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_survives_restart_and_corruption_is_an_error() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-owned-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let vips = ["192.0.2.10", "2001:db8::10"].map(|vip| vip.parse().unwrap()).into();
        let claims = Claims { vips, marks: [8].into() };
        let mut owned = Owned::open(&dir).unwrap();
        assert_eq!(owned.claims(), &Claims::default());
        owned.set(claims.clone()).unwrap();
        assert_eq!(Owned::open(&dir).unwrap().claims(), &claims);
        let older = r#"{"version":1,"vips":["192.0.2.10"]}"#;
        std::fs::write(dir.join(RECORD), older).unwrap();
        assert_eq!(
            Owned::open(&dir).unwrap().claims().vips.len(),
            1,
            "a record from before marks existed"
        );
        std::fs::write(dir.join(RECORD), "{\"version\":1,\"vips\":[").unwrap();
        let error = Owned::open(&dir).unwrap_err();
        assert!(error.to_string().starts_with("cannot parse"), "{error}");
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
