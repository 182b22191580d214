//! Checks the manual against the program: its commands, configuration examples, keys and sample
//! output.

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod commands;
mod configuration;
mod defaults;
mod explain;
mod links;
mod output;
mod pages;

#[track_caller]
fn assert_none(problems: Vec<String>) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}
