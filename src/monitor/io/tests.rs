//! Tests of the listener over loopback.

use super::listener::serve;
use crate::{
    page::assets::ASSETS,
    source::{CheckTimes, Readings, Scrape, Source},
};
use futures_util::future::BoxFuture;
use lvs_api::status::{Status, sample};
use lvs_base::io::{scratch::Scratch, test_address::free_addr};
use lvs_events::EventHistory;
use lvs_model::{
    config::agent::{HttpConfig, HttpLogin},
    state::fixture::name,
};
use std::{fs, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::watch,
    time::sleep,
};
use tokio_util::sync::{CancellationToken, DropGuard};

struct FakeSource {
    is_member: bool,
}

impl Source for FakeSource {
    fn is_member(&self) -> bool {
        self.is_member
    }

    fn status(&self) -> BoxFuture<'_, Status> {
        Box::pin(async move { sample::status() })
    }

    fn check_times(&self) -> BoxFuture<'_, CheckTimes> {
        Box::pin(async move { CheckTimes::new() })
    }

    fn scrape(&self) -> BoxFuture<'_, Scrape> {
        Box::pin(
            async move { Scrape { status: sample::status(), readings: Some(Readings::default()) } },
        )
    }

    fn events(&self, _since_unix_ms: u64) -> BoxFuture<'_, EventHistory> {
        Box::pin(async move { EventHistory::default() })
    }

    fn samples_traffic(&self) -> bool {
        false
    }
}

struct Server {
    address: SocketAddr,
    problem: watch::Receiver<Option<String>>,
    _stop: DropGuard,
}

impl Server {
    fn start(login: Option<HttpLogin>, is_member: bool) -> Self {
        let address = free_addr();
        let hosts = vec!["lb.example.org".to_owned()];
        let config = HttpConfig { listen: address, tls: None, login, hosts };
        let ((report, problem), stop) = (watch::channel(None), CancellationToken::new());
        let source = Arc::new(FakeSource { is_member });
        tokio::spawn(serve(config, name("d1"), source, report, stop.clone()));
        Self { address, problem, _stop: stop.drop_guard() }
    }

    async fn connect(&self) -> TcpStream {
        for _ in 0..1000 {
            match TcpStream::connect(self.address).await {
                Ok(stream) => return stream,
                Err(_) => sleep(Duration::from_millis(20)).await,
            }
        }
        panic!("not listening: {:?}", self.problem.borrow());
    }

    /// Returns the status code and the whole response.
    async fn send(&self, method_and_path: &str, headers: &str) -> (u16, String) {
        let (mut stream, mut response) = (self.connect().await, String::new());
        let request = format!("{method_and_path} HTTP/1.1\r\n{headers}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        (response[9..12].parse().unwrap(), response)
    }

    async fn with_token(&self, token: &str) -> u16 {
        self.send("GET /metrics", &format!("Host: d1\r\nAuthorization: Bearer {token}")).await.0
    }
}

fn paths() -> impl Iterator<Item = &'static str> {
    let data = [
        "/metrics",
        "/data/overview",
        "/data/chart",
        "/data/events",
        "/data/explain?scope=vip&subject=web",
    ];
    ASSETS.iter().map(|(path, ..)| *path).chain(data)
}

#[tokio::test]
async fn routes_are_read_only_and_check_the_host() {
    let server = Server::start(None, true);
    // A silent client holds up no other.
    let _idle = server.connect().await;
    for path in paths() {
        let (code, response) = server.send(&format!("GET {path}"), "Host: lb.example.org:80").await;
        assert_eq!(code, 200, "{path}");
        assert!(response.contains("content-security-policy: default-src 'none';"), "{path}");
        assert_eq!(server.send(&format!("POST {path}"), "Host: localhost").await.0, 405);
        assert_eq!(server.send(&format!("GET {path}"), "Host: example.net").await.0, 421);
    }
    assert_eq!(server.send("GET /v1/rules", "Host: d1").await.0, 404);
    assert_eq!(server.send("GET /data/overview?servers=x", "Host: d1").await.0, 400);
    assert_eq!(server.send("GET /data/overview?sort=colour", "Host: d1").await.0, 400);
}

#[tokio::test]
async fn metrics_are_compressed_on_request() {
    let server = Server::start(None, true);
    let (mut stream, mut response) = (server.connect().await, Vec::new());
    let request = "GET /metrics HTTP/1.1\r\nHost: d1\r\nAccept-Encoding: gzip\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_to_end(&mut response).await.unwrap();
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(&response[..end]);
    for field in ["content-encoding: gzip", "vary: accept-encoding", "content-type: text/plain"] {
        assert!(head.contains(field), "{head}");
    }
    let text = std::io::read_to_string(flate2::read::GzDecoder::new(&response[end + 4..])).unwrap();
    let (_, plain) = server.send("GET /metrics", "Host: d1").await;
    assert_eq!(plain.split_once("\r\n\r\n").unwrap().1, text);
}

#[tokio::test]
async fn healthz_follows_the_member() {
    for (is_member, code) in [(true, 200), (false, 503)] {
        assert_eq!(Server::start(None, is_member).send("GET /healthz", "Host: any").await.0, code);
    }
}

#[tokio::test]
async fn password_is_awaited_required_reloaded_and_throttled() {
    let scratch = Scratch::new();
    let file = scratch.path().join("password");
    let login = HttpLogin { user: "monitor".to_owned(), password_file: file.clone() };
    let mut server = Server::start(Some(login), true);
    let problem = server.problem.wait_for(Option::is_some).await.unwrap().clone().unwrap();
    assert!(problem.starts_with("cannot read"), "{problem}");
    fs::write(&file, "first\n").unwrap();
    for path in paths() {
        assert_eq!(server.send(&format!("GET {path}"), "Host: d1").await.0, 401, "{path}");
    }
    assert_eq!(server.send("GET /healthz", "Host: d1").await.0, 200);
    assert_eq!((server.with_token("first").await, server.problem.borrow().clone()), (200, None));

    fs::write(&file, "").unwrap();
    assert_eq!((server.with_token("").await, server.with_token("first").await), (401, 200));
    assert!(server.problem.borrow().is_some());
    fs::write(&file, "the-second").unwrap();
    assert_eq!(
        (server.with_token("first").await, server.with_token("the-second").await),
        (401, 200)
    );

    for _ in 0..20 {
        server.with_token("wrong").await;
    }
    assert_eq!(server.with_token("wrong").await, 429);
}
