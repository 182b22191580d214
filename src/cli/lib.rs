//! The `lvs-agent` command line.
//!
//! - `args`: the command tree, options and help texts.
//! - `commands`: one file per command. Most call the agent through the admin API.
//! - `render`: pure functions that turn responses into text.
//! - `terminal`, `exit`: escaped output, prompts, progress and exit codes.
//! - `import`: converts ipvsadm rules to a cluster file.
//! - `realserver`: setup scripts for servers without an agent.
//! - `log`: logging for the agent's processes.

mod args;
mod commands;
mod exit;
mod import;
pub mod log;
mod realserver;
mod render;
mod terminal;

pub use args::{Args, CliCommand, LogArgs};
pub use commands::run;
pub use exit::{CommandFailure, Exit};

use lvs_base::text::characters::is_unsafe;

/// Prints the help or a usage error, and returns the exit code.
pub fn usage_error(error: &clap::Error) -> std::process::ExitCode {
    let parsed = <Args as clap::CommandFactory>::command().ignore_errors(true).try_get_matches();
    if error.use_stderr() && parsed.is_ok_and(|parsed| parsed.subcommand_name() == Some("health")) {
        return commands::health::usage_error(error);
    }
    // clap echoes arguments unescaped, including terminal control characters.
    if error.use_stderr()
        && std::env::args_os().any(|arg| arg.to_string_lossy().contains(is_unsafe))
    {
        terminal::warn(&error.to_string());
        return Exit::Invalid.into();
    }
    error.exit()
}

/// Prints a failure on stderr and returns its exit code.
pub fn fail(failure: &CommandFailure) -> std::process::ExitCode {
    terminal::print_failure(failure);
    failure.exit.into()
}
