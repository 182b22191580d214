//! Decides whether a probe accepts a server's certificate and its handshake signature.

use super::{ecdsa, legacy};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key},
    pki_types::{
        CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
        UnixTime,
    },
    server::ParsedCertificate,
};
use std::sync::LazyLock;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// Those of ring, then those of [`ecdsa`].
static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = ring::default_provider().signature_verification_algorithms;
    let added =
        || ecdsa::ALGORITHMS.iter().map(|(scheme, algorithm)| (*scheme, algorithm as Algorithm));
    let all: Vec<Algorithm> =
        ring.all.iter().copied().chain(added().map(|(_, algorithm)| algorithm)).collect();
    let schemes =
        ring.mapping.iter().copied().chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
    let mapping = schemes.map(|(scheme, known)| {
        let more = added().filter(|(of, _)| *of == scheme).map(|(_, algorithm)| algorithm);
        (scheme, &*known.iter().copied().chain(more).collect::<Vec<_>>().leak())
    });
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.collect::<Vec<_>>().leak() }
});

/// Ed448 and the three `rsa_pss_pss` schemes, which are offered only where nothing is verified.
const UNVERIFIABLE_SCHEMES: [u16; 4] = [0x0808, 0x0809, 0x080a, 0x080b];

/// The verifier of a check. Without [`Trust`] it accepts every certificate, even an unreadable one:
/// a check without `ca` tests whether the server responds, not who it is.
#[derive(Debug)]
pub(super) struct Verifier(pub(super) Option<Trust>);

/// The requirements of a check with `ca`.
#[derive(Debug)]
pub(super) struct Trust {
    /// The certificates in the `ca` file. A server may present one of them directly.
    known: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    /// The certificate must have one of these names, unless there are none.
    names: Vec<ServerName<'static>>,
}

impl Trust {
    pub(super) fn new(
        known: Vec<CertificateDer<'static>>,
        names: Vec<ServerName<'static>>,
    ) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        known.iter().try_for_each(|ca| roots.add(ca.clone()))?;
        Ok(Self { known, roots, names })
    }

    fn verify(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = legacy::parse(der)?;
        let is_pinned = self.known.contains(der);
        if is_pinned {
            legacy::verify_dates(&certificate, now)?;
        } else if legacy::is_legacy(&certificate) {
            legacy::verify_chain(
                &certificate,
                chain,
                &self.known,
                now,
                |key, message, signature| verify_by_any(ALGORITHMS.all, key, message, signature),
            )?;
        } else {
            let parsed = ParsedCertificate::try_from(der)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                chain,
                now,
                ALGORITHMS.all,
            )
            .map_err(without_time)?;
        }
        let has_name = |name: &ServerName<'_>| match legacy::has_alternative_names(&certificate) {
            true => verify_server_name(&ParsedCertificate::try_from(der)?, name),
            false => legacy::verify_common_name(&certificate, name),
        };
        // The error is that of the first name.
        self.names.iter().map(has_name).reduce(|first, next| next.or(first)).unwrap_or(Ok(()))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0
            .iter()
            .try_for_each(|trust| trust.verify(certificate, chain, now))
            .map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.0.is_some() {
            let algorithms = ALGORITHMS
                .mapping
                .iter()
                .find(|(scheme, _)| *scheme == signed.scheme)
                .map_or(&[][..], |found| found.1);
            if !verify_by_any(
                algorithms,
                legacy::parse(certificate)?.public_key().raw,
                message,
                signed.signature(),
            ) {
                return Err(CertificateError::BadSignature.into());
            }
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.0.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        let key = legacy::parse(certificate)?.tbs_certificate.subject_pki.raw;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let unverifiable = UNVERIFIABLE_SCHEMES
            .into_iter()
            .filter(|_| self.0.is_none())
            .map(SignatureScheme::from);
        ALGORITHMS.supported_schemes().into_iter().chain(unverifiable).collect()
    }
}

/// Whether one of the algorithms verifies a signature by the subject public key info `key`.
fn verify_by_any(algorithms: &[Algorithm], key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let key = SubjectPublicKeyInfoDer::from(key);
    let key = webpki::RawPublicKeyEntity::try_from(&key);
    key.is_ok_and(|key| {
        algorithms
            .iter()
            .any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Drops the current time from an error: a reason that differs from probe to probe would be
/// gossiped each time.
fn without_time(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => {
            CertificateError::Expired.into()
        }
        Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }) => {
            CertificateError::NotValidYet.into()
        }
        other => other,
    }
}
