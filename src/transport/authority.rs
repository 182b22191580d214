//! The cluster's built-in CA, which issues certificates to nodes and remote identities.
//!
//! All keys are Ed25519 (RFC 8032, RFC 8410). The CA may only sign leaves (path length 0). Its name
//! includes part of its key, so two CAs of one cluster are never confused.
//!
//! A CA is valid for as long as it is in the trusted list. TLS ignores the dates of trust anchors,
//! so a CA that was never rotated keeps working after ten years. The dates are for operators and
//! other programs.

use super::{
    certificate::{self, Certificate, IDENTITY_SAN, NODE_SAN, access_ou, roles_ou},
    node_key::{NodeKey, generate_portable_key},
};
use lvs_model::{Access, Fingerprint, IdentityName, NodeId, NodeName, PublicKey, Roles};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKeyData, SanType, SignatureAlgorithm,
};
use ring::{
    rand::{SecureRandom, SystemRandom},
    signature::{ED25519, UnparsedPublicKey},
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::{fmt, time::Duration};
use time::OffsetDateTime;
use x509_parser::{
    certification_request::X509CertificationRequest, oid_registry::OID_SIG_ED25519,
    prelude::FromDer,
};
use zeroize::Zeroizing;

/// Lifetime of a node certificate. It is renewed after two thirds of this.
pub const NODE_LIFETIME: Duration = Duration::from_hours(30 * 24);
/// Lifetime of a CA. Rotation is left to the operator.
pub const AUTHORITY_LIFETIME: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Certificates are backdated by this much to tolerate slow clocks.
pub const BACKDATED: Duration = Duration::from_hours(24);
/// Size limit of a certificate request. The agent's own are about 200 bytes.
pub const MAX_REQUEST_BYTES: usize = 4 << 10;

/// The latest time a certificate can express (RFC 5280 §4.1.2.5): 9999-12-31T23:59:59Z.
const LAST_UNIX_S: u64 = 253_402_300_799;
/// OID of the subject's serialNumber (RFC 4519 §2.31).
const SERIAL_NUMBER: [u64; 4] = [2, 5, 4, 5];

/// A CA certificate with its Ed25519 private key, which is zeroed on drop.
pub struct Authority {
    certificate: Vec<u8>,
    key: NodeKey,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The stored CA cannot be used.
    #[error("invalid CA certificate or key: {0}")]
    Unusable(String),
    #[error("invalid certificate request: {0}")]
    Request(String),
}

/// The subject of a node certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeSubject<'a> {
    pub cluster_id: &'a str,
    pub name: &'a NodeName,
    pub id: NodeId,
    pub roles: &'a Roles,
}

impl Authority {
    /// Generates a CA for a cluster. `now` is Unix time.
    pub fn generate(cluster_id: &str, now: Duration) -> Self {
        let key = NodeKey::generate();
        let mut params = params(now, AUTHORITY_LIFETIME);
        params
            .distinguished_name
            .push(DnType::CommonName, format!("lvs-agent CA {}", key.public()));
        params.distinguished_name.push(DnType::OrganizationName, cluster_id);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate =
            params.self_signed(&*rcgen_key(&key)).expect("the certificate parameters are valid");
        Self { certificate: certificate.der().to_vec(), key }
    }

    /// Loads a CA from the output of [`Authority::certificate`] and [`Authority::pkcs8`].
    ///
    /// # Errors
    /// [`AuthorityError::Unusable`] if the certificate is not a CA or the key does not match it.
    pub fn from_parts(certificate: &[u8], pkcs8: &[u8]) -> Result<Self, AuthorityError> {
        let unusable = |why: &dyn fmt::Display| AuthorityError::Unusable(why.to_string());
        let x509 = certificate::parse_x509(certificate).map_err(|error| unusable(&error))?;
        let key = NodeKey::from_pkcs8(pkcs8).map_err(|error| unusable(&error))?;
        if !certificate::is_authority(&x509) {
            return Err(unusable(&"not a CA certificate"));
        }
        if certificate::key(&x509) != Some(key.public()) {
            return Err(unusable(&format_args!(
                "the certificate does not match key {}",
                key.public()
            )));
        }
        Ok(Self { certificate: certificate.to_vec(), key })
    }

    /// The CA certificate (DER).
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The private key, for storage and for transfer to other directors.
    pub fn pkcs8(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.key.pkcs8().to_vec())
    }

    /// SHA-256 of the certificate.
    pub fn fingerprint(&self) -> Fingerprint {
        crate::fingerprint::fingerprint(&self.certificate)
    }

    /// Signs a node's [`request`], ignoring any subject in it. The caller must check that the
    /// certificate's key is entitled to this subject.
    ///
    /// # Errors
    /// [`AuthorityError::Request`]: see [`requested_key`].
    pub fn sign_node(
        &self,
        csr: &[u8],
        subject: &NodeSubject<'_>,
        now: Duration,
    ) -> Result<Certificate, AuthorityError> {
        let key = requested_key(csr)?;
        let mut params = params(now, NODE_LIFETIME);
        params.distinguished_name.push(DnType::CommonName, subject.name.as_str());
        params.distinguished_name.push(DnType::OrganizationalUnitName, roles_ou(subject.roles));
        params.distinguished_name.push(DnType::OrganizationName, subject.cluster_id);
        params
            .distinguished_name
            .push(DnType::CustomDnType(SERIAL_NUMBER.to_vec()), subject.id.0.to_string());
        params.subject_alt_names = vec![dns(NODE_SAN)];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign_leaf(params, key)
    }

    /// Generates a key for a remote identity. Returns its certificate and the PKCS#8 private key.
    ///
    /// # Errors
    /// [`AuthorityError`] if the resulting certificate cannot be parsed.
    pub fn issue_identity(
        &self,
        cluster_id: &str,
        name: &IdentityName,
        access: Access,
        lifetime: Duration,
        now: Duration,
    ) -> Result<(Certificate, Zeroizing<Vec<u8>>), AuthorityError> {
        let (public, key) = generate_portable_key();
        let mut params = params(now, lifetime);
        params.distinguished_name.push(DnType::CommonName, name.as_str());
        params.distinguished_name.push(DnType::OrganizationalUnitName, access_ou(access));
        params.distinguished_name.push(DnType::OrganizationName, cluster_id);
        params.subject_alt_names = vec![dns(IDENTITY_SAN)];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        Ok((self.sign_leaf(params, public)?, key))
    }

    fn sign_leaf(
        &self,
        mut params: CertificateParams,
        key: PublicKey,
    ) -> Result<Certificate, AuthorityError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let unusable = |error: &dyn fmt::Display| AuthorityError::Unusable(error.to_string());
        let pair = rcgen_key(&self.key);
        let issuer =
            Issuer::from_ca_cert_der(&CertificateDer::from(self.certificate.as_slice()), &*pair)
                .map_err(|e| unusable(&e))?;
        let signed =
            params.signed_by(&SubjectKey(key), &issuer).map_err(|error| unusable(&error))?;
        Certificate::parse(signed.der()).map_err(|error| unusable(&error))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ca {}", self.fingerprint())
    }
}

/// Builds a certificate request (PKCS#10, DER) for a node key.
pub fn request(key: &NodeKey) -> Vec<u8> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serialize_request(&*rcgen_key(key)).expect("an empty request is valid").der().to_vec()
}

/// Verifies a request's self-signature and returns its public key.
///
/// # Errors
/// [`AuthorityError::Request`] if it is too long, not PKCS#10, not for an Ed25519 key, or not
/// signed by that key.
pub fn requested_key(csr: &[u8]) -> Result<PublicKey, AuthorityError> {
    let refused = |why: &str| AuthorityError::Request(why.to_owned());
    if csr.len() > MAX_REQUEST_BYTES {
        return Err(refused("too long"));
    }
    let Ok(([], request)) = X509CertificationRequest::from_der(csr) else {
        return Err(refused("not PKCS#10"));
    };
    let info = &request.certification_request_info;
    let is_ed25519 = [&info.subject_pki.algorithm, &request.signature_algorithm]
        .iter()
        .all(|used| used.algorithm == OID_SIG_ED25519);
    let key: Result<[u8; 32], _> = info.subject_pki.subject_public_key.data.as_ref().try_into();
    let (true, Ok(key)) = (is_ed25519, key) else { return Err(refused("not an Ed25519 key")) };
    // Verify the bytes as received, not a re-encoding.
    UnparsedPublicKey::new(&ED25519, key)
        .verify(info.raw, &request.signature_value.data)
        .map_err(|_| refused("not signed with the key it contains"))?;
    Ok(PublicKey(key))
}

/// The public key of a leaf.
struct SubjectKey(PublicKey);

impl PublicKeyData for SubjectKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}

/// Converts the key to rcgen's type, zeroed on drop.
fn rcgen_key(key: &NodeKey) -> Zeroizing<KeyPair> {
    let der = PrivatePkcs8KeyDer::from(key.pkcs8());
    Zeroizing::new(
        KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)
            .expect("ring has already parsed this key"),
    )
}

fn dns(name: &str) -> SanType {
    SanType::DnsName(name.try_into().expect("our names are ASCII"))
}

/// Parameters with a random serial number, valid from before `now` until `now + lifetime`.
fn params(now: Duration, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = date(now.saturating_sub(BACKDATED));
    params.not_after = date(now.saturating_add(lifetime));
    let mut serial = [0; 16];
    SystemRandom::new().fill(&mut serial).expect("the system RNG works");
    // Positive and non-zero, as RFC 5280 §4.1.2.2 requires.
    serial[0] = serial[0] & 0x7f | 0x40;
    params.serial_number = Some(serial.to_vec().into());
    params
}

fn date(unix: Duration) -> OffsetDateTime {
    let seconds = unix.as_secs().min(LAST_UNIX_S);
    OffsetDateTime::from_unix_timestamp(seconds.cast_signed()).expect("years up to 9999 are valid")
}

#[cfg(test)]
mod tests;
