//! Tests of TLS handshakes over loopback.

use super::*;
use crate::{
    authority::{Authority, NODE_LIFETIME, NodeSubject, request},
    certificate::CertificateSubject,
    node_key::NodeKey,
    tls::{TlsIdentity, Trust},
    token::JoinToken,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{Access, NodeId, Role, Roles};
use rustls::{
    HandshakeKind, ProtocolVersion,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use std::time::Duration;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use zeroize::Zeroizing;

const DAY: Duration = Duration::from_secs(86_400);

/// A cluster with a built-in CA.
struct Cluster {
    id: &'static str,
    ca: Authority,
}

impl Cluster {
    fn new(id: &'static str) -> Self {
        Self { id, ca: Authority::generate(id, now()) }
    }

    fn trust(&self) -> Trust {
        Trust::Authorities(vec![self.ca.certificate().to_vec()])
    }

    fn presented(&self, name: &str, at: Duration) -> TlsIdentity {
        let key = NodeKey::generate();
        let roles = Roles::new([Role::Director]).unwrap();
        let subject = NodeSubject {
            cluster_id: self.id,
            name: &name.parse().unwrap(),
            id: NodeId(1),
            roles: &roles,
        };
        let signed = self.ca.sign_node(&request(&key), &subject, at).unwrap();
        TlsIdentity {
            chain: vec![signed.der, self.ca.certificate().to_vec()],
            key: Zeroizing::new(key.pkcs8().to_vec()),
        }
    }

    fn node_at(&self, name: &str, at: Duration) -> Credentials {
        Credentials::new(Some(self.presented(name, at)), self.trust()).unwrap()
    }

    fn node(&self, name: &str) -> Credentials {
        self.node_at(name, now())
    }

    fn anonymous(&self) -> Credentials {
        Credentials::new(None, self.trust()).unwrap()
    }

    fn joining(&self) -> Credentials {
        Credentials::new(None, Trust::Pinned(JoinToken::generate(self.ca.fingerprint()).pin()))
            .unwrap()
    }
}

fn now() -> Duration {
    BootClock.unix_now()
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (client, server) =
        tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (server.unwrap().0, client.unwrap())
}

type Accepted = io::Result<(TlsStream, Option<Certificate>)>;
type Connected = io::Result<(TlsStream, Certificate)>;

/// Runs a handshake and returns the result on both sides.
async fn handshake(server: &Credentials, client: &Credentials) -> (Accepted, Connected) {
    let (inward, outward) = pair().await;
    tokio::join!(accept(inward, server), connect(outward, client))
}

fn error_text<T>(result: io::Result<T>) -> String {
    result.err().expect("expected a rejection").to_string()
}

fn name(certificate: &Certificate) -> &str {
    match &certificate.subject {
        CertificateSubject::Node { name, .. } => name.as_str(),
        CertificateSubject::Identity { name, .. } => name.as_str(),
    }
}

async fn echo(from: &mut TlsStream, to: &mut TlsStream) {
    from.write_all(b"hello").await.unwrap();
    from.flush().await.unwrap();
    let mut read = [0; 5];
    to.read_exact(&mut read).await.unwrap();
    assert_eq!(&read, b"hello");
}

/// Expects the server to reject the client. Returns the server's error and that of the client's
/// first read.
async fn expect_client_rejected(server: &Credentials, client: &Credentials) -> (String, String) {
    let (accepted, connected) = handshake(server, client).await;
    let (mut stream, _) = connected.unwrap();
    let read = stream.read_u8().await.map_err(explain);
    (error_text(accepted), error_text(read))
}

#[tokio::test]
async fn nodes_authenticate_each_other() {
    let cluster = Cluster::new("c1");
    let (accepted, connected) = handshake(&cluster.node("d1"), &cluster.node("d2")).await;
    let (mut server, server_view) = accepted.unwrap();
    let (mut client, client_view) = connected.unwrap();
    assert_eq!((name(&client_view), name(&server_view.unwrap())), ("d1", "d2"));
    assert_eq!(client.get_ref().1.protocol_version(), Some(ProtocolVersion::TLSv1_3));
    echo(&mut client, &mut server).await;
    echo(&mut server, &mut client).await;
}

#[tokio::test]
async fn client_without_certificate_is_anonymous() {
    let cluster = Cluster::new("c1");
    let (accepted, connected) = handshake(&cluster.node("d1"), &cluster.anonymous()).await;
    assert_eq!(accepted.unwrap().1, None);
    assert_eq!(name(&connected.unwrap().1), "d1");
}

#[tokio::test]
async fn different_clusters_reject_each_other() {
    let ours = Cluster::new("ours");
    let theirs = Cluster::new("theirs");
    let (accepted, connected) = handshake(&theirs.node("d9"), &ours.node("d1")).await;
    let connected = error_text(connected);
    assert!(connected.contains("by another cluster's CA"), "{connected}");
    assert!(connected.contains("it claims to be node d9 of cluster theirs"), "{connected}");
    let accepted = error_text(accepted);
    assert!(
        accepted.contains("rejected our certificate: it does not trust the issuing CA"),
        "{accepted}"
    );

    // A client that trusts both CAs is still rejected by the server.
    let trusting =
        Trust::Authorities(vec![theirs.ca.certificate().to_vec(), ours.ca.certificate().to_vec()]);
    let trusting = Credentials::new(Some(ours.presented("d1", now())), trusting).unwrap();
    let (server_error, client_error) = expect_client_rejected(&theirs.node("d9"), &trusting).await;
    assert!(server_error.contains("by another cluster's CA"), "{server_error}");
    assert!(server_error.contains("it claims to be node d1 of cluster ours"), "{server_error}");
    assert!(
        client_error.contains("rejected our certificate: it does not trust the issuing CA"),
        "{client_error}"
    );
}

#[tokio::test]
async fn forged_ca_with_same_name_is_rejected() {
    let ours = Cluster::new("c1");
    let forger = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let issuer =
        rcgen::Issuer::from_ca_cert_der(&CertificateDer::from(ours.ca.certificate()), &forger)
            .unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(rcgen::DnType::CommonName, "d1");
    params.distinguished_name.push(rcgen::DnType::OrganizationalUnitName, "lvs-director");
    params.use_authority_key_identifier_extension = true;
    let forged = params.signed_by(&key, &issuer).unwrap().der().to_vec();
    let chain = vec![forged, ours.ca.certificate().to_vec()];
    let forged = Credentials::new(
        Some(TlsIdentity { chain, key: Zeroizing::new(key.serialize_der()) }),
        ours.trust(),
    )
    .unwrap();
    for client in [ours.node("d2"), ours.joining()] {
        let message = error_text(handshake(&forged, &client).await.1);
        assert!(message.contains("not signed by the CA that it names"), "{message}");
    }
    let (server_error, client_error) = expect_client_rejected(&ours.node("d2"), &forged).await;
    assert!(server_error.contains("not signed by the CA that it names"), "{server_error}");
    assert!(client_error.contains("rejected our certificate"), "{client_error}");
}

#[tokio::test]
async fn trusted_certificate_without_subject_is_rejected() {
    let root = CertificateDer::from_pem_slice(include_bytes!("../../testdata/root.pem")).unwrap();
    let chain = CertificateDer::pem_slice_iter(include_bytes!("../../testdata/wrong.pem"))
        .take(1)
        .map(Result::unwrap)
        .collect();
    let key = PrivateKeyDer::from_pem_slice(include_bytes!("../../testdata/ed25519.key")).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(root.clone()).unwrap();
    let provider = Arc::new(crate::tls::ring_provider());
    let nameless = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap();
    let nameless = TlsAcceptor::from(Arc::new(
        nameless.with_no_client_auth().with_single_cert(chain, key).unwrap(),
    ));
    let client = Credentials::new(None, Trust::Authorities(vec![root.to_vec()])).unwrap();
    let (inward, outward) = pair().await;
    let (_, connected) = tokio::join!(nameless.accept(inward), connect(outward, &client));
    let message = error_text(connected);
    assert!(
        message.contains("cannot identify the peer") && message.contains("its subject has no CN"),
        "{message}"
    );
}

#[tokio::test]
async fn validity_errors_name_both_times() {
    let cluster = Cluster::new("c1");
    let expired = cluster.node_at("old", now() - NODE_LIFETIME - DAY);
    let early = cluster.node_at("new", now() + 3 * DAY);
    let good = cluster.node("d1");
    for (wrong, ours, theirs) in [
        (
            &expired,
            "has expired: valid until ",
            "by the peer's clock the certificate has expired or is not valid yet",
        ),
        (
            &early,
            "is not valid yet: valid from ",
            "by the peer's clock the certificate has expired or is not valid yet",
        ),
    ] {
        let (accepted, connected) = handshake(wrong, &good).await;
        let connected = error_text(connected);
        let accepted = error_text(accepted);
        assert!(connected.contains(ours) && connected.contains("local time is 2"), "{connected}");
        assert!(accepted.contains(theirs), "{accepted}");
        let (server_error, client_error) = expect_client_rejected(&good, wrong).await;
        assert!(server_error.contains(ours), "{server_error}");
        assert!(client_error.contains(theirs), "{client_error}");
    }
}

#[tokio::test]
async fn token_pins_its_cluster() {
    let ours = Cluster::new("ours");
    let theirs = Cluster::new("theirs");
    let (accepted, connected) = handshake(&ours.node("d1"), &ours.joining()).await;
    assert_eq!((name(&connected.unwrap().1), accepted.unwrap().1), ("d1", None));

    let message = error_text(handshake(&theirs.node("d9"), &ours.joining()).await.1);
    assert!(message.contains("not in the cluster that issued the join token"), "{message}");
    assert!(message.contains("node d9 of cluster theirs"), "{message}");

    // Validity dates are checked with a pin too.
    let message = error_text(
        handshake(&ours.node_at("d1", now() - NODE_LIFETIME - DAY), &ours.joining()).await.1,
    );
    assert!(message.contains("has expired"), "{message}");
}

#[tokio::test]
async fn pinned_certificate_must_be_a_presented_ca() {
    let cluster = Cluster::new("c1");
    let mut presented = cluster.presented("d1", now());
    let leaf = crate::fingerprint::fingerprint(&presented.chain[0]);
    presented.chain.insert(1, presented.chain[0].clone());
    let server = Credentials::new(Some(presented), cluster.trust()).unwrap();
    let pinned = Credentials::new(None, Trust::Pinned(JoinToken::generate(leaf).pin())).unwrap();
    let message = error_text(handshake(&server, &pinned).await.1);
    assert!(message.contains("it has a different CA"), "{message}");

    let mut presented = cluster.presented("d1", now());
    presented.chain.truncate(1);
    let without = Credentials::new(Some(presented), cluster.trust()).unwrap();
    assert!(
        error_text(handshake(&without, &cluster.joining()).await.1)
            .contains("it has a different CA")
    );
}

#[tokio::test]
async fn remote_identity_is_client_only() {
    let cluster = Cluster::new("c1");
    let (made, key) = cluster
        .ca
        .issue_identity("c1", &"alice".parse().unwrap(), Access::Admin, DAY, now())
        .unwrap();
    let presented = TlsIdentity { chain: vec![made.der, cluster.ca.certificate().to_vec()], key };
    let alice = Credentials::new(Some(presented), cluster.trust()).unwrap();
    let (accepted, _) = handshake(&cluster.node("d1"), &alice).await;
    assert_eq!(name(&accepted.unwrap().1.unwrap()), "alice");
    let message = error_text(handshake(&alice, &cluster.node("d1")).await.1);
    assert!(message.contains("its certificate has the wrong key usage"), "{message}");
}

#[tokio::test]
async fn new_credentials_apply_only_to_new_connections() {
    let old = Cluster::new("c1");
    let new = Cluster::new("c1");
    let server = old.node("d1");
    let client = old.node("d2");
    let (accepted, connected) = handshake(&server, &client).await;
    let mut inward = accepted.unwrap().0;
    let mut outward = connected.unwrap().0;

    // Both trust both CAs, then the server switches, then the old CA is dropped.
    let both =
        Trust::Authorities(vec![old.ca.certificate().to_vec(), new.ca.certificate().to_vec()]);
    client.clone().replace(Some(old.presented("d2", now())), both.clone()).unwrap();
    server.replace(Some(new.presented("d1", now())), both.clone()).unwrap();
    let (accepted, connected) = handshake(&server, &client).await;
    assert!(accepted.is_ok() && connected.is_ok());
    server.replace(Some(new.presented("d1", now())), new.trust()).unwrap();
    let (server_error, _) = expect_client_rejected(&server, &client).await;
    assert!(server_error.contains("not trusted any more"), "{server_error}");
    client.replace(Some(new.presented("d2", now())), new.trust()).unwrap();
    let (accepted, connected) = handshake(&server, &client).await;
    assert!(accepted.is_ok() && connected.is_ok());

    echo(&mut outward, &mut inward).await;
    echo(&mut inward, &mut outward).await;
}

#[tokio::test]
async fn invalid_replacement_keeps_old_credentials() {
    let cluster = Cluster::new("c1");
    let server = cluster.node("d1");
    let mut mixed = cluster.presented("d1", now());
    mixed.key = Zeroizing::new(NodeKey::generate().pkcs8().to_vec());
    let error = server.replace(Some(mixed), cluster.trust()).unwrap_err().to_string();
    assert!(
        error.contains("the certificate (fingerprint ") && error.contains("do not match"),
        "{error}"
    );
    let leaf = cluster.presented("d1", now()).chain.remove(0);
    assert!(
        server
            .replace(None, Trust::Authorities(vec![leaf]))
            .unwrap_err()
            .to_string()
            .contains("not a CA certificate")
    );
    assert!(handshake(&server, &cluster.node("d2")).await.0.is_ok());
}

#[tokio::test]
async fn sessions_are_never_resumed() {
    let cluster = Cluster::new("c1");
    let server = cluster.node("d1");
    let client = cluster.node("d2");
    for _ in 0..3 {
        let (accepted, connected) = handshake(&server, &client).await;
        let mut inward = accepted.unwrap().0;
        let mut outward = connected.unwrap().0;
        echo(&mut inward, &mut outward).await;
        assert_eq!(outward.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
    }
    // Not even when one configuration is reused.
    let config = client.client();
    for _ in 0..2 {
        let (inward, outward) = pair().await;
        let connector = TlsConnector::from(config.clone());
        let (accepted, connected) = tokio::join!(
            accept(inward, &server),
            connector.connect("x".try_into().unwrap(), outward)
        );
        let mut inward = accepted.unwrap().0;
        let mut outward = TlsStream::from(connected.unwrap());
        echo(&mut inward, &mut outward).await;
        assert_eq!(outward.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[tokio::test]
async fn external_pki_certificates_work() {
    let openssl = |chain: &str, key: &str| {
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes())
            .map(|der| der.unwrap().to_vec())
            .collect();
        let key = Zeroizing::new(
            PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap().secret_der().to_vec(),
        );
        let root = CertificateDer::from_pem_slice(include_bytes!("../../testdata/root.pem"))
            .unwrap()
            .to_vec();
        Credentials::new(Some(TlsIdentity { chain, key }), Trust::Authorities(vec![root])).unwrap()
    };
    let rsa = openssl(
        include_str!("../../testdata/rsa.pem"),
        include_str!("../../testdata/rsa-pkcs1.key"),
    );
    let ec =
        openssl(include_str!("../../testdata/ec.pem"), include_str!("../../testdata/ec-sec1.key"));
    let admin = openssl(
        include_str!("../../testdata/ed25519.pem"),
        include_str!("../../testdata/ed25519.key"),
    );
    for (server, client, expected) in
        [(&rsa, &ec, "w1"), (&ec, &rsa, "d1"), (&rsa, &admin, "alice")]
    {
        let (accepted, connected) = handshake(server, client).await;
        assert_eq!(name(&accepted.unwrap().1.unwrap()), expected);
        assert!(connected.is_ok());
    }
    assert!(error_text(handshake(&admin, &rsa).await.1).contains("wrong key usage"));
    let ours = Cluster::new("c1");
    let message = error_text(handshake(&rsa, &ours.node("d1")).await.1);
    assert!(
        message.contains("by another cluster's CA")
            && message.contains("it claims to be node d1, fingerprint"),
        "{message}"
    );
}

#[tokio::test]
async fn non_tls_and_missing_certificate_are_distinguished() {
    let cluster = Cluster::new("c1");
    let message = |reply: &'static [u8]| {
        let client = cluster.node("d1");
        async move {
            let (mut inward, outward) = pair().await;
            let other = async {
                inward.write_all(reply).await.unwrap();
                inward.shutdown().await.unwrap();
                let mut rest = Vec::new();
                let _ = inward.read_to_end(&mut rest).await;
            };
            error_text(tokio::join!(connect(outward, &client), other).0)
        }
    };
    let http = message(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    assert!(http.contains("does not use TLS"), "{http}");
    let closed = message(b"").await;
    assert!(closed.contains("closed the connection during the TLS handshake"), "{closed}");

    let (accepted, connected) = handshake(&cluster.anonymous(), &cluster.node("d1")).await;
    let accepted = error_text(accepted);
    let connected = error_text(connected);
    assert!(accepted.contains("this node has no certificate yet"), "{accepted}");
    assert!(connected.contains("has no certificate yet"), "{connected}");
}

#[tokio::test]
async fn empty_trust_list_treats_clients_as_anonymous() {
    let cluster = Cluster::new("c1");
    let trusting_none =
        Credentials::new(Some(cluster.presented("d1", now())), Trust::Authorities(Vec::new()))
            .unwrap();
    let (accepted, _) = handshake(&trusting_none, &cluster.node("d2")).await;
    assert_eq!(accepted.unwrap().1, None);
    assert!(
        error_text(handshake(&cluster.node("d2"), &trusting_none).await.1)
            .contains("another cluster's CA")
    );
}

#[test]
fn debug_hides_private_keys() {
    let cluster = Cluster::new("c1");
    let shown = format!("{:?} {:?}", cluster.node("d1"), cluster.anonymous());
    assert!(
        shown.starts_with("certificate ") && shown.ends_with(" no certificate") && shown.len() < 60,
        "{shown}"
    );
}
