//! Tests of body checks, request options, HTTP/2 and gRPC.

use super::serve;
use crate::{
    probes::io::probe::tests::{TIMEOUT, probe_slow_server, run_probe},
    result::ProbeOutcome::{self, Failed, Passed},
};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::{
    Request, Response,
    body::{Bytes, Frame, Incoming},
    server::conn::http2,
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use lvs_model::{
    CheckKind,
    check::{
        http::{HttpCheck, HttpRequest, HttpVersion},
        protocol::{AppProtocol, ProtocolCheck},
    },
};
use std::{
    convert::Infallible,
    io::{Read, repeat},
    net::SocketAddr,
};
use tokio::{net::TcpListener, time::advance};

const PAGE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nall is up\n";

async fn result(address: SocketAddr, kind: CheckKind) -> (ProbeOutcome, String) {
    let response = run_probe(address, kind).await;
    (response.outcome, response.reason.to_string())
}

#[tokio::test(start_paused = true)]
async fn body_patterns_and_checksums() {
    let text = |text: &str| Some(text.to_owned());
    let page = HttpRequest::get("/");
    // `printf 'all is up\n' | md5sum`, and sha256sum.
    for (request, expected) in [
        (HttpRequest { body: text("^all .* up$"), ..page.clone() }, (Passed, "200")),
        (
            HttpRequest { body: text("^is up"), ..page.clone() },
            (Failed, "body does not match \"^is up\""),
        ),
        (
            HttpRequest { body_not: text("is (up|down)"), ..page.clone() },
            (Failed, "body matches forbidden pattern \"is (up|down)\""),
        ),
        (
            HttpRequest {
                body_not: text("down"),
                md5: text("2cee0b5f8c59154f2ed90d4622fdc1c1"),
                sha256: text("ba434fa91f1e63c771212f7c2eae35730f4cedf0bf1c799f4f98decc13f345ff"),
                ..page.clone()
            },
            (Passed, "200"),
        ),
        (
            HttpRequest { md5: text(&"0".repeat(32)), ..page.clone() },
            (Failed, "MD5 checksum of the body differs"),
        ),
        (
            HttpRequest { sha256: text(&"0".repeat(64)), ..page.clone() },
            (Failed, "SHA-256 checksum of the body differs"),
        ),
    ] {
        let (address, _server) = serve(PAGE, true).await;
        assert_eq!(
            result(address, CheckKind::Http(request.into())).await,
            (expected.0, expected.1.to_owned())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_compressed_bomb_is_not_unpacked() {
    let bomb = zstd::encode_all(repeat(b'x').take(64 << 20), 1).unwrap();
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Encoding: zstd\r\nContent-Length: {}\r\n\r\n",
        bomb.len()
    );
    let (address, server) = serve([head.as_bytes(), &bomb].concat(), true).await;
    let request = HttpRequest { body: Some("x{100}".to_owned()), ..HttpRequest::get("/") };
    assert_eq!(
        result(address, CheckKind::Http(request.into())).await,
        (Failed, "body does not match \"x{100}\"".to_owned())
    );
    assert!(
        !server.await.unwrap().contains("accept-encoding"),
        "the check must not request compression"
    );
}

#[tokio::test(start_paused = true)]
async fn method_headers_and_version_are_sent() {
    let (address, server) = serve(PAGE, false).await;
    let headers =
        [("user-agent".to_owned(), "probe".to_owned()), ("x-key".to_owned(), "a b".to_owned())]
            .into();
    let request = HttpRequest { method: "OPTIONS".to_owned(), headers, ..HttpRequest::get("/up") };
    let check = HttpCheck { version: HttpVersion::V1_0, ..request.into() };
    assert_eq!(result(address, CheckKind::Http(check)).await, (Passed, "200".to_owned()));
    let sent = server.await.unwrap();
    assert!(
        sent.starts_with("OPTIONS /up HTTP/1.0\r\n")
            && sent.contains("User-Agent: probe\r\n")
            && sent.contains("X-Key: a b\r\n"),
        "{sent}"
    );
}

#[tokio::test(start_paused = true)]
async fn proxy_gets_absolute_url_and_body() {
    let (address, server) = serve(PAGE, true).await;
    let url = "http://www.example.org:8080/up?x=1";
    let request = HttpRequest {
        method: "POST".to_owned(),
        send: Some("1".to_owned()),
        ..HttpRequest::get(url)
    };
    assert_eq!(result(address, CheckKind::Http(request.into())).await, (Passed, "200".to_owned()));
    let sent = server.await.unwrap();
    assert!(
        sent.starts_with(&format!("POST {url} HTTP/1.1\r\n"))
            && sent.contains("Host: www.example.org:8080\r\n")
            && sent.contains("Content-Length: 1\r\n"),
        "{sent}"
    );
}

#[tokio::test(start_paused = true)]
async fn bodiless_requests_and_responses() {
    for (method, sent) in [("POST", "Content-Length: 0\r\n"), ("HEAD", "HEAD / ")] {
        let (address, server) = serve(PAGE, true).await;
        let request = HttpRequest { method: method.to_owned(), ..HttpRequest::get("/") };
        assert_eq!(
            result(address, CheckKind::Http(request.into())).await,
            (Passed, "200".to_owned())
        );
        assert!(server.await.unwrap().contains(sent), "{method}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_echoed_request_is_masked() {
    let (address, _server) = serve("GET /?token=hunter2 HTTP/1.1\r\n", true).await;
    let (_, why) =
        result(address, CheckKind::Http(HttpRequest::get("/?token=hunter2").into())).await;
    assert_eq!(why, "no HTTP response: received \"GET /?<redacted> HTTP/1.1\"");
}

/// Serves cleartext HTTP/2: `/up`, `/readyz`, a gRPC health service that knows `shop`, and endless
/// bodies at `/endless` and `/slow`.
async fn serve_http2() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let response = |request: Request<Incoming>| async move {
        let path = request.uri().path().to_owned();
        let request_body = request.into_body().collect().await.unwrap().to_bytes();
        let response = Response::builder();
        let body = |bytes: &'static [u8]| Full::new(Bytes::from_static(bytes)).boxed();
        Ok::<_, Infallible>(
            match (path.as_str(), &request_body[..]) {
                ("/up", _) => response.body(body(b"up")),
                ("/readyz", _) => {
                    response.status(500).body(body(b"[-]etcd failed: reason withheld"))
                }
                ("/endless", _) => {
                    let frames = futures_util::stream::repeat_with(|| {
                        Ok::<_, Infallible>(Frame::data(Bytes::from_static(&[b'x'; 9000])))
                    });
                    response.body(BodyExt::boxed(StreamBody::new(frames)))
                }
                // The timeout passes after 900 kB. That exceeds the flow control window, so the
                // probe is reading the body by then.
                ("/slow", _) => {
                    let frames = futures_util::stream::unfold((), |()| async {
                        advance(TIMEOUT / 100).await;
                        Some((Ok(Frame::data(Bytes::from_static(&[b'x'; 9000]))), ()))
                    });
                    response.body(BodyExt::boxed(StreamBody::new(frames)))
                }
                ("/grpc.health.v1.Health/Check", b"\0\0\0\0\x06\x0a\x04shop") => {
                    response.header("grpc-status", "0").body(body(b"\0\0\0\0\x02\x08\x01"))
                }
                ("/grpc.health.v1.Health/Check", b"\0\0\0\0\0") => {
                    response.header("grpc-status", "0").body(body(b"\0\0\0\0\x02\x08\x02"))
                }
                ("/grpc.health.v1.Health/Check", _) => {
                    response.header("grpc-status", "5").body(body(b""))
                }
                _ => response.status(404).body(body(b"")),
            }
            .unwrap(),
        )
    };
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                http2::Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), service_fn(response)),
            );
        }
    });
    address
}

#[tokio::test(start_paused = true)]
async fn http2_works_and_bodies_are_bounded() {
    let address = serve_http2().await;
    let by = |request: HttpRequest| {
        CheckKind::Http(HttpCheck { version: HttpVersion::V2, ..request.into() })
    };
    let wants =
        |path: &str| HttpRequest { body: Some("^up$".to_owned()), ..HttpRequest::get(path) };
    assert_eq!(result(address, by(wants("/up"))).await, (Passed, "200".to_owned()));
    assert_eq!(
        result(address, by(wants("/endless"))).await,
        (Failed, "body does not match \"^up$\"".to_owned())
    );
    assert_eq!(
        result(address, by(HttpRequest::get("/no"))).await,
        (Failed, "status 404, expected 200-299".to_owned())
    );
    assert_eq!(
        result(address, by(HttpRequest::get("/readyz"))).await,
        (Failed, "status 500: etcd failed".to_owned())
    );
    assert_eq!(probe_slow_server(by(HttpRequest::get("/")), b"", b"").await.outcome, Failed);
    let endless = HttpRequest { md5: Some("0".repeat(32)), ..HttpRequest::get("/slow") };
    assert_eq!(
        run_probe(address, by(endless)).await.reason,
        "timeout after 200 ms in response body"
    );
}

#[tokio::test(start_paused = true)]
async fn failing_url_is_named() {
    let address = serve_http2().await;
    for (paths, expected) in [
        (["/up", "/up"], (Passed, "200; 200")),
        (["/up", "/no"], (Failed, "/no: status 404, expected 200-299")),
        (["/no", "/up"], (Failed, "/no: status 404, expected 200-299")),
    ] {
        let [first, second] = paths.map(HttpRequest::get);
        let check = HttpCheck { version: HttpVersion::V2, further: vec![second], ..first.into() };
        assert_eq!(
            result(address, CheckKind::Http(check)).await,
            (expected.0, expected.1.to_owned()),
            "{paths:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn grpc_status_decides() {
    let address = serve_http2().await;
    for (name, expected) in [
        (Some("shop"), (Passed, "serving")),
        (None, (Failed, "not serving")),
        (Some("pub"), (Failed, "unknown service (gRPC status 5)")),
    ] {
        let check = ProtocolCheck {
            name: name.map(str::to_owned),
            ..ProtocolCheck::new(AppProtocol::Grpc)
        };
        assert_eq!(
            result(address, CheckKind::Protocol(check)).await,
            (expected.0, expected.1.to_owned())
        );
    }
}
