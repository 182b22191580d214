//! Tests of the listener over loopback.

use super::{
    listener::{serve, serve_here},
    routes::LIVENESS_DEADLINE,
};
use crate::{
    page::assets::ASSETS,
    source::{CheckTimes, NodeReadings, Scrape, WebSource},
};
use futures_util::future::BoxFuture;
use lvs_api::status::{Status, sample};
use lvs_base::{
    clock::{BootClock, Clock},
    io::{
        scratch::Scratch,
        test_address::free_addr,
        test_clock::{self, StoppedClock},
    },
};
use lvs_config::agent::{HttpConfig, HttpLogin};
use lvs_events::EventHistory;
use lvs_model::state::fixture::name;
use std::{fs, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::watch,
    time::{advance, timeout},
};
use tokio_util::sync::CancellationToken;

struct FakeSource {
    is_member: bool,
}

impl WebSource for FakeSource {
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
        Box::pin(async move {
            Scrape { status: sample::status(), readings: Some(NodeReadings::default()) }
        })
    }

    fn events(&self, _since_unix_ms: u64) -> BoxFuture<'_, EventHistory> {
        Box::pin(async move { EventHistory::default() })
    }

    fn samples_traffic(&self) -> bool {
        false
    }
}

fn config(listen: SocketAddr, login: Option<HttpLogin>) -> HttpConfig {
    HttpConfig { listen, tls: None, login, hosts: vec!["lb.example.org".to_owned()] }
}

async fn exchange(
    address: SocketAddr,
    method_and_path: &str,
    headers: &str,
) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("{method_and_path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes()).await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    Ok(response)
}

/// A listener on the test's own runtime. Time passes only between requests.
struct Server {
    address: SocketAddr,
    problem: watch::Receiver<Option<String>>,
    _clock: StoppedClock,
}

impl Server {
    async fn start(login: Option<HttpLogin>, is_member: bool) -> Self {
        let address = free_addr();
        let (report, mut problem) = watch::channel(Some("not started".to_owned()));
        let source = Arc::new(FakeSource { is_member });
        tokio::spawn(serve_here(config(address, login), name("d1"), source, report));
        problem.changed().await.unwrap();
        assert_eq!(*problem.borrow(), None);
        Self { address, problem, _clock: test_clock::stop() }
    }

    async fn fetch(&self, method_and_path: &str, headers: &str) -> Vec<u8> {
        let response = exchange(self.address, method_and_path, headers).await.unwrap();
        // The next request would wait until idle time has paid for this one's CPU time.
        advance(Duration::from_secs(3600)).await;
        response
    }

    /// Returns the status code and the whole response.
    async fn send(&self, method_and_path: &str, headers: &str) -> (u16, String) {
        let response = String::from_utf8(self.fetch(method_and_path, headers).await).unwrap();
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

#[tokio::test(start_paused = true)]
async fn routes_are_read_only_and_check_the_host() {
    let server = Server::start(None, true).await;
    // A silent client holds up no other.
    let _idle = TcpStream::connect(server.address).await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn metrics_are_compressed_on_request() {
    let server = Server::start(None, true).await;
    let response = server.fetch("GET /metrics", "Host: d1\r\nAccept-Encoding: gzip").await;
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(&response[..end]);
    for field in ["content-encoding: gzip", "vary: accept-encoding", "content-type: text/plain"] {
        assert!(head.contains(field), "{head}");
    }
    let text = io::read_to_string(flate2::read::GzDecoder::new(&response[end + 4..])).unwrap();
    let (_, plain) = server.send("GET /metrics", "Host: d1").await;
    assert_eq!(plain.split_once("\r\n\r\n").unwrap().1, text);
}

#[tokio::test(start_paused = true)]
async fn healthz_follows_the_member() {
    for (is_member, code) in [(true, 200), (false, 503)] {
        let server = Server::start(None, is_member).await;
        assert_eq!(server.send("GET /healthz", "Host: any").await.0, code);
    }
}

#[tokio::test(start_paused = true)]
async fn password_is_required_reloaded_and_throttled() {
    let scratch = Scratch::new();
    let file = scratch.path().join("password");
    let login = HttpLogin { user: "monitor".to_owned(), password_file: file.clone() };
    fs::write(&file, "first\n").unwrap();
    let server = Server::start(Some(login), true).await;
    let start = BootClock.now();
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

    // The limit follows the real clock: ten guesses, and one more every three seconds.
    let mut guesses = 2;
    let refusal = loop {
        match server.with_token("wrong").await {
            401 => guesses += 1,
            code => break code,
        }
        assert!(guesses <= 10 + (BootClock.now() - start).as_secs() / 3, "{guesses} guesses");
    };
    assert_eq!(refusal, 429);
}

#[tokio::test]
async fn thread_serves_once_the_password_file_exists() {
    let scratch = Scratch::new();
    let file = scratch.path().join("password");
    let login = HttpLogin { user: "monitor".to_owned(), password_file: file.clone() };
    let address = free_addr();
    let (report, mut problem) = watch::channel(None);
    let source = Arc::new(FakeSource { is_member: true });
    let stop = CancellationToken::new();
    tokio::spawn(serve(config(address, Some(login)), name("d1"), source, report, stop.clone()));
    let _stop = stop.drop_guard();
    let why = problem.wait_for(Option::is_some).await.unwrap().clone().unwrap();
    assert!(why.starts_with("cannot read"), "{why}");
    fs::write(&file, "first\n").unwrap();
    timeout(Duration::from_secs(300), problem.wait_for(Option::is_none)).await.unwrap().unwrap();

    // The thread's deadlines follow the real clock, so it may refuse a request that took long.
    let start = BootClock.now();
    let response = exchange(address, "GET /healthz", "Host: d1").await;
    let is_served = response.as_ref().is_ok_and(|bytes| bytes.starts_with(b"HTTP/1.1 200"));
    assert!(is_served || BootClock.now() - start >= LIVENESS_DEADLINE, "{response:?}");
}
