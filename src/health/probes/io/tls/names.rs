//! Compares the names in certificates: with the host, with each other, and with a CA's constraints.

use rustls::{CertificateError, Error, OtherError, pki_types::ServerName};
use std::{mem::discriminant, net::IpAddr, sync::Arc};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, GeneralSubtree},
    x509::{AttributeTypeAndValue, X509Name},
};

/// Maximum comparisons of names with constraints for one pair of certificates, as in OpenSSL.
const MAX_COMPARISONS: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
#[error("a name is outside its CA's name constraints")]
struct NameConstraintViolation;

fn alternative_names<'c, 'a>(certificate: &'c X509Certificate<'a>) -> &'c [GeneralName<'a>] {
    let found = certificate.subject_alternative_name().ok().flatten();
    found.map_or(&[], |names| &names.value.general_names)
}

/// The common name counts only without alternative host names and addresses (RFC 6125 §6.4.4).
pub(super) fn verify_host(leaf: &X509Certificate<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let wanted = host.to_str();
    let address = wanted.parse::<IpAddr>().ok();
    let mut presented = Vec::new();
    for name in alternative_names(leaf) {
        match name {
            GeneralName::DNSName(name) if address.is_none() && covers(name, &wanted) => {
                return Ok(());
            }
            GeneralName::DNSName(name) => presented.push(format!("DnsName({name:?})")),
            GeneralName::IPAddress(bytes) => match ip_address(bytes) {
                Some(own) if Some(own) == address => return Ok(()),
                Some(own) => presented.push(format!("IpAddress({own})")),
                None => presented.push("IpAddress(invalid)".to_owned()),
            },
            _ => {}
        }
    }
    if presented.is_empty() {
        let common = leaf.subject().iter_common_name().last();
        let common = common.and_then(|common| common.as_str().ok()).unwrap_or_default();
        if address.map_or_else(|| covers(common, &wanted), |_| common.eq_ignore_ascii_case(&wanted))
        {
            return Ok(());
        }
        presented.push(format!("CommonName({common:?})"));
    }
    Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v6 = || <[u8; 16]>::try_from(bytes).map(IpAddr::from);
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| v6()).ok()
}

/// A wildcard stands for the whole first label, and needs two more.
fn covers(pattern: &str, host: &str) -> bool {
    let [pattern, host] = [pattern, host].map(|name| name.trim_suffix('.'));
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => {
            domain.contains('.') && domain.eq_ignore_ascii_case(parent)
        }
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

/// Ignores case, runs of spaces and the types of strings.
pub(super) fn is_same(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    one.iter().count() == other.iter().count() && starts_with(one, other)
}

fn starts_with(name: &X509Name<'_>, base: &X509Name<'_>) -> bool {
    base.iter().count() <= name.iter().count()
        && name.iter().zip(base.iter()).all(|(one, other)| {
            one.iter().count() == other.iter().count()
                && one.iter().zip(other.iter()).all(|(one, other)| is_same_attribute(one, other))
        })
}

fn is_same_attribute(one: &AttributeTypeAndValue<'_>, other: &AttributeTypeAndValue<'_>) -> bool {
    let words = |of: &AttributeTypeAndValue<'_>| -> Vec<Vec<u8>> {
        let words = of.as_slice().split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        words.map(<[u8]>::to_ascii_lowercase).collect()
    };
    one.attr_type() == other.attr_type()
        && (one.as_slice() == other.as_slice() || words(one) == words(other))
}

/// Verifies all names of `subject` against the constraints of a CA above it (RFC 5280 §4.2.1.10).
pub(super) fn verify_constraints(
    subject: &X509Certificate<'_>,
    is_leaf: bool,
    issuer: &X509Certificate<'_>,
) -> Result<(), Error> {
    let found = issuer.name_constraints().map_err(|_| CertificateError::BadEncoding)?;
    let Some(constraints) = found else { return Ok(()) };
    let [permitted, excluded] =
        [&constraints.value.permitted_subtrees, &constraints.value.excluded_subtrees]
            .map(|subtrees| subtrees.as_deref().unwrap_or_default());
    let names = constrained_names(subject, is_leaf);
    let is_allowed = |name: &GeneralName<'_>| {
        let permitted = compare(name, permitted);
        let excluded = compare(name, excluded);
        !permitted.contains(&None)
            && (permitted.is_empty() || permitted.contains(&Some(true)))
            && excluded.iter().all(|is_within| *is_within == Some(false))
    };
    if names.len() * (permitted.len() + excluded.len()) <= MAX_COMPARISONS
        && names.iter().all(is_allowed)
    {
        return Ok(());
    }
    Err(CertificateError::Other(OtherError(Arc::new(NameConstraintViolation))).into())
}

fn constrained_names<'a>(
    certificate: &'a X509Certificate<'_>,
    is_leaf: bool,
) -> Vec<GeneralName<'a>> {
    let mut names = alternative_names(certificate).to_vec();
    let subject = certificate.subject();
    if is_leaf && !names.iter().any(|name| matches!(name, GeneralName::DNSName(_))) {
        let is_host = |name: &&str| {
            name.contains('.')
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.*".contains(c))
        };
        let common = subject.iter_common_name().filter_map(|name| name.as_str().ok());
        names.extend(common.filter(is_host).map(GeneralName::DNSName));
    }
    let mailboxes = subject.iter_email().map(|mailbox| mailbox.as_str().unwrap_or_default());
    names.extend(mailboxes.map(GeneralName::RFC822Name));
    names.extend(subject.iter().next().map(|_| GeneralName::DirectoryName(subject.clone())));
    names
}

/// The result of [`is_within`] for each subtree of the name's own kind.
fn compare(name: &GeneralName<'_>, subtrees: &[GeneralSubtree<'_>]) -> Vec<Option<bool>> {
    let is_of_kind = |base: &&GeneralName<'_>| match (name, base) {
        (GeneralName::OtherName(own, _), GeneralName::OtherName(other, _)) => own == other,
        (GeneralName::Invalid(..), _) | (_, GeneralName::Invalid(..)) => true,
        _ => discriminant(name) == discriminant(base),
    };
    let bases = subtrees.iter().map(|subtree| &subtree.base).filter(is_of_kind);
    bases.map(|base| is_within(name, base)).collect()
}

/// Returns `None` if the names cannot be compared.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    let is_below =
        |host: &str, base: &str| host.to_ascii_lowercase().ends_with(&base.to_ascii_lowercase());
    let is_host = |host: &str, base: &str| {
        if base.starts_with('.') { is_below(host, base) } else { host.eq_ignore_ascii_case(base) }
    };
    Some(match (name, base) {
        (GeneralName::DNSName(host), GeneralName::DNSName(base)) => {
            let host = host.trim_suffix('.');
            base.is_empty() || is_host(host, base) || is_below(host, &format!(".{base}"))
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            address.len() == mask.len()
                && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0)
        }
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            starts_with(name, base)
        }
        (GeneralName::RFC822Name(mailbox), GeneralName::RFC822Name(base)) => {
            let (user, host) = mailbox.rsplit_once('@')?;
            let (only, base) = base.rsplit_once('@').unwrap_or(("", base));
            (only.is_empty() || only == user) && is_host(host, base)
        }
        (GeneralName::URI(uri), GeneralName::URI(base)) => {
            is_host(uri.split_once("://")?.1.split([':', '/']).next()?, base)
        }
        _ => return None,
    })
}
