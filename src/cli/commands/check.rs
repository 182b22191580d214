//! `lvs-agent check`: runs a cluster file's health checks once, from this machine.

use super::{ClusterFiles, palette, print_json};
use crate::{
    Args, CommandFailure, Exit,
    args::{CheckArgs, LogArgs},
    render::{self, CheckResult},
    terminal,
};
use futures_util::stream::{self, StreamExt};
use lvs_base::{
    errors::with_sources,
    io::privilege::{AGENT, drop_privileges},
    tasks::Tasks,
};
use lvs_config::{LoadError, cluster, load_agent};
use lvs_health::{ProbeOutcome, ScriptRunner, probe, restrict_check_files};
use lvs_model::{
    Check, CheckKind, ServerName, ServerSelector, ServiceName, ShellCommand,
    state::{RuleSet, Target},
    verdict::check_address,
};
use lvs_vip::guard::{RunnerCommand, runner};
use serde::Serialize;
use std::net::SocketAddr;
use tokio_util::sync::CancellationToken;

const CONCURRENCY: usize = 64;

/// One health check of one server.
struct CheckJob<'a> {
    target: Target,
    address: SocketAddr,
    check: &'a Check,
    /// The check's label, if the server has several checks.
    called: Option<String>,
}

/// One result in the `--json` output.
#[derive(Debug, Serialize)]
struct ProbedJson<'a> {
    service: &'a ServiceName,
    server: &'a ServerName,
    address: SocketAddr,
    result: &'static str,
    reason: String,
    took_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u16>,
}

pub(super) async fn run(args: &Args, opts: &CheckArgs) -> Result<Exit, CommandFailure> {
    let files = ClusterFiles::read(std::slice::from_ref(&opts.file))?.joined();
    let rules = cluster::parse_files(&files, true)?;
    let file = files.name();
    let select_checks = select_checks(&rules, opts.real_server.as_ref());
    if select_checks.is_empty() {
        let subject = opts
            .real_server
            .as_ref()
            .map_or_else(|| "service".to_owned(), |selector| format!("server {selector}"));
        let line = format!("{file} has no {subject} with a health check: add [service.check]");
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    let tasks = Tasks::default();
    let stop = CancellationToken::new();
    let runs_scripts =
        select_checks.iter().any(|job| matches!(job.check.kind, CheckKind::Script { .. }));
    let scripts =
        if runs_scripts { script_runner(args, &tasks, &stop) } else { ScriptRunner::off() };
    let path = args.config_path();
    match load_agent(&path) {
        Ok(config) => restrict_check_files(&config, &path),
        // Checks can be tried on a machine without an agent, and by other users than root.
        Err(
            LoadError::Missing { .. } | LoadError::Unconfigured { .. } | LoadError::Read { .. },
        ) => {}
        Err(invalid @ (LoadError::Invalid(_) | LoadError::NotListed { .. })) => {
            return Err(invalid.into());
        }
    }
    // Drop to the agent's privileges, so that a check passes here only if it would pass there.
    drop_privileges(&AGENT, &[])
        .map_err(|error| CommandFailure::new(Exit::Failed, with_sources(&error)))?;
    let probes = run_checks(select_checks, &scripts).await;
    stop.cancel();
    if opts.json {
        print_json(&probes.iter().map(json).collect::<Vec<_>>())?;
    } else {
        terminal::print(&render::check_results(&probes, palette()))?;
    }
    Ok(if probes.iter().all(|probe| probe.result.outcome == ProbeOutcome::Passed) {
        Exit::Ok
    } else {
        Exit::Failed
    })
}

fn select_checks<'a>(rules: &'a RuleSet, selector: Option<&ServerSelector>) -> Vec<CheckJob<'a>> {
    let selected = rules.checked_targets().filter(|(_, service, server)| {
        selector.is_none_or(|selector| {
            selector.matches_at(&service.name, &server.name, service.endpoint(server))
        })
    });
    let select_checks = selected.flat_map(|(target, service, server)| {
        let has_several = service.checks_of(server).count() > 1;
        service.checks_of(server).enumerate().map(move |(nth, check)| CheckJob {
            target: target.clone(),
            address: check_address(service, server, check),
            check,
            called: has_several.then(|| check.label(nth)),
        })
    });
    select_checks.collect()
}

/// Starts the runner processes, as the agent does. If that fails, warns and returns a disabled
/// runner so that the other checks still run.
pub(super) fn script_runner(args: &Args, tasks: &Tasks, stop: &CancellationToken) -> ScriptRunner {
    let log = LogArgs { log: Some("warn".to_owned()), ..LogArgs::default() };
    let started = || -> Result<ScriptRunner, String> {
        let program = std::env::current_exe()
            .map_err(|error| format!("cannot find the path of this program: {error}"))?;
        let config = load_agent(&args.config_path()).map_err(|error| with_sources(&error))?;
        let start = |process| {
            let command = RunnerCommand {
                program: program.clone(),
                args: args.for_child(process, &log),
                need: runner::RunnerNeed::Required,
            };
            runner::start(&command).map_err(|error| with_sources(&error))
        };
        let as_root = config.commands.values().any(ShellCommand::needs_root_runner);
        let root = as_root.then(|| start("root-runner")).transpose()?;
        // Without any runner, this one explains what agent.toml lacks.
        let is_needed = config.needs_script_runner() || !as_root;
        let unprivileged = is_needed.then(|| start("script-runner")).transpose()?;
        ScriptRunner::serve(unprivileged, root, &config.commands, tasks, stop)
            .map_err(|error| format!("cannot connect to the script runner: {error}"))
    };
    started().unwrap_or_else(|why| {
        terminal::warn(&format!("warning: {why}\n"));
        ScriptRunner::off()
    })
}

/// Runs the checks concurrently and returns the results in input order.
async fn run_checks(select_checks: Vec<CheckJob<'_>>, scripts: &ScriptRunner) -> Vec<CheckResult> {
    let probes =
        select_checks.into_iter().map(|CheckJob { target, address, check, called }| async move {
            let mut result = probe(scripts, &target, address, check).await;
            if let Some(called) = called {
                result.reason = result.reason.labelled(called);
            }
            CheckResult { target, address, result }
        });
    stream::iter(probes).buffered(CONCURRENCY).collect().await
}

fn json(CheckResult { target, address, result }: &CheckResult) -> ProbedJson<'_> {
    ProbedJson {
        service: &target.service,
        server: &target.server,
        address: *address,
        result: render::outcome(result.outcome),
        reason: result.reason.to_string(),
        // Rounded to the microsecond.
        took_ms: (result.took.as_secs_f64() * 1e6).round() / 1e3,
        weight: result.weight.map(|weight| weight.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::test_clock;

    #[tokio::test(start_paused = true)]
    async fn selected_servers_are_probed_once_in_order() {
        let _clock = test_clock::stop();
        let directory =
            std::env::temp_dir().join(format!("lvs-agent-check-{:x}", rand::random::<u64>()));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("r1"), "-1").unwrap();
        std::fs::write(directory.join("r2"), "7").unwrap();
        let text = format!(
            "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n\
             [[service]]\nname = \"http\"\nvip = \"web\"\nport = 80\n\
             [service.check]\ntype = \"file\"\npath = \"{0}/{{server}}\"\ntimeout = \"1s\"\n\
             [[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"\n\
             [[service.server]]\nname = \"r2\"\naddress = \"10.0.0.22\"\n\
             [[service.server]]\nname = \"r3\"\naddress = \"10.0.0.23\"\n\
             check = [{{ type = \"file\", path = \"{0}/r2\" }}, {{ type = \"file\", path = \
             \"{0}/r1\", port = 81 }}]\n\
             [[service]]\nname = \"unasked\"\nvip = \"web\"\nport = 81\n\
             [[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"\n",
            directory.display()
        );
        let rules = cluster::parse("c.toml", &text)
            .unwrap_or_else(|error| panic!("{}", error.lines().join("\n")));
        let count = |selector: &str| select_checks(&rules, Some(&selector.parse().unwrap())).len();
        assert_eq!(
            (count("r1"), count("http/r2"), count("10.0.0.22"), count("unasked/r1")),
            (1, 1, 1, 0)
        );
        let probes = run_checks(select_checks(&rules, None), &ScriptRunner::off()).await;
        std::fs::remove_dir_all(&directory).unwrap();
        let results: Vec<String> = probes
            .iter()
            .map(json)
            .map(|results| {
                format!(
                    "{}/{} {} {} {:?}",
                    results.service,
                    results.server,
                    results.address,
                    results.result,
                    results.weight
                )
            })
            .collect();
        let r3_results =
            ["http/r3 10.0.0.23:80 passed Some(7)", "http/r3 10.0.0.23:81 failed None"];
        assert_eq!(
            results,
            [
                "http/r1 10.0.0.21:80 failed None",
                "http/r2 10.0.0.22:80 passed Some(7)",
                r3_results[0],
                r3_results[1]
            ]
        );
        assert!(
            probes[3].result.reason.to_string().starts_with("check 2 (file): "),
            "{}",
            probes[3].result.reason
        );
    }
}
