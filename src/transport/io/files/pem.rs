//! PEM (RFC 7468). Parsing is strict for the agent's own keys and lenient for other files.

use data_encoding::BASE64;
use rustls::pki_types::{
    CertificateDer,
    pem::{PemObject, SectionKind},
};
use zeroize::Zeroizing;

pub const PRIVATE_KEY: &str = "PRIVATE KEY";
pub const CERTIFICATE: &str = "CERTIFICATE";
const LINE: usize = 64;

/// Encodes consecutive sections into a buffer that is zeroed on drop, since they may be keys.
pub fn encode<T: AsRef<[u8]>>(label: &str, sections: &[T]) -> Zeroizing<Vec<u8>> {
    // Allocate once, because reallocation would leave copies of the key in memory.
    let bytes = |der: &T| BASE64.encode_len(der.as_ref().len());
    let capacity = sections
        .iter()
        .map(|der| {
            bytes(der) + bytes(der) / LINE + 2 * (label.len() + "-----BEGIN -----\n".len()) + 1
        })
        .sum();
    let mut text = Zeroizing::new(Vec::with_capacity(capacity));
    for der in sections {
        let mut base64 = Zeroizing::new(vec![0; bytes(der)]);
        BASE64.encode_mut(der.as_ref(), &mut base64);
        text.extend_from_slice(format!("-----BEGIN {label}-----\n").as_bytes());
        for line in base64.chunks(LINE) {
            text.extend_from_slice(line);
            text.push(b'\n');
        }
        text.extend_from_slice(format!("-----END {label}-----\n").as_bytes());
    }
    text
}

/// Decodes a file with a single private key, as written by [`encode`].
pub fn decode_secret(text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let body = text
        .trim_ascii()
        .strip_prefix(b"-----BEGIN PRIVATE KEY-----")?
        .strip_suffix(b"-----END PRIVATE KEY-----")?;
    let mut base64 = Zeroizing::new(Vec::with_capacity(body.len()));
    base64.extend(body.iter().copied().filter(|byte| !byte.is_ascii_whitespace()));
    let mut der = Zeroizing::new(vec![0; BASE64.decode_len(base64.len()).ok()?]);
    let length = BASE64.decode_mut(&base64, &mut der).ok()?;
    der.truncate(length);
    Some(der)
}

/// Returns all certificates, or `None` if the text is malformed. Other content is ignored.
pub fn certificates(text: &[u8]) -> Option<Vec<Vec<u8>>> {
    CertificateDer::pem_slice_iter(text).map(|der| der.ok().map(|der| der.to_vec())).collect()
}

/// The result of looking for an externally generated private key.
pub enum ParsedKey {
    /// PKCS#8, PKCS#1 or SEC1.
    Key(Zeroizing<Vec<u8>>),
    Encrypted,
    /// The key is missing or malformed.
    Missing,
}

/// Accepts a private key section of any format.
struct AnyKey(Zeroizing<Vec<u8>>);

impl PemObject for AnyKey {
    fn from_pem(kind: SectionKind, der: Vec<u8>) -> Option<Self> {
        let der = Zeroizing::new(der);
        matches!(
            kind,
            SectionKind::PrivateKey | SectionKind::RsaPrivateKey | SectionKind::EcPrivateKey
        )
        .then_some(Self(der))
    }
}

/// Returns the first private key in `text`.
pub fn private_key(text: &[u8]) -> ParsedKey {
    let encrypted = [&b"-----BEGIN ENCRYPTED PRIVATE KEY-----"[..], b"Proc-Type: 4,ENCRYPTED"];
    if encrypted.iter().any(|mark| text.windows(mark.len()).any(|window| window == *mark)) {
        return ParsedKey::Encrypted;
    }
    AnyKey::from_pem_slice(text).map_or(ParsedKey::Missing, |key| ParsedKey::Key(key.0))
}
