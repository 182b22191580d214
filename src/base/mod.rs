//! Small utilities shared by all other crates.

pub mod build;
pub mod errors;
pub mod host;
pub mod io;
pub mod per_source;
pub mod rate_limit;
pub mod rest;
pub mod shared;
pub mod text;
