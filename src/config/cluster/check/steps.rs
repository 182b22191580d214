//! Keys of `tcp` and `udp` checks, including their send/expect `steps`.

use super::{
    secret::{SecretSource, inline_or_file},
    strings::regex,
    tls,
};
use crate::{
    document::{Decoded, TableReader, boolean, parsed, text},
    problem::ProblemCollector,
};
use lvs_model::{
    CheckKind,
    check::{
        pattern::{BytePattern, InvalidHexBytes, MAX_BYTES},
        steps::{MAX_STEPS, Step, StepsCheck, Transport},
    },
};

pub(super) fn read(
    table: &mut TableReader<'_>,
    transport: Transport,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    let at = table.at;
    let tables = table.tables("steps", "[[service.check.steps]]", problems);
    if tables.len() > MAX_STEPS {
        problems.add(at, format!("`steps`: at most {MAX_STEPS}"));
    }
    let count = tables.len();
    let steps: Vec<Step> = tables.into_iter().filter_map(|table| step(table, problems)).collect();
    let upgrades = steps.iter().filter(|step| **step == Step::StartTls).count();
    if upgrades > 1 || (upgrades == 1 && transport == Transport::Udp) {
        problems.add(at, "`steps`: `starttls` is allowed once, and only with type = \"tcp\"");
    }
    let tls = match transport {
        Transport::Tcp => tls::read(table, upgrades > 0, problems),
        Transport::Udp => None,
    };
    if transport == Transport::Udp
        && !matches!(steps.first(), Some(Step::Send(_) | Step::SendFile(_)))
        && steps.len() == count
    {
        let what = "needs `steps` that start with a send: a UDP server only responds to requests";
        problems.add(at, format!("{} of type \"udp\" {what}", table.title));
    }
    if steps.len() < count {
        return None;
    }
    let is_plain = transport == Transport::Tcp && steps.is_empty() && tls.is_none();
    Some(if is_plain {
        CheckKind::Tcp
    } else {
        CheckKind::Steps(StepsCheck { transport, tls, steps })
    })
}

fn step(mut table: TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<Step> {
    let at = table.at;
    let steps = [
        table.optional("send", inline_or_file(send), problems).map(|sent| match sent.value {
            SecretSource::Inline(bytes) => Step::Send(bytes),
            SecretSource::File(file) => Step::SendFile(file),
        }),
        table.optional("send_hex", text(send_hex), problems).map(|sent| Step::Send(sent.value)),
        regex(&mut table, "expect", problems)
            .map(|expected| Step::Expect { pattern: expected.value, unless: None }),
        table
            .optional("expect_hex", parsed::<BytePattern>, problems)
            .map(|expected| Step::ExpectBytes(expected.value)),
        table
            .optional("starttls", boolean, problems)
            .filter(|upgrade| upgrade.value)
            .map(|_| Step::StartTls),
    ];
    let unless = regex(&mut table, "unless", problems);
    let given = ["send", "send_hex", "expect", "expect_hex", "starttls"]
        .into_iter()
        .filter(|key| table.has(key))
        .count();
    table.finish(problems);
    if given != 1 {
        problems.add(
            at,
            "a step needs exactly one of `send`, `send_hex`, `expect`, `expect_hex` and `starttls \
             = true`",
        );
        return None;
    }
    let step = steps.into_iter().flatten().next();
    match (step, unless) {
        (Some(Step::Expect { pattern, .. }), unless) => {
            Some(Step::Expect { pattern, unless: unless.map(|unless| unless.value) })
        }
        (Some(_), Some(unless)) => {
            problems.add(unless.at, "`unless` needs `expect`");
            None
        }
        (step, _) => step,
    }
}

fn send(text: &str) -> Decoded<Vec<u8>> {
    if (1..=MAX_BYTES).contains(&text.len()) {
        return Ok(text.as_bytes().to_vec());
    }
    Err(format!("one step sends 1 to {MAX_BYTES} bytes"))
}

fn send_hex(text: &str) -> Decoded<Vec<u8>> {
    let pattern: BytePattern = text.parse().map_err(|error: InvalidHexBytes| error.to_string())?;
    pattern.as_literal().ok_or_else(|| "`?` wildcards are only allowed in `expect_hex`".to_owned())
}
