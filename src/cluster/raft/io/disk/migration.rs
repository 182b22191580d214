//! Opens the logs of older releases, and keeps a copy of each before anything changes it for good.
//!
//! A log below [`Level::MIN`] needs no conversion: its leader raises the level. A log of format 3
//! (commit 2ff94a5) is converted entry by entry, keeping log IDs and the vote.
//!
//! In a conversion, the old log is only read. The new one is written under another name, read back,
//! and renamed over the old one, which is kept under a second name. A crash at any point leaves a
//! complete log in one of the two formats, so the next start converts again or finds the work done.

use super::{
    DiskChange, LOG, LogContents, LogDatabase, LogOwner, MAX_SMALL_BYTES, SMALL, StoredSnapshot,
    damaged, entry_key, seal_entry, seal_snapshot, store_error,
};
use crate::raft::{
    format3::{self, OldCommand, OldState},
    io::store_error::StoreError,
    message::{MAX_ENTRY_BYTES, MAX_SNAPSHOT_BYTES},
    packed_command::PackedCommand,
    record,
    types::RaftLogEntry,
    wire::{Wire, WireLogId, WireMembership, WirePayload},
};
use lvs_base::io::durable::{self, ignore_not_found, sync_parent};
use lvs_model::{
    Level,
    codec::{self, CodecError},
    packed,
    state::{ClusterState, Command, CommandRefusal},
};
use redb::{ReadableDatabase, ReadableTable};
use serde::Deserialize;
use std::{
    fs, io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

/// The old log, after the conversion.
const KEPT: &str = "raft.redb.format-3";
/// The new log, until it is complete.
const UNFINISHED: &str = "raft.converting";
/// The log as it was at the last start before its level was raised to [`Level::MIN`].
const BEFORE_RAISE: &str = "raft.redb.before-upgrade";
/// The backup that `upgrade finish` makes first.
pub const BACKUP_BEFORE_FINISH: &str = "before-upgrade.backup";
/// Files that an upgrade may leave in the data directory. They contain keys.
pub const MIGRATION_FILES: [&str; 4] = [KEPT, UNFINISHED, BEFORE_RAISE, BACKUP_BEFORE_FINISH];
/// The snapshot version that goes with log format 15. Later builds keep reading it.
const SNAPSHOT_VERSION: u16 = 14;

#[derive(Deserialize)]
enum OldPayload {
    Blank,
    Command(Box<OldCommand>),
    Membership(WireMembership),
}

/// Opens the log at `path`, of any release.
///
/// # Errors
/// The log is damaged, belongs to another node or cannot be converted, or the disk fails.
pub fn open(path: &Path, owner: &LogOwner) -> Result<(LogDatabase, LogContents), StoreError> {
    match LogDatabase::open(path, owner) {
        Err(StoreError::Format { found: format3::FORMAT, .. }) => {
            migrate(path, &owner.at(Level::FIRST))?;
        }
        Ok((disk, contents)) if contents.level < Level::MIN => {
            drop(disk);
            keep_copy(path)?;
        }
        opened => return opened,
    }
    LogDatabase::open(path, owner)
}

fn keep_copy(path: &Path) -> Result<(), StoreError> {
    let copy = path.with_file_name(BEFORE_RAISE);
    let failed = |source| StoreError::Io { path: path.to_owned(), doing: "copy", source };
    let bytes = fs::read(path).map_err(failed)?;
    durable::write(&copy, &bytes).map_err(|error| failed(io::Error::other(error)))?;
    tracing::info!(copy = %copy.display(), "kept a copy of an older release's raft log");
    Ok(())
}

fn migrate(path: &Path, owner: &LogOwner) -> Result<(), StoreError> {
    // Kept open, so that its lock excludes other processes.
    let old = LogDatabase::open_unread(path, owner)?;
    let changes = catch_unwind(AssertUnwindSafe(|| convert(&old, owner)));
    let changes =
        changes.unwrap_or_else(|_| Err(damaged(path, "redb panicked while reading it")))?;

    let io = |source| StoreError::Io { path: path.to_owned(), doing: "convert", source };
    let [kept, unfinished] = [KEPT, UNFINISHED].map(|name| path.with_file_name(name));
    ignore_not_found(fs::remove_file(&unfinished)).map_err(io)?;
    LogDatabase::create(&unfinished, owner)?;
    LogDatabase::open(&unfinished, owner)?.0.write(&changes)?;
    LogDatabase::open(&unfinished, owner).map_err(|error| match error {
        StoreError::Damaged { what, .. } => damaged(path, what),
        other => other,
    })?;

    ignore_not_found(fs::remove_file(&kept)).map_err(io)?;
    fs::hard_link(path, &kept).and_then(|()| sync_parent(path)).map_err(io)?;
    fs::rename(&unfinished, path).and_then(|()| sync_parent(path)).map_err(io)?;
    tracing::info!(from_format = format3::FORMAT, old_log = %kept.display(), "raft log converted");
    Ok(())
}

/// Everything in the old log, as changes to an empty new one.
fn convert(old: &LogDatabase, owner: &LogOwner) -> Result<Vec<DiskChange>, StoreError> {
    let path = &old.path;
    let failed = |error: redb::Error| store_error(path, "read", error);
    let unconvertible = |why: String| StoreError::Unconvertible { path: path.clone(), why };
    let transaction = old.database.begin_read().map_err(|e| failed(e.into()))?;
    let small = transaction.open_table(SMALL).map_err(|e| failed(e.into()))?;

    let stamp: Option<(u32, String, u64)> = old.value(&small, "stamp", MAX_SMALL_BYTES)?;
    let (_, cluster_id, node_id) = stamp.ok_or_else(|| damaged(path, "it has no owner stamp"))?;
    if (&cluster_id, node_id) != (&owner.cluster_id, owner.node_id) {
        let found = LogOwner::new(&cluster_id, node_id).describe();
        return Err(StoreError::Foreign { path: path.clone(), found, expected: owner.describe() });
    }

    let mut changes = vec![DiskChange::Committed(old.small(&small, "committed")?)];
    changes.extend(old.small(&small, "vote")?.map(DiskChange::Vote));
    changes.extend(old.small(&small, "purged")?.map(DiskChange::Purge));
    let mut state = ClusterState::default();
    let mut snapshot_end = None;
    if let Some(snapshot) = old.value::<StoredSnapshot>(&small, "snapshot", MAX_SNAPSHOT_BYTES)? {
        snapshot_end = snapshot.meta.last_log_id.map(|id| id.index);
        let sealed;
        (state, sealed) = convert_snapshot(snapshot)
            .map_err(|error| unconvertible(format!("its snapshot: {error}")))?;
        changes.push(DiskChange::Snapshot(sealed));
    }

    let log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
    for row in log.iter().map_err(|e| failed(e.into()))? {
        let (index, sealed) = row.map_err(|e| failed(e.into()))?;
        let index = index.value();
        let (id, payload) = record::open(&entry_key(index), sealed.value(), MAX_ENTRY_BYTES)
            .map_err(|e| old.corrupt_record(e))?;
        let state = (Some(index) > snapshot_end).then_some(&mut state);
        let sealed = convert_entry(id, payload, state)
            .map_err(|why| unconvertible(format!("entry {index}: {why}")))?;
        changes.push(DiskChange::Append { index, sealed });
    }
    Ok(changes)
}

/// The snapshot's state, and its new record.
fn convert_snapshot(old: StoredSnapshot) -> Result<(ClusterState, Vec<u8>), CodecError> {
    let (_version, state): (u16, OldState) = codec::decode(&old.data, MAX_SNAPSHOT_BYTES)?;
    let state = ClusterState::from(state);
    let data = packed::pack(&(SNAPSHOT_VERSION, &state), MAX_SNAPSHOT_BYTES)?;
    Ok((state, seal_snapshot(&StoredSnapshot { data, ..old })?))
}

/// The entry's new record. `state` is the state before the entry, unless the snapshot covers it.
fn convert_entry(
    id: WireLogId,
    payload: OldPayload,
    state: Option<&mut ClusterState>,
) -> Result<Vec<u8>, String> {
    let payload = match payload {
        OldPayload::Blank => WirePayload::Blank,
        OldPayload::Membership(membership) => WirePayload::Membership(membership),
        OldPayload::Command(command) => {
            let command = Command::from(*command);
            // Format 3 did not have these two limits. Dropping the entry would lose a member.
            if let Some(Err(
                refusal @ (CommandRefusal::Full(_) | CommandRefusal::OtherFamily { .. }),
            )) = state.map(|state| state.apply(&command))
            {
                return Err(format!("this version refuses \"{command}\": {refusal}"));
            }
            WirePayload::Command(PackedCommand::pack(&command).map_err(|error| error.to_string())?)
        }
    };
    seal_entry(&RaftLogEntry::from_wire((id, payload))?).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{LogId, Vote};
    use lvs_model::{
        Role,
        state::{Joining, fixture},
    };

    #[test]
    fn entry_rejected_by_this_version_stops_conversion() {
        let joining = fixture::joining("r9", 29, Role::RealServer);
        let convert = |addr: &str| {
            let command =
                OldCommand::NodeJoined(Joining { addr: addr.parse().unwrap(), ..joining.clone() });
            let id = LogId::new(Vote::new(1, 1).leader_id, 9).to_wire();
            convert_entry(id, OldPayload::Command(command.into()), Some(&mut fixture::cluster()))
        };
        assert!(convert("10.0.0.29:7400").is_ok());
        assert!(
            convert("[2001:db8::29]:7400")
                .unwrap_err()
                .starts_with("this version refuses \"node r9 joined\"")
        );
    }
}
