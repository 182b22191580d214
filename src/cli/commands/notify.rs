//! `lvs-agent notify test`: sends a test message to each receiver of agent.toml.

use super::{check::script_runner, palette, print_json};
use crate::{
    Args, CommandFailure, Exit,
    args::NotifyTestArgs,
    render::{self, ReceiverTest},
    terminal,
};
use futures_util::future::join_all;
use lvs_base::{
    errors::with_sources,
    io::privilege::{AGENT, drop_privileges},
    tasks::Tasks,
};
use lvs_config::load_agent;
use lvs_events::delivery::{ReceiverClient, send_test};
use lvs_health::ScriptRunner;
use lvs_model::{EventReceiver, NotifyTarget};
use tokio_util::sync::CancellationToken;

pub(super) async fn test(args: &Args, opts: &NotifyTestArgs) -> Result<Exit, CommandFailure> {
    let path = args.config_path();
    let config = load_agent(&path)?;
    let missing = |suffix: &str| {
        CommandFailure::new(
            Exit::Invalid,
            format!("{} has no [[notify]]{suffix} with `script`, `url` or `smtp`", path.display()),
        )
    };
    if let Some(number) = opts
        .numbers
        .iter()
        .find(|number| config.notify.iter().all(|target| target.number != **number))
    {
        return Err(missing(&format!(" number {number}")));
    }
    let targets: Vec<&NotifyTarget> = config
        .notify
        .iter()
        .filter(|target| opts.numbers.is_empty() || opts.numbers.contains(&target.number))
        .collect();
    if targets.is_empty() {
        return Err(missing(""));
    }
    let tasks = Tasks::default();
    let stop = CancellationToken::new();
    let runs_scripts =
        targets.iter().any(|target| matches!(target.receiver, EventReceiver::Script(_)));
    let scripts =
        if runs_scripts { script_runner(args, &tasks, &stop) } else { ScriptRunner::off() };
    // A file that the agent may not read must fail here too.
    drop_privileges(&AGENT, &[])
        .map_err(|error| CommandFailure::new(Exit::Failed, with_sources(&error)))?;
    let test = async |target: &NotifyTarget| {
        let sender = ReceiverClient::new(&target.receiver, &scripts, config.address.ip());
        let error = send_test(sender, &config.node, target.timeout).await.err();
        ReceiverTest {
            number: target.number,
            receiver: target.receiver.to_string(),
            ok: error.is_none(),
            error,
        }
    };
    let results = join_all(targets.into_iter().map(test)).await;
    stop.cancel();
    if opts.json {
        print_json(&results)?;
    } else {
        terminal::print(&render::receiver_tests(&results, palette()))?;
    }
    Ok(if results.iter().all(|result| result.ok) { Exit::Ok } else { Exit::Failed })
}
