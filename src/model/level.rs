//! The compatibility level of a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The only older release that can share a cluster with this one.
pub const PREVIOUS_RELEASE: &str = "0.6.0";

/// Selects the formats and features that a cluster uses.
///
/// Every release raises the level. A build runs clusters from [`Level::MIN`] to [`Level::MAX`], and
/// writes only what the cluster's level allows, so it can be mixed with the previous release. It
/// reads stored data of every level. `lvs-agent upgrade finish` raises the level; nothing lowers it.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
pub struct Level(pub u16);

impl Level {
    /// The level at which every log begins. Messages between nodes keep its layout.
    pub const FIRST: Level = Level(1);
    /// The level of [`PREVIOUS_RELEASE`]. A leader raises an older state to it before any change.
    pub const MIN: Level = Level(Self::MAX.0 - 1);
    /// The level of this release.
    pub const MAX: Level = Level(7);

    /// True if this build can read data of this level.
    pub fn is_supported(self) -> bool {
        (Self::FIRST..=Self::MAX).contains(&self)
    }

    /// The version of a format at this level, given its version `first` at level 1.
    pub const fn format(self, first: u16) -> u16 {
        first.saturating_add(self.0).saturating_sub(1)
    }

    /// The inverse of [`Level::format`]; `None` if this build does not support that version.
    pub fn from_format(version: u16, first: u16) -> Option<Self> {
        Some(Self(version.checked_sub(first)?.checked_add(1)?)).filter(|level| level.is_supported())
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// For `#[serde(default, skip_serializing_if = "is_default")]` on a field that a level added.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
