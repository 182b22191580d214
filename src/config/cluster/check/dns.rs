//! Keys of `dns` checks.

use super::{protocol::transport, strings};
use crate::{
    document::{Decoded, TableReader, clip, text},
    problem::ProblemCollector,
};
use lvs_model::{
    CheckKind,
    check::{
        dns::{DEFAULT_RECORD, DnsCheck},
        steps::Transport,
    },
};

const RECORDS: [&str; 11] =
    ["A", "AAAA", "CAA", "CNAME", "MX", "NAPTR", "NS", "PTR", "SOA", "SRV", "TXT"];

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    let key = super::name_key(table);
    if !table.has(key) {
        problems.add(
            table.at,
            format!("{} of type \"dns\" needs `{key}`: the name to query", table.title),
        );
    }
    let transport = table.with_default("transport", text(transport), Transport::Udp, problems);
    let name = table.optional(key, text(name), problems);
    let record = table.with_default("record", text(record), DEFAULT_RECORD.to_owned(), problems);
    let answer = table.optional("answer", text(strings::name), problems);
    Some(CheckKind::Dns(DnsCheck {
        transport: transport?,
        name: name?.value,
        record: record?,
        answer: answer.map(|answer| answer.value),
    }))
}

/// RFC 1035 §2.3.4: 63 bytes per label, and 255 in total including length bytes and the root.
fn name(text: &str) -> Decoded<String> {
    let bare = text.trim_suffix('.');
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    };
    if text == "." || (bare.len() <= 253 && bare.split('.').all(label)) {
        return Ok(if text == "." { text } else { bare }.to_ascii_lowercase());
    }
    Err(format!("`{}` is not a valid DNS name", clip(text)))
}

fn record(text: &str) -> Decoded<String> {
    let upper = text.to_ascii_uppercase();
    if RECORDS.contains(&upper.as_str()) {
        return Ok(upper);
    }
    Err(format!(
        "`{}` is not a supported record type: use one of {}",
        clip(text),
        RECORDS.join(", ")
    ))
}
