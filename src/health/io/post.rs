//! Posts a text to a web server, with the means of the HTTP check: for those who are told of events.

use super::{
    deadline::{ProbeDeadline, ProbeFault},
    http::{AGENT, client::version_1},
    tls,
    way::ProbeWay,
};
use crate::model::{ProbeSource, Webhook, check::tls::TlsCheck};
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::{Bytes, Incoming},
    header::{CONNECTION, CONTENT_TYPE, HOST, USER_AGENT},
};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    net::lookup_host,
    time::{Instant, timeout_at},
};

/// Why a text was not taken.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PostError {
    /// The server does not want it, now or later.
    #[error("{0}")]
    Refused(String),
    /// It may be taken later.
    #[error("{0}")]
    Later(String),
}

/// Posts `json`. Ends within `limit`.
///
/// # Errors
/// It was not taken, as far as is known.
pub async fn post(webhook: &Webhook, json: String, limit: Duration) -> Result<(), PostError> {
    let deadline = ProbeDeadline { whole: limit, until: Instant::now() + limit };
    let address = address(webhook, deadline).await.map_err(PostError::Later)?;
    let way = ProbeWay { address, source: &ProbeSource::default(), deadline };
    let status = exchange(way, webhook, json).await.map_err(|fault| PostError::Later(fault.what.to_string()))?;
    match status {
        status if status.is_success() => Ok(()),
        // Of the client's errors these two are no fault of the request (RFC 9110 §15.5.9, RFC 6585 §4).
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Err(PostError::Later(format!("status {status}"))),
        status if status.is_client_error() => Err(PostError::Refused(format!("status {status}"))),
        status => Err(PostError::Later(format!("status {status}"))),
    }
}

async fn address(webhook: &Webhook, deadline: ProbeDeadline) -> Result<SocketAddr, String> {
    let looked_up = timeout_at(deadline.until, lookup_host((webhook.host.as_str(), webhook.port))).await;
    let found = looked_up.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let first = found.and_then(|mut found| found.next().ok_or_else(|| io::Error::other("the name has no address")));
    first.map_err(|error| format!("{} is not found: {error}", webhook.host))
}

async fn exchange(way: ProbeWay<'_>, webhook: &Webhook, json: String) -> Result<StatusCode, ProbeFault> {
    let Webhook { is_tls, host, port, path, ca } = webhook;
    let shown = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let usual = if *is_tls { 443 } else { 80 };
    let shown = if *port == usual { shown } else { format!("{shown}:{port}") };
    let request = Request::post(path)
        .header(HOST, shown)
        .header(CONNECTION, "close")
        .header(USER_AGENT, AGENT.as_str())
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(json)))
        .map_err(|error| ProbeFault::failed(error.to_string()))?;
    // The status says all; a body is not waited for.
    let status = async |response: Response<Incoming>| Ok(response.status());
    let stream = way.connect().await?;
    if !is_tls {
        return version_1(way, stream, request, status).await;
    }
    let settings = TlsCheck { server_name: Some(host.clone()), ca: Some(ca.clone()), ..TlsCheck::default() };
    let (stream, _) = tls::start(stream, &settings, None, &way).await?;
    version_1(way, stream, request, status).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    const LIMIT: Duration = Duration::from_secs(10);

    fn webhook(port: u16) -> Webhook {
        Webhook { is_tls: false, host: "127.0.0.1".to_owned(), port, path: "/hook?x=1".to_owned(), ca: String::new() }
    }

    /// What a server that answers so is sent, and what comes of it.
    async fn posted(answer: &'static str) -> (String, Result<(), PostError>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let served = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = String::new();
            while !request.ends_with('}') {
                let mut bytes = [0; 1000];
                let count = stream.read(&mut bytes).await.unwrap();
                request += std::str::from_utf8(&bytes[..count]).unwrap();
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
            request
        });
        let result = post(&webhook(port), "{\"a\":1}".to_owned(), LIMIT).await;
        (served.await.unwrap(), result)
    }

    #[tokio::test]
    async fn a_text_is_posted_and_a_refusal_is_told_from_a_trouble() {
        let (request, result) = posted("HTTP/1.1 204 No Content\r\n\r\n").await;
        assert_eq!(result, Ok(()));
        assert!(request.starts_with("POST /hook?x=1 HTTP/1.1\r\n") && request.contains("content-length: 7\r\n"), "{request}");
        assert!(request.ends_with("\r\n\r\n{\"a\":1}"), "{request}");
        let refused = posted("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").await.1;
        assert_eq!(refused, Err(PostError::Refused("status 404 Not Found".to_owned())));
        let busy = posted("HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n").await.1;
        assert_eq!(busy, Err(PostError::Later("status 503 Service Unavailable".to_owned())));
    }

    /// Where this machine has the CAs that Debian trusts, all of them are understood: what fails is the server's.
    #[tokio::test]
    async fn the_cas_of_the_system_can_be_used() {
        let ca = "/etc/ssl/certs/ca-certificates.crt";
        if !std::path::Path::new(ca).exists() {
            return;
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let served = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream.write_all(b"no TLS here").await.unwrap();
        });
        let result = post(&Webhook { is_tls: true, ca: ca.to_owned(), ..webhook(port) }, "{}".to_owned(), LIMIT).await;
        assert!(matches!(&result, Err(PostError::Later(why)) if why.starts_with("TLS: ")), "{result:?}");
        served.await.unwrap();
    }

    #[tokio::test]
    async fn nobody_there_is_a_trouble() {
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().port();
        let result = post(&webhook(free), "{}".to_owned(), LIMIT).await;
        assert_eq!(result, Err(PostError::Later("connection refused".to_owned())));
    }
}
