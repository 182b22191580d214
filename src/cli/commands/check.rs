//! `lvs-agent check`: runs a cluster file's health checks once, from this machine.

use super::{cluster_file, palette, print_json};
use lvs_base::{errors::with_sources, io::privilege::{AGENT, give_up}, tasks::Tasks};
use crate::{Args, CommandFailure, Exit, args::{CheckArgs, LogArgs}, render::{self, Probed}, terminal};
use lvs_model::{config::cluster, Check, CheckKind, ServerName, ServerSelector, ServiceName, state::{RuleSet, Target}, verdict::check_address};
use lvs_vip::guard::{RunnerCommand, io::runner};
use lvs_health::{hysteresis::Grade, io::{probe, script::ScriptRunner}};
use futures_util::stream::{self, StreamExt};
use serde::Serialize;
use std::net::SocketAddr;
use tokio_util::sync::CancellationToken;

const AT_A_TIME: usize = 64;

/// One health check of one server.
struct Question<'a> {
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

pub(super) async fn run(args: &Args, how: &CheckArgs) -> Result<Exit, CommandFailure> {
    let (file, text) = cluster_file(&how.file)?;
    let rules = cluster::parse(&file, &text)?;
    let questions = questions(&rules, how.real_server.as_ref());
    if questions.is_empty() {
        let whose = how.real_server.as_ref().map_or_else(|| "service".to_owned(), |of| format!("server {of}"));
        let line = format!("{file} has no {whose} with a health check: add [service.check]");
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    let (tasks, stop) = (Tasks::default(), CancellationToken::new());
    let runs_scripts = questions.iter().any(|question| matches!(question.check.kind, CheckKind::Script { .. }));
    let scripts = if runs_scripts { script_runner(args, &tasks, &stop) } else { ScriptRunner::off() };
    // Drop to the agent's privileges, so that a check passes here only if it would pass there.
    give_up(&AGENT, &[]).map_err(|error| CommandFailure::new(Exit::Failed, with_sources(&error)))?;
    let probes = answers(questions, &scripts).await;
    stop.cancel();
    if how.json {
        print_json(&probes.iter().map(json).collect::<Vec<_>>())?;
    } else {
        terminal::print(&render::probed(&probes, palette()))?;
    }
    Ok(if probes.iter().all(|probe| probe.result.grade == Grade::Passed) { Exit::Ok } else { Exit::Failed })
}

fn questions<'a>(rules: &'a RuleSet, of: Option<&ServerSelector>) -> Vec<Question<'a>> {
    let meant = rules
        .checked_targets()
        .filter(|(_, service, server)| of.is_none_or(|of| of.is_meant(&service.name, &server.name, server.address)));
    let questions = meant.flat_map(|(target, service, server)| {
        let are_several = service.checks_of(server).count() > 1;
        service.checks_of(server).enumerate().map(move |(nth, check)| Question {
            target: target.clone(),
            address: check_address(service, server, check),
            check,
            called: are_several.then(|| check.called(nth)),
        })
    });
    questions.collect()
}

/// Starts a script runner process, as the agent does. If that fails, warns and returns a disabled
/// runner so that the other checks still run.
pub(super) fn script_runner(args: &Args, tasks: &Tasks, stop: &CancellationToken) -> ScriptRunner {
    let log = LogArgs { log: Some("warn".to_owned()), ..LogArgs::default() };
    let started = || -> Result<ScriptRunner, String> {
        let program = std::env::current_exe().map_err(|error| format!("cannot find the path of this program: {error}"))?;
        let command = RunnerCommand { program, args: args.for_child("script-runner", &log) };
        let socket = runner::start(&command).map_err(|error| with_sources(&error))?;
        ScriptRunner::serve(socket, tasks, stop).map_err(|error| format!("cannot connect to the script runner: {error}"))
    };
    started().unwrap_or_else(|why| {
        terminal::warn(&format!("warning: {why}\n"));
        ScriptRunner::off()
    })
}

/// Runs the checks concurrently and returns the results in input order.
async fn answers(questions: Vec<Question<'_>>, scripts: &ScriptRunner) -> Vec<Probed> {
    let probes = questions.into_iter().map(|Question { target, address, check, called }| async move {
        let mut result = probe(scripts, &target, address, check).await;
        if let Some(called) = called {
            result.what = result.what.labelled(called);
        }
        Probed { target, address, result }
    });
    stream::iter(probes).buffered(AT_A_TIME).collect().await
}

fn json(Probed { target, address, result }: &Probed) -> ProbedJson<'_> {
    ProbedJson {
        service: &target.service,
        server: &target.server,
        address: *address,
        result: render::outcome(result.grade),
        reason: result.what.to_string(),
        // Rounded to the microsecond.
        took_ms: (result.took.as_secs_f64() * 1e6).round() / 1e3,
        weight: result.weight.map(|weight| weight.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn selected_servers_are_probed_once_in_order() {
        let directory = std::env::temp_dir().join(format!("lvs-agent-check-{:x}", rand::random::<u64>()));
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
             check = [{{ type = \"file\", path = \"{0}/r2\" }}, {{ type = \"file\", path = \"{0}/r1\", port = 81 }}]\n\
             [[service]]\nname = \"unasked\"\nvip = \"web\"\nport = 81\n\
             [[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"\n",
            directory.display()
        );
        let rules = cluster::parse("c.toml", &text).unwrap_or_else(|why| panic!("{}", why.lines().join("\n")));
        let asked = |of: &str| questions(&rules, Some(&of.parse().unwrap())).len();
        assert_eq!((asked("r1"), asked("http/r2"), asked("10.0.0.22"), asked("unasked/r1")), (1, 1, 1, 0));
        let probes = answers(questions(&rules, None), &ScriptRunner::off()).await;
        std::fs::remove_dir_all(&directory).unwrap();
        let told: Vec<String> = probes
            .iter()
            .map(json)
            .map(|told| format!("{}/{} {} {} {:?}", told.service, told.server, told.address, told.result, told.weight))
            .collect();
        let of_r3 = ["http/r3 10.0.0.23:80 passed Some(7)", "http/r3 10.0.0.23:81 failed None"];
        assert_eq!(told, ["http/r1 10.0.0.21:80 failed None", "http/r2 10.0.0.22:80 passed Some(7)", of_r3[0], of_r3[1]]);
        assert!(probes[3].result.what.to_string().starts_with("check 2 (file): "), "{}", probes[3].result.what);
    }
}
