//! The nftables fence. It blocks a VIP's traffic when the lease ends, even if this process is dead
//! or stalled. See docs/internals/lease.md.

mod driver;
mod renewal;

pub use driver::{Fence, remove_stale_fence};
