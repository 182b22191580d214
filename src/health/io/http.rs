//! The HTTP check: each request is answered with an expected status and body, and the response arrives whole.

mod body;
pub(super) mod client;
mod head;
mod stream;

use super::{deadline::ProbeFault, tls, way::ProbeWay};
use crate::{
    base::build,
    model::{
        StatusRange,
        check::http::{HttpCheck, HttpRequest, HttpVersion, authority},
    },
    verdict::{Cause, Reason},
};
use client::{version_1, version_2};
use http_body_util::Full;
use hyper::{
    Request, Response, Version,
    body::{Bytes, Incoming},
    header::{ACCEPT, CONNECTION, HOST, USER_AGENT},
};
use std::{net::SocketAddr, sync::LazyLock};
use tokio::io::{AsyncRead, AsyncWrite};

/// The user agent of probes, and of the posts that tell of events: operators recognise both by it in their logs.
pub(super) static AGENT: LazyLock<String> = LazyLock::new(|| format!("lvs-agent/{}", build::version()));

/// Passes with the status of each request.
pub(super) async fn probe(way: ProbeWay<'_>, check: &HttpCheck) -> Result<Reason, ProbeFault> {
    let (mut said, mut noted) = (Vec::new(), None);
    for request in check.requests() {
        let answered = ask(way, check, request).await.map_err(|fault| match check.further.is_empty() {
            true => fault,
            false => ProbeFault { what: fault.what.labelled(&request.path), ..fault },
        });
        let (status, note) = answered?;
        said.push(Cause::Passed(status));
        noted = note;
    }
    said.extend(noted);
    Ok(said.into_iter().map(Reason::from).collect())
}

async fn ask(way: ProbeWay<'_>, check: &HttpCheck, request: &HttpRequest) -> Result<(String, Option<Cause>), ProbeFault> {
    let message = message(way.address, check, request)?;
    let stream = way.connect().await?;
    match &check.tls {
        None => Ok((speak(way, check.version, stream, message, request).await?, None)),
        Some(settings) => {
            let protocol = (check.version == HttpVersion::V2).then_some("h2");
            let (stream, note) = tls::start(stream, settings, protocol, &way).await?;
            Ok((speak(way, check.version, stream, message, request).await?, note))
        }
    }
}

async fn speak<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    way: ProbeWay<'_>,
    version: HttpVersion,
    stream: S,
    message: Request<Full<Bytes>>,
    wanted: &HttpRequest,
) -> Result<String, ProbeFault> {
    match version {
        HttpVersion::V1_0 | HttpVersion::V1_1 => version_1(way, stream, message, |response| judge(response, wanted)).await,
        HttpVersion::V2 => version_2(way, stream, message, |response| judge(response, wanted)).await,
    }
}

fn message(address: SocketAddr, check: &HttpCheck, request: &HttpRequest) -> Result<Request<Full<Bytes>>, ProbeFault> {
    let usual = if check.tls.is_some() { 443 } else { 80 };
    let of_url = authority(&request.path);
    let host = match request.host.as_deref().or(of_url) {
        Some(host) => host.to_owned(),
        None if address.port() == usual && address.is_ipv4() => address.ip().to_string(),
        None => address.to_string(),
    };
    let mut message = Request::builder().method(request.method.as_str());
    message = match check.version {
        HttpVersion::V2 => {
            let scheme = if check.tls.is_some() { "https" } else { "http" };
            let whole = || format!("{scheme}://{host}{}", request.path);
            message.version(Version::HTTP_2).uri(of_url.map_or_else(whole, |_| request.path.clone()))
        }
        version => {
            let version = if version == HttpVersion::V1_0 { Version::HTTP_10 } else { Version::HTTP_11 };
            message.version(version).uri(&request.path).header(HOST, host).header(CONNECTION, "close")
        }
    };
    for (name, value) in [(USER_AGENT.as_str(), AGENT.as_str()), (ACCEPT.as_str(), "*/*")] {
        if !request.headers.contains_key(name) {
            message = message.header(name, value);
        }
    }
    for (name, value) in &request.headers {
        message = message.header(name, value);
    }
    let body = Full::from(request.send.clone().unwrap_or_default());
    message.body(body).map_err(ProbeFault::skipped)
}

async fn judge(response: Response<Incoming>, wanted: &HttpRequest) -> Result<String, ProbeFault> {
    let code = response.status().as_u16();
    if !wanted.status.iter().any(|range| range.contains(code)) {
        let wanted: Vec<String> = wanted.status.iter().map(StatusRange::to_string).collect();
        return Err(ProbeFault::failed(format!("status {code}, want {}", wanted.join(" or "))));
    }
    body::judge(response.into_body(), wanted).await?;
    Ok(code.to_string())
}

#[cfg(test)]
mod tests;
