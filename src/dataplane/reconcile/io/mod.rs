//! The reconciler's on-disk state.

mod owned;
mod put_back;
#[cfg(test)]
mod tests;

pub use owned::Owned;
pub use put_back::{PutBackError, put_back};
