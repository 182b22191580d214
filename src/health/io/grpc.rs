//! The gRPC check, which calls `grpc.health.v1.Health/Check`.
//!
//! Both messages have a single field (github.com/grpc/grpc-proto, `grpc/health/v1/health.proto`),
//! so they are encoded by hand.

use super::{
    deadline::{ProbeFault, passed},
    http::client::{broken, version_2},
    tls,
    way::ProbeWay,
};
use lvs_model::check::protocol::ProtocolCheck;
use lvs_model::verdict::Reason;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
};
use tokio::io::{AsyncRead, AsyncWrite};

/// A normal response has seven bytes.
const MAX_ANSWER_BYTES: usize = 1024;
const SERVING: u8 = 1;

/// Passes if the status is `SERVING`.
pub(super) async fn probe(way: ProbeWay<'_>, check: &ProtocolCheck) -> Result<Reason, ProbeFault> {
    let service = check.name.as_deref().unwrap_or_default();
    let stream = way.connect().await?;
    match &check.tls {
        None => ask(way, &format!("http://{}", way.address), service, stream).await.map(|what| passed(what, None)),
        Some(settings) => {
            let (stream, note) = tls::start(stream, settings, Some("h2"), &way).await?;
            // Proxies in front of a server route by the authority.
            let authority = settings.server_name.clone().filter(|name| !name.contains(':'));
            let what =
                ask(way, &format!("https://{}", authority.unwrap_or_else(|| way.address.to_string())), service, stream).await?;
            Ok(passed(what, note))
        }
    }
}

async fn ask<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    way: ProbeWay<'_>,
    origin: &str,
    service: &str,
    stream: S,
) -> Result<&'static str, ProbeFault> {
    let request = Request::post(format!("{origin}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(Bytes::from(question(service))))
        .map_err(|error| ProbeFault::failed(error.to_string()))?;
    version_2(way, stream, request, judge).await
}

/// Encodes `HealthCheckRequest { service }`, prefixed by the "not compressed" byte and the length.
fn question(service: &str) -> Vec<u8> {
    let length = u8::try_from(service.len()).expect("the cluster file limits names to 253 bytes");
    let mut message = Vec::new();
    if length > 0 {
        message.push(0x0a);
        // Varint: seven bits per byte, least significant first.
        if length > 127 {
            message.extend([length | 0x80, 1])
        } else {
            message.push(length)
        }
        message.extend_from_slice(service.as_bytes());
    }
    let bytes = u32::try_from(message.len()).expect("the message is a few hundred bytes");
    [&[0][..], &bytes.to_be_bytes(), &message].concat()
}

async fn judge(response: Response<Incoming>) -> Result<&'static str, ProbeFault> {
    if response.status() != 200 {
        return Err(ProbeFault::failed(format!("status {}, expected 200", response.status().as_u16())));
    }
    let status =
        |headers: &hyper::HeaderMap| headers.get("grpc-status").map(|code| String::from_utf8_lossy(code.as_bytes()).into_owned());
    let at_once = status(response.headers());
    let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect().await.map_err(|error| {
        match error.downcast::<hyper::Error>() {
            Ok(error) => broken(&error),
            Err(error) => ProbeFault::failed(error.to_string()),
        }
    })?;
    let code = body.trailers().and_then(status).or(at_once).ok_or_else(|| ProbeFault::failed("not a gRPC response"))?;
    match (code.as_str(), body.to_bytes().as_ref()) {
        ("0", [0, _, _, _, _, 0x08, SERVING, ..]) => Ok("serving"),
        ("0", _) => Err(ProbeFault::failed("not serving")),
        ("5", _) => Err(ProbeFault::failed("unknown service (gRPC status 5)")),
        ("12", _) => Err(ProbeFault::failed("grpc.health.v1.Health is not implemented (gRPC status 12)")),
        (code, _) => Err(ProbeFault::failed(format!("gRPC status {}", code.chars().take(20).collect::<String>()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_framed_with_varint_length() {
        assert_eq!(question(""), [0; 5]);
        assert_eq!(question("ab"), [0, 0, 0, 0, 4, 0x0a, 2, b'a', b'b']);
        assert_eq!(question(&"a".repeat(200))[..8], [0, 0, 0, 0, 203, 0x0a, 0xc8, 1]);
    }
}
