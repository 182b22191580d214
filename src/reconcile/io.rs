//! The reconciler's on-disk state, and the withdrawal that uses it.

mod boot;
mod hand_back;
mod owned;
#[cfg(test)]
mod tests;
mod withdraw;

pub use boot::{BootError, add_recorded_vips};
pub use hand_back::hand_back;
pub use owned::{BootRecord, Owned};
pub use withdraw::{RestoreError, WithdrawError, restore_kernel, withdraw};
