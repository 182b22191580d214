//! The reconciler's on-disk state, and the withdrawal that uses it.

mod owned;
#[cfg(test)]
mod tests;
mod withdraw;

pub use owned::Owned;
pub use withdraw::{RestoreError, WithdrawError, restore_kernel, withdraw};
