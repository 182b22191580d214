//! One HTTP/1 exchange. hyper is not used because it rejects responses that curl accepts.

use super::{
    HttpOutcome,
    client::TRUNCATED,
    framing::Framing,
    head::{Head, HeadError, HeadParser},
    headers,
    hop::Hop,
    outcome, patroni,
    readyz::CheckList,
    wrong_status,
};
use crate::probes::{
    io::{
        deadline::{ProbeDeadline, ProbeError},
        tls,
    },
    secrets::masked,
};
use lvs_model::check::http::HttpVersion;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const READ_BYTES: usize = 8 << 10;
/// Maximum characters shown of a non-HTTP response.
const MAX_SHOWN_CHARS: usize = 40;

pub(super) async fn exchange(
    deadline: &ProbeDeadline,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    version: HttpVersion,
    hop: &Hop<'_>,
) -> Result<HttpOutcome, ProbeError> {
    let request = &*hop.request;
    let mut buffer = Vec::new();
    let requesting = async {
        stream
            .write_all(&message(version, hop))
            .await
            .and(stream.flush().await)
            .map_err(|error| fault(&error))?;
        let mut parser = HeadParser::default();
        loop {
            if !read(stream, &mut buffer).await? {
                return Err(ProbeError::closed(TRUNCATED));
            }
            if let Some(whole) = parser.feed(&buffer).map_err(|fault| head_error(&fault, hop))? {
                return Ok(whole);
            }
        }
    };
    let (Head { status, location, framing }, first) = deadline.run("request", requesting).await?;
    let framing = if request.method == "HEAD" { Framing::Length(0) } else { framing };
    let Some(outcome) = outcome(status, location.as_deref(), request) else {
        // The status stands without its body.
        let mut checks = CheckList::default();
        if hop.selects_role && status == patroni::STATUS {
            let mut body = Vec::new();
            let collect = |part: &[u8]| {
                body.extend_from_slice(part);
                body.len() < patroni::MAX_BYTES
            };
            let _ = deadline.wait(read_body(stream, framing, first, collect)).await;
            if let Some(fault) = patroni::fault(&body) {
                return Err(fault);
            }
        } else if CheckList::is_possible(status) {
            let collect = |part: &[u8]| checks.feed(part);
            let _ = deadline.wait(read_body(stream, framing, first, collect)).await;
        }
        return Err(wrong_status(status, &checks, hop));
    };
    let mut check = outcome.body_check(request);
    let feed = |part: &[u8]| {
        check.feed(part);
        check.wants_more()
    };
    deadline.run("response body", read_body(stream, framing, first, feed)).await?;
    check.finish().map(|()| outcome)
}

/// Passes the body to `take`, until that returns false. `buffer` has its first bytes.
async fn read_body(
    stream: &mut (impl AsyncRead + Unpin),
    mut framing: Framing,
    mut buffer: Vec<u8>,
    mut take: impl FnMut(&[u8]) -> bool,
) -> Result<(), ProbeError> {
    let mut wants_more = true;
    loop {
        framing
            .feed(&buffer, |part| wants_more = take(part))
            .map_err(|bad| ProbeError::failed(bad.to_string()))?;
        if framing.is_complete() || !wants_more {
            return Ok(());
        }
        if !read(stream, &mut buffer).await? {
            return if framing.may_end() { Ok(()) } else { Err(ProbeError::closed(TRUNCATED)) };
        }
    }
}

fn message(version: HttpVersion, hop: &Hop<'_>) -> Vec<u8> {
    let request = &*hop.request;
    let mut text = format!(
        "{} {} HTTP/{}\r\nHost: {}\r\n",
        request.method,
        request.path,
        version.name(),
        hop.host
    );
    for (name, value) in headers(request) {
        // Some servers only recognise the conventional capitalisation.
        for word in name.split_inclusive('-') {
            text.extend(
                word.chars()
                    .enumerate()
                    .map(|(at, c)| if at == 0 { c.to_ascii_uppercase() } else { c }),
            );
        }
        text.extend([": ", &value, "\r\n"]);
    }
    text.extend(["Connection: close\r\n\r\n", request.send.as_deref().unwrap_or_default()]);
    text.into_bytes()
}

/// Replaces the contents of `buffer` with the next bytes. Returns false at the end of the stream.
async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
) -> Result<bool, ProbeError> {
    buffer.clear();
    buffer.reserve(READ_BYTES);
    match stream.read_buf(buffer).await {
        Ok(count) => Ok(count > 0),
        // Many servers close without close_notify. The framing shows whether the response is
        // complete.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(fault(&error)),
    }
}

fn fault(error: &io::Error) -> ProbeError {
    tls::late_alert(error).unwrap_or_else(|| ProbeError::from_io_error(error))
}

fn head_error(fault: &HeadError, hop: &Hop<'_>) -> ProbeError {
    let HeadError::NotHttp(line) = fault else { return ProbeError::failed(fault.to_string()) };
    // The server may have echoed the request.
    let shown: String = String::from_utf8_lossy(&masked(line, &hop.secrets()))
        .chars()
        .take(MAX_SHOWN_CHARS)
        .collect();
    ProbeError::failed(format!("{fault}: received {shown:?}"))
}
