//! The reference of exit codes.

use super::{
    blocks::{escaped, names, table},
    commands::link,
};
use crate::{commands::help_of, visible};
use anyhow::Result;
use clap::Command;
use lvs_cli::Exit;
use std::iter::once;

pub fn common() -> String {
    let row = |&(exit, meaning, details): &(Exit, &str, &str)| {
        [
            (exit as u8).to_string(),
            names(exit.is_error().then_some(exit.code())),
            escaped(meaning),
            details.to_owned(),
        ]
    };
    table(["exit code", "`code` in a JSON error", "meaning", "details"], Exit::ALL.iter().map(row))
}

pub fn of_commands(root: &Command) -> Result<String> {
    let mut rows = Vec::new();
    for command in visible(root).flat_map(|command| once(command).chain(visible(command))) {
        let codes = help_of(command)?.exit_codes.into_iter();
        rows.extend(
            codes.map(|(code, meaning)| [link("cli.md", command), code, escaped(&meaning)]),
        );
    }
    rows.sort_by(|[a, ..], [b, ..]| a.cmp(b));
    Ok(table(["command", "exit code", "meaning"], rows))
}
