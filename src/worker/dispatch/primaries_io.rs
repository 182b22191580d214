//! Keeps a director's [`RoleRecords`] in `primaries.json`, so that they outlast a stop of all agents.

use lvs_base::{errors::with_sources, io::write_behind, tasks::blocking};
use lvs_model::primary::RoleRecords;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

const FILE: &str = "primaries.json";
const MAX_BYTES: u64 = 16 << 20;

#[derive(Serialize, Deserialize)]
struct StoredRecords {
    cluster_id: String,
    roles: RoleRecords,
}

/// A damaged file, or that of a former cluster, counts as empty. The other directors have copies.
pub fn read(data_dir: &Path, cluster_id: &str) -> RoleRecords {
    let json = write_behind::read(&data_dir.join(FILE), MAX_BYTES).ok().flatten();
    let stored = json.and_then(|json| serde_json::from_slice::<StoredRecords>(&json).ok());
    stored.filter(|stored| stored.cluster_id == cluster_id).map_or_default(|stored| stored.roles)
}

/// Returns once the records are durable, or after a quarter of a second on a stalled disk.
pub async fn write(data_dir: &Path, cluster_id: String, roles: RoleRecords) {
    let path: PathBuf = data_dir.join(FILE);
    let stored = StoredRecords { cluster_id, roles };
    let json = serde_json::to_vec(&stored).expect("strings and numbers always serialise");
    if let Err(error) = blocking(move || write_behind::replace(&path, Some(json))).await {
        tracing::warn!(error = with_sources(&error), "cannot record which primaries are stale");
    }
}
