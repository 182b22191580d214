//! Command dispatch and helpers shared by the commands.

mod apply;
mod backup;
mod check;
mod configure;
mod events;
mod explain;
mod export;
pub(super) mod health;
mod identity;
mod init;
mod ipvs;
mod join;
mod leave;
mod maintenance;
mod node;
mod notify;
mod plan;
mod recover;
mod remote;
mod restart;
mod rotate;
mod servers;
mod status;
mod switchover;
mod systemctl;
mod token;
mod upgrade;
mod verify;
mod version;
mod withdraw;

use super::{
    Args, CliCommand, CommandFailure, Exit,
    args::{CaCommand, KeysCommand, NotifyCommand, RealserverScriptArgs},
    fail,
    realserver::{Wanted, script},
    render::Palette,
    terminal,
};
use lvs_api::{AdminError, Client, Status};
use lvs_base::{errors::with_sources, text::Format};
use lvs_model::config::{LoadError, agent::{DEFAULT_DATA_DIR, DEFAULT_SOCKET}, cluster::MAX_FILE_BYTES, decode_file, io::read_bytes, load_agent};
use std::{
    fs::File,
    io::{self, stdout},
    path::{Path, PathBuf},
    process::ExitCode,
};

/// Runs a command and returns its exit code.
pub fn run(args: &Args) -> ExitCode {
    let ended = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| CommandFailure::new(Exit::Failed, format!("cannot start: {error}")))
        .and_then(|runtime| match &args.command {
            CliCommand::Health(how) => Ok(runtime.block_on(health::run(args, how))),
            _ => runtime.block_on(dispatch(args)).map(ExitCode::from),
        });
    ended.unwrap_or_else(|failure| fail(&failure))
}

async fn dispatch(args: &Args) -> Result<Exit, CommandFailure> {
    match &args.command {
        CliCommand::Run(_) | CliCommand::Worker(_) | CliCommand::ScriptRunner(_) | CliCommand::Health(_) => {
            Err(CommandFailure::new(Exit::Failed, "internal error: this command is not handled here"))
        }
        CliCommand::Plan(plan) if plan.offline => plan::offline(plan),
        CliCommand::Configure(how) => configure::run(args, how).await,
        CliCommand::RealserverScript(how) => realserver_script(how),
        CliCommand::Check(how) => {
            only_here(args, "check")?;
            check::run(args, how).await
        }
        CliCommand::Notify(NotifyCommand::Test(how)) => {
            only_here(args, "notify test")?;
            notify::test(args, how).await
        }
        CliCommand::Ipvs(command) if command.is_of_nodes() => ipvs::run(command, Some(&client(args)?)).await,
        CliCommand::Ipvs(command) => {
            only_here(args, "ipvs")?;
            ipvs::run(command, None).await
        }
        CliCommand::Init(init) => init::run(&here(args, "init")?, init).await,
        CliCommand::Join(join) => join::run(&here(args, "join")?, join).await,
        CliCommand::Leave(leave) => leave::run(&here(args, "leave")?, leave).await,
        CliCommand::Withdraw(withdraw) => {
            let (client, data_dir) = whatever_agent_toml_says(args, "withdraw")?;
            withdraw::run(&client, &data_dir, withdraw).await
        }
        CliCommand::Switchover(how) => switchover::run(&client(args)?, how).await,
        CliCommand::Maintenance(how) => maintenance::run(&client(args)?, how).await,
        CliCommand::Restart(restart) => {
            let (client, data_dir) = whatever_agent_toml_says(args, "restart")?;
            restart::run(&client, &data_dir, restart).await
        }
        CliCommand::Upgrade(command) => upgrade::run(&client(args)?, command).await,
        CliCommand::Backup(how) => backup::run(&here(args, "backup")?, how).await,
        CliCommand::Recover(how) => recover::run(&here(args, "recover")?, how).await,
        CliCommand::Status(status) => status::run(&client(args)?, status).await,
        CliCommand::Events(how) => events::run(&client(args)?, how).await,
        CliCommand::Explain(how) => explain::run(&client(args)?, how).await,
        CliCommand::Drain(how) => servers::drain(&client(args)?, how).await,
        CliCommand::Disable(which) => servers::disable(&client(args)?, which).await,
        CliCommand::Enable(which) => servers::enable(&client(args)?, which).await,
        CliCommand::Weight(how) => servers::weight(&client(args)?, how).await,
        CliCommand::Verify(how) => verify::run(&client(args)?, how).await,
        CliCommand::Plan(plan) => plan::run(&client(args)?, plan).await,
        CliCommand::Apply(apply) => apply::run(&client(args)?, apply).await,
        CliCommand::Export(export) => export::run(&client(args)?, export).await,
        CliCommand::Node(command) => node::run(&client(args)?, command).await,
        CliCommand::Token(command) => token::run(&client(args)?, command).await,
        CliCommand::Identity(command) => identity::run(&client(args)?, command).await,
        CliCommand::Keys(KeysCommand::Rotate(how)) => rotate::run(&client(args)?, rotate::RotationSubject::Key, how).await,
        CliCommand::Ca(CaCommand::Rotate(how)) => rotate::run(&client(args)?, rotate::RotationSubject::Authority, how).await,
        CliCommand::Version(version) => version::run(client(args), version).await,
    }
}

/// Returns a client for the local agent, or for the one at `--server`.
fn client(args: &Args) -> Result<Client, CommandFailure> {
    match &args.remote.server {
        Some(server) => Ok(Client::remote(remote::server(server, &args.remote)?)),
        None => Ok(Client::new(socket(args)?)),
    }
}

/// Returns a client for the local agent. Fails if `--server` is given.
fn here(args: &Args, command: &str) -> Result<Client, CommandFailure> {
    only_here(args, command)?;
    Ok(Client::new(socket(args)?))
}

fn only_here(args: &Args, command: &str) -> Result<(), CommandFailure> {
    if args.remote.server.is_none() {
        return Ok(());
    }
    let line = format!("`{command}` works only on the node itself: run it there, without --server and LVS_AGENT_SERVER");
    Err(CommandFailure::new(Exit::Invalid, line))
}

fn realserver_script(how: &RealserverScriptArgs) -> Result<Exit, CommandFailure> {
    let wanted = Wanted {
        os: how.os,
        way: how.forward,
        vips: how.vip.clone(),
        gateway: how.gateway,
        tunnel: how.tunnel,
        tunnel_port: how.tunnel_port,
    };
    terminal::print(&script(&wanted).map_err(|why| CommandFailure::new(Exit::Invalid, why))?)?;
    Ok(Exit::Ok)
}

/// Returns the socket from `--socket`, else from agent.toml, else the default.
fn socket(args: &Args) -> Result<PathBuf, CommandFailure> {
    if let Some(socket) = &args.socket {
        return Ok(socket.clone());
    }
    match load_agent(&args.config_path()) {
        Ok(config) => Ok(config.socket),
        Err(LoadError::Missing { .. } | LoadError::Read { .. }) if args.config.is_none() => Ok(DEFAULT_SOCKET.into()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the local client and data directory for commands that package scripts run. These must
/// work even with a broken agent.toml, so this warns and falls back to the default paths.
fn whatever_agent_toml_says(args: &Args, command: &str) -> Result<(Client, PathBuf), CommandFailure> {
    let (socket, data_dir) = match load_agent(&args.config_path()) {
        Ok(config) => (config.socket, config.data_dir),
        Err(LoadError::Read { .. }) if args.config.is_none() => (DEFAULT_SOCKET.into(), DEFAULT_DATA_DIR.into()),
        Err(error) if args.config.is_none() => {
            let lines = CommandFailure::from(error).lines.join("\n  ");
            terminal::warn(&format!("warning: {lines}\nwarning: falling back to {DEFAULT_SOCKET} and {DEFAULT_DATA_DIR}\n"));
            (DEFAULT_SOCKET.into(), DEFAULT_DATA_DIR.into())
        }
        Err(error) => return Err(error.into()),
    };
    let given = Args { socket: Some(args.socket.clone().unwrap_or(socket)), ..args.clone() };
    Ok((here(&given, command)?, data_dir))
}

/// Returns the agent's status. Fails unless the agent is a running cluster member.
async fn inside(client: &Client) -> Result<Status, CommandFailure> {
    of_member(client.status().await?)
}

/// Fails unless `status` comes from a running cluster member.
fn of_member(status: Status) -> Result<Status, CommandFailure> {
    match (&status.cluster, &status.not_started) {
        (Some(_), _) => Ok(status),
        (None, Some(why)) => Err(CommandFailure::new(Exit::NotStarted, AdminError::NotStarted(why.clone()).to_string())),
        (None, None) => Err(CommandFailure::new(Exit::Refused, AdminError::NotInCluster.to_string())),
    }
}

/// Reads a cluster file (`-` for stdin) and returns its display name and text.
fn cluster_file(path: &Path) -> Result<(String, String), CommandFailure> {
    let (name, bytes) = input_file(path)?;
    let text = decode_file(&name, bytes, Format::ClusterFile)?;
    Ok((name, text))
}

/// Reads a file (`-` for stdin) and returns its display name and bytes.
fn input_file(path: &Path) -> Result<(String, Vec<u8>), CommandFailure> {
    let limit = MAX_FILE_BYTES as u64;
    let (name, read) = if path == Path::new("-") {
        ("<stdin>".to_owned(), read_bytes(io::stdin().lock(), limit))
    } else {
        (path.display().to_string(), File::open(path).and_then(|file| read_bytes(file, limit)))
    };
    match read {
        Ok(bytes) => Ok((name, bytes)),
        Err(error) => Err(CommandFailure::new(Exit::Invalid, format!("cannot read {name}: {}", with_sources(&error)))),
    }
}

/// Prints `value` as JSON on one line.
fn print_json(value: &impl serde::Serialize) -> Result<(), CommandFailure> {
    let text = serde_json::to_string(value).map_err(|error| CommandFailure::new(Exit::Failed, error.to_string()))?;
    terminal::print(&format!("{text}\n"))
}

/// Prints a table, or a placeholder if it is empty.
fn print_table(text: &str, nothing: &str) -> Result<(), CommandFailure> {
    if text.is_empty() { terminal::print(&format!("{nothing}\n")) } else { terminal::print(text) }
}

/// Returns a palette that uses colours only if stdout supports them.
fn palette() -> Palette {
    Palette { colours: terminal::colours(&stdout()) }
}

#[cfg(test)]
mod tests;
