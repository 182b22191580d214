//! Sets up logging for the guard and the worker: one line per event, on stderr.

use super::{
    args::{LogArgs, LogFormat},
    terminal,
};
use std::io::{self, Write, stderr};
use tracing_subscriber::EnvFilter;

/// These libraries log on every heartbeat what the agent already logs, and report calls during
/// Raft's shutdown as errors. The user's filter is appended, so it overrides this one.
const QUIET: &str = "openraft=error,openraft::raft::raft_inner=off,chitchat=warn";

/// Starts logging with the filter from `--log` or `LVS_AGENT_LOG`, or else the `configured` one.
pub fn start(args: &LogArgs, configured: &str) {
    let wanted = args.log.as_deref().unwrap_or(configured);
    let filter = EnvFilter::try_new(format!("{QUIET},{wanted}"))
        .unwrap_or_else(|_| EnvFilter::new(lvs_model::config::agent::DEFAULT_LOG));
    let colours = terminal::colours(&stderr());
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(move || Escaping { colours })
        .with_ansi(colours);
    // Fails only if a subscriber is already installed, which is harmless.
    let _ = match args.log_format {
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
        // The journal adds its own timestamps.
        LogFormat::Text if std::env::var_os("JOURNAL_STREAM").is_some() => {
            builder.compact().without_time().try_init()
        }
        LogFormat::Text => builder.compact().try_init(),
    };
}

/// Writes to stderr, escaping control characters in fields. Each write is one event.
struct Escaping {
    colours: bool,
}

impl Write for Escaping {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        stderr().write_all(
            terminal::printable(&String::from_utf8_lossy(event), self.colours).as_bytes(),
        )?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        stderr().flush()
    }
}
