//! `lvs-agent takeover`: runs `lvs_takeover` and `doctor`, and prints their results.

use super::{
    configure::prepare_kernel,
    doctor::{Deployment, DoctorFacts, Intent, diagnose, diagnose_commands},
    join, output, palette, print_change, require_local,
};
use crate::{
    Args, CommandFailure, Exit,
    args::TakeoverArgs,
    progress,
    render::{self, DoctorFinding, DoctorTopic, Grade},
    terminal,
};
use lvs_takeover::{
    CommandLine, NEW_TOKEN, Survey, TakeoverOptions, TakeoverPaths, TakeoverReport, Undone,
    is_taken_over, refusal, take_over,
};
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
struct TakeoverJson<'a> {
    #[serde(flatten)]
    summary: &'a TakeoverReport,
    /// The warnings and errors of `doctor`.
    findings: &'a [DoctorFinding],
}

pub(super) async fn run(args: &Args, opts: &TakeoverArgs) -> Result<Exit, CommandFailure> {
    require_local(args, "takeover")?;
    if !rustix::process::geteuid().is_root() {
        return Err(CommandFailure::new(Exit::Failed, "`takeover` needs root, also for a dry run"));
    }
    let files = TakeoverPaths::beside(&args.config_path());
    files.check()?;
    let _lock = if opts.dry_run { None } else { Some(files.lock()?) };
    if opts.undo {
        undo(&files, opts).await?;
    } else if !is_taken_over(&files)? {
        replace_keepalived(&files, opts).await?;
    } else if opts.json {
        print_change(&serde_json::json!({}), false)?;
    } else {
        terminal::print("nothing to do: this director was already taken over\n")?;
    }
    Ok(Exit::Ok)
}

async fn replace_keepalived(
    files: &TakeoverPaths,
    opts: &TakeoverArgs,
) -> Result<(), CommandFailure> {
    let token = join::read_token(opts.token_file.as_deref(), opts.token.as_ref())?;
    if token.is_some() && opts.join.is_empty() {
        let line = "a join token needs --join SEED; to create a cluster, omit --token and \
            LVS_AGENT_TOKEN";
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    let options = options(opts);
    let survey = Survey::take(files, &options).await?;
    let findings = doctor_findings(&survey).await?;
    let mut summary = survey.summary();
    if !opts.json {
        terminal::print(&render::takeover_plan(&summary, &findings, palette()))?;
    }
    let mut obstacles = survey.obstacles(opts.force);
    if !opts.force && findings.iter().any(|finding| finding.severity == Grade::Error) {
        let line = "the agent cannot run on this machine: fix the errors that `doctor` found";
        obstacles.insert(0, line.to_owned());
    }
    let result = if !obstacles.is_empty() {
        Err(refusal("nothing was changed, because:", obstacles))
    } else if opts.dry_run {
        Ok(())
    } else {
        let caller = CommandLine { step: |step| progress::step(step), prepare_kernel };
        take_over(&survey, &options, &caller, token, &mut summary).await
    };
    let changed = result.is_ok() && !opts.dry_run;
    output::protect_stdout_if(|| opts.json || summary.next_join.is_some());
    if opts.json {
        print_change(&TakeoverJson { summary: &summary, findings: &findings }, changed)?;
    } else if result.is_ok() {
        terminal::print(&render::takeover_result(&summary, changed))?;
    }
    result
}

fn options(opts: &TakeoverArgs) -> TakeoverOptions {
    TakeoverOptions {
        join: opts.join.clone(),
        node: opts.node.clone(),
        address: opts.address,
        cluster_file: opts.cluster_file.clone(),
        pid: opts.pid,
        role_track: opts.role_track.clone(),
        force: opts.force,
        timeout: Duration::from_secs(opts.timeout.into()),
    }
}

/// The warnings and errors of `doctor`, other than that keepalived runs.
async fn doctor_findings(survey: &Survey) -> Result<Vec<DoctorFinding>, CommandFailure> {
    let Survey { config, rules, .. } = survey;
    let intent = Intent {
        uses_ipvs: !rules.services.is_empty(),
        deployment: Deployment::new(config, Some(rules.clone())),
        roles: config.roles.clone(),
        address: Some(config.address),
        interfaces: rules.interfaces().into_iter().map(str::to_owned).collect(),
        data_dir: config.data_dir.clone(),
    };
    let mut findings = diagnose(&DoctorFacts::gather(intent).await?);
    findings.extend(diagnose_commands(config));
    findings.retain(|finding| {
        let is_expected =
            finding.topic == DoctorTopic::Programs && finding.what.starts_with("keepalived");
        matches!(finding.severity, Grade::Warning | Grade::Error) && !is_expected
    });
    Ok(findings)
}

async fn undo(files: &TakeoverPaths, opts: &TakeoverArgs) -> Result<(), CommandFailure> {
    let undone = lvs_takeover::undo(files, opts.force, opts.dry_run).await?;
    let line = match undone {
        Undone::NotTakenOver => "nothing to undo: this director was not taken over".to_owned(),
        Undone::DryRun => {
            "dry run: keepalived would take this director back, which would leave its cluster"
                .to_owned()
        }
        Undone::Done { .. } => {
            format!("keepalived runs this director again, and it has left its cluster\n{NEW_TOKEN}")
        }
    };
    let (changed, warnings) = match undone {
        Undone::Done { warnings } => (true, warnings),
        Undone::NotTakenOver | Undone::DryRun => (false, Vec::new()),
    };
    if opts.json {
        print_change(&serde_json::json!({ "warnings": warnings }), changed)?;
    } else {
        terminal::print(&format!("{line}\n"))?;
        terminal::warn(&render::warning_lines(&warnings));
    }
    Ok(())
}
