//! The reconciler's on-disk state.

mod owned;
mod restore;
#[cfg(test)]
mod tests;

pub use owned::Owned;
pub use restore::{RestoreError, restore_kernel};
