//! A TLS client without a certificate that trusts any server, to reach the parsers behind the
//! handshake.

use anyhow::{Context, Result};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use std::{net::TcpStream, sync::Arc};

/// The server name in node certificates.
pub const SERVER_NAME: &str = "node.lvs-agent";

#[derive(Debug)]
struct AcceptAnyCertificate;

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519, SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

#[derive(Clone)]
pub struct AnonymousClient(Arc<ClientConfig>);

impl AnonymousClient {
    pub fn new() -> Result<Self> {
        let provider = Arc::new(lvs_transport::tls::ring_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .context("configure TLS 1.3")?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate))
            .with_no_client_auth();
        Ok(Self(Arc::new(config)))
    }

    /// Wraps `socket` in TLS. The handshake runs on the first read or write, under the socket's
    /// timeouts.
    pub fn connect(&self, socket: TcpStream) -> Result<StreamOwned<ClientConnection, TcpStream>> {
        let name = ServerName::try_from(SERVER_NAME).context("parse the server name")?;
        let connection =
            ClientConnection::new(self.0.clone(), name).context("create the TLS client")?;
        Ok(StreamOwned::new(connection, socket))
    }
}
