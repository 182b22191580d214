//! Sysctls, and the other settings that the agent restores once it no longer needs them.

pub(crate) mod io;
pub mod settings;
