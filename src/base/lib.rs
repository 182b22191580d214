//! Small utilities shared by all other crates.

pub mod build_info;
pub mod clock;
pub mod debounce;
pub mod errors;
pub mod host;
pub mod io;
pub mod per_source;
pub mod rate_limit;
pub mod repeats;
pub mod tasks;
pub mod text;
