//! The gRPC check, which calls `grpc.health.v1.Health/Check`.
//!
//! Both messages have a single field (github.com/grpc/grpc-proto, `grpc/health/v1/health.proto`),
//! so they are encoded by hand.

use super::{
    context::ProbeContext,
    deadline::{ProbeError, passed},
    http::client::{from_hyper_error, send_http2},
    tls,
};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
};
use lvs_model::{check::protocol::ProtocolCheck, verdict::Reason};
use tokio::io::{AsyncRead, AsyncWrite};

/// A normal response has seven bytes.
const MAX_RESPONSE_BYTES: usize = 1024;
const SERVING: u8 = 1;

/// Passes if the status is `SERVING`.
pub(super) async fn probe(
    context: ProbeContext<'_>,
    check: &ProtocolCheck,
) -> Result<Reason, ProbeError> {
    let service = check.name.as_deref().unwrap_or_default();
    let stream = context.connect().await?;
    match &check.tls {
        None => call(context, &format!("http://{}", context.address), service, stream)
            .await
            .map(|summary| passed(summary, None)),
        Some(settings) => {
            let (stream, note) = tls::start(stream, settings, Some("h2"), &context).await?;
            // Proxies in front of a server route by the authority.
            let authority = settings.server_name.clone().filter(|name| !name.contains(':'));
            let summary = call(
                context,
                &format!("https://{}", authority.unwrap_or_else(|| context.address.to_string())),
                service,
                stream,
            )
            .await?;
            Ok(passed(summary, note))
        }
    }
}

async fn call<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    context: ProbeContext<'_>,
    origin: &str,
    service: &str,
    stream: S,
) -> Result<&'static str, ProbeError> {
    let request = Request::post(format!("{origin}/grpc.health.v1.Health/Check"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(Bytes::from(encode_request(service))))
        .map_err(|error| ProbeError::failed(error.to_string()))?;
    send_http2(context, stream, request, evaluate).await
}

/// Encodes `HealthCheckRequest { service }`, prefixed by the "not compressed" byte and the length.
fn encode_request(service: &str) -> Vec<u8> {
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

async fn evaluate(response: Response<Incoming>) -> Result<&'static str, ProbeError> {
    if response.status() != 200 {
        return Err(ProbeError::failed(format!(
            "status {}, expected 200",
            response.status().as_u16()
        )));
    }
    let status = |headers: &hyper::HeaderMap| {
        headers.get("grpc-status").map(|code| String::from_utf8_lossy(code.as_bytes()).into_owned())
    };
    let header_status = status(response.headers());
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await.map_err(
        |error| match error.downcast::<hyper::Error>() {
            Ok(error) => from_hyper_error(&error),
            Err(error) => ProbeError::failed(error.to_string()),
        },
    )?;
    let code = body
        .trailers()
        .and_then(status)
        .or(header_status)
        .ok_or_else(|| ProbeError::failed("not a gRPC response"))?;
    match (code.as_str(), body.to_bytes().as_ref()) {
        ("0", [0, _, _, _, _, 0x08, SERVING, ..]) => Ok("serving"),
        ("0", _) => Err(ProbeError::failed("not serving")),
        ("5", _) => Err(ProbeError::failed("unknown service (gRPC status 5)")),
        ("12", _) => {
            Err(ProbeError::failed("grpc.health.v1.Health is not implemented (gRPC status 12)"))
        }
        (code, _) => Err(ProbeError::failed(format!(
            "gRPC status {}",
            code.chars().take(20).collect::<String>()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_framed_with_varint_length() {
        assert_eq!(encode_request(""), [0; 5]);
        assert_eq!(encode_request("ab"), [0, 0, 0, 0, 4, 0x0a, 2, b'a', b'b']);
        assert_eq!(encode_request(&"a".repeat(200))[..8], [0, 0, 0, 0, 203, 0x0a, 0xc8, 1]);
    }
}
