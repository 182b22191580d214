//! Command dispatch and helpers shared by the commands.

mod addresses;
mod apply;
mod backup;
mod bgp_config;
mod check;
mod configure;
mod doctor;
mod edit;
mod enable;
mod events;
mod explain;
mod explain_code;
mod export;
pub(super) mod health;
mod history;
mod identity;
mod import;
mod init;
mod ipvs;
mod join;
mod leave;
mod list;
mod lookup;
mod maintenance;
mod node;
mod notify;
mod output;
mod plan;
mod recover;
mod reload;
mod remote;
mod restart;
mod rollout;
mod rotate;
mod schema;
mod servers;
mod status;
mod switchover;
mod takeover;
mod timing;
mod token;
mod top;
mod traffic_guard;
mod upgrade;
mod validate;
mod verified;
mod verify;
mod version;
mod withdraw;

pub(super) use addresses::{ParseError, parse};

use super::{
    Args, CliCommand, CommandFailure, Exit,
    args::{CaCommand, KeysCommand, NotifyCommand, RealserverScriptArgs},
    progress,
    realserver::{ScriptSpec, script},
    render::Palette,
    terminal,
};
use lvs_api::{AdminError, Client, ClusterFiles, Status, input_file};
use lvs_config::{
    LoadError,
    agent::{DEFAULT_DATA_DIR, DEFAULT_SOCKET},
    load_agent,
};
use output::{output_private_text, output_text, print_change, print_json};
use std::{
    io::{IsTerminal, stdout},
    path::PathBuf,
    process::ExitCode,
};

/// Runs a command and returns its exit code.
pub fn run(args: &Args) -> ExitCode {
    let result = block_on(async {
        match (&args.command, first_step(&args.command)) {
            (CliCommand::Health(opts), _) => Ok(health::run(args, opts).await),
            (_, Some(step)) => progress::report(step, dispatch(args)).await.map(ExitCode::from),
            (_, None) => dispatch(args).await.map(ExitCode::from),
        }
    });
    result.unwrap_or_else(|failure| terminal::fail(&failure))
}

fn block_on<T>(work: impl Future<Output = Result<T, CommandFailure>>) -> Result<T, CommandFailure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime
        .map_err(|error| CommandFailure::new(Exit::Failed, format!("cannot start: {error}")))?
        .block_on(work)
}

/// The cause of a command's delay until it names a step. `None` if it runs until it is interrupted.
fn first_step(command: &CliCommand) -> Option<&'static str> {
    Some(match command {
        CliCommand::Top(_) => return None,
        CliCommand::Status(opts) if opts.watch.is_some() => return None,
        CliCommand::Events(opts) if opts.follow => return None,
        CliCommand::Check(_) => "running the health checks",
        CliCommand::Notify(_) => "waiting for the receivers",
        CliCommand::Verify(_) => "waiting for the results of the nodes",
        CliCommand::Doctor(_) | CliCommand::Takeover(_) | CliCommand::Configure(_) => {
            "examining this machine"
        }
        _ => progress::WAITING_FOR_AGENT,
    })
}

async fn dispatch(args: &Args) -> Result<Exit, CommandFailure> {
    match &args.command {
        CliCommand::Run(_)
        | CliCommand::Worker(_)
        | CliCommand::ScriptRunner(_)
        | CliCommand::RootRunner(_)
        | CliCommand::BootAddresses(_)
        | CliCommand::Health(_) => Err(CommandFailure::new(
            Exit::Failed,
            "internal error: this command is not handled here",
        )),
        CliCommand::Plan(plan) if plan.offline => validate::plan_offline(plan),
        CliCommand::Validate(opts) => validate::run(args, opts),
        CliCommand::Doctor(opts) => doctor::run(args, opts).await,
        CliCommand::Schema(opts) => schema::run(opts),
        CliCommand::Takeover(opts) => takeover::run(args, opts).await,
        CliCommand::Configure(opts) => configure::run(args, opts).await,
        CliCommand::BgpConfig(opts) => bgp_config::run(args, opts),
        CliCommand::RealserverScript(opts) => realserver_script(opts),
        CliCommand::Check(opts) => {
            require_local(args, "check")?;
            check::run(args, opts).await
        }
        CliCommand::Notify(NotifyCommand::Test(opts)) => {
            require_local(args, "notify test")?;
            notify::test(args, opts).await
        }
        CliCommand::Import(command) => import::run(command),
        CliCommand::Ipvs(command) if command.needs_agent() => {
            ipvs::run(command, Some(&client(args)?)).await
        }
        CliCommand::Ipvs(command) => {
            require_local(args, "ipvs")?;
            ipvs::run(command, None).await
        }
        CliCommand::Stats(opts) => {
            let exit = ipvs::run(&opts.to_ipvs_command(), Some(&client(args)?)).await?;
            if !opts.json && stdout().is_terminal() {
                terminal::note("for open connections, by name, see `lvs-agent top`");
            }
            Ok(exit)
        }
        CliCommand::Init(init) => init::run(&local_client(args, "init")?, init).await,
        CliCommand::Join(join) => join::run(&local_client(args, "join")?, join).await,
        CliCommand::Leave(leave) => leave::run(&local_client(args, "leave")?, leave).await,
        CliCommand::Withdraw(withdraw) => {
            let (client, data_dir, warning) = local_client_lenient(args, "withdraw")?;
            terminal::warn(&warning);
            withdraw::run(&client, &data_dir, withdraw).await
        }
        CliCommand::Switchover(opts) => switchover::run(&client(args)?, opts).await,
        CliCommand::Maintenance(opts) => maintenance::run(&client(args)?, opts).await,
        CliCommand::Reload(opts) => reload::run(args, opts).await,
        CliCommand::Restart(restart) => {
            let (client, data_dir, warning) = local_client_lenient(args, "restart")?;
            let result = restart::run(&client, &data_dir, args, restart).await;
            // A refusal lists the problems of agent.toml itself.
            if !result.as_ref().is_err_and(|failure| failure.exit == Exit::Refused) {
                terminal::warn(&warning);
            }
            result
        }
        CliCommand::Upgrade(command) => upgrade::run(&client(args)?, command).await,
        CliCommand::Timing(opts) => timing::run(&client(args)?, opts).await,
        CliCommand::Backup(opts) => backup::run(&local_client(args, "backup")?, opts).await,
        CliCommand::Recover(opts) => recover::run(&local_client(args, "recover")?, opts).await,
        CliCommand::Status(status) => status::run(&client(args)?, status).await,
        CliCommand::Top(opts) => top::run(&client(args)?, opts).await,
        CliCommand::Events(opts) => events::run(&client(args)?, opts).await,
        CliCommand::Explain(opts) => explain::run(client(args), opts).await,
        CliCommand::Drain(opts) => servers::drain(&client(args)?, opts).await,
        CliCommand::Disable(selection) => servers::disable(&client(args)?, selection).await,
        CliCommand::Enable(opts) => enable::run(&client(args)?, opts).await,
        CliCommand::Weight(opts) => servers::weight(&client(args)?, opts).await,
        CliCommand::Verify(opts) => verify::run(&client(args)?, opts).await,
        CliCommand::Plan(plan) => plan::run(&client(args)?, plan).await,
        CliCommand::Apply(apply) => apply::run(&client(args)?, apply).await,
        CliCommand::Export(export) => export::run(&client(args)?, export).await,
        CliCommand::History(opts) => history::list(&client(args)?, opts).await,
        CliCommand::Diff(opts) => history::diff(&client(args)?, opts).await,
        CliCommand::Rollback(opts) => history::rollback(&client(args)?, opts).await,
        CliCommand::Confirm(opts) => history::confirm(&client(args)?, opts).await,
        CliCommand::Server(command) => edit::run(&client(args)?, command.split()).await,
        CliCommand::Service(command) => edit::run(&client(args)?, command.split()).await,
        CliCommand::Pool(command) => edit::run(&client(args)?, command.split()).await,
        CliCommand::Vip(command) => edit::run(&client(args)?, command.split()).await,
        CliCommand::Node(command) => node::run(&client(args)?, command).await,
        CliCommand::Token(command) => token::run(&client(args)?, command).await,
        CliCommand::Identity(command) => identity::run(&client(args)?, command).await,
        CliCommand::Keys(KeysCommand::Rotate(opts)) => {
            rotate::run(&client(args)?, rotate::RotationSubject::Key, opts).await
        }
        CliCommand::Ca(CaCommand::Rotate { args: opts, yes }) => {
            rotate::confirm_lockout(&client(args)?, *yes).await?;
            rotate::run(&client(args)?, rotate::RotationSubject::Authority, opts).await
        }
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
fn local_client(args: &Args, command: &str) -> Result<Client, CommandFailure> {
    require_local(args, command)?;
    Ok(Client::new(socket(args)?))
}

fn require_local(args: &Args, command: &str) -> Result<(), CommandFailure> {
    if args.remote.server.is_none() {
        return Ok(());
    }
    let line = format!(
        "`{command}` works only on the node itself: run it there, without --server and \
         LVS_AGENT_SERVER"
    );
    Err(CommandFailure::new(Exit::Invalid, line))
}

fn realserver_script(opts: &RealserverScriptArgs) -> Result<Exit, CommandFailure> {
    let wanted = ScriptSpec {
        os: opts.os,
        method: opts.forward,
        vips: opts.vip.clone(),
        gateway: opts.gateway,
        tunnel: opts.tunnel,
        tunnel_port: opts.tunnel_port,
    };
    let text = script(&wanted).map_err(|reason| CommandFailure::new(Exit::Invalid, reason))?;
    output_text(&text, None, opts.json)?;
    Ok(Exit::Ok)
}

/// Returns the socket from `--socket`, else from agent.toml, else the default.
fn socket(args: &Args) -> Result<PathBuf, CommandFailure> {
    if let Some(socket) = &args.socket {
        return Ok(socket.clone());
    }
    match load_agent(&args.config_path()) {
        Ok(config) => Ok(config.socket),
        Err(LoadError::Missing { .. } | LoadError::Read { .. }) if args.config.is_none() => {
            Ok(DEFAULT_SOCKET.into())
        }
        // An agent keeps running after a bad edit, and reports it.
        Err(
            error @ (LoadError::Invalid(_)
            | LoadError::Unconfigured { .. }
            | LoadError::NotListed { .. }),
        ) => {
            let text = std::fs::read_to_string(args.config_path()).unwrap_or_default();
            let socket = PathBuf::from(socket_in_invalid_file(&text).unwrap_or(DEFAULT_SOCKET));
            if socket.exists() { Ok(socket) } else { Err(error.into()) }
        }
        Err(error) => Err(error.into()),
    }
}

/// Finds the value of `socket` in an agent.toml that cannot be parsed.
fn socket_in_invalid_file(text: &str) -> Option<&str> {
    let mut settings = text.lines().filter_map(|line| line.split_once('='));
    let (_, value) = settings.find(|(key, _)| key.trim() == "socket")?;
    Some(value.split(['"', '\'']).nth(1).unwrap_or(value.trim()))
}

/// Returns the local client and data directory for commands that package scripts run. These must
/// work even with a broken agent.toml, so this then returns the default paths and a warning.
fn local_client_lenient(
    args: &Args,
    command: &str,
) -> Result<(Client, PathBuf, String), CommandFailure> {
    let mut warning = String::new();
    let (socket, data_dir) = match load_agent(&args.config_path()) {
        Ok(config) => (config.socket, config.data_dir),
        Err(LoadError::Read { .. }) if args.config.is_none() => {
            (DEFAULT_SOCKET.into(), DEFAULT_DATA_DIR.into())
        }
        Err(error) if args.config.is_none() => {
            let lines = CommandFailure::from(error).lines.join("\n  ");
            warning = format!(
                "warning: {lines}\nwarning: falling back to {DEFAULT_SOCKET} and \
                 {DEFAULT_DATA_DIR}\n"
            );
            (DEFAULT_SOCKET.into(), DEFAULT_DATA_DIR.into())
        }
        Err(error) => return Err(error.into()),
    };
    let given = Args { socket: Some(args.socket.clone().unwrap_or(socket)), ..args.clone() };
    Ok((local_client(&given, command)?, data_dir, warning))
}

/// Returns the agent's status. Fails unless the agent is a running cluster member.
async fn member_status(client: &Client) -> Result<Status, CommandFailure> {
    require_member(client.status().await?)
}

/// Fails unless `status` comes from a running cluster member.
fn require_member(status: Status) -> Result<Status, CommandFailure> {
    match (&status.cluster, &status.not_started) {
        (Some(_), _) => Ok(status),
        (None, Some(reason)) => Err(CommandFailure::new(
            Exit::NotStarted,
            AdminError::NotStarted(reason.clone()).to_string(),
        )),
        (None, None) => Err(CommandFailure::new(Exit::Refused, status.problems.join("; "))),
    }
}

/// Prints a table, or a placeholder if it is empty.
fn print_table(text: &str, placeholder: &str) -> Result<(), CommandFailure> {
    if text.is_empty() {
        terminal::print(&format!("{placeholder}\n"))
    } else {
        terminal::print(text)
    }
}

/// Returns a palette that uses colours only if stdout supports them.
fn palette() -> Palette {
    Palette { colours: terminal::colours(&stdout()) }
}

#[cfg(test)]
mod tests;
