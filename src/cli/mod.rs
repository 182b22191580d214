//! The command line: arguments, one file a command, pure renderers.

pub mod args;
mod commands;
pub mod exit;
pub mod log;
mod realserver;
mod render;
mod terminal;

pub use args::{Args, CliCommand};
pub use commands::run;
pub use exit::{CommandFailure, Exit};

/// Prints the help or the error in the arguments, and gives the exit code.
pub fn wrong_usage(error: &clap::Error) -> std::process::ExitCode {
    let parsed = <Args as clap::CommandFactory>::command().ignore_errors(true).try_get_matches();
    if error.use_stderr() && parsed.is_ok_and(|parsed| parsed.subcommand_name() == Some("health")) {
        return commands::health::wrong_usage(error);
    }
    error.exit()
}

/// Prints on stderr why the program fails, and gives its exit code.
pub fn fail(failure: &CommandFailure) -> std::process::ExitCode {
    terminal::complain(failure);
    failure.exit.into()
}
