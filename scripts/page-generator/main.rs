//! `lvs-pages`: generates the package's man pages and shell completions.
//!
//! Section 8 comes from the command line's definition and help texts, and section 5 from the
//! reference pages in docs/. Markdown that the generator does not support is an error. Those
//! pages are generated in turn, by a test in `reference`.

mod commands;
mod completions;
mod formats;
mod help;
mod markdown;
mod page;
mod source;

use anyhow::{Context, Result, bail};
use clap::{Command, CommandFactory, Parser};
use page::Stamp;
use std::{
    fs,
    path::{Path, PathBuf},
};
use time::{OffsetDateTime, macros::format_description};

/// Writes the man pages and shell completions of lvs-agent.
///
/// Pages are dated SOURCE_DATE_EPOCH if set, or else this version's date in CHANGELOG.md, if any.
#[derive(Parser, Debug)]
#[command(name = "lvs-pages")]
struct Args {
    /// A dedicated directory. Pages go to OUT_DIR/man, completions to OUT_DIR/completions.
    out_dir: PathBuf,
}

fn main() -> Result<()> {
    run(&Args::parse().out_dir)
}

fn run(out: &Path) -> Result<()> {
    let workspace_root = workspace_root();
    let epoch = std::env::var("SOURCE_DATE_EPOCH").ok();
    let changelog = fs::read_to_string(workspace_root.join("CHANGELOG.md"))
        .context("cannot read CHANGELOG.md")?;
    let version =
        lvs_cli::Args::command().get_version().context("lvs-agent has no version")?.to_owned();
    let stamp = Stamp { date: date(epoch.as_deref(), &changelog, &version)?, version };
    write(&out.join("man"), &manual(&workspace_root, &stamp)?)?;
    write(&out.join("completions"), &completions::files(&lvs_cli::Args::command())?)
}

/// Returns the workspace root.
fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("the crate is in scripts/page-generator")
        .to_owned()
}

/// Returns all pages with their file names.
fn manual(workspace_root: &Path, stamp: &Stamp) -> Result<Vec<(String, String)>> {
    let mut root = lvs_cli::Args::command();
    root.build();
    let names: Vec<String> = visible(&root).map(|command| command.get_name().to_owned()).collect();
    let mut pages = commands::pages(&root, stamp)?;
    pages.extend(formats::pages(workspace_root, stamp, &names)?);
    Ok(pages)
}

/// Returns the visible subcommands, without clap's `help`.
fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// Returns the pages that `text` mentions.
fn references(text: &str, commands: &[String]) -> Vec<(u8, String)> {
    let is_mentioned = |name: &&String| {
        let words = format!("lvs-agent {name}");
        text.match_indices(&words).any(|(at, _)| {
            !text[at + words.len()..]
                .starts_with(|next: char| next.is_alphanumeric() || next == '-')
        })
    };
    let mut pages: Vec<(u8, String)> =
        commands.iter().filter(is_mentioned).map(|name| (8, format!("lvs-agent-{name}"))).collect();
    for (page, words) in
        [("agent.toml", &["agent.toml"][..]), ("cluster.toml", &["cluster.toml", "cluster file"])]
    {
        if words.iter().any(|word| text.contains(word)) {
            pages.push((5, page.to_owned()));
        }
    }
    pages
}

/// Returns the pages' date. Never today's, so that builds are reproducible.
fn date(epoch: Option<&str>, changelog: &str, version: &str) -> Result<String> {
    if let Some(epoch) = epoch {
        let seconds = epoch
            .parse()
            .ok()
            .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
        let day = seconds
            .with_context(|| format!("SOURCE_DATE_EPOCH is not a Unix time: `{epoch}`"))?
            .date();
        return Ok(day.format(format_description!("[year]-[month]-[day]"))?);
    }
    let heading = |line: &str| {
        let rest = line.strip_prefix("## ")?.trim_start_matches('[').strip_prefix(version)?;
        rest.trim_prefix(']').strip_prefix(" - ").map(|day| day.trim().to_owned())
    };
    Ok(changelog.lines().find_map(heading).unwrap_or_default())
}

/// Writes the files. Fails if the directory has others, since leftovers would end up in the
/// package.
fn write(dir: &Path, files: &[(String, String)]) -> Result<()> {
    fs::create_dir_all(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    for entry in
        fs::read_dir(dir).with_context(|| format!("cannot read the directory {}", dir.display()))?
    {
        let name = entry?.file_name();
        if !files.iter().any(|(file, _)| name == file.as_str()) {
            bail!(
                "unexpected file {}: remove it, or use another directory",
                dir.join(name).display()
            );
        }
    }
    for (file, text) in files {
        let path = dir.join(file);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
