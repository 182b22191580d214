//! `lvs-agent events`: prints or follows the cluster's event history.

use super::{palette, print_json};
use crate::{CommandFailure, Exit, args::EventsArgs, render, terminal};
use lvs_api::Client;
use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_events::{EventHistory, SeenEvents};
use lvs_model::Event;
use std::{collections::BTreeSet, pin::pin, time::Duration};
use tokio::time::sleep;

/// Poll interval for `--follow`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Each poll looks back this far, because events can arrive late from a node that has a slow clock
/// or was unreachable.
pub(super) const LOOKBACK: Duration = Duration::from_secs(60);

pub(super) async fn run(client: &Client, args: &EventsArgs) -> Result<Exit, CommandFailure> {
    let start = args.since.unix_ms(BootClock.unix_now());
    let (mut seen, mut warned) = (SeenEvents::default(), BTreeSet::new());
    let first = client.events(start).await?;
    show(args, seen.filter_new(&first.events))?;
    warn(&first, &mut warned);
    if !args.follow {
        return Ok(Exit::Ok);
    }
    let mut reader_is_gone = pin!(terminal::stdout_closed());
    loop {
        // Both branches are cancel-safe.
        tokio::select! {
            () = &mut reader_is_gone => return Ok(Exit::Ok),
            () = sleep(POLL_INTERVAL) => {}
        }
        let from = BootClock.unix_now().saturating_sub(LOOKBACK);
        let from = unix_ms(from).max(start);
        // Keep going while the agent is down, so that a restart can be watched.
        match client.events(from).await {
            Ok(next) => {
                show(args, seen.filter_new(&next.events))?;
                warn(&next, &mut warned);
            }
            Err(error) => {
                let line = CommandFailure::from(error).lines.join("\n");
                if warned.insert(line.clone()) {
                    terminal::warn(&format!("warning: {line}\n"));
                }
            }
        }
    }
}

fn show(args: &EventsArgs, events: Vec<Event>) -> Result<(), CommandFailure> {
    let is_selected = |event: &Event| {
        args.kind.is_empty() || args.kind.iter().any(|selector| selector.matches(event.kind))
    };
    for event in events.iter().filter(|event| is_selected(event)) {
        if args.json {
            print_json(event)?;
        } else {
            terminal::print(&render::event(event, palette()))?;
        }
    }
    Ok(())
}

/// Warns about missing history once, and again only if it recurs.
fn warn(history: &EventHistory, warned: &mut BTreeSet<String>) {
    let missing = render::missing_events(history);
    missing
        .iter()
        .filter(|line| !warned.contains(*line))
        .for_each(|line| terminal::warn(&format!("warning: {line}\n")));
    *warned = missing.into_iter().collect();
}
