//! Parses the `[[notify]]` tables: receivers of events and of VIP state changes.

mod email;

use super::{absolute_path, inner};
use crate::{
    document::{Decoded, TableReader, boolean, clip, parsed, text},
    problem::ProblemCollector,
    value,
};
use email::file;
use lvs_model::{
    FifoLines, KindSelector, MoveReceiver, MoveTarget, ScriptName, VipName,
    notify::{
        AlertFormat, EventFormat, EventReceiver, NotifyTarget, ProxyChoice, Webhook, WebhookFormat,
        WebhookUrl,
    },
};
use std::{ops::RangeInclusive, time::Duration};

/// Maximum receivers per node. Each has its own queue.
const MAX_TARGETS: usize = 16;
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(60);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Mail servers may delay their greeting by several seconds to deter spam.
const DEFAULT_SMTP_TIMEOUT: Duration = Duration::from_secs(30);
/// Debian's system CA bundle.
const DEFAULT_CA: &str = "/etc/ssl/certs/ca-certificates.crt";

enum ReceiverTarget {
    Events(Box<NotifyTarget>),
    Moves(MoveTarget),
}

/// `runs_scripts` is true if the file has a `[scripts]` table.
pub(super) fn read(
    table: &mut TableReader<'_>,
    runs_scripts: bool,
    problems: &mut ProblemCollector<'_>,
) -> (Vec<NotifyTarget>, Vec<MoveTarget>) {
    let mut events = Vec::<NotifyTarget>::new();
    let mut moves = Vec::<MoveTarget>::new();
    for (number, table) in table.tables("notify", "[[notify]]", problems).into_iter().enumerate() {
        let at = table.at;
        if number == MAX_TARGETS {
            problems.add(at, format!("[[notify]]: at most {MAX_TARGETS}"));
        }
        match read_target(table, number + 1, runs_scripts, problems) {
            None => {}
            Some(ReceiverTarget::Events(target)) => {
                let is_same = |other: &NotifyTarget| {
                    (other.receiver.identity(), other.every_node)
                        == (target.receiver.identity(), target.every_node)
                };
                if events.iter().any(is_same) {
                    problems.add(
                        at,
                        format!(
                            "[[notify]] with {} appears twice: merge the `kinds` into one table",
                            target.receiver
                        ),
                    );
                }
                events.push(*target);
            }
            Some(ReceiverTarget::Moves(target)) => {
                if moves
                    .iter()
                    .any(|other| other.receiver.to_string() == target.receiver.to_string())
                {
                    problems.add(
                        at,
                        format!(
                            "[[notify]] with {} appears twice: merge the `vips` into one table",
                            target.receiver
                        ),
                    );
                }
                moves.push(target);
            }
        }
    }
    (events, moves)
}

fn read_target(
    table: TableReader<'_>,
    number: usize,
    runs_scripts: bool,
    problems: &mut ProblemCollector<'_>,
) -> Option<ReceiverTarget> {
    let destinations = ["script", "url", "smtp", "move_script", "fifo"];
    if destinations.iter().filter(|key| table.has(key)).count() != 1 {
        problems.add(
            table.at,
            "[[notify]] needs `script`, `url`, `smtp`, `move_script` or `fifo`, and only one of \
             them",
        );
        return None;
    }
    if !runs_scripts && (table.has("script") || table.has("move_script")) {
        problems.add(
            table.at,
            "[[notify]] with a script needs [scripts], which sets the user that runs it",
        );
    }
    if table.has("fifo") || table.has("move_script") {
        moves(table, problems).map(ReceiverTarget::Moves)
    } else {
        events(table, number, problems).map(Box::new).map(ReceiverTarget::Events)
    }
}

fn moves(mut table: TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<MoveTarget> {
    let receiver = if table.has("fifo") {
        let lines = fifo_lines(&mut table, problems);
        table
            .optional("fifo", text(absolute_path), problems)
            .map(|path| MoveReceiver::Fifo(path.value, lines))
    } else {
        let script = table.optional("move_script", parsed::<ScriptName>, problems);
        let timeout = table.with_default(
            "timeout",
            text(value::duration(TIMEOUTS)),
            DEFAULT_TIMEOUT,
            problems,
        );
        script.zip(timeout).map(|(script, timeout)| MoveReceiver::Script(script.value, timeout))
    };
    let vips = table.list("vips", parsed::<VipName>, problems);
    table.finish(problems);
    let vips = vips.map_or_default(|vips| vips.items.into_iter().map(inner).collect());
    Some(MoveTarget { receiver: receiver?, vips })
}

fn fifo_lines(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> FifoLines {
    let kind = |text: &str| -> Decoded<&'static str> {
        let known = ["vrrp", "lvs"].into_iter().find(|kind| *kind == text);
        known.ok_or_else(|| format!("`{}` is not a kind of line: use vrrp or lvs", clip(text)))
    };
    let Some(kinds) = table.list("lines", text(kind), problems) else {
        return FifoLines::default();
    };
    if kinds.is_empty {
        problems.add(kinds.at, "`lines`: name vrrp, lvs or both");
    }
    let has = |kind| kinds.items.iter().any(|item| item.value == kind);
    FifoLines { vrrp: has("vrrp"), lvs: has("lvs") }
}

fn events(
    mut table: TableReader<'_>,
    number: usize,
    problems: &mut ProblemCollector<'_>,
) -> Option<NotifyTarget> {
    let default_timeout = if table.has("smtp") { DEFAULT_SMTP_TIMEOUT } else { DEFAULT_TIMEOUT };
    let receiver = if table.has("url") {
        webhook(&mut table, problems).map(EventReceiver::Webhook)
    } else if table.has("smtp") {
        let ca = ca(&mut table, problems);
        email::read(&mut table, ca, problems).map(EventReceiver::Email)
    } else {
        table
            .optional("script", parsed::<ScriptName>, problems)
            .map(|script| EventReceiver::Script(script.value))
    };
    let kinds = table.list("kinds", parsed::<KindSelector>, problems);
    let timeout =
        table.with_default("timeout", text(value::duration(TIMEOUTS)), default_timeout, problems);
    let every_node = table.with_default("every_node", boolean, false, problems);
    table.finish(problems);
    let kinds = kinds.map_or_default(|kinds| kinds.items.into_iter().map(inner).collect());
    Some(NotifyTarget {
        number,
        receiver: receiver?,
        kinds,
        timeout: timeout?,
        every_node: every_node?,
    })
}

fn webhook(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<Webhook> {
    let url = table.optional("url", parsed::<WebhookUrl>, problems);
    let format = table.with_default(
        "format",
        parsed::<WebhookFormat>,
        WebhookFormat::Events(EventFormat::Json),
        problems,
    );
    let ca = ca(table, problems);
    let headers_file = table.optional("headers_file", text(file), problems).map(inner);
    let secret = table.optional("secret_file", text(file), problems);
    let routing_key = table.optional("routing_key_file", text(file), problems);
    let proxy =
        table.with_default("proxy", parsed::<ProxyChoice>, ProxyChoice::Environment, problems);
    let format = format?;
    let is_pagerduty = format == WebhookFormat::Alerts(AlertFormat::PagerDuty);
    let signs =
        matches!(format, WebhookFormat::Events(EventFormat::DingTalk | EventFormat::Feishu));
    if let Some(secret) = secret.as_ref().filter(|_| !signs) {
        problems.add(secret.at, "`secret_file` is for the formats dingtalk and feishu");
    }
    if let Some(key) = routing_key.as_ref().filter(|_| !is_pagerduty) {
        problems.add(key.at, "`routing_key_file` is for the format pagerduty");
    }
    if is_pagerduty && !table.has("routing_key_file") {
        problems.add(
            table.at,
            "the format pagerduty needs `routing_key_file`: a file with the service's integration \
             key",
        );
    }
    let mut url = url?.value;
    match format {
        WebhookFormat::Alerts(AlertFormat::Alertmanager) if url.path == "/" => {
            url.path += "api/v2/alerts"
        }
        WebhookFormat::Alerts(AlertFormat::PagerDuty) if url.path == "/" => {
            url.path += "v2/enqueue"
        }
        WebhookFormat::Alerts(_) | WebhookFormat::Events(_) => {}
    }
    let secret_file = secret.or(routing_key).map(inner);
    Some(Webhook { url, format, ca, headers_file, secret_file, proxy: proxy? })
}

fn ca(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> String {
    table.optional("ca", text(file), problems).map_or_else(|| DEFAULT_CA.to_owned(), inner)
}

#[cfg(test)]
mod tests;
