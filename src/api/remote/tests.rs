//! Tests of the admin API over TLS on the loopback interface.

use super::*;
use crate::{
    ApplyRequest, Client, ClientError, IdentityRequest, JoinClusterRequest, LeaveRequest,
    RemoteAgent, SecurityAdmin, TokenRequest, Version, fake::Fake, limits::MAX_REQUEST_BYTES,
};
use lvs_base::{
    clock::{BootClock, Clock},
    io::test_clock::{self, StoppedClock},
};
use lvs_model::{Access, Role, Roles};
use lvs_transport::tls::{TlsIdentity, Trust};
use std::assert_matches;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const WEB: &str = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n";

/// Starts a server whose deadlines cannot expire until the clock is dropped.
async fn start(fake: &Arc<Fake>) -> (SocketAddr, StoppedClock) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    // A stopped clock never pays for the CPU time of earlier connections.
    let pace = Pace::with_credit(Duration::from_secs(86_400));
    tokio::spawn(serve_at_pace(
        listener,
        fake.credentials(),
        fake.clone(),
        fake.clone(),
        pace.into(),
        CancellationToken::new(),
    ));
    (address, test_clock::stop())
}

fn client(address: SocketAddr, presented: Option<TlsIdentity>, trusts: &Fake) -> Client {
    let credentials = Credentials::new(
        presented,
        Trust::Authorities(vec![trusts.authority.certificate().to_vec()]),
    )
    .unwrap();
    Client::remote(RemoteAgent { name: address.to_string(), credentials })
}

/// Creates a one-hour certificate from this cluster's CA, issued `ago` in the past.
fn certificate(fake: &Fake, name: &str, access: Access, ago: Duration) -> TlsIdentity {
    let lifetime = Duration::from_secs(3600);
    let now = BootClock.unix_now() - ago;
    let (leaf, key) =
        fake.authority.issue_identity("c1", &name.parse().unwrap(), access, lifetime, now).unwrap();
    TlsIdentity { chain: vec![leaf.der], key }
}

/// Creates a client with a registered identity.
async fn registered(fake: &Fake, address: SocketAddr, name: &str, access: Access) -> Client {
    client(address, Some(identity(fake, name, access).await), fake)
}

async fn identity(fake: &Fake, name: &str, access: Access) -> TlsIdentity {
    let request = IdentityRequest { name: name.parse().unwrap(), access, ttl_s: 3600 };
    let bundle = fake.create_identity(request).await.unwrap().bundle;
    // Concurrent tests use the same identity name.
    let file = std::env::temp_dir().join(format!(
        "lvs-agent-{}-{name}-{:x}.pem",
        std::process::id(),
        rand::random::<u64>()
    ));
    std::fs::write(&file, bundle).unwrap();
    let (mut chain, key) = lvs_transport::files::external(&file, &file).unwrap();
    std::fs::remove_file(&file).unwrap();
    chain.truncate(1);
    TlsIdentity { chain, key }
}

fn apply_request(text: &str) -> ApplyRequest {
    ApplyRequest {
        more_files: Vec::new(),
        file_name: "c.toml".to_owned(),
        text: text.to_owned(),
        base_revision: None,
        prune: false,
        strict: false,
        options: crate::ChangeOptions::default(),
    }
}

fn token_request() -> TokenRequest {
    TokenRequest {
        ttl_s: 3600,
        uses: 1,
        roles: Roles::new([Role::RealServer]).unwrap(),
        labels: Default::default(),
    }
}

fn refusal<T: std::fmt::Debug>(response: Result<T, ClientError>) -> (u16, String) {
    match response.unwrap_err() {
        ClientError::Refused { code, body } => (code, body.error),
        other => panic!("{other}"),
    }
}

fn trust_error<T: std::fmt::Debug>(response: Result<T, ClientError>) -> String {
    match response.unwrap_err() {
        ClientError::NotTrusted { reason, .. } => reason,
        other => panic!("{other}"),
    }
}

#[tokio::test(start_paused = true)]
async fn read_only_identity_cannot_change() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let reader = registered(&fake, address, "grafana", Access::ReadOnly).await;
    assert!(reader.status().await.unwrap().cluster.is_some());
    assert_eq!(reader.version().await.unwrap(), Version::current());
    assert!(reader.export().await.unwrap().contains("revision 0"));
    let (code, reason) = refusal(reader.apply(&apply_request(WEB)).await);
    assert_eq!((code, reason.contains("grafana has read-only access")), (403, true), "{reason}");
    assert_eq!(fake.rules.lock().unwrap().0, 0);
    assert_eq!(refusal(reader.create_token(&token_request()).await).0, 403);
    assert_eq!(refusal(reader.tokens().await).0, 403);
    assert_eq!(refusal(reader.identities().await).0, 403);
    assert_eq!(refusal(reader.remove_node(&"r3".parse().unwrap()).await).0, 403);
    assert_eq!(refusal(reader.allow_node(&"r3".parse().unwrap()).await).0, 403);
    assert_eq!(refusal(reader.leave(&LeaveRequest::default()).await).0, 403);
    assert!(fake.tokens().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn history_names_the_identity_and_shows_no_secret() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let with_secrets = |byte: &str| {
        let key = byte.repeat(32);
        format!(
            "{WEB}[vip.vrrp]\nvrid = 51\nauth_hmac.keys = {{ 1 = 'hex:{key}' }}\n[[service]]\n\
             name = 'http'\nvip = 'web'\nport = 80\n\
             check = {{ type = 'http', headers = {{ authorization = '{key}' }} }}\n"
        )
    };
    let admin = registered(&fake, address, "ann", Access::Admin).await;
    for text in [with_secrets("0f"), with_secrets("1e"), WEB.to_owned()] {
        admin.apply(&apply_request(&text)).await.unwrap();
    }
    let reader = registered(&fake, address, "grafana", Access::ReadOnly).await;
    let query = crate::HistoryQuery { changes: true, ..Default::default() };
    let history = reader.history(query).await.unwrap();
    let entries = history.revisions.iter();
    let entries: Vec<_> =
        entries.map(|one| (&*one.author, one.changes.as_ref().unwrap().len())).collect();
    assert_eq!(entries, [("ann", 2); 3]);
    let diff = reader.diff(crate::DiffQuery { from: Some(1), to: Some(2) }).await.unwrap();
    let export = reader.export_revision(Some(1)).await.unwrap();
    let shown = format!("{history:?} {diff:?} {export} {:?}", fake.revisions);
    assert!(!shown.contains("0f0f") && !shown.contains("1e1e"), "{shown}");
    assert_eq!(refusal(reader.rollback(&Default::default()).await).0, 403);
    assert_eq!(refusal(reader.confirm(Default::default()).await).0, 403);
    admin.rollback(&Default::default()).await.unwrap();
    assert_eq!(admin.export().await.unwrap().matches(&"1e".repeat(32)).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn export_hides_vrrp_keys_from_read_only_identities() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let key = format!("hex:{}", "0f".repeat(32));
    let signed =
        format!("{WEB}[vip.vrrp]\nvrid = 51\n[vip.vrrp.auth_hmac]\nkeys = {{ 1 = \"{key}\" }}\n");
    let admin = registered(&fake, address, "ann", Access::Admin).await;
    admin.apply(&apply_request(&signed)).await.unwrap();
    assert!(admin.export().await.unwrap().contains(&key));
    let shown =
        registered(&fake, address, "grafana", Access::ReadOnly).await.export().await.unwrap();
    assert!(shown.contains("keys = { 1 = \"hidden\" }") && !shown.contains("0f0f"), "{shown}");
    assert_eq!(
        refusal(admin.apply(&apply_request(&shown)).await).0,
        422,
        "applying it would delete the key"
    );
    assert!(admin.export().await.unwrap().contains(&key));
}

#[tokio::test(start_paused = true)]
async fn remote_admin_cannot_use_local_only_routes() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let admin = registered(&fake, address, "ann", Access::Admin).await;
    assert_eq!(admin.apply(&apply_request(WEB)).await.unwrap().revision, 1);
    let token = admin.create_token(&token_request()).await.unwrap();
    admin.revoke_token(token.status.id).await.unwrap();
    assert_eq!(refusal(admin.revoke_token(token.status.id).await).0, 409);
    admin.remove_node(&"r3".parse().unwrap()).await.unwrap();
    admin.allow_node(&"r3".parse().unwrap()).await.unwrap();
    let request =
        JoinClusterRequest { seeds: vec!["10.0.0.11:7400".parse().unwrap()], token: None };
    assert_eq!(refusal(admin.join(&request).await).0, 403);
    assert_eq!(refusal(admin.leave(&LeaveRequest::default()).await).0, 403);
    assert_eq!(refusal(admin.withdraw().await).0, 403);
    assert_eq!(refusal(admin.restart_worker().await).0, 403);
    let names: Vec<String> =
        admin.identities().await.unwrap().iter().map(|known| known.name.to_string()).collect();
    assert_eq!(names, ["ann"]);
}

#[tokio::test(start_paused = true)]
async fn revocation_applies_to_the_next_request() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let admin = registered(&fake, address, "ann", Access::Admin).await;
    admin.status().await.unwrap();
    fake.revoke_identity("ann".parse().unwrap()).await.unwrap();
    let (code, reason) = refusal(admin.status().await);
    assert_eq!((code, reason.as_str()), (403, "the certificate of ann was revoked"));
    // Signed by the CA, but not registered.
    let unknown =
        client(address, Some(certificate(&fake, "bob", Access::Admin, Duration::ZERO)), &fake);
    assert_eq!(refusal(unknown.status().await).0, 403);
}

#[tokio::test(start_paused = true)]
async fn missing_certificate_gets_401_with_a_hint() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let anonymous = client(address, None, &fake);
    for (code, reason) in [
        refusal(anonymous.status().await),
        refusal(anonymous.version().await),
        refusal(anonymous.leave(&LeaveRequest::default()).await),
        refusal(anonymous.apply(&apply_request(&"x".repeat(1 << 20))).await),
    ] {
        assert_eq!(code, 401);
        assert!(reason.contains("lvs-agent identity create"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_reject_another_clusters_certificate() {
    let fake = Arc::new(Fake::default());
    let other = Fake::default();
    let (address, _clock) = start(&fake).await;
    let foreign =
        client(address, Some(certificate(&other, "ann", Access::Admin, Duration::ZERO)), &fake);
    let reason = trust_error(foreign.status().await);
    assert!(reason.contains("rejected our certificate"), "{reason}");
    let misled =
        client(address, Some(certificate(&fake, "ann", Access::Admin, Duration::ZERO)), &other);
    let reason = trust_error(misled.status().await);
    assert!(reason.contains("another cluster's CA"), "{reason}");
    let late = client(
        address,
        Some(certificate(&fake, "ann", Access::Admin, Duration::from_secs(7200))),
        &fake,
    );
    let reason = trust_error(late.status().await);
    assert!(reason.contains("expired"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn oversized_body_gets_413() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let admin = registered(&fake, address, "ann", Access::Admin).await;
    assert_eq!(
        refusal(admin.apply(&apply_request(&"x".repeat(MAX_REQUEST_BYTES + (1 << 20)))).await).0,
        413
    );
    admin.status().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn connection_failures_are_not_trust_errors() {
    let _clock = test_clock::stop();
    let fake = Fake::default();
    // Bound but not listening, so that no other test takes the port.
    let unlistened = tokio::net::TcpSocket::new_v4().unwrap();
    unlistened.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = unlistened.local_addr().unwrap();
    assert_matches!(
        client(address, None, &fake).status().await,
        Err(ClientError::ServerNotReachable { .. })
    );
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap();
    tokio::spawn(async move { while silent.accept().await.is_ok() {} });
    assert_matches!(
        client(address, None, &fake).status().await,
        Err(ClientError::ServerNotReachable { .. })
    );
}

#[tokio::test(start_paused = true)]
async fn slow_clients_are_disconnected() {
    let fake = Arc::new(Fake::default());
    let (address, clock) = start(&fake).await;
    drop(clock);
    let started = tokio::time::Instant::now();
    let mut idle = TcpStream::connect(address).await.unwrap();
    let mut response = Vec::new();
    let _ = idle.read_to_end(&mut response).await;
    assert_eq!(response, b"", "no response without a handshake");
    assert!(started.elapsed() >= HANDSHAKE_DEADLINE, "{:?}", started.elapsed());

    let trust = Trust::Authorities(vec![fake.authority.certificate().to_vec()]);
    let credentials =
        Credentials::new(Some(certificate(&fake, "ann", Access::Admin, Duration::ZERO)), trust)
            .unwrap();
    let clock = test_clock::stop();
    let (mut slow, _) =
        handshake::connect(TcpStream::connect(address).await.unwrap(), &credentials).await.unwrap();
    slow.write_all(b"GET /v1/sta").await.unwrap();
    let started = tokio::time::Instant::now();
    drop(clock);
    let _ = slow.read_to_end(&mut response).await;
    assert!(!String::from_utf8_lossy(&response).contains("200 OK"));
    assert!(started.elapsed() >= READ_DEADLINE, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn revocation_during_a_request_rejects_it() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let trust = Trust::Authorities(vec![fake.authority.certificate().to_vec()]);
    let credentials =
        Credentials::new(Some(identity(&fake, "ann", Access::Admin).await), trust).unwrap();
    let (mut stream, _) =
        handshake::connect(TcpStream::connect(address).await.unwrap(), &credentials).await.unwrap();
    let body = serde_json::to_string(&token_request()).unwrap();
    let head = format!(
        "POST /v1/tokens HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nExpect: 100-continue\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut interim = [0; 25];
    stream.read_exact(&mut interim).await.unwrap();
    assert!(
        interim.starts_with(b"HTTP/1.1 100"),
        "the head should be accepted: {}",
        String::from_utf8_lossy(&interim)
    );
    fake.revoke_identity("ann".parse().unwrap()).await.unwrap();
    stream.write_all(body.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    let response = String::from_utf8_lossy(&response);
    assert!(response.starts_with("HTTP/1.1 403") && response.contains("was revoked"), "{response}");
    assert!(fake.tokens().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn one_address_cannot_take_all_slots() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let mut idle = Vec::new();
    for _ in 0..MAX_PER_SOURCE {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    let mut one_more = TcpStream::connect(address).await.unwrap();
    let mut response = Vec::new();
    let _ = one_more.read_to_end(&mut response).await;
    assert_eq!(response, b"", "closed at once");
    let elsewhere = tokio::net::TcpSocket::new_v4().unwrap();
    elsewhere.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut elsewhere = elsewhere.connect(address).await.unwrap();
    elsewhere
        .write_all(b"not tls, but it is read and answered with an alert\r\n\r\n")
        .await
        .unwrap();
    let _ = elsewhere.read_to_end(&mut response).await;
    assert!(!response.is_empty(), "another address should still get a slot");
}

#[tokio::test(start_paused = true)]
async fn response_reaches_a_client_that_writes_first() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let mut eager = TcpStream::connect(address).await.unwrap();
    let line = b"POST /v1/apply HTTP/1.1\r\n";
    eager
        .write_all(&line.repeat((8 << 20) / line.len()))
        .await
        .expect("closing over unread bytes would reset the connection");
    let mut response = Vec::new();
    eager.read_to_end(&mut response).await.unwrap();
    assert_eq!(response.first(), Some(&21), "a TLS alert");
}

#[tokio::test(start_paused = true)]
async fn oversized_head_gets_431() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let trust = Trust::Authorities(vec![fake.authority.certificate().to_vec()]);
    let credentials =
        Credentials::new(Some(certificate(&fake, "ann", Access::Admin, Duration::ZERO)), trust)
            .unwrap();
    let (mut stream, _) =
        handshake::connect(TcpStream::connect(address).await.unwrap(), &credentials).await.unwrap();
    let head = format!(
        "GET /v1/status HTTP/1.1\r\nHost: x\r\nX-Long: {}\r\n\r\n",
        "x".repeat(2 * MAX_HEAD_BYTES)
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response).await;
    assert!(
        String::from_utf8_lossy(&response).starts_with("HTTP/1.1 431"),
        "{}",
        String::from_utf8_lossy(&response)
    );
}

#[tokio::test(start_paused = true)]
async fn only_a_read_only_plan_has_lower_limits() {
    let fake = Arc::new(Fake::default());
    let (address, _clock) = start(&fake).await;
    let reader = registered(&fake, address, "ci", Access::ReadOnly).await;
    let admin = registered(&fake, address, "ops", Access::Admin).await;
    let plan = |text: String| crate::PlanRequest {
        file_name: "c.toml".to_owned(),
        text,
        more_files: Vec::new(),
        prune: false,
        drain_s: None,
    };
    assert_eq!(reader.plan(&plan(WEB.to_owned())).await.unwrap().changes.len(), 1);
    let long = plan(format!("{WEB}#{}", "x".repeat(MAX_REQUEST_BYTES / 16)));
    assert_eq!(refusal(reader.plan(&long).await).0, 413);
    assert!(admin.plan(&long).await.is_ok());
    let dense = plan(format!("a = [{}]", "{a=1},".repeat(20_000)));
    for (client, problem) in [(reader, "for read-only clients"), (admin, "has no key `a`")] {
        let Err(ClientError::Refused { body, .. }) = client.plan(&dense).await else { panic!() };
        assert!(body.details[0].contains(problem), "{body:?}");
    }
}
