//! The question and the warnings of every command that takes servers or VIPs from clients.
//!
//! Only a person at a terminal is asked. A script gets the warnings and the same exit code, unless
//! it passes `--strict`, which the agent enforces.

use crate::{CommandFailure, Exit, args::GuardArgs, render, terminal};
use lvs_api::{
    Client, ClientError, MemberPlanRequest, RemovalKind, TrafficEffect, TrafficGuard, UNCONFIRMED,
    describe,
};
use std::io::{IsTerminal, stderr};

/// True if a person can answer, and has not passed `--yes`.
pub(super) fn may_ask(yes: bool) -> bool {
    !yes && terminal::can_prompt() && stderr().is_terminal()
}

/// Asks `question` if a service or VIP with traffic would stop.
///
/// # Errors
/// The answer is no.
fn ask(effect: &TrafficEffect, question: &str) -> Result<(), CommandFailure> {
    if !effect.needs_consent() {
        return Ok(());
    }
    terminal::warn(&render::traffic_effect(effect));
    confirm(question)
}

pub(super) fn confirm(question: &str) -> Result<(), CommandFailure> {
    if !terminal::confirm(question, "pass --yes")? {
        return Err(CommandFailure::new(Exit::Failed, "nothing was changed"));
    }
    Ok(())
}

/// A client whose changes the agent refuses, if `strict`, where they would stop a service.
pub(super) fn strict_client(client: &Client, strict: bool) -> Client {
    client.with_guard(TrafficGuard { strict, ask: false })
}

/// Makes a change that the agent judges first, and returns the agent's response.
///
/// # Errors
/// The answer to the question is no, or `--strict` cannot be honoured.
pub(super) async fn send<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    GuardArgs { strict, yes }: GuardArgs,
    change: impl Fn(Client) -> F,
) -> Result<Result<T, ClientError>, CommandFailure> {
    if !strict && may_ask(yes) {
        match change(client.with_guard(TrafficGuard { strict, ask: true })).await {
            Err(ClientError::Refused { code: UNCONFIRMED, body }) => {
                terminal::warn(&render::warning_lines(&[body.error]));
                confirm("Go on anyway?")?;
            }
            result => return Ok(result),
        }
    }
    Ok(change(strict_client(client, strict)).await)
}

/// The effect of a change of members. `None` if the agent cannot tell: an older one lacks the
/// route, and any other error is for the change itself to report.
pub(super) async fn preview(client: &Client, change: MemberPlanRequest) -> Option<TrafficEffect> {
    client.plan_members(&change).await.ok()
}

/// Previews a change of members, and lets a person decline it.
///
/// # Errors
/// The answer is no.
pub(super) async fn check(
    client: &Client,
    change: MemberPlanRequest,
    yes: bool,
    question: &str,
) -> Result<Option<TrafficEffect>, CommandFailure> {
    let effect = preview(client, change).await;
    if let Some(effect) = effect.as_ref().filter(|_| may_ask(yes)) {
        ask(effect, question)?;
    }
    Ok(effect)
}

/// Refuses a previewed change if it has a removal that `is_refused` selects.
pub(super) fn refuse(
    effect: &TrafficEffect,
    is_refused: fn(RemovalKind) -> bool,
) -> Result<(), CommandFailure> {
    let refused = effect.removed.iter().filter(|removal| is_refused(removal.kind));
    let mut lines: Vec<String> =
        refused.map(|removal| format!("warning: {}", describe::removal(removal))).collect();
    if lines.is_empty() {
        return Ok(());
    }
    lines.insert(0, "refused because of --strict: nothing was changed".to_owned());
    Err(CommandFailure { exit: Exit::Refused, lines })
}

/// Warns of what a change of members has taken from clients.
pub(super) fn warn(effect: Option<&TrafficEffect>) {
    terminal::warn(&effect.map_or_default(render::member_warnings));
}
