//! File I/O for membership.

pub mod identity;
