//! Stores on a director's own disk what its files said when they were last in force.

use crate::lifecycle::member::Member;
use lvs_base::{errors::with_sources, io::write_behind, tasks::blocking};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const MAX_BYTES: u64 = 4096;

#[derive(Serialize, Deserialize)]
pub struct StoredRecord<T> {
    cluster_id: String,
    #[serde(flatten)]
    pub record: T,
}

/// A damaged record, or that of a former cluster, counts as none.
pub async fn read<T: DeserializeOwned>(member: &Member, file: &str) -> Option<T> {
    let path = member.config().data_dir.join(file);
    let json = blocking(move || write_behind::read(&path, MAX_BYTES)).await.ok()??;
    let stored: StoredRecord<T> = serde_json::from_slice(&json).ok()?;
    (stored.cluster_id == member.raft().cluster_id()).then_some(stored.record)
}

pub async fn write(member: &Member, file: &str, record: impl Serialize) {
    let stored = StoredRecord { cluster_id: member.raft().cluster_id().to_owned(), record };
    let json = serde_json::to_vec(&stored).expect("strings and numbers always serialise");
    let path = member.config().data_dir.join(file);
    if let Err(error) = blocking(move || write_behind::replace(&path, Some(json))).await {
        tracing::warn!(error = with_sources(&error), "cannot record which files are in force");
    }
}
