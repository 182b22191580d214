//! Verifies the peer in a TLS handshake, and keeps its certificate for error messages.

use super::error::TlsError;
use crate::{
    certificate::{self, BadCertificate, Certificate},
    fingerprint::fingerprint,
};
use lvs_model::PublicKey;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{
        CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

/// The CAs that a chain must end in.
#[derive(Clone, Debug)]
pub(super) enum Anchors {
    Roots {
        servers: Arc<RootCertStore>,
        /// `None` if no CA is trusted, in which case no client certificate is requested.
        clients: Option<Arc<dyn ClientCertVerifier>>,
    },
    /// The presented CA with this fingerprint prefix.
    Pinned([u8; 16]),
    /// No CA: the leaf must have this key.
    Key(PublicKey),
    /// No CA, and any key.
    Any,
}

impl Anchors {
    pub(super) fn roots(
        roots: RootCertStore,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let servers = Arc::new(roots);
        if servers.is_empty() {
            return Ok(Anchors::Roots { servers, clients: None });
        }
        let clients =
            WebPkiClientVerifier::builder_with_provider(servers.clone(), provider.clone())
                .allow_unauthenticated()
                // Do not reveal the trusted CAs to every client. Clients have only one certificate
                // anyway.
                .clear_root_hint_subjects()
                .build()
                .map_err(|error| TlsError(error.to_string()))?;
        Ok(Anchors::Roots { servers, clients: Some(clients) })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("no CA in the presented chain matches the join token")]
pub(crate) struct NotPinned;

/// The leaf certificate that the peer presented in one handshake, trusted or not.
#[derive(Debug, Default)]
pub(crate) struct PeerLeaf {
    certificate: OnceLock<Result<Certificate, BadCertificate>>,
    /// The next certificate in its chain (DER).
    issuer: OnceLock<Option<Vec<u8>>>,
}

impl PeerLeaf {
    fn record(&self, leaf: &[u8], intermediates: &[CertificateDer<'_>]) {
        self.certificate.get_or_init(|| Certificate::parse(leaf));
        self.issuer.get_or_init(|| intermediates.first().map(|der| der.to_vec()));
    }

    /// The unverified certificate and its issuer.
    pub(crate) fn with_issuer(&self) -> Option<(Certificate, Vec<u8>)> {
        Some((self.certificate.get()?.as_ref().ok()?.clone(), self.issuer.get()?.clone()?))
    }

    /// Describes the unverified certificate.
    pub(crate) fn describe(&self) -> String {
        match self.certificate.get() {
            None => "it presented no certificate".to_owned(),
            Some(Err(error)) => error.to_string(),
            Some(Ok(shown)) => {
                let owner = &shown.subject;
                let cluster =
                    shown.cluster_id.as_ref().map_or_default(|id| format!(" of cluster {id}"));
                format!("it claims to be {owner}{cluster}, fingerprint {}", shown.fingerprint)
            }
        }
    }
}

/// The verifier for one handshake.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) anchors: Anchors,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) peer_leaf: Arc<PeerLeaf>,
}

/// The methods that rustls requires of both kinds of verifier.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, leaf, signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, leaf, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.peer_leaf.record(leaf, intermediates);
        let roots = match &self.anchors {
            Anchors::Roots { servers, .. } => servers.clone(),
            Anchors::Pinned(pin) => Arc::new(pinned(intermediates, pin)?),
            // The handshake's signature then proves that the server has the private key.
            Anchors::Key(key) => {
                let has_key = Certificate::parse(leaf).is_ok_and(|leaf| leaf.key == Some(*key));
                let other_key = CertificateError::ApplicationVerificationFailure;
                return has_key.then(ServerCertVerified::assertion).ok_or(other_key.into());
            }
            Anchors::Any => return Ok(ServerCertVerified::assertion()),
        };
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(
            &leaf,
            &roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl Verifier {
    /// Verifies a chain for both server and client use, since a node is both.
    pub(super) fn verify_node_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        unix_s: u64,
    ) -> Result<(), TlsError> {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(unix_s));
        let any_name = ServerName::try_from("node.lvs-agent").expect("this is a DNS name");
        let server = self.verify_server_cert(leaf, intermediates, &any_name, &[], now).map(|_| ());
        server
            .and_then(|()| self.verify_client_cert(leaf, intermediates, now).map(|_| ()))
            .map_err(|error| TlsError(describe_error(&error)))
    }

    fn clients(&self) -> Option<&Arc<dyn ClientCertVerifier>> {
        match &self.anchors {
            Anchors::Roots { clients, .. } => clients.as_ref(),
            Anchors::Pinned(_) | Anchors::Key(_) | Anchors::Any => None,
        }
    }
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.clients().is_some()
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients().map_or(&[], |clients| clients.root_hint_subjects())
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.peer_leaf.record(leaf, intermediates);
        match self.clients() {
            Some(clients) => clients.verify_client_cert(leaf, intermediates, now),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    signature_methods!();
}

/// Explains why this node's own chain is invalid.
fn describe_error(error: &Error) -> String {
    let Error::InvalidCertificate(why) = error else { return error.to_string() };
    match why {
        CertificateError::UnknownIssuer => "it is not signed by a trusted CA".to_owned(),
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "it has expired, by this machine's clock".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet, by this machine's clock".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "it lacks the extended key usages serverAuth and clientAuth, which a node needs"
                .to_owned()
        }
        other => other.to_string(),
    }
}

/// Finds the pinned CA in the server's chain and returns it as the only root.
fn pinned(presented: &[CertificateDer<'_>], pin: &[u8; 16]) -> Result<RootCertStore, Error> {
    let is_pinned = |der: &&CertificateDer<'_>| {
        fingerprint(der).0.starts_with(pin)
            && certificate::parse_x509(der).is_ok_and(|x509| certificate::is_authority(&x509))
    };
    let not_pinned =
        || Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(NotPinned))));
    let authority = presented.iter().find(is_pinned).ok_or_else(not_pinned)?;
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone().into_owned()).map_err(|_| not_pinned())?;
    Ok(roots)
}
