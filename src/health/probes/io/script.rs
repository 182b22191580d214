//! The `script` check: a program on this node exits with 0, or with a weight.

use super::{context::ProbeContext, deadline::ProbeError};
use crate::{
    probes::secrets::masked,
    result::ProbeOutcome,
    script_runner::{
        io::client::ScriptRunner,
        messages::{ScriptSubject, evaluate_exit, exit_weight},
    },
};
use lvs_model::{
    ScriptName, Weight,
    check::{secret::split_argument, secret_file::SecretFile},
    state::Target,
};
use std::collections::BTreeMap;

/// Runs `script` for `target`. With `dynamic_weight` the exit code may be a weight.
pub(super) async fn probe(
    runner: &ScriptRunner,
    target: &Target,
    context: ProbeContext<'_>,
    script: &ScriptName,
    (args, arg_files): (&[String], &BTreeMap<usize, SecretFile>),
    dynamic_weight: bool,
) -> Result<(String, Option<Weight>), ProbeError> {
    let Target { service, server } = target.clone();
    let secret_args = arg_files.keys().copied().collect();
    let subject = ScriptSubject::Server { address: context.address, service, server, secret_args };
    let timeout = context.deadline.total();
    let (ended, line) = runner.run_check(subject, script, args, timeout).await;
    if let Some(weight) = exit_weight(&ended).filter(|_| dynamic_weight) {
        return Ok((format!("weight {}", weight.0), Some(weight)));
    }
    let secrets: Vec<&[u8]> =
        args.iter().filter_map(|arg| split_argument(arg).1).map(str::as_bytes).collect();
    let line = masked(line.as_bytes(), &secrets);
    let is_broken = ended.cannot_run();
    match evaluate_exit(ended, &String::from_utf8_lossy(&line), timeout) {
        (ProbeOutcome::Passed, reason) => Ok((reason.to_string(), None)),
        (_, reason) if is_broken => Err(ProbeError { outcome: ProbeOutcome::Unable, reason }),
        (outcome, reason) => Err(ProbeError { outcome, reason }),
    }
}
