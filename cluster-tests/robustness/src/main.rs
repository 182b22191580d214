//! The robustness test: random faults and commands against real agents, judged by invariants.
//! docs/internals/robustness.md explains it.
//!
//! | module | job |
//! |---|---|
//! | `plan` | plans as text, and how a seed makes one |
//! | `search`, `shrink` | outside the lab: run many plans, and shorten those that fail |
//! | `play` | inside the lab: plays one plan |
//! | `run` | carries out steps, and tracks what they did |
//! | `invariants` | judges the result |
//! | `lab` | the lab's commands, the client and the notification receiver |

mod invariants;
mod lab;
mod output;
mod plan;
mod play;
mod run;
mod search;
mod shrink;

use anyhow::Result;
use clap::Parser;
use std::{path::PathBuf, process::ExitCode};

/// Exit status if the test could not be run, as in the lab.
const SETUP_FAILED: u8 = 98;

#[derive(Parser)]
enum Cli {
    /// Runs seeds and plans, each in a lab of its own.
    Search(search::Options),
    /// Plays one plan inside the lab.
    Play { file: PathBuf },
}

fn main() -> ExitCode {
    let held: Result<bool> = match Cli::parse() {
        Cli::Search(options) => search::run(&options),
        Cli::Play { file } => play::play(&file),
    };
    match held {
        Ok(held) => ExitCode::from(u8::from(!held)),
        Err(error) => {
            output::line(format!("robustness: {error:#}"));
            ExitCode::from(SETUP_FAILED)
        }
    }
}
