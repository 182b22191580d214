//! End-to-end HTTPS probes against servers with a private CA.

use super::ring_provider;
use crate::{
    probes::io::probe::tests::{probe_slow_server, run_probe},
    result::ProbeOutcome::{self, Failed, Passed, Unable},
};
use lvs_model::{
    CheckKind,
    check::{
        http::{HttpCheck, HttpRequest},
        steps::{StepsCheck, Transport},
        tls::{ClientCertificate, TlsCheck},
    },
};
use rcgen::{BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::{
    RootCertStore, ServerConfig, pki_types::PrivatePkcs8KeyDer, server::WebPkiClientVerifier,
};
use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use time::OffsetDateTime;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

const NAME: &str = "www.example.org";

/// A CA and a directory for its files, which is removed on drop.
struct Pki {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
    directory: PathBuf,
}

impl Pki {
    fn new() -> Self {
        let number = rand::random::<u64>();
        let directory = std::env::temp_dir().join(format!("lvs-agent-tls-{number:x}"));
        std::fs::create_dir_all(&directory).unwrap();
        crate::probes::io::check_files::allow_secrets_in(&directory);
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, format!("CA {number:x}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key).unwrap();
        let pki = Self { issuer: Issuer::new(params, key), certificate, directory };
        pki.write("ca", &pki.certificate.pem());
        pki
    }

    /// Writes a file and returns its path.
    fn write(&self, name: &str, text: &str) -> String {
        std::fs::write(self.directory.join(name), text).unwrap();
        self.path(name)
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// Issues a certificate that expires in `hours`.
    fn signed(&self, hours: i64) -> (Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([NAME.to_owned()]).unwrap();
        params.not_after = OffsetDateTime::now_utc() + time::Duration::hours(hours);
        (params.signed_by(&key, &self.issuer).unwrap(), key)
    }

    /// Issues a client certificate.
    fn client(&self) -> ClientCertificate {
        let (certificate, key) = self.signed(1);
        ClientCertificate {
            certificate: self.write("client", &certificate.pem()),
            key: self.write("key", &key.serialize_pem()),
        }
    }

    /// Serves one request with a certificate that expires in `hours`, optionally requiring a client
    /// certificate from this CA.
    async fn serve(&self, hours: i64, wants_certificates: bool) -> SocketAddr {
        let provider = Arc::new(ring_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap();
        let builder = if wants_certificates {
            let mut roots = RootCertStore::empty();
            roots.add(self.certificate.der().clone()).unwrap();
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                .build()
                .unwrap();
            builder.with_client_cert_verifier(verifier)
        } else {
            builder.with_no_client_auth()
        };
        let (certificate, key) = self.signed(hours);
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = builder.with_single_cert(vec![certificate.der().clone()], key.into()).unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            // The handshake fails if either side rejects the other.
            let Ok(mut stream) = acceptor.accept(stream).await else { return };
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                let Ok(byte) = stream.read_u8().await else { return };
                request.push(byte);
            }
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await;
            let _ = stream.flush().await;
            // Wait for the client to disconnect.
            let _ = stream.read_u8().await;
        });
        address
    }
}

impl Drop for Pki {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

async fn result(address: SocketAddr, tls: TlsCheck) -> (ProbeOutcome, String) {
    let check = HttpCheck { tls: Some(tls), ..HttpRequest::get("/").into() };
    let probed = run_probe(address, CheckKind::Http(check)).await;
    (probed.outcome, probed.reason.to_string())
}

#[tokio::test(start_paused = true)]
async fn certificate_must_be_trusted_and_current() {
    let ours = Pki::new();
    let theirs = Pki::new();
    let of = |pki: &Pki| TlsCheck {
        server_name: Some(NAME.to_owned()),
        ca: Some(pki.path("ca")),
        ..TlsCheck::default()
    };
    for (hours, tls, expected) in [
        (1000, of(&ours), (Passed, "200")),
        (1000, of(&theirs), (Failed, "TLS: invalid peer certificate: UnknownIssuer")),
        // No timestamp: a reason that changes is gossiped to all nodes.
        (-1, of(&ours), (Failed, "TLS: invalid peer certificate: Expired")),
        (-1, TlsCheck::default(), (Passed, "200; certificate has expired or is not valid yet")),
    ] {
        let address = ours.serve(hours, false).await;
        assert_eq!(result(address, tls).await, (expected.0, expected.1.to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn expiring_certificate_warns_but_passes() {
    let pki = Pki::new();
    for (hours, expiry_hours, expected) in [
        (300, 336, "200; certificate expires in 12 days"),
        (300, 24, "200"),
        (-1, 24, "200; certificate has expired or is not valid yet"),
        (-1, 0, "200; certificate has expired or is not valid yet"),
        (300, 0, "200"),
    ] {
        let tls = TlsCheck {
            expiry: (expiry_hours > 0).then(|| Duration::from_secs(expiry_hours * 3600)),
            ..TlsCheck::default()
        };
        let address = pki.serve(hours, false).await;
        assert_eq!(result(address, tls).await, (Passed, expected.to_owned()));
    }
}

#[tokio::test(start_paused = true)]
async fn client_certificate_is_sent_on_request() {
    let ours = Pki::new();
    let theirs = Pki::new();
    let broken = ClientCertificate { key: ours.write("broken", "no key\n"), ..ours.client() };
    for (client, expected) in [
        (Some(ours.client()), Passed),
        (None, Failed),
        (Some(theirs.client()), Failed),
        (Some(broken), Unable),
    ] {
        let address = ours.serve(1000, true).await;
        let (outcome, what) =
            result(address, TlsCheck { client: client.clone(), ..TlsCheck::default() }).await;
        assert_eq!(outcome, expected, "{client:?}: {what}");
    }
}

#[tokio::test(start_paused = true)]
async fn tcp_check_detects_rejection_after_handshake() {
    let pki = Pki::new();
    for (client, expected) in [(Some(pki.client()), Passed), (None, Failed)] {
        let tls = Some(TlsCheck { client, ..TlsCheck::default() });
        let kind =
            CheckKind::Steps(StepsCheck { transport: Transport::Tcp, tls, steps: Vec::new() });
        assert_eq!(run_probe(pki.serve(1000, true).await, kind).await.outcome, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn non_tls_fails_and_silence_times_out() {
    for (response, keep_open, expected) in [
        (
            "220 mail.example.org\r\n",
            true,
            "TLS: received corrupt message of type InvalidContentType",
        ),
        ("", false, "TLS: tls handshake eof"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            // Closing with unread data would reset the connection.
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream.write_all(response.as_bytes()).await;
            while keep_open && stream.read(&mut [0; 4096]).await.is_ok_and(|count| count > 0) {}
        });
        assert_eq!(result(address, TlsCheck::default()).await, (Failed, expected.to_owned()));
    }
    let check = HttpCheck { tls: Some(TlsCheck::default()), ..HttpRequest::get("/").into() };
    let silent = probe_slow_server(CheckKind::Http(check), b"", b"").await;
    assert_eq!(
        (silent.outcome, &*silent.reason.to_string()),
        (Failed, "timeout after 200 ms in TLS handshake")
    );
}

#[tokio::test(start_paused = true)]
async fn errors_do_not_quote_a_file() {
    let pki = Pki::new();
    let path = pki.write("broken", "-----BEGIN s3cret\n");
    for tls in [
        TlsCheck { ca: Some(path.clone()), ..TlsCheck::default() },
        TlsCheck {
            client: Some(ClientCertificate { key: path.clone(), ..pki.client() }),
            ..TlsCheck::default()
        },
    ] {
        let (outcome, reason) = result(pki.serve(1000, false).await, tls).await;
        let is_plain = ["valid PEM", "PEM private key"].iter().any(|end| reason.ends_with(end));
        assert!(outcome == Unable && is_plain, "{reason}");
    }
}
