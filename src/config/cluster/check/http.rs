//! Keys of `http` checks.

use super::{
    secret::{SecretSource, inline_or_file, unredacted},
    strings::{host, regex},
    tls,
};
use crate::{
    document::{Decoded, List, TableReader, boolean, clip, integer, parsed, text},
    problem::ProblemCollector,
};
use lvs_model::{
    CheckKind, StatusRange,
    check::{
        http::{
            DEFAULT_METHOD, DEFAULT_STATUS, HttpCheck, HttpRequest, HttpVersion, MAX_REQUESTS,
            authority,
        },
        secret::redacted_path,
        secret_file::SecretFile,
    },
};
use std::{collections::BTreeMap, ops::RangeInclusive};
use toml::de::DeValue;

const STATUS_CODES: RangeInclusive<u16> = 100..=599;
const MAX_STATUS_RANGES: usize = 32;
const MAX_PATH_BYTES: usize = 1024;
const MAX_HEADERS: usize = 32;
const MAX_HEADER_BYTES: usize = 1024;
const MAX_SENT_BYTES: usize = 4096;
/// Headers that the agent sets itself.
const RESERVED_HEADERS: [&str; 4] = ["connection", "content-length", "host", "transfer-encoding"];

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    let request = request(table, problems);
    let version = table.with_default("version", text(version), HttpVersion::default(), problems);
    let tls = tls::read(table, false, problems);
    let at = table.at;
    let tables = table.tables("url", "[[service.check.url]]", problems);
    let count = tables.len();
    if count >= MAX_REQUESTS {
        problems.add(at, format!("`url`: a check makes at most {MAX_REQUESTS} requests"));
    }
    let further = tables.into_iter().filter_map(|mut table| {
        let request = self::request(&mut table, problems);
        table.finish(problems);
        request
    });
    let further: Vec<HttpRequest> = further.collect();
    (further.len() == count).then_some(CheckKind::Http(HttpCheck {
        tls,
        version: version?,
        request: request?,
        further,
    }))
}

fn request(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<HttpRequest> {
    let method = table.with_default("method", text(method), DEFAULT_METHOD.to_owned(), problems);
    let path = table.with_default("path", text(path), "/".to_owned(), problems);
    let host = table.optional("host", text(host), problems);
    let status = table.list("status", status_range, problems);
    let (inline_headers, header_files) = headers(table, problems);
    let (send, send_file) =
        match table.optional("send", inline_or_file(sent), problems).map(|sent| sent.value) {
            Some(SecretSource::Inline(body)) => (Some(body), None),
            Some(SecretSource::File(file)) => (None, Some(file)),
            None => (None, None),
        };
    let follow_redirects = table.with_default("follow_redirects", boolean, false, problems);
    let body = regex(table, "body", problems).map(|found| found.value);
    let body_not = regex(table, "body_not", problems).map(|found| found.value);
    let mut optional = |key, read: fn(&str) -> Decoded<String>| {
        table.optional(key, text(read), problems).map(|found| found.value)
    };
    let md5 = optional("md5", digest::<32>);
    let sha256 = optional("sha256", digest::<64>);
    let status = accepted(status, problems);
    let request = HttpRequest {
        method: method?,
        path: path?,
        host: host.map(|host| host.value),
        headers: inline_headers,
        send,
        status,
        body,
        body_not,
        md5,
        sha256,
        header_files,
        send_file,
        follow_redirects: follow_redirects?,
    };
    if request.method == "HEAD" && request.needs_body() {
        problems.add(table.at, "a response to HEAD has no body: use another `method`");
    }
    if (request.send.is_some() || request.send_file.is_some())
        && matches!(&*request.method, "GET" | "HEAD")
    {
        problems.add(
            table.at,
            format!("`send`: {} takes no body: set `method = \"POST\"`", request.method),
        );
    }
    Some(request)
}

/// The headers with a value, and those whose value is in a file.
fn headers(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> (BTreeMap<String, String>, BTreeMap<String, SecretFile>) {
    let headers = table.table("headers", "[service.check.headers]", problems);
    let at = headers.as_ref().map_or(table.at, |headers| headers.at);
    let headers = headers.map_or_default(|headers| {
        headers.each(header_name, inline_or_file(header_value), problems)
    });
    if headers.len() > MAX_HEADERS {
        problems.add(at, format!("`headers`: at most {MAX_HEADERS}"));
    }
    let mut inline_headers = BTreeMap::new();
    let mut header_files = BTreeMap::new();
    for (name, value) in headers {
        match value {
            SecretSource::Inline(value) => drop(inline_headers.insert(name, value)),
            SecretSource::File(file) => drop(header_files.insert(name, file)),
        }
    }
    (inline_headers, header_files)
}

fn accepted(
    listed: Option<List<StatusRange>>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<StatusRange> {
    let Some(listed) = listed else { return vec![DEFAULT_STATUS] };
    if listed.is_empty {
        problems.add(listed.at, "`status`: an empty list accepts no response");
    }
    if listed.items.len() > MAX_STATUS_RANGES {
        problems.add(listed.at, format!("`status`: at most {MAX_STATUS_RANGES} entries"));
    }
    listed.items.into_iter().map(|range| range.value).collect()
}

fn version(text: &str) -> Decoded<HttpVersion> {
    let known = HttpVersion::ALL.into_iter().find(|version| version.name() == text);
    known.ok_or_else(|| {
        format!("`{}` is not a supported HTTP version: use 1.0, 1.1 or 2", clip(text))
    })
}

fn method(text: &str) -> Decoded<String> {
    if (1..=16).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphabetic())
        && !text.eq_ignore_ascii_case("CONNECT")
    {
        return Ok(text.to_ascii_uppercase());
    }
    Err(format!("`{}` is not a method: write one like GET, HEAD or OPTIONS", clip(text)))
}

fn path(text: &str) -> Decoded<String> {
    unredacted(text)?;
    if text.split('/').nth(2).is_some_and(|authority| authority.contains('@'))
        && !text.starts_with('/')
    {
        return Err(
            "a URL cannot have a user and password: send them in the header `authorization`"
                .to_owned(),
        );
    }
    let has_valid_prefix =
        text.starts_with('/') || authority(text).is_some_and(|authority| host(authority).is_ok());
    if has_valid_prefix
        && text.len() <= MAX_PATH_BYTES
        && text.chars().all(|c| c.is_ascii_graphic() && c != '#')
    {
        return Ok(text.to_owned());
    }
    Err(format!(
        "`{}` is not a path: start with `/` (or `http://HOST` for a proxy), percent-encode spaces \
         and non-ASCII characters, and use at most {MAX_PATH_BYTES} bytes",
        clip(&redacted_path(text))
    ))
}

fn sent(text: &str) -> Decoded<String> {
    if text.len() <= MAX_SENT_BYTES {
        Ok(text.to_owned())
    } else {
        Err(format!("use at most {MAX_SENT_BYTES} bytes"))
    }
}

fn header_name(text: &str) -> Decoded<String> {
    let name = text.to_ascii_lowercase();
    if RESERVED_HEADERS.contains(&name.as_str()) {
        return Err(format!(
            "the agent sets `{name}` itself{}",
            if name == "host" { ": use the key `host`" } else { "" }
        ));
    }
    if (1..=64).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'))
    {
        return Ok(name);
    }
    Err(format!("`{}` is not a valid header name", clip(text)))
}

fn header_value(text: &str) -> Decoded<String> {
    if text.len() <= MAX_HEADER_BYTES
        && text.chars().all(|c| c == ' ' || c.is_ascii_graphic())
        && text.trim() == text
    {
        return Ok(text.to_owned());
    }
    Err(format!(
        "a header value must be one line of ASCII without surrounding spaces, at most \
         {MAX_HEADER_BYTES} bytes"
    ))
}

fn digest<const DIGITS: usize>(text: &str) -> Decoded<String> {
    if text.len() == DIGITS && text.chars().all(|c| c.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    Err(format!("`{}` is not a valid digest: expected {DIGITS} hex digits", clip(text)))
}

fn status_range(value: &DeValue<'_>) -> Decoded<StatusRange> {
    let bad = |what: &str| {
        format!("{what} is not a status: write codes from 100 to 599 as 200 or \"200-299\"")
    };
    let range = match value {
        DeValue::Integer(_) => {
            let code = integer::<u16>(0..=65535)(value)?;
            StatusRange { first: code, last: code }
        }
        _ => {
            let spelled: String = parsed(value)?;
            let (first, last) = spelled.split_once('-').unwrap_or((&spelled, &spelled));
            let code = |text: &str| {
                text.trim().parse::<u16>().map_err(|_| bad(&format!("`{}`", clip(&spelled))))
            };
            StatusRange { first: code(first)?, last: code(last)? }
        }
    };
    let legal = STATUS_CODES.contains(&range.first)
        && STATUS_CODES.contains(&range.last)
        && range.first <= range.last;
    if legal { Ok(range) } else { Err(bad(&range.to_string())) }
}
