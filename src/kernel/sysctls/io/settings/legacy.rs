//! Reads the two files in which release 2ff94a5 kept the original values of sysctls.
//!
//! They are read together with `former-settings.json`, and removed when that is next written. No
//! migration step has to run first, and a crash in between loses no value.

use super::SettingsRecord;
use lvs_base::io::durable::{self, FileIoError};
use serde::Deserialize;
use std::{collections::BTreeMap, path::Path};

/// Each file, and the directory below `/proc/sys` that its names are relative to.
const FILES: [(&str, &str); 2] =
    [("arp-former.json", "net/ipv4/conf"), ("ipvs-former.json", "net/ipv4/vs")];
const MAX_BYTES: u64 = 64 << 10;

#[derive(Deserialize)]
struct LegacyRecord {
    version: u32,
    boot: String,
    values: BTreeMap<String, i64>,
}

/// The value that 2ff94a5 set, which its files do not record.
fn value_set(name: &str) -> Option<&'static str> {
    match name {
        "all/arp_ignore" | "lo/arp_ignore" | "expire_nodest_conn" => Some("1"),
        "all/arp_announce" | "lo/arp_announce" => Some("2"),
        "conn_reuse_mode" => Some("3"),
        _ => None,
    }
}

/// The files' contents in the current format. A file that cannot be decoded is ignored, as in
/// 2ff94a5.
pub(super) fn read(data_dir: &Path) -> Result<Vec<SettingsRecord>, FileIoError> {
    let mut records = Vec::new();
    for (file, directory) in FILES {
        let Some(bytes) = durable::read(&data_dir.join(file), MAX_BYTES)? else { continue };
        let Ok(LegacyRecord { version, boot, values }) = serde_json::from_slice(&bytes) else {
            continue;
        };
        let convert = |(name, original): (String, i64)| {
            Some((
                format!("{directory}/{name}"),
                (original.to_string(), value_set(&name)?.to_owned()),
            ))
        };
        records.push(SettingsRecord {
            version,
            boot,
            values: values.into_iter().filter_map(convert).collect(),
            ..SettingsRecord::default()
        });
    }
    Ok(records)
}

/// Removes both files.
pub(super) fn remove(data_dir: &Path) -> Result<(), FileIoError> {
    FILES
        .iter()
        .map(|(file, _)| data_dir.join(file))
        .filter(|path| path.exists())
        .try_for_each(|path| durable::remove(&path))
}
