//! This process's TLS credentials (rustls, ring): its certificate and trusted CAs, replaceable
//! without closing connections.
//!
//! - TLS 1.3 only, without resumption, tickets or early data, so each connection does a full
//!   handshake with the current credentials.
//! - Both sides verify the peer's chain, dates and key usage (serverAuth, clientAuth), but no host
//!   name. The caller compares the certificate's subject with the member list.
//! - The validity dates of CAs are ignored: a CA is trusted while it is in the list.

mod error;
mod verify;

pub use error::TlsError;
pub(super) use verify::{NotPinned, PeerLeaf};

use super::{
    certificate::{self, Certificate},
    fingerprint::fingerprint,
};
use lvs_model::{Fingerprint, PublicKey};
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::{ResolvesClientCert, Resumption},
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer},
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert},
    sign::CertifiedKey,
    version::TLS13,
};
use std::{
    fmt,
    sync::{Arc, PoisonError, RwLock},
};
use verify::{Anchors, Verifier};
use zeroize::Zeroizing;

/// Limit on both the chain length and the number of trusted CAs.
pub const MAX_CERTIFICATES: usize = 16;

/// A certificate chain, leaf first, with its private key.
pub struct TlsIdentity {
    /// DER, leaf first. The built-in CA's certificate comes last, for nodes that join with a token.
    pub chain: Vec<Vec<u8>>,
    /// PKCS#8. External certificates may also use PKCS#1 (RSA) or SEC1 (ECDSA).
    pub key: Zeroizing<Vec<u8>>,
}

/// The certificates to trust.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trust {
    /// Certificates signed by one of these CAs (DER). An empty list trusts nothing.
    Authorities(Vec<Vec<u8>>),
    /// A server whose chain ends in the CA with this fingerprint prefix. Used while joining with a
    /// token. No client certificates are requested.
    Pinned([u8; 16]),
    /// A server that has this key, whichever CA certified it. A node's key outlasts CA rotations.
    Key(PublicKey),
    /// Any server that has the key of its certificate. The caller must authenticate that itself.
    Any,
}

/// A replaceable certificate and trust list. Clones share state.
#[derive(Clone)]
pub struct Credentials {
    current: Arc<RwLock<Arc<Material>>>,
}

/// One immutable version of the credentials.
struct Material {
    provider: Arc<CryptoProvider>,
    identity: FixedCertificate,
    anchors: Anchors,
}

impl Credentials {
    /// `presented` is `None` for a client without a certificate.
    ///
    /// # Errors
    /// The leaf has an invalid subject or does not match the key, *ring* cannot sign with the key,
    /// or a trusted certificate is not a CA.
    pub fn new(presented: Option<TlsIdentity>, trust: Trust) -> Result<Self, TlsError> {
        Ok(Self { current: Arc::new(RwLock::new(Arc::new(Material::new(presented, trust)?))) })
    }

    /// Takes effect with the next handshake.
    ///
    /// # Errors
    /// As [`Credentials::new`]. The old credentials stay in use.
    pub fn replace(&self, presented: Option<TlsIdentity>, trust: Trust) -> Result<(), TlsError> {
        let material = Arc::new(Material::new(presented, trust)?);
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = material;
        Ok(())
    }

    /// The fingerprint of the certificate that new connections present.
    pub fn presented(&self) -> Option<Fingerprint> {
        self.material().identity.0.as_ref()?.cert.first().map(|own| fingerprint(own))
    }

    /// The server configuration. It admits clients without a certificate; the RPC server decides
    /// what they may request.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.server_recording(&Arc::default())
    }

    /// The client configuration.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.client_recording(&Arc::default())
    }

    /// Like [`Credentials::server`], for one handshake. Records the client's leaf certificate.
    pub(super) fn server_recording(&self, peer_leaf: &Arc<PeerLeaf>) -> Arc<ServerConfig> {
        let material = self.material();
        let mut config = ServerConfig::builder_with_provider(material.provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .with_client_cert_verifier(material.verifier(peer_leaf))
            .with_cert_resolver(Arc::new(material.identity.clone()));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Arc::new(config)
    }

    /// Like [`Credentials::client`], for one handshake. Records the server's leaf certificate.
    pub(super) fn client_recording(&self, peer_leaf: &Arc<PeerLeaf>) -> Arc<ClientConfig> {
        let material = self.material();
        let mut config = ClientConfig::builder_with_provider(material.provider.clone())
            .with_protocol_versions(&[&TLS13])
            .expect("ring supports TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(material.verifier(peer_leaf))
            .with_client_cert_resolver(Arc::new(material.identity.clone()));
        config.resumption = Resumption::disabled();
        // SNI is sent in cleartext and is of no use here.
        config.enable_sni = false;
        Arc::new(config)
    }

    fn material(&self) -> Arc<Material> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.presented() {
            Some(own) => write!(f, "certificate {own}"),
            None => f.write_str("no certificate"),
        }
    }
}

impl Material {
    fn new(presented: Option<TlsIdentity>, trust: Trust) -> Result<Self, TlsError> {
        let provider = Arc::new(ring_provider());
        let identity = FixedCertificate(
            presented.map(|own| certified_key(&own.chain, &own.key)).transpose()?.map(Arc::new),
        );
        let anchors = match trust {
            Trust::Authorities(authorities) => Anchors::roots(roots(&authorities)?, &provider)?,
            Trust::Pinned(pin) => Anchors::Pinned(pin),
            Trust::Key(key) => Anchors::Key(key),
            Trust::Any => Anchors::Any,
        };
        Ok(Self { provider, identity, anchors })
    }

    fn verifier(&self, peer_leaf: &Arc<PeerLeaf>) -> Arc<Verifier> {
        let algorithms = self.provider.signature_verification_algorithms;
        Arc::new(Verifier {
            anchors: self.anchors.clone(),
            algorithms,
            peer_leaf: peer_leaf.clone(),
        })
    }
}

/// Presents the same certificate to every peer.
#[derive(Clone, Debug)]
struct FixedCertificate(Option<Arc<CertifiedKey>>);

impl ResolvesServerCert for FixedCertificate {
    fn resolve(&self, _client: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.clone()
    }
}

impl ResolvesClientCert for FixedCertificate {
    fn resolve(
        &self,
        _hints: &[&[u8]],
        _schemes: &[rustls::SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        self.0.clone()
    }

    fn has_certs(&self) -> bool {
        self.0.is_some()
    }
}

/// Validates a chain and its key.
pub(super) fn certified_key(chain: &[Vec<u8>], key: &[u8]) -> Result<CertifiedKey, TlsError> {
    let leaf = chain.first().ok_or_else(|| TlsError("the chain is empty".to_owned()))?;
    let certificate = Certificate::parse(leaf).map_err(|error| TlsError(error.to_string()))?;
    check_count(chain)?;
    for (at, der) in chain.iter().enumerate() {
        certificate::parse_x509(der)
            .map_err(|error| TlsError(format!("certificate {} of the chain: {error}", at + 1)))?;
    }
    let key = signing_key(key)?;
    let chain = chain.iter().map(|der| CertificateDer::from(der.clone())).collect();
    let certified_key = CertifiedKey::new(chain, key);
    if certified_key.keys_match().is_err() {
        let public = certified_key.key.public_key().map_or_else(String::new, |public| {
            format!(" (public key SHA-256: {})", fingerprint(&public))
        });
        return Err(TlsError(format!(
            "the certificate (fingerprint {}) and the private key{public} do not match",
            certificate.fingerprint
        )));
    }
    Ok(certified_key)
}

/// Parses a private key in any of the three formats, without leaving a copy in memory.
fn signing_key(der: &[u8]) -> Result<Arc<dyn rustls::sign::SigningKey>, TlsError> {
    const KINDS: &str =
        "use an Ed25519, ECDSA P-256 or P-384, or RSA key of 2048 to 4096 bits, not encrypted";
    let key = PrivateKeyDer::try_from(der)
        .map_err(|_| TlsError(format!("the private key cannot be read: {KINDS}")))?;
    rustls::crypto::ring::sign::any_supported_type(&key)
        .map_err(|_| TlsError(format!("the private key has an unsupported type: {KINDS}")))
}

/// Returns the last second at which [`verify()`] accepts `chain`. An intermediate may expire before
/// the leaf, and the chain may contain one that is not needed.
pub fn valid_until(chain: &[Vec<u8>], authorities: &[Vec<u8>]) -> Option<u64> {
    check_count(chain).ok()?;
    let certificates = chain.iter().filter_map(|der| certificate::parse_x509(der).ok());
    let ends =
        certificates.filter_map(|x509| x509.validity().not_after.timestamp().try_into().ok());
    ends.filter(|end| verify(chain, authorities, *end).is_ok()).max()
}

/// Verifies that a chain (leaf first) is a node's, is signed by one of `authorities`, and is valid
/// at `unix_s`.
///
/// # Errors
/// The reason, worded to follow the name of the chain.
pub fn verify(chain: &[Vec<u8>], authorities: &[Vec<u8>], unix_s: u64) -> Result<(), TlsError> {
    let provider = Arc::new(ring_provider());
    let algorithms = provider.signature_verification_algorithms;
    let anchors = Anchors::roots(roots(authorities)?, &provider)?;
    check_count(chain)?;
    let ders: Vec<CertificateDer<'_>> =
        chain.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
    let (leaf, others) =
        ders.split_first().ok_or_else(|| TlsError("the chain is empty".to_owned()))?;
    Verifier { anchors, algorithms, peer_leaf: Arc::default() }
        .verify_node_chain(leaf, others, unix_s)
}

/// Builds a root store, checking that each certificate is a CA.
pub(super) fn roots(authorities: &[Vec<u8>]) -> Result<RootCertStore, TlsError> {
    check_count(authorities)?;
    let mut roots = RootCertStore::empty();
    for der in authorities {
        let bad = |why: &dyn fmt::Display| {
            TlsError(format!("trusted certificate {} cannot be used: {why}", fingerprint(der)))
        };
        let x509 = certificate::parse_x509(der).map_err(|error| bad(&error))?;
        if !certificate::is_authority(&x509) {
            return Err(bad(&"not a CA certificate (no basicConstraints CA:TRUE)"));
        }
        roots.add(CertificateDer::from(der.clone())).map_err(|error| bad(&error))?;
    }
    Ok(roots)
}

fn check_count(certificates: &[Vec<u8>]) -> Result<(), TlsError> {
    match certificates.len() {
        ..=MAX_CERTIFICATES => Ok(()),
        count => {
            Err(TlsError(format!("{count} certificates exceed the limit of {MAX_CERTIFICATES}")))
        }
    }
}

/// rustls deprecates ring, which has no post-quantum key exchange. `.deny.toml` says why it stays.
#[expect(deprecated)]
pub fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
