//! Generates shell completions, without hidden commands.

use super::visible;
use anyhow::{Context, Result};
use clap::Command;
use clap_complete::{Generator, Shell, generate};

/// Each shell, with the file name that it looks for.
const SHELLS: [(Shell, &str); 3] =
    [(Shell::Bash, "lvs-agent.bash"), (Shell::Zsh, "_lvs-agent"), (Shell::Fish, "lvs-agent.fish")];

/// Returns all completions with their file names. `root` must not be built yet.
pub fn files(root: &Command) -> Result<Vec<(String, String)>> {
    let shown = shown(root);
    let write = |(shell, file): (Shell, &str)| {
        debug_assert_eq!(shell.file_name("lvs-agent"), file);
        let mut text = Vec::new();
        generate(shell, &mut shown.clone(), "lvs-agent", &mut text);
        let text = String::from_utf8(text).with_context(|| format!("{file} is not UTF-8"))?;
        // clap_complete encodes the hyphen in our name inconsistently, which breaks completion
        // after a subcommand (clap-rs/clap#6421).
        let text = text.replace("lvs__subcmd__agent", "lvs__agent");
        Ok((file.to_owned(), text))
    };
    SHELLS.into_iter().map(write).collect()
}

/// Copies the command line without hidden commands, which clap_complete would offer.
fn shown(root: &Command) -> Command {
    let about = root.get_about().map_or_default(ToString::to_string);
    // Setting a version adds --version. All workspace packages share one.
    let shown = Command::new("lvs-agent")
        .version(env!("CARGO_PKG_VERSION"))
        .about(about)
        .subcommand_required(true);
    shown.args(root.get_arguments().cloned()).subcommands(visible(root).cloned())
}
