//! Reads, sets and restores settings.

pub(crate) mod settings;
