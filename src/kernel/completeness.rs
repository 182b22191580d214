//! Whether a listing of a kernel table has all of its entries.

use serde::{Deserialize, Serialize};

/// Accompanies every listing that can end early. See docs/internals/kernel-tables.md.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub enum Completeness {
    /// An entry that the listing lacks was not in the table.
    Complete,
    /// The listing hit a limit or a deadline, or skipped entries. What it lacks proves nothing.
    Partial,
}

impl Completeness {
    pub fn is_complete(self) -> bool {
        self == Self::Complete
    }
}
