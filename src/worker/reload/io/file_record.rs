//! Reads and writes this director's record of its cluster file.
//!
//! The replicated state has it from [`FILE_RECORDS_LEVEL`] on. Until then it stays in the previous
//! release's file, which no other director can see.

use super::records;
use crate::lifecycle::member::Member;
use lvs_model::state::{ClusterState, Command, FILE_RECORDS_LEVEL, FileRecord, FileVersion};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const LOCAL_FILE: &str = "cluster-file.json";
/// The next comparison tries again.
const COMMIT_WAIT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
pub struct LocalRecord {
    digest: String,
    revision: u64,
    /// Version 0.5.0 does not write it.
    configuration: Option<String>,
    previous: Option<String>,
    trial: Option<FileVersion>,
}

impl From<LocalRecord> for FileRecord {
    fn from(local: LocalRecord) -> Self {
        let LocalRecord { digest: text, revision, configuration, previous, trial } = local;
        let configuration = configuration.unwrap_or_default();
        let loaded = Some(FileVersion { text, configuration, revision });
        Self { loaded, previous, trial, ..Self::default() }
    }
}

pub async fn read(member: &Member, state: &ClusterState) -> FileRecord {
    match state.files.get(member.raft().name()) {
        Some(record) => record.clone(),
        None => records::read::<LocalRecord>(member, LOCAL_FILE).await.map_or_default(Into::into),
    }
}

/// Stores a record that was derived from `state`. Returns false if that must be tried again.
pub async fn write(member: &Member, state: &ClusterState, record: FileRecord) -> bool {
    let name = member.raft().name().clone();
    if state.level < FILE_RECORDS_LEVEL {
        let record = FileRecord { heard: None, has_no_file: false, ..record };
        if record != read(member, state).await
            && let Some(FileVersion { text: digest, configuration, revision }) = record.loaded
        {
            let FileRecord { previous, trial, .. } = record;
            let configuration = Some(configuration);
            let local = LocalRecord { digest, revision, configuration, previous, trial };
            records::write(member, LOCAL_FILE, local).await;
        }
        return true;
    }
    // A cluster without any `cluster_file` needs no records.
    if state.files.get(&name) == Some(&record) || (record.has_no_file && state.files.is_empty()) {
        return true;
    }
    // A record from a lagging or restored replica would overwrite a newer one.
    let is_current =
        member.is_current() && member.state().files.get(&name) == state.files.get(&name);
    let command = Command::FileRecorded { name, record: record.into() };
    is_current && member.raft().propose_and_apply(command, COMMIT_WAIT).await.is_ok()
}
