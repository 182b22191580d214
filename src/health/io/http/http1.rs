//! One HTTP/1 exchange. hyper is not used because it rejects responses that curl accepts.

use super::{
    super::{
        deadline::{ProbeDeadline, ProbeFault},
        tls,
    },
    Outcome,
    client::CUT_SHORT,
    framing::Framing,
    head::{Head, HeadFault, Heads},
    headers,
    hop::Hop,
    outcome,
};
use crate::secrets::masked;
use lvs_model::check::http::HttpVersion;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const READ_BYTES: usize = 8 << 10;
/// Maximum characters shown of a non-HTTP response.
const MAX_SHOWN_CHARS: usize = 40;

pub(super) async fn exchange(
    deadline: ProbeDeadline,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    version: HttpVersion,
    hop: &Hop<'_>,
) -> Result<Outcome, ProbeFault> {
    let (request, mut buffer) = (&*hop.request, Vec::with_capacity(READ_BYTES));
    let asking = async {
        stream.write_all(&message(version, hop)).await.and(stream.flush().await).map_err(|error| fault(&error))?;
        let mut heads = Heads::default();
        loop {
            if !read(stream, &mut buffer).await? {
                return Err(ProbeFault::failed(CUT_SHORT));
            }
            if let Some(whole) = heads.take(&buffer).map_err(|fault| refused(&fault, hop))? {
                return Ok(whole);
            }
        }
    };
    let (Head { status, location, framing }, first) = deadline.with("request", asking).await?;
    let outcome = outcome(status, location.as_deref(), request)?;
    let mut framing = if request.method == "HEAD" { Framing::Length(0) } else { framing };
    let mut check = outcome.body_check(request);
    let reading = async {
        let mut bytes = &first;
        loop {
            framing.take(bytes, |part| check.take(part)).map_err(|bad| ProbeFault::failed(bad.to_string()))?;
            if framing.is_whole() || !check.wants_more() {
                return Ok(());
            }
            if !read(stream, &mut buffer).await? {
                return if framing.may_end() { Ok(()) } else { Err(ProbeFault::failed(CUT_SHORT)) };
            }
            bytes = &buffer;
        }
    };
    deadline.with("response", reading).await?;
    check.judge().map(|()| outcome)
}

fn message(version: HttpVersion, hop: &Hop<'_>) -> Vec<u8> {
    let request = &*hop.request;
    let mut text = format!("{} {} HTTP/{}\r\nHost: {}\r\n", request.method, request.path, version.name(), hop.host);
    for (name, value) in headers(request) {
        // Some servers only recognise the conventional capitalisation.
        for word in name.split_inclusive('-') {
            text.extend(word.chars().enumerate().map(|(at, c)| if at == 0 { c.to_ascii_uppercase() } else { c }));
        }
        text.extend([": ", &value, "\r\n"]);
    }
    text.extend(["Connection: close\r\n\r\n", request.send.as_deref().unwrap_or_default()]);
    text.into_bytes()
}

/// Replaces the contents of `buffer` with the next bytes. Returns false at the end of the stream.
async fn read(stream: &mut (impl AsyncRead + Unpin), buffer: &mut Vec<u8>) -> Result<bool, ProbeFault> {
    buffer.clear();
    match stream.read_buf(buffer).await {
        Ok(count) => Ok(count > 0),
        // Many servers close without close_notify. The framing shows whether the response is
        // complete.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        Err(error) => Err(fault(&error)),
    }
}

fn fault(error: &io::Error) -> ProbeFault {
    tls::late_alert(error).unwrap_or_else(|| ProbeFault::of_system(error))
}

fn refused(fault: &HeadFault, hop: &Hop<'_>) -> ProbeFault {
    let HeadFault::NotHttp(line) = fault else { return ProbeFault::failed(fault.to_string()) };
    // The server may have echoed the request.
    let shown: String = String::from_utf8_lossy(&masked(line, &hop.secrets())).chars().take(MAX_SHOWN_CHARS).collect();
    ProbeFault::failed(format!("{fault}: received {shown:?}"))
}
