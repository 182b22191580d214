//! Protocol and storage versions that two builds must share to work together.

use lvs_cluster::{raft, rpc::PROTOCOL_VERSION};
use lvs_model::Level;
use lvs_transport::datagram;
use lvs_vip::guard::protocol::GUARD_CHANNEL;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The version of each format.
///
/// Never add or reorder a field. The `preinst` script of version 0.1.0 compares this struct's JSON
/// as text, which allows a downgrade exactly while the cluster is at level 1.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Formats {
    /// Connections between nodes.
    pub peers: u16,
    /// Datagrams between nodes: gossip and leases.
    pub datagrams: u8,
    /// The Raft log on disk, and its entries on the wire.
    pub raft_log: u32,
    /// Snapshots of the cluster's state.
    pub snapshot: u16,
    /// Messages between the guard, worker and script runner of one node.
    pub guard_channel: u32,
}

impl Formats {
    /// This build's formats at level 1.
    pub fn current() -> Self {
        Self::at(Level::FIRST)
    }

    /// This build's formats in a cluster at `level`.
    pub fn at(level: Level) -> Self {
        Self {
            peers: level.format(PROTOCOL_VERSION),
            datagrams: datagram::VERSION,
            raft_log: raft::log_format_at(level),
            snapshot: level.format(raft::SNAPSHOT_VERSION),
            guard_channel: GUARD_CHANNEL,
        }
    }

    /// Lists the differences from the closest level that this build supports.
    pub fn unsupported(&self) -> Vec<String> {
        let per_level =
            (Level::FIRST.0..=Level::MAX.0).map(|level| Self::at(Level(level)).differences(self));
        per_level.min_by_key(Vec::len).unwrap_or_default()
    }

    /// Describes the formats that differ on the wire or on disk. Empty if the builds are
    /// compatible.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let Self { peers, datagrams, raft_log, snapshot, guard_channel: _ } = self;
        let pairs = [
            ("connections between nodes", u32::from(*peers), u32::from(other.peers)),
            ("datagrams", u32::from(*datagrams), u32::from(other.datagrams)),
            ("the Raft log", *raft_log, other.raft_log),
            ("snapshots", u32::from(*snapshot), u32::from(other.snapshot)),
        ];
        let differ = pairs.into_iter().filter(|(_, ours, theirs)| ours != theirs);
        differ.map(|(what, ours, theirs)| format!("{what} ({ours} here, {theirs} there)")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_level_up_to_this_builds_is_supported() {
        let first = serde_json::to_string(&Formats::current()).unwrap();
        assert!(
            first.starts_with(
                r#"{"peers":19,"datagrams":6,"raft_log":15,"snapshot":14,"guard_channel":"#
            ),
            "{first}"
        );
        assert_eq!(
            [Level::FIRST, Level::MAX].map(|level| Formats::at(level).unsupported().len()),
            [0, 0]
        );
        assert_eq!(Formats::at(Level(Level::MAX.0 + 1)).unsupported().len(), 3);
    }

    #[test]
    fn differences_ignore_the_guard_channel() {
        let this = Formats::current();
        assert_eq!(this.differences(&this), [""; 0]);
        assert_eq!(
            this.differences(&Formats { guard_channel: this.guard_channel + 1, ..this.clone() }),
            [""; 0]
        );
        let former = Formats { peers: 5, raft_log: 2, ..this.clone() };
        let differences = Formats { peers: 6, raft_log: 3, ..this }.differences(&former);
        assert_eq!(
            differences,
            ["connections between nodes (6 here, 5 there)", "the Raft log (3 here, 2 there)"]
        );
    }
}
