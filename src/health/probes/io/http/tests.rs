//! Tests against raw responses from a local listener.

mod options;

use crate::{probes::io::probe::tests, result::ProbeOutcome};
use lvs_model::{CheckKind, StatusRange, check::http::HttpRequest};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};

async fn read_request(stream: &mut TcpStream) -> String {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(request).unwrap()
}

/// Serves one request: sends `head`, then repeats `more` until the client disconnects.
async fn serve_endless(head: &'static str, more: String) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        read_request(&mut stream).await;
        let _ = stream.write_all(head.as_bytes()).await;
        while stream.write_all(more.as_bytes()).await.is_ok() {}
    });
    address
}

/// Serves one request with `response`, keeping the connection open if `open`. The task returns the
/// request.
async fn serve(
    response: impl AsRef<[u8]> + Send + 'static,
    open: bool,
) -> (SocketAddr, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let request = read_request(&mut stream).await;
        let _ = stream.write_all(response.as_ref()).await;
        if open {
            // Wait for the client to disconnect.
            let _ = stream.read_u8().await;
        }
        request
    });
    (address, server)
}

async fn run_check(address: SocketAddr, host: Option<&str>) -> (ProbeOutcome, String) {
    let status = vec![StatusRange { first: 200, last: 299 }, StatusRange { first: 301, last: 301 }];
    let request =
        HttpRequest { host: host.map(str::to_owned), status, ..HttpRequest::get("/up?x=1") };
    let response = tests::run_probe(address, CheckKind::Http(request.into())).await;
    (response.outcome, response.reason.to_string())
}

#[tokio::test(start_paused = true)]
async fn status_decides_and_reason_names_expected_codes() {
    for (response, open, expected) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", true, (ProbeOutcome::Passed, "200")),
        ("HTTP/1.0 301 Moved\r\n\r\nto the end", false, (ProbeOutcome::Passed, "301")),
        (
            "HTTP/1.1 503 Sorry\r\nContent-Length: 0\r\n\r\n",
            true,
            (ProbeOutcome::Failed, "status 503, expected 200-299 or 301"),
        ),
        (
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort",
            false,
            (ProbeOutcome::Failed, "connection closed before the end of the response"),
        ),
        (
            "HTTP/1.1 500 Error\r\n\r\n[+]ping ok\n[-]etcd failed: reason withheld\n\
             [-]shutdown failed: reason withheld\nreadyz check failed\n",
            false,
            (ProbeOutcome::Failed, "status 500: etcd failed, shutdown failed"),
        ),
        (
            "HTTP/1.1 500 Error\r\nContent-Length: 99\r\n\r\n[+]ping ok\n",
            false,
            (ProbeOutcome::Failed, "status 500, expected 200-299 or 301"),
        ),
        ("", false, (ProbeOutcome::Failed, "connection closed before the end of the response")),
    ] {
        let (address, _server) = serve(response, open).await;
        assert_eq!(
            run_check(address, None).await,
            (expected.0, expected.1.to_owned()),
            "{response}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn non_http_response_fails() {
    let (address, _server) = serve("220 mail.example.org ESMTP\r\n", true).await;
    let (outcome, what) = run_check(address, None).await;
    assert_eq!(
        (outcome, &*what),
        (ProbeOutcome::Failed, "no HTTP response: received \"220 mail.example.org ESMTP\"")
    );
}

#[tokio::test(start_paused = true)]
async fn timeout_names_the_step() {
    for (response, step) in
        [("", "request"), ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort", "response body")]
    {
        let kind = CheckKind::Http(HttpRequest::get("/").into());
        let probed = tests::probe_slow_server(kind, response.as_bytes(), b"").await;
        assert_eq!(
            (probed.outcome, probed.reason.to_string()),
            (ProbeOutcome::Failed, format!("timeout after 200 ms in {step}"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn endless_head_is_bounded() {
    let address =
        serve_endless("HTTP/1.1 200 OK\r\n", format!("X: {}\r\n", "y".repeat(1000))).await;
    let (outcome, what) = run_check(address, None).await;
    assert!(
        outcome == ProbeOutcome::Failed && what == "response headers exceed 307200 bytes",
        "{what}"
    );
}

#[tokio::test(start_paused = true)]
async fn endless_body_is_not_awaited() {
    let address = serve_endless("HTTP/1.1 200 OK\r\n\r\n", "x".repeat(1000)).await;
    assert_eq!(run_check(address, None).await, (ProbeOutcome::Passed, "200".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn request_has_host_user_agent_and_close() {
    for host in [Some("www.example.org"), None] {
        let (address, server) = serve("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", true).await;
        run_check(address, host).await;
        let request = server.await.unwrap();
        let expected = host.map_or(address.to_string(), str::to_owned);
        assert!(request.starts_with("GET /up?x=1 HTTP/1.1\r\n"), "{request}");
        for header in [
            format!("Host: {expected}"),
            format!("User-Agent: {}", *super::DEFAULT_USER_AGENT),
            "Connection: close".to_owned(),
        ] {
            assert!(request.contains(&format!("{header}\r\n")), "{header} in {request}");
        }
    }
}

/// Each row has curl 7.88.1's exit status for the response, and the expected failure if any. The
/// server closes after responding.
#[tokio::test(start_paused = true)]
async fn leniency_matches_curl() {
    let many =
        |count: usize| (0..count).map(|i| format!("X-{i}: y\r\n")).collect::<String>().into_bytes();
    let with =
        |header: &[u8]| [b"HTTP/1.1 200 OK\r\n", header, b"Content-Length: 2\r\n\r\nok"].concat();
    let first = |line: &[u8]| [line, b"\r\nContent-Length: 2\r\n\r\nok"].concat();
    let long = |bytes: usize| [b"X: ", "y".repeat(bytes).as_bytes(), b"\r\n"].concat();
    let begins = |text: &str| Some(format!("no HTTP response: received {text:?}"));
    let cut = || Some("connection closed before the end of the response".to_owned());
    let chunked = |version: &str, body: &str| {
        format!("{version} 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{body}").into_bytes()
    };
    let rows: Vec<(&str, i32, Vec<u8>, Option<String>)> = vec![
        ("101 headers", 0, with(&many(101)), None),
        ("5000 headers", 0, with(&many(5000)), None),
        ("a space before the colon", 0, with(b"X-App : foo\r\n"), None),
        ("a tab before the colon", 0, with(b"X-App\t: foo\r\n"), None),
        ("a folded header", 0, with(b"X-App: foo\r\n bar\r\n\tbaz\r\n"), None),
        ("17 kB", 0, with(&long(17_000)), None),
        ("65 kB", 0, with(&long(65_000)), None),
        ("70 kB", 0, with(&long(70_000)), None),
        ("LF alone", 0, b"HTTP/1.1 200 OK\nContent-Length: 2\n\nok".to_vec(), None),
        ("CR in a value", 0, with(b"X: a\rb\r\n"), None),
        ("bytes over 0x7f in a value", 0, with(b"X: caf\xe9\r\n"), None),
        ("bytes over 0x7f in a name", 0, with(b"X\xe9: a\r\n"), None),
        ("control characters in a value", 0, with(b"X: a\x01\x7fb\r\n"), None),
        // A folded header is treated like any other.
        ("a folded length", 8, b"HTTP/1.1 200 OK\r\nContent-Length:\r\n 2\r\n\r\nok".to_vec(), None),
        // nginx and hyper skip such lines.
        ("NUL in a value", 8, with(b"X: a\0b\r\n"), None),
        ("a line without a colon", 8, with(b"nonsense\r\n"), None),
        ("an odd name", 0, with(b"X (y): a\r\n"), None),
        ("no name", 0, with(b": a\r\n"), None),
        ("100", 0, [b"HTTP/1.1 100 Continue\r\n\r\n", &with(b"")[..]].concat(), None),
        ("103, often", 0, [&b"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n".repeat(50)[..], &with(b"")].concat(), None),
        ("101", 52, b"HTTP/1.1 101 Switching\r\nUpgrade: x\r\n\r\n".to_vec(), Some("status 101, expected 200-299 or 301".to_owned())),
        ("HTTP/1.0 without a length", 0, b"HTTP/1.0 200 OK\r\n\r\nto the end".to_vec(), None),
        ("no reason phrase", 0, first(b"HTTP/1.1 200 "), None),
        ("a bare status", 0, first(b"HTTP/1.1 200"), None),
        ("bytes over 0x7f in the reason phrase", 0, first(b"HTTP/1.1 200 tr\xe8s"), None),
        ("control characters in the reason phrase", 0, first(b"HTTP/1.1 200 a\x01b"), None),
        ("two spaces", 0, first(b"HTTP/1.1  200 OK"), None),
        ("no space after the status", 0, first(b"HTTP/1.1 200OK"), None),
        ("lower case", 0, first(b"http/1.1 200 OK"), None),
        ("HTTP/2", 0, first(b"HTTP/2 200 OK"), None),
        ("HTTP/1.2", 1, first(b"HTTP/1.2 200 OK"), begins("HTTP/1.2 200 OK")),
        ("HTTP/0.9", 1, b"<html>up</html>\n".to_vec(), begins("<html>up</html>")),
        ("ICY", 1, first(b"ICY 200 OK"), begins("ICY 200 OK")),
        ("two digits", 1, first(b"HTTP/1.1 20 OK"), begins("HTTP/1.1 20 OK")),
        ("four digits", 1, first(b"HTTP/1.1 2000 OK"), begins("HTTP/1.1 2000 OK")),
        ("below 100", 1, first(b"HTTP/1.1 099 OK"), begins("HTTP/1.1 099 OK")),
        // hyper accepts this too.
        ("an empty line first", 1, [b"\r\n", &with(b"")[..]].concat(), None),
        ("nothing", 52, Vec::new(), cut()),
        ("half a status line", 52, b"HTTP/1.1 200".to_vec(), cut()),
        // nginx rejects these, and a server that closes in the middle of its head is not healthy.
        ("the end after the status line", 0, b"HTTP/1.1 200 OK\r\n".to_vec(), cut()),
        ("the end in the head", 0, b"HTTP/1.1 200 OK\r\nServer: x\r\n".to_vec(), cut()),
        ("the end after the head", 0, b"HTTP/1.1 200 OK\r\n\r\n".to_vec(), None),
        ("the end after the head, with a length", 18, b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n".to_vec(), cut()),
        ("more than its length", 0, [&with(b"")[..], b"more"].concat(), None),
        ("the same length twice", 0, with(b"Content-Length: 2\r\n"), None),
        ("chunks", 0, chunked("HTTP/1.1", "2;a=b\r\nok\r\n0\r\nX: y\r\n\r\n"), None),
        ("chunks by HTTP/1.0", 0, chunked("HTTP/1.0", "2\r\nok\r\n0\r\n\r\n"), None),
        ("chunks with LF alone", 0, chunked("HTTP/1.1", "2\nok\n0\n\n"), None),
        ("identity", 0, with(b"Transfer-Encoding: identity\r\n"), None),
        ("chunks cut", 18, chunked("HTTP/1.1", "2\r\nok\r\n"), cut()),
        (
            "chunks and a length",
            0,
            b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n".to_vec(),
            None,
        ),
        ("another encoding", 61, b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\nok".to_vec(), None),
        ("204 with a body", 0, b"HTTP/1.1 204 No\r\nContent-Length: 2\r\n\r\nok".to_vec(), None),
    ];
    let mut mismatches = Vec::new();
    for (what, curl, response, why) in rows {
        let (address, _server) = serve(response, false).await;
        let result = run_check(address, None).await;
        let as_expected = match &why {
            None => result.0 == ProbeOutcome::Passed,
            Some(why) => result.0 == ProbeOutcome::Failed && result.1 == *why,
        };
        if !as_expected {
            mismatches.push(format!("{what} (curl {curl}): {result:?}, not {why:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}
