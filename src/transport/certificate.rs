//! Certificate contents, in one format for the built-in CA and for external CAs.
//!
//! | field | node | remote identity |
//! |---|---|---|
//! | subject CN, exactly one | node name | identity name |
//! | subject OU | `lvs-ROLE` for each role | `lvs-admin` or `lvs-read-only` |
//! | extended key usage | serverAuth and clientAuth | clientAuth |
//! | SAN DNS (built-in CA only) | `node.lvs-agent` | `identity.lvs-agent` |
//! | subject O (built-in CA only) | cluster ID | cluster ID |
//! | subject serialNumber (built-in CA only) | node ID | |
//!
//! `ROLE` is `director`, `real-server` or `witness`.
//!
//! Several roles may share one OU, separated by spaces (`OU=lvs-director lvs-real-server`), or have
//! an OU each, or both. Words that do not start with `lvs-` are ignored; an unknown `lvs-` word is
//! treated as a typo and rejected. Cluster ID and node ID are read only if the built-in CA's SAN is
//! present, because O and serialNumber mean other things in an organisation's own certificates.
//!
//! TLS checks the key usage. A remote identity issued by the built-in CA cannot act as a server,
//! and hence not as a node.

use super::fingerprint::fingerprint;
use lvs_model::{Access, Fingerprint, IdentityName, NodeId, NodeName, PublicKey, Role, Roles};
use ring::signature::{ED25519, UnparsedPublicKey};
use std::{collections::BTreeSet, str::FromStr};
use x509_parser::{
    certificate::X509Certificate,
    der_parser::Oid,
    extensions::GeneralName,
    oid_registry::{
        OID_SIG_ED25519, OID_X509_COMMON_NAME, OID_X509_ORGANIZATION_NAME,
        OID_X509_ORGANIZATIONAL_UNIT, OID_X509_SERIALNUMBER,
    },
    prelude::FromDer,
};

pub const MAX_CERTIFICATE_BYTES: usize = 16 << 10;
const MAX_CLUSTER_ID_BYTES: usize = 64;
/// The SAN that marks a node certificate issued by the built-in CA.
pub const NODE_SAN: &str = "node.lvs-agent";
/// The SAN that marks a remote identity's certificate issued by the built-in CA.
pub(super) const IDENTITY_SAN: &str = "identity.lvs-agent";
/// Prefix of the OU words that the agent interprets.
const PREFIX: &str = "lvs-";

/// The owner of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CertificateSubject {
    Node {
        name: NodeName,
        roles: Roles,
        /// Absent in certificates from an external CA.
        id: Option<NodeId>,
    },
    /// A remote API user.
    Identity { name: IdentityName, access: Access },
}

impl std::fmt::Display for CertificateSubject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node { name, .. } => write!(f, "node {name}"),
            Self::Identity { name, .. } => write!(f, "remote identity {name}"),
        }
    }
}

/// A parsed certificate. Parsing does not establish trust; TLS does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    /// SHA-256 of `der`.
    pub fingerprint: Fingerprint,
    pub subject: CertificateSubject,
    /// Absent in certificates from an external CA.
    pub cluster_id: Option<String>,
    /// The key, if it is an Ed25519 key.
    pub key: Option<PublicKey>,
    pub not_before_unix_s: u64,
    pub not_after_unix_s: u64,
    pub der: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadCertificate {
    /// Not X.509, or too long.
    #[error("not a certificate: {0}")]
    Unreadable(String),
    /// The subject does not identify a node or a remote identity.
    #[error("invalid certificate subject: {0}")]
    Subject(String),
}

impl Certificate {
    /// Parses a DER certificate of at most 16 KiB.
    ///
    /// # Errors
    /// [`BadCertificate`] if it is not in the format described at the top of this module.
    pub fn parse(der: &[u8]) -> Result<Self, BadCertificate> {
        let x509 = parse_x509(der)?;
        let marks = MarkerSans::from_certificate(&x509)?;
        Ok(Self {
            fingerprint: fingerprint(der),
            subject: subject(&x509, marks)?,
            cluster_id: if marks == MarkerSans::default() {
                None
            } else {
                Some(cluster_id(&x509)?)
            },
            key: key(&x509),
            not_before_unix_s: u64::try_from(x509.validity().not_before.timestamp()).unwrap_or(0),
            not_after_unix_s: u64::try_from(x509.validity().not_after.timestamp()).unwrap_or(0),
            der: der.to_vec(),
        })
    }

    /// True if this built-in CA (DER) signed the certificate itself. The issuer's name would not
    /// show that, because another CA can sign an intermediate with any name.
    pub fn is_signed_by(&self, authority: &[u8]) -> bool {
        let issuer = parse_x509(authority).ok().and_then(|x509| key(&x509));
        issuer.zip(parse_x509(&self.der).ok()).is_some_and(|(issuer, leaf)| {
            UnparsedPublicKey::new(&ED25519, issuer.0)
                .verify(leaf.tbs_certificate.as_ref(), &leaf.signature_value.data)
                .is_ok()
        })
    }
}

/// Orders two CAs (DER) by the time of their creation. `None` if either cannot be read.
pub fn compare_creation(one: &[u8], other: &[u8]) -> Option<std::cmp::Ordering> {
    let created = |der| parse_x509(der).ok().map(|x509| x509.validity().not_before.timestamp());
    Some(created(one)?.cmp(&created(other)?))
}

/// The OU of a node with these roles.
pub(super) fn roles_ou(roles: &Roles) -> String {
    let parse_ous: Vec<String> = roles.iter().map(|role| format!("{PREFIX}{role}")).collect();
    parse_ous.join(" ")
}

/// The OU of a remote identity.
pub(super) fn access_ou(access: Access) -> String {
    format!("{PREFIX}{access}")
}

/// Parses exactly one X.509 certificate, rejecting trailing data.
pub(super) fn parse_x509(der: &[u8]) -> Result<X509Certificate<'_>, BadCertificate> {
    let unreadable = |why: &str| BadCertificate::Unreadable(why.to_owned());
    if der.len() > MAX_CERTIFICATE_BYTES {
        return Err(BadCertificate::Unreadable(format!(
            "{} bytes exceed the limit of {MAX_CERTIFICATE_BYTES}",
            der.len()
        )));
    }
    match X509Certificate::from_der(der) {
        Ok(([], x509)) => Ok(x509),
        Ok(_) => Err(unreadable("trailing data")),
        Err(_) => Err(unreadable("invalid X.509")),
    }
}

/// True for a CA certificate.
pub(super) fn is_authority(x509: &X509Certificate<'_>) -> bool {
    x509.basic_constraints().ok().flatten().is_some_and(|constraints| constraints.value.ca)
}

/// The certificate's public key, if it is Ed25519.
pub(super) fn key(x509: &X509Certificate<'_>) -> Option<PublicKey> {
    let info = x509.public_key();
    let bytes = info.subject_public_key.data.as_ref();
    (info.algorithm.algorithm == OID_SIG_ED25519)
        .then(|| bytes.try_into().ok().map(PublicKey))
        .flatten()
}

/// Marker SANs of the built-in CA that are present in a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct MarkerSans {
    node: bool,
    identity: bool,
}

impl MarkerSans {
    fn from_certificate(x509: &X509Certificate<'_>) -> Result<Self, BadCertificate> {
        let names = x509.subject_alternative_name().map_err(|_| {
            BadCertificate::Unreadable("malformed subject alternative names".to_owned())
        })?;
        let names = names.map_or_default(|extension| extension.value.general_names.as_slice());
        let has = |wanted: &str| {
            names.iter().any(|name| matches!(name, GeneralName::DNSName(dns) if *dns == wanted))
        };
        Ok(Self { node: has(NODE_SAN), identity: has(IDENTITY_SAN) })
    }
}

fn subject(
    x509: &X509Certificate<'_>,
    marks: MarkerSans,
) -> Result<CertificateSubject, BadCertificate> {
    let (roles, accesses) = parse_ous(x509)?;
    let subject = match (Roles::new(roles), accesses.as_slice()) {
        (Some(roles), []) => {
            let id = if marks.node { Some(node_id(x509)?) } else { None };
            CertificateSubject::Node { name: name(x509)?, roles, id }
        }
        (None, [access]) => CertificateSubject::Identity { name: name(x509)?, access: *access },
        (None, []) => {
            return Err(bad_subject(
                "its OU has none of lvs-director, lvs-real-server, lvs-witness, lvs-admin, \
                 lvs-read-only",
            ));
        }
        _ => {
            return Err(bad_subject(
                "its OU specifies more than one of node, lvs-admin and lvs-read-only",
            ));
        }
    };
    let matches = match subject {
        CertificateSubject::Node { .. } => !marks.identity,
        CertificateSubject::Identity { .. } => !marks.node,
    };
    if matches {
        Ok(subject)
    } else {
        Err(bad_subject("its OU and its alternative name contradict each other"))
    }
}

/// Extracts roles and access levels from the subject's OUs.
fn parse_ous(x509: &X509Certificate<'_>) -> Result<(BTreeSet<Role>, Vec<Access>), BadCertificate> {
    let mut roles = BTreeSet::new();
    let mut accesses = BTreeSet::new();
    for unit in field_values(x509, OID_X509_ORGANIZATIONAL_UNIT) {
        // Ignore OUs that cannot be decoded.
        for word in unit.unwrap_or_default().split_ascii_whitespace() {
            let Some(word) = word.strip_prefix(PREFIX) else { continue };
            let access = [Access::Admin, Access::ReadOnly]
                .into_iter()
                .find(|access| access.to_string() == word);
            match (word.parse::<Role>(), access) {
                (Ok(role), _) => _ = roles.insert(role),
                (Err(_), Some(access)) => _ = accesses.insert(access),
                (Err(_), None) => return Err(BadCertificate::Subject(unknown_ou_message(word))),
            }
        }
    }
    Ok((roles, accesses.into_iter().collect()))
}

fn unknown_ou_message(word: &str) -> String {
    let word: String = word.chars().take(40).collect();
    format!(
        "its OU contains `{PREFIX}{}`, which is neither a role nor an access level",
        word.escape_default()
    )
}

fn name<T: FromStr>(x509: &X509Certificate<'_>) -> Result<T, BadCertificate>
where
    T::Err: ToString,
{
    single_field(x509, OID_X509_COMMON_NAME, "CN")?
        .parse()
        .map_err(|bad: T::Err| BadCertificate::Subject(format!("CN: {}", bad.to_string())))
}

fn node_id(x509: &X509Certificate<'_>) -> Result<NodeId, BadCertificate> {
    let text = single_field(x509, OID_X509_SERIALNUMBER, "serialNumber")?;
    let number = text.parse().ok().filter(|number: &u64| number.to_string() == text);
    number.map(NodeId).ok_or_else(|| bad_subject("serialNumber is not a node ID"))
}

fn cluster_id(x509: &X509Certificate<'_>) -> Result<String, BadCertificate> {
    let text = single_field(x509, OID_X509_ORGANIZATION_NAME, "O")?;
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    if text.is_empty() || text.len() > MAX_CLUSTER_ID_BYTES || !text.bytes().all(legal) {
        return Err(bad_subject("O is not a cluster ID"));
    }
    Ok(text.to_owned())
}

/// Returns the value of a subject field that must occur exactly once.
fn single_field<'a>(
    x509: &'a X509Certificate<'_>,
    field: Oid<'static>,
    label: &str,
) -> Result<&'a str, BadCertificate> {
    let mut found = field_values(x509, field);
    match (found.next(), found.next()) {
        (Some(Some(text)), None) => Ok(text),
        (Some(None), None) => Err(bad_subject(&format!(
            "its {label} has an unsupported string type: use UTF8String or PrintableString"
        ))),
        (None, _) => Err(bad_subject(&format!("its subject has no {label}"))),
        (Some(_), Some(_)) => Err(bad_subject(&format!("its subject has more than one {label}"))),
    }
}

fn field_values<'a>(
    x509: &'a X509Certificate<'_>,
    field: Oid<'static>,
) -> impl Iterator<Item = Option<&'a str>> {
    x509.subject()
        .iter_attributes()
        .filter(move |attribute| *attribute.attr_type() == field)
        .map(|attribute| attribute.as_str().ok())
}

fn bad_subject(why: &str) -> BadCertificate {
    BadCertificate::Subject(why.to_owned())
}

#[cfg(test)]
mod tests;
