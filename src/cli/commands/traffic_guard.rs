//! The question and the warnings of every command that takes servers or VIPs from clients.
//!
//! The agent refuses a change that needs consent. A person at a terminal is then asked, and a script
//! fails, unless it has passed `--yes`.

use crate::{CommandFailure, Exit, args::GuardArgs, render, terminal};
use lvs_api::{
    AdminError, Client, ClientError, MemberPlanRequest, TrafficEffect, TrafficGuard, UNCONFIRMED,
};
use std::io::{IsTerminal, stderr};

/// True if a person can answer, and has not passed `--yes`.
pub(super) fn may_ask(yes: bool) -> bool {
    !yes && terminal::can_prompt() && stderr().is_terminal()
}

/// Gets a person's consent to `harm`.
///
/// # Errors
/// The answer is no, or there is no terminal.
pub(super) fn get_consent(harm: String) -> Result<(), CommandFailure> {
    if !may_ask(false) {
        let lines = vec![format!("refused: {harm}"), "to go on anyway, pass --yes".to_owned()];
        return Err(CommandFailure { exit: Exit::Refused, lines });
    }
    terminal::warn(&render::warning_lines(&[harm]));
    if !terminal::confirm("Go on anyway?", "pass --yes")? {
        return Err(CommandFailure::new(Exit::Failed, "nothing was changed"));
    }
    Ok(())
}

/// A client whose changes the agent judges first.
pub(super) fn guarded(client: &Client, GuardArgs { strict, yes }: GuardArgs) -> Client {
    client.with_guard(TrafficGuard { strict, ask: !yes, ..TrafficGuard::default() })
}

/// Makes a change that the agent judges first, and returns the agent's response.
///
/// # Errors
/// The change needs consent, and has not got it.
pub(super) async fn send<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    guard: GuardArgs,
    change: impl Fn(Client) -> F,
) -> Result<Result<T, ClientError>, CommandFailure> {
    match change(guarded(client, guard)).await {
        Err(ClientError::Refused { code: UNCONFIRMED, body }) => get_consent(body.error)?,
        result => return Ok(result),
    }
    Ok(change(guarded(client, GuardArgs { yes: true, ..guard })).await)
}

/// The effect of a change of members. `None` if the agent cannot tell: that error is for the change
/// itself to report.
pub(super) async fn preview(client: &Client, change: MemberPlanRequest) -> Option<TrafficEffect> {
    client.plan_members(&change).await.ok()
}

/// Like [`preview`], but fails if `strict` and the command would print a warning.
pub(super) async fn check(
    client: &Client,
    change: MemberPlanRequest,
    strict: bool,
) -> Result<Option<TrafficEffect>, CommandFailure> {
    let effect = preview(client, change).await;
    let warnings = effect.as_ref().filter(|_| strict).map_or_default(TrafficEffect::warnings);
    if warnings.is_empty() {
        return Ok(effect);
    }
    let mut lines = vec![AdminError::Warned(Vec::new()).to_string()];
    lines.extend(warnings.iter().map(|line| format!("warning: {line}")));
    Err(CommandFailure { exit: Exit::Refused, lines })
}

/// Warns of what a change has taken from clients.
pub(super) fn warn(effect: Option<&TrafficEffect>) {
    terminal::warn(&effect.map_or_default(render::traffic_warnings));
}
