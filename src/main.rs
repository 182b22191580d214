//! The entry point: dispatches to the guard, the worker, a runner or a CLI command.

use anyhow::Context;
use lvs_base::{
    errors::with_sources,
    io::{
        init, memory,
        privilege::{AGENT, drop_privileges, join_groups, raise_open_file_limit},
        resolver, write_behind,
    },
};
use lvs_cli::{CliCommand, CommandFailure, Exit, LogArgs};
use lvs_config::AgentConfig;
use lvs_health::{restrict_check_files, script_runner};
use lvs_model::{Role, bgp::DAEMON_GROUPS, guard_addr};
use lvs_vip::guard::{
    self, GuardOptions, RunnerCommand, RunnerNeed, SdNotify, ServiceManager, WorkerCommand,
};
use lvs_worker::{AgentError, SettingsSource};
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

/// The time that a process waits at its end for the disk to take its last records and log lines.
const FLUSH_TIME: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    resolver::use_built_in_sources();
    lvs_base::build_info::set_commit(option_env!("LVS_AGENT_COMMIT").unwrap_or_default());
    let args = match lvs_cli::parse_args() {
        Ok(args) => args,
        Err(code) => return code,
    };
    let file = SettingsSource::new(args.config_path(), args.socket.clone());
    match &args.command {
        CliCommand::Run(log) => run_process(&file, log, |config| {
            start_guard(config, args.config_path(), |process| args.for_child(process, log))
        }),
        CliCommand::Worker(log) => {
            let file = file.with_inherited_copy();
            run_process(&file, log, |config| start_worker(config, file.clone()))
        }
        CliCommand::ScriptRunner(log) => {
            run_process(&file, log, |config| Ok(script_runner::run(&config, &args.config_path())?))
        }
        CliCommand::RootRunner(log) => run_process(&file, log, |config| {
            Ok(script_runner::run_as_root(&config, &args.config_path())?)
        }),
        CliCommand::BootAddresses(log) => run_process(&file, log, |config| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.context("cannot start the runtime")?;
            let added = runtime.block_on(lvs_worker::add_boot_addresses(&config));
            added.context("programs that bind a VIP may fail to start: cannot put it on lo")
        }),
        _ => lvs_cli::run(&args),
    }
}

/// The directories above it keep the usual mode, since the socket may be there too.
fn create_private(directory: &Path) -> std::io::Result<()> {
    use std::{fs, os::unix::fs::DirBuilderExt};
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Runs the guard process. `arguments` builds the command line of a child process.
fn start_guard(
    config: AgentConfig,
    config_file: PathBuf,
    arguments: impl Fn(&str) -> Vec<OsString>,
) -> anyhow::Result<()> {
    // SAFETY: neither loading the configuration nor logging has started a thread.
    unsafe { init::leave_pid_1() }.context("cannot start the guard process")?;
    let program = std::env::current_exe().context("cannot find the path of this executable")?;
    let listen = guard_addr(config.address);
    create_private(&config.data_dir).with_context(|| {
        format!("cannot create the data directory {}", config.data_dir.display())
    })?;
    // The worker inherits them. It cannot join any itself.
    if config.bgp.is_some()
        && let Err(error) = join_groups(&DAEMON_GROUPS)
    {
        tracing::warn!(%error, "cannot join the groups of the routing daemon's control socket");
    }
    let command = |process, has_work| {
        let need = if has_work {
            RunnerNeed::Required
        } else if config.roles.has(Role::Director) {
            RunnerNeed::Spare
        } else {
            RunnerNeed::None
        };
        RunnerCommand { program: program.clone(), args: arguments(process), need }
    };
    let runner = command("script-runner", config.needs_script_runner());
    let root_runner = command("root-runner", config.needs_root_runner());
    let unit_stop_time = config.unit_stop_time();
    let mut inherited = Vec::new();
    match SettingsSource::create_copy() {
        Ok(copies) => inherited.extend(copies),
        Err(error) => tracing::warn!(
            %error,
            "a start applies no edit of the cluster file, and a restarted worker reads agent.toml \
             from disk: allow memfd_create in the unit"
        ),
    }
    let worker = WorkerCommand { program, args: arguments("worker"), config_file, inherited };
    let data_dir = config.data_dir;
    let vrrp_delays = config.vrrp_delays;
    let options =
        GuardOptions { listen, data_dir, worker, runner, root_runner, unit_stop_time, vrrp_delays };
    Ok(guard::run(options)?)
}

/// Runs the worker process.
fn start_worker(config: AgentConfig, file: SettingsSource) -> anyhow::Result<()> {
    // Drop capabilities before any thread starts, since they are per thread.
    drop_privileges(&AGENT, &[])?;
    raise_open_file_limit();
    memory::configure_allocator();
    // The binary also holds the CLI and the importers, which the worker would page in by accident.
    // An unoptimised worker runs so much code that small chunks would slow down every test.
    if !cfg!(debug_assertions) {
        memory::split_program_mappings();
        memory::drop_program_pages();
    }
    write_behind::start().context("cannot start a thread")?;
    // Each thread has its own runtime. Threads that share one wake each other for every datagram.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    restrict_check_files(&config, &file.path);
    Ok(runtime.context("cannot start the runtime")?.block_on(lvs_worker::run(config, file))?)
}

/// Shows the failure in `systemctl status`. The unit does not restart for this, since only an
/// operator can fix the file.
fn notify_service_manager(failure: &CommandFailure) {
    let lines: Vec<&str> =
        failure.lines.iter().take(2).filter_map(|detail| detail.lines().next()).collect();
    ServiceManager::from_environment().notify(&[SdNotify::Status(lines.join(": "))]);
}

/// Loads the configuration, starts logging, runs one of the agent's processes, and logs its
/// failure.
fn run_process(
    file: &SettingsSource,
    log: &LogArgs,
    process: impl FnOnce(AgentConfig) -> anyhow::Result<()>,
) -> ExitCode {
    let config = match file.load() {
        Ok(config) => config,
        Err(error) => {
            let failure = error.into();
            notify_service_manager(&failure);
            return lvs_cli::fail(&failure);
        }
    };
    lvs_cli::log::start(log, &config.log);
    let code = match process(config) {
        Ok(()) => Exit::Ok.into(),
        Err(error) => {
            if error.downcast_ref().is_some_and(AgentError::is_guard_lost) {
                tracing::warn!(error = with_sources(error.as_ref()), "worker lost its guard");
            } else {
                tracing::error!(error = with_sources(error.as_ref()), "agent failed");
            }
            match error.downcast_ref() {
                Some(AgentError::OtherBuild(_)) => ExitCode::from(guard::OtherBuild::EXIT),
                Some(_) | None => Exit::Failed.into(),
            }
        }
    };
    write_behind::flush(FLUSH_TIME);
    code
}
