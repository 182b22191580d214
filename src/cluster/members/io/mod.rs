//! File I/O for membership.

pub(crate) mod identity;
