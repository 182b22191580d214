//! Loads and validates certificates and keys of an external CA (`[tls]` in agent.toml).

use super::{FileError, pem, store};
use crate::tls;
use std::{fs::File, path::Path};
use zeroize::Zeroizing;

/// Group and world read or write permission on a private key triggers a warning.
const EXPOSED: u32 = 0o066;

/// A certificate chain (DER, leaf first) and the leaf's private key.
pub type ChainAndKey = (Vec<Vec<u8>>, Zeroizing<Vec<u8>>);

/// Loads a certificate chain and its key from PEM files, and checks the subject format and that
/// they match.
///
/// The chain is the node certificate followed by any intermediate CAs. The key may be PKCS#8,
/// PKCS#1 or SEC1, and Ed25519, ECDSA P-256 or P-384, or RSA.
///
/// # Errors
/// [`FileError`], naming the file and the next step.
pub fn external(certificate: &Path, key: &Path) -> Result<ChainAndKey, FileError> {
    let chain = certificates(
        certificate,
        "it must contain the node's PEM certificate, followed by any intermediate CAs",
    )?;
    let key_der = private_key(key)?;
    if let Err(error) = tls::certified_key(&chain, &key_der) {
        let hint = format!(
            "the key was read from {}; see docs/security.md for the certificate format",
            key.display()
        );
        return Err(FileError::Invalid {
            path: certificate.to_owned(),
            why: error.to_string(),
            hint,
        });
    }
    Ok((chain, key_der))
}

/// Loads the CAs in a PEM file.
///
/// # Errors
/// As [`external`], and if the file contains no CA.
pub fn external_authorities(file: &Path) -> Result<Vec<Vec<u8>>, FileError> {
    const HINT: &str = "it must contain the PEM certificates of the CAs to trust";
    let authorities = certificates(file, HINT)?;
    match tls::roots(&authorities) {
        Ok(_) => Ok(authorities),
        Err(error) => Err(FileError::Invalid {
            path: file.to_owned(),
            why: error.to_string(),
            hint: HINT.to_owned(),
        }),
    }
}

pub(super) fn certificates(path: &Path, hint: &str) -> Result<Vec<Vec<u8>>, FileError> {
    let unsuitable = |why: &str| FileError::Invalid {
        path: path.to_owned(),
        why: why.to_owned(),
        hint: hint.to_owned(),
    };
    let text = read(path)?.1;
    match pem::certificates(&text) {
        Some(found) if !found.is_empty() => Ok(found),
        Some(_) if text.first() == Some(&0x30) => Err(unsuitable(&format!(
            "it is in DER form: convert it with `openssl x509 -inform DER -in {} -out \
             CERTIFICATE.pem`",
            path.display()
        ))),
        Some(_) => Err(unsuitable("no certificate found")),
        None => Err(unsuitable("its PEM sections are damaged")),
    }
}

pub(super) fn private_key(path: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let (mode, text) = read(path)?;
    if mode & EXPOSED != 0 {
        tracing::warn!(
            file = %path.display(),
            mode = %format_args!("{mode:04o}"),
            "private key is readable by other users"
        );
    }
    let unsuitable = |why: &str, hint: String| FileError::Invalid {
        path: path.to_owned(),
        why: why.to_owned(),
        hint,
    };
    let convert = || {
        format!(
            "convert it with `openssl pkey -in {} -out KEY.pem` and configure that file",
            path.display()
        )
    };
    match pem::private_key(&text) {
        pem::ParsedKey::Key(der) => Ok(der),
        pem::ParsedKey::Encrypted => Err(unsuitable(
            "its private key is encrypted, and passphrases are not supported",
            convert(),
        )),
        pem::ParsedKey::Missing => Err(unsuitable("no PEM private key found", convert())),
    }
}

fn read(path: &Path) -> Result<(u32, Zeroizing<Vec<u8>>), FileError> {
    let read = || {
        let file = File::open(path)?;
        Ok((store::mode(&file)?, store::content(file)?))
    };
    read().map_err(|source| FileError::Io { path: path.to_owned(), doing: "read", source })
}
