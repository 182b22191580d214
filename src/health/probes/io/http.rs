//! The HTTP check: each request must get a complete response with the expected status and body.

mod body;
pub(super) mod client;
mod framing;
pub mod head;
mod hop;
mod http1;
mod patroni;
mod readyz;

use super::{context::ProbeContext, deadline::ProbeError, tls};
use body::BodyCheck;
use client::{from_hyper_error, send_http2};
use hop::Hop;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response, Version,
    body::{Bytes, Incoming},
    header::LOCATION,
};
use lvs_base::build_info;
use lvs_model::{
    StatusRange,
    check::{
        http::{HttpCheck, HttpRequest, HttpVersion, authority},
        secret::redacted_path,
    },
    verdict::{Cause, Reason},
};
use readyz::CheckList;
use rustls::pki_types::{DnsName, ServerName};
use std::sync::LazyLock;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

/// The `User-Agent` of probes and webhook requests, by which operators recognise them in logs.
pub(super) static DEFAULT_USER_AGENT: LazyLock<String> =
    LazyLock::new(|| format!("lvs-agent/{}", build_info::version()));

/// Maximum number of redirects followed for one request.
const MAX_REDIRECTS: usize = 10;

/// A response that is not a failure.
enum HttpOutcome {
    /// The final response, with its status.
    Accepted(u16),
    /// A redirect to follow, with its status and `Location`.
    Redirect(u16, Vec<u8>),
}

impl HttpOutcome {
    /// The body of a redirect is read but not checked.
    fn body_check<'a>(&self, wanted: &'a HttpRequest) -> BodyCheck<'a> {
        BodyCheck::new(matches!(self, Self::Accepted(_)).then_some(wanted))
    }
}

/// Runs all requests and returns their statuses. Secret files must already be resolved.
pub(super) async fn probe(
    context: ProbeContext<'_>,
    check: &HttpCheck,
    selects_role: bool,
) -> Result<Reason, ProbeError> {
    let mut causes = Vec::new();
    let mut last_note = None;
    for request in check.requests() {
        let result = follow(context, check, request, selects_role).await.map_err(|fault| {
            if check.further.is_empty() {
                fault
            } else {
                ProbeError { reason: fault.reason.labelled(redacted_path(&request.path)), ..fault }
            }
        });
        let (status, note) = result?;
        causes.push(Cause::Passed(status.to_string()));
        last_note = note;
    }
    causes.extend(last_note);
    Ok(causes.into_iter().map(Reason::from).collect())
}

/// Sends a request and follows its redirects.
async fn follow(
    context: ProbeContext<'_>,
    check: &HttpCheck,
    request: &HttpRequest,
    selects_role: bool,
) -> Result<(u16, Option<Cause>), ProbeError> {
    let mut hop = Hop::first(context.address, check, request);
    hop.selects_role = selects_role;
    for redirects in 0..=MAX_REDIRECTS {
        let result =
            connect_and_send(ProbeContext { address: hop.address, ..context }, check.version, &hop)
                .await;
        let labelled = |fault: ProbeError| ProbeError {
            reason: fault.reason.labelled("after a redirect"),
            ..fault
        };
        match if redirects == 0 { result } else { result.map_err(labelled) }? {
            (HttpOutcome::Accepted(status), note) => return Ok((status, note)),
            (HttpOutcome::Redirect(status, location), _) => {
                hop = hop
                    .redirected(status, &location)
                    .map_err(|why| ProbeError::failed(format!("status {status} {why}")))?;
            }
        }
    }
    Err(ProbeError::failed(format!("more than {MAX_REDIRECTS} redirects")))
}

async fn connect_and_send(
    context: ProbeContext<'_>,
    version: HttpVersion,
    hop: &Hop<'_>,
) -> Result<(HttpOutcome, Option<Cause>), ProbeError> {
    let stream = context.connect().await?;
    let Some(settings) = &hop.tls else {
        return Ok((send_request(context, version, stream, hop).await?, None));
    };
    let protocol = (version == HttpVersion::V2).then_some("h2");
    let host = DnsName::try_from(hop.host_name()).ok().filter(|_| settings.server_name.is_none());
    let sni = host.map(|host| ServerName::DnsName(host.to_owned()));
    let (stream, note) = match tls::start_for(sni.clone(), stream, settings, protocol, &context)
        .await
    {
        // Retry without SNI: some servers reject the name, or have a trusted certificate only for
        // their address.
        Err(fault) if sni.is_some() && !context.deadline.has_passed() => {
            let unnamed =
                async { tls::start(context.connect().await?, settings, protocol, &context).await };
            unnamed.await.map_err(|_| fault)?
        }
        started => started?,
    };
    Ok((send_request(context, version, stream, hop).await?, note))
}

async fn send_request<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    context: ProbeContext<'_>,
    version: HttpVersion,
    mut stream: S,
    hop: &Hop<'_>,
) -> Result<HttpOutcome, ProbeError> {
    if version == HttpVersion::V2 {
        return send_http2(context, stream, http2_request(hop)?, |response| {
            evaluate_http2(context, response, hop)
        })
        .await;
    }
    let outcome = http1::exchange(context.deadline, &mut stream, version, hop).await;
    if hop.tls.is_some() {
        // Servers log a connection that ends without close_notify. The result stands either way.
        context.deadline.wait(stream.shutdown()).await;
    }
    outcome
}

/// The request headers for both HTTP versions, in lower case.
fn headers(request: &HttpRequest) -> impl Iterator<Item = (&str, String)> {
    // Servers may refuse these methods without a length (RFC 9110 §8.6).
    let has_body = request.send.is_some() || matches!(&*request.method, "POST" | "PUT" | "PATCH");
    let length = has_body
        .then(|| ("content-length", request.send.as_ref().map_or(0, String::len).to_string()));
    let defaults = [("user-agent", DEFAULT_USER_AGENT.clone()), ("accept", "*/*".to_owned())];
    let defaults = defaults.into_iter().filter(|(name, _)| !request.headers.contains_key(*name));
    defaults
        .chain(request.headers.iter().map(|(name, value)| (name.as_str(), value.clone())))
        .chain(length)
}

/// Evaluates the status and `Location` of a response. Returns `None` if the check fails by them.
fn outcome(status: u16, location: Option<&[u8]>, wanted: &HttpRequest) -> Option<HttpOutcome> {
    if wanted.status.iter().any(|range| range.contains(status)) {
        return Some(HttpOutcome::Accepted(status));
    }
    let location = location.filter(|_| wanted.follow_redirects && (300..400).contains(&status))?;
    Some(HttpOutcome::Redirect(status, location.to_vec()))
}

fn wrong_status(status: u16, checks: &CheckList, hop: &Hop<'_>) -> ProbeError {
    let wanted: Vec<String> = hop.request.status.iter().map(StatusRange::to_string).collect();
    let failed = checks.failed(&hop.secrets());
    ProbeError::from_cause(Cause::Status { status, expected: wanted.join(" or "), failed })
}

fn http2_request(hop: &Hop<'_>) -> Result<Request<Full<Bytes>>, ProbeError> {
    let request = &*hop.request;
    let uri = match authority(&request.path) {
        Some(_) => request.path.clone(),
        None => format!(
            "{}://{}{}",
            if hop.tls.is_some() { "https" } else { "http" },
            hop.host,
            request.path
        ),
    };
    let message =
        Request::builder().method(request.method.as_str()).version(Version::HTTP_2).uri(uri);
    let message =
        headers(request).fold(message, |message, (name, value)| message.header(name, value));
    message.body(Full::from(request.send.clone().unwrap_or_default())).map_err(ProbeError::skipped)
}

async fn evaluate_http2(
    context: ProbeContext<'_>,
    response: Response<Incoming>,
    hop: &Hop<'_>,
) -> Result<HttpOutcome, ProbeError> {
    let wanted = &*hop.request;
    let status = response.status().as_u16();
    let location = response.headers().get(LOCATION).map(|location| location.as_bytes());
    let outcome = outcome(status, location, wanted);
    let mut body = response.into_body();
    let Some(outcome) = outcome else {
        let mut checks = CheckList::default();
        while CheckList::is_possible(status)
            && let Some(Some(Ok(frame))) = context.deadline.wait(body.frame()).await
            && frame.data_ref().is_some_and(|part| checks.feed(part))
        {}
        return Err(wrong_status(status, &checks, hop));
    };
    let mut check = outcome.body_check(wanted);
    while check.wants_more()
        && let Some(frame) = body.frame().await
    {
        frame
            .map_err(|error| from_hyper_error(&error))?
            .data_ref()
            .into_iter()
            .for_each(|bytes| check.feed(bytes));
    }
    check.finish().map(|()| outcome)
}

#[cfg(test)]
mod tests;
