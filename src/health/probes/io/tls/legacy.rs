//! Verifies server certificates that OpenSSL accepts and webpki does not: X.509 v1, those with a
//! common name alone, and those marked as a CA.

use rustls::{
    CertificateError, Error,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, ParsedExtension},
    parse_x509_certificate,
    x509::X509Version,
};

/// Maximum intermediate certificates read from a server's chain.
const MAX_INTERMEDIATES: usize = 6;

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    parse_x509_certificate(der)
        .map(|(_, certificate)| certificate)
        .map_err(|_| CertificateError::BadEncoding.into())
}

/// Returns true if the chain must be verified here instead of by webpki. X.509 v1 has no
/// alternative names.
pub(super) fn is_legacy(certificate: &X509Certificate<'_>) -> bool {
    !has_alternative_names(certificate) || certificate.is_ca()
}

/// Whether it has host names or addresses, in which case its common name does not count
/// (RFC 6125 §6.4.4).
pub(super) fn has_alternative_names(certificate: &X509Certificate<'_>) -> bool {
    let is_host = |name: &GeneralName<'_>| {
        matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_))
    };
    // An unreadable extension is left to webpki.
    certificate.subject_alternative_name().map_or(true, |names| {
        names.is_some_and(|names| names.value.general_names.iter().any(is_host))
    })
}

pub(super) fn verify_common_name(
    certificate: &X509Certificate<'_>,
    name: &ServerName<'_>,
) -> Result<(), Error> {
    let common = certificate
        .subject()
        .iter_common_name()
        .last()
        .and_then(|common| common.as_str().ok())
        .unwrap_or_default();
    let wanted = name.to_str();
    let wanted = wanted.trim_end_matches('.');
    let matches = match (name, common.strip_prefix("*."), wanted.split_once('.')) {
        (ServerName::DnsName(_), Some(domain), Some((_, parent))) => {
            domain.contains('.') && domain.eq_ignore_ascii_case(parent)
        }
        _ => common.eq_ignore_ascii_case(wanted),
    };
    let presented = || vec![format!("CommonName({common:?})")];
    if matches {
        Ok(())
    } else {
        Err(CertificateError::NotValidForNameContext {
            expected: name.to_owned(),
            presented: presented(),
        }
        .into())
    }
}

pub(super) fn verify_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let (now, validity) =
        (i64::try_from(now.as_secs()).unwrap_or(i64::MAX), certificate.validity());
    match (validity.not_before.timestamp() <= now, now <= validity.not_after.timestamp()) {
        (true, true) => Ok(()),
        (false, _) => Err(CertificateError::NotValidYet.into()),
        (true, false) => Err(CertificateError::Expired.into()),
    }
}

/// Follows the issuers of `leaf` through `chain` to one of `roots` (RFC 5280 §6.1). `is_signed`
/// takes a subject public key info, a message and a signature.
pub(super) fn verify_chain(
    leaf: &X509Certificate<'_>,
    chain: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
    is_signed: impl Fn(&[u8], &[u8], &[u8]) -> bool,
) -> Result<(), Error> {
    let roots: Vec<X509Certificate<'_>> = roots.iter().filter_map(|der| parse(der).ok()).collect();
    let mut chain: Vec<X509Certificate<'_>> =
        chain.iter().take(MAX_INTERMEDIATES).filter_map(|der| parse(der).ok()).collect();
    let (mut subject, mut below) = (leaf.clone(), 0);
    loop {
        verify_dates(&subject, now)?;
        verify_extensions(&subject)?;
        let has_issued = |issuer: &X509Certificate<'_>| {
            issuer.subject() == subject.issuer()
                && is_signed(
                    issuer.public_key().raw,
                    subject.tbs_certificate.as_ref(),
                    &subject.signature_value.data,
                )
        };
        // A root of version 1 cannot say that it is a CA.
        let is_root = |root: &&X509Certificate<'_>| {
            (root.version() == X509Version::V1 || may_issue(root, below)) && has_issued(root)
        };
        if let Some(root) = roots.iter().find(is_root) {
            return verify_extensions(root);
        }
        let issuer = chain.iter().position(|issuer| may_issue(issuer, below) && has_issued(issuer));
        (subject, below) =
            (chain.swap_remove(issuer.ok_or(CertificateError::UnknownIssuer)?), below + 1);
    }
}

/// Returns true for a CA that may have this many intermediate certificates below it.
fn may_issue(certificate: &X509Certificate<'_>, below: u32) -> bool {
    let constraints = certificate.basic_constraints().ok().flatten();
    let is_ca = constraints.is_some_and(|found| {
        found.value.ca && found.value.path_len_constraint.is_none_or(|max| below <= max)
    });
    is_ca
        && certificate
            .key_usage()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Rejects certificates that are not for servers, or have constraints that are not evaluated here.
fn verify_extensions(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    certificate.extensions().iter().try_for_each(|extension| match extension.parsed_extension() {
        ParsedExtension::ExtendedKeyUsage(usage) if !usage.server_auth && !usage.any => {
            Err(CertificateError::InvalidPurpose.into())
        }
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_) => Ok(()),
        other if extension.critical || matches!(other, ParsedExtension::NameConstraints(_)) => {
            Err(CertificateError::UnhandledCriticalExtension.into())
        }
        _ => Ok(()),
    })
}
