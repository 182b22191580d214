//! `lvs-agent import`: converts the configuration of keepalived, ldirectord or heartbeat.

use super::{ipvs, output, print_change, print_json};
use crate::{
    CommandFailure, Exit,
    args::{ImportArgs, ImportCommand},
    terminal,
};
use lvs_base::errors::with_sources;
use lvs_import::{Import, ImportError, LocalFiles, Options, Source};
use std::{
    fs,
    path::{Path, PathBuf},
};

pub(super) fn run(command: &ImportCommand) -> Result<Exit, CommandFailure> {
    let disk = LocalFiles::default();
    let (import, args) = match command {
        ImportCommand::Ipvsadm(args) => return ipvs::restore(args),
        ImportCommand::Keepalived(args) => {
            let sources = sources(&args.files, &args.config_id, &args.common)?;
            (lvs_import::keepalived(&sources, &options(&args.common), &disk), &args.common)
        }
        ImportCommand::Ldirectord(args) => {
            let sources = sources(&args.files, &[], &args.common)?;
            (lvs_import::ldirectord(&sources, &options(&args.common), &disk), &args.common)
        }
        ImportCommand::Heartbeat(args) => {
            let nodes = sources(std::slice::from_ref(&args.directory), &[], &args.common)?;
            let options = options(&args.common);
            (lvs_import::heartbeat(&args.directory, &nodes, &options, &disk), &args.common)
        }
    };
    let import = import.map_err(|error| invalid(&error))?;
    let directory = args.output_dir.as_deref();
    let changed = directory.map(|directory| write(&import, directory, args.force)).transpose()?;
    // The JSON also has each agent.toml.
    output::protect_stdout_if(|| args.json || output::has_secrets(&import.cluster_file));
    match (args.json, changed) {
        (true, Some(changed)) => print_change(&import, changed)?,
        (true, None) => print_json(&import)?,
        (false, _) => {
            terminal::print(&import.cluster_file)?;
            terminal::warn(&import.report.to_string());
        }
    }
    Ok(if import.report.is_complete() { Exit::Ok } else { Exit::Unsupported })
}

fn options(args: &ImportArgs) -> Options {
    Options {
        interface: args.interface.clone(),
        vips: args.vip.clone(),
        modernize: args.modernize,
        resolve: args.resolve,
        root: args.root.clone(),
        max_expanded_bytes: None,
    }
}

/// Pairs the files with `--node` and `--config-id`. A single file serves all directors.
fn sources(
    files: &[PathBuf],
    config_ids: &[String],
    args: &ImportArgs,
) -> Result<Vec<Source>, CommandFailure> {
    let count = files.len().max(config_ids.len()).max(args.node.len());
    let fits = |given: usize| given == 0 || given == count;
    if !(files.len() == 1 || fits(files.len())) || !fits(config_ids.len()) || !fits(args.node.len())
    {
        let line = format!(
            "there are {count} directors: give one file or {count}, and --node and --config-id \
             {count} times or not at all"
        );
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    let source = |(index, path): (usize, &PathBuf)| Source {
        path: path.clone(),
        node: args.node.get(index).map(|(name, _)| name.clone()),
        address: args.node.get(index).and_then(|(_, address)| *address),
        config_id: config_ids.get(index).cloned(),
    };
    Ok(files.iter().cycle().take(count).enumerate().map(source).collect())
}

/// Writes all files, or none if that would replace one that may have been edited.
fn write(import: &Import, directory: &Path, force: bool) -> Result<bool, CommandFailure> {
    let files = import.files().into_iter().map(|(name, text)| (directory.join(name), text));
    let mut differing =
        files.filter(|(path, text)| fs::read(path).is_ok_and(|old| old != text.as_bytes()));
    if let Some((path, _)) = differing.next().filter(|_| !force) {
        let line = format!(
            "{} exists with other content: pass --force to replace it, or choose another directory",
            path.display()
        );
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    import
        .write_to(directory)
        .map_err(|error| CommandFailure::new(Exit::Failed, with_sources(&error)))
}

fn invalid(error: &ImportError) -> CommandFailure {
    CommandFailure::new(Exit::Invalid, with_sources(error))
}
