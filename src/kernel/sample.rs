//! Some or all entries of a kernel table.

use super::Completeness;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sample<T> {
    pub entries: Vec<T>,
    pub completeness: Completeness,
}

impl<T> Sample<T> {
    pub const fn whole(entries: Vec<T>) -> Self {
        Self { entries, completeness: Completeness::Complete }
    }

    pub fn append(&mut self, other: Self) {
        self.entries.extend(other.entries);
        if !other.completeness.is_complete() {
            self.completeness = Completeness::Partial;
        }
    }
}

/// Stands for a table that could not be read.
impl<T> Default for Sample<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), completeness: Completeness::Partial }
    }
}
