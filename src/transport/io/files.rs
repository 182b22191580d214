//! Keys and certificates in the data directory, written atomically with mode 0600.
//!
//! | file | content |
//! |---|---|
//! | `node.key` | this node's Ed25519 key, PKCS#8 PEM |
//! | `node.crt` | its certificate, followed by the issuing CA's, PEM |
//! | `trusted.crt` | trusted CAs, PEM |
//! | `ahead.crt` | CAs adopted through a join token, not yet in the local replicated state, PEM |
//! | `ca-FINGERPRINT.key` | on directors, a CA's private key, PKCS#8 PEM |
//! | `session-gossip`, `session-guard` | a number that increases at every start |
//!
//! `FINGERPRINT` is the first 16 digits of the SHA-256 of the CA's certificate.
//!
//! A private key that other users can access is rejected. All functions block; the files are small
//! and used only at startup and during rotations.

mod enrol;
mod external;
mod former;
pub mod pem;
mod store;
mod web;

pub use enrol::{enrol_secret, join_token};
pub use external::{ChainAndKey, external, external_authorities};
pub use former::{remove_former, set_aside};
pub use web::WebCertificate;

use crate::{authority::Authority, node_key::NodeKey};
use lvs_base::io::{
    durable::{self, FileIoError},
    write_failures::refuses_writes,
};
use lvs_model::Fingerprint;
use std::{
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

const NODE_KEY: &str = "node.key";
const CERTIFICATE: &str = "node.crt";
const TRUSTED: &str = "trusted.crt";
const ADOPTED: &str = "ahead.crt";
/// The Raft log.
pub const RAFT_LOG: &str = "raft.redb";
/// The Raft log as it was before the last recovery or resync replaced it.
pub const REPLACED_RAFT_LOG: &str = "raft.redb.replaced";
/// This node's cluster and node ID.
pub const IDENTITY: &str = "identity.json";
/// This node's last registered address.
pub const ADDRESS: &str = lvs_model::ADDRESS_FILE;
/// Marks this machine as a clone of the node at the address in the file.
pub const CLONE_MARKER: &str = "clone-of";
const MEMBER_FILES: [&str; 6] =
    [CERTIFICATE, TRUSTED, ADOPTED, ADDRESS, CLONE_MARKER, REPLACED_RAFT_LOG];
const SESSION: &str = "session-";
const SESSIONS: [&str; 2] = ["gossip", "guard"];

const KEY_HINT: &str = "stop the agent, move that file, node.crt, identity.json and raft.redb out \
                        of the data directory, start the agent, and run `lvs-agent join SEED \
                        --token T` with a token for all of the node's roles, or `lvs-agent recover \
                        --from BACKUP` if there is no other director";
const AUTHORITY_HINT: &str = "the agent fetches it from another director; if none has it, remove \
                              it and run `lvs-agent ca rotate`";

/// Errors accessing a file in the data directory.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot {doing} {}", path.display())]
    Io {
        path: PathBuf,
        /// The failed operation: read, write or remove.
        doing: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("{} is damaged: {why}; {hint}", path.display())]
    Damaged {
        path: PathBuf,
        why: String,
        /// The next step for the operator.
        hint: &'static str,
    },
    /// Other users can read a private key of this node.
    #[error(
        "{} can be read by other users (mode {mode:04o}): run `chmod 600` on it and restart \
         lvs-agent; if the key may have leaked, also {}",
        path.display(),
        revocation_hint(path)
    )]
    Exposed { path: PathBuf, mode: u32 },
    /// A file named in agent.toml is invalid.
    #[error("{} cannot be used: {why}; {hint}", path.display())]
    Invalid {
        path: PathBuf,
        why: String,
        /// The next step for the operator.
        hint: String,
    },
}

impl From<FileIoError> for FileError {
    fn from(fault: FileIoError) -> Self {
        let FileIoError { operation: doing, path, source } = fault;
        FileError::Io { path, doing, source }
    }
}

/// Advice on revoking a key that may have leaked.
fn revocation_hint(path: &Path) -> &'static str {
    if path.file_name().is_some_and(|name| name == NODE_KEY) {
        "run `lvs-agent leave` and join again with a token"
    } else {
        "run `lvs-agent ca rotate` on a director"
    }
}

/// Loads the node key, generating and storing one if none exists.
///
/// # Errors
/// [`FileError`]. A damaged key is never replaced, because the cluster would not recognise the new
/// one.
pub fn node_key(data_dir: &Path) -> Result<NodeKey, FileError> {
    let path = data_dir.join(NODE_KEY);
    let Some(text) = store::read_secret(&path)? else {
        let key = NodeKey::generate();
        durable::write(&path, &pem::encode(pem::PRIVATE_KEY, &[key.pkcs8()]))?;
        return Ok(key);
    };
    let damaged =
        |why: &str| FileError::Damaged { path: path.clone(), why: why.to_owned(), hint: KEY_HINT };
    let der = pem::decode_secret(&text).ok_or_else(|| damaged("it contains no PEM private key"))?;
    NodeKey::from_pkcs8(&der).map_err(|error| damaged(&error.to_string()))
}

/// Loads the node's certificate chain (DER, leaf first), if it has one.
pub fn certificate(data_dir: &Path) -> Result<Option<Vec<Vec<u8>>>, FileError> {
    certificates(&data_dir.join(CERTIFICATE))
}

/// Stores the node's certificate chain.
pub fn save_certificate(data_dir: &Path, chain: &[Vec<u8>]) -> Result<(), FileError> {
    Ok(durable::write(&data_dir.join(CERTIFICATE), &pem::encode(pem::CERTIFICATE, chain))?)
}

/// Loads the trusted CAs (DER). Empty if none are stored.
pub fn trusted(data_dir: &Path) -> Result<Vec<Vec<u8>>, FileError> {
    Ok(certificates(&data_dir.join(TRUSTED))?.unwrap_or_default())
}

/// Stores the trusted CAs.
pub fn save_trusted(data_dir: &Path, authorities: &[Vec<u8>]) -> Result<(), FileError> {
    save_authorities(&data_dir.join(TRUSTED), authorities)
}

/// Loads the CAs (DER) that were adopted through a join token and are not yet in the local
/// replicated state.
pub fn adopted_authorities(data_dir: &Path) -> Result<Vec<Vec<u8>>, FileError> {
    Ok(certificates(&data_dir.join(ADOPTED))?.unwrap_or_default())
}

/// Stores the adopted CAs.
pub fn save_adopted_authorities(data_dir: &Path, authorities: &[Vec<u8>]) -> Result<(), FileError> {
    save_authorities(&data_dir.join(ADOPTED), authorities)
}

fn save_authorities(path: &Path, authorities: &[Vec<u8>]) -> Result<(), FileError> {
    match authorities {
        [] => durable::remove(path)?,
        _ => durable::write(path, &pem::encode(pem::CERTIFICATE, authorities))?,
    }
    Ok(())
}

/// Loads the CA for this certificate (DER), if its private key is stored here.
///
/// # Errors
/// [`FileError`], also if the key belongs to another CA.
pub fn authority(data_dir: &Path, certificate: &[u8]) -> Result<Option<Authority>, FileError> {
    let path = data_dir.join(authority_file(&crate::fingerprint::fingerprint(certificate)));
    let Some(text) = store::read_secret(&path)? else { return Ok(None) };
    let damaged =
        |why: String| FileError::Damaged { path: path.clone(), why, hint: AUTHORITY_HINT };
    let der = pem::decode_secret(&text)
        .ok_or_else(|| damaged("it contains no PEM private key".to_owned()))?;
    Authority::from_parts(certificate, &der).map(Some).map_err(|error| damaged(error.to_string()))
}

/// Stores a CA's private key.
pub fn save_authority(data_dir: &Path, authority: &Authority) -> Result<(), FileError> {
    let path = data_dir.join(authority_file(&authority.fingerprint()));
    Ok(durable::write(&path, &pem::encode(pem::PRIVATE_KEY, &[authority.pkcs8()]))?)
}

/// Wipes the private keys of all CAs except those in `kept`.
pub fn retain_authorities(data_dir: &Path, kept: &[Fingerprint]) -> Result<(), FileError> {
    for name in authority_files_except(data_dir, kept)? {
        store::wipe(&data_dir.join(name))?;
    }
    Ok(())
}

/// The names of the files with the private keys of all CAs except those in `kept`.
pub fn authority_files_except(
    data_dir: &Path,
    kept: &[Fingerprint],
) -> Result<Vec<String>, FileError> {
    let kept: Vec<String> = kept.iter().map(authority_file).collect();
    let listed = fs::read_dir(data_dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let mut names = Vec::new();
    for entry in listed.map_err(store::io_error("read", data_dir))? {
        let name = entry.file_name();
        if is_authority_file(&name) && !kept.iter().any(|kept| name == kept.as_str()) {
            names.push(name.to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

/// The names of the files that [`remove_credentials`] removes, except for the session numbers.
pub fn credential_files(data_dir: &Path) -> Result<Vec<String>, FileError> {
    let mut names = authority_files_except(data_dir, &[])?;
    names.push(NODE_KEY.to_owned());
    names.extend(MEMBER_FILES.map(str::to_owned));
    Ok(names)
}

/// Returns a session number higher than all previous ones and than `unix_ms`. `process` is
/// `gossip` or `guard`. The number is on disk before this returns, so it is never reused. If the
/// disk takes no write at all, a clock that is past the stored number ensures the same. So does the
/// clock alone if the file is missing or damaged.
///
/// # Errors
/// [`FileError::Io`].
pub fn next_session(data_dir: &Path, process: &str, unix_ms: u64) -> Result<u64, FileError> {
    let path = data_dir.join(format!("{SESSION}{process}"));
    let number = |bytes: &[u8]| std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?.parse().ok();
    let stored = store::read(&path)?.and_then(|bytes| number(&bytes));
    let last = stored.filter(|last| *last < u64::MAX).unwrap_or(0);
    let next = unix_ms.max(last).saturating_add(1);
    let text = format!("{next}\n").into_bytes();
    match durable::write(&path, &text) {
        Ok(()) => Ok(next),
        Err(error)
            if refuses_writes(&error.source)
                && (durable::overwrite(&path, &text).is_ok() || unix_ms > last) =>
        {
            Ok(next)
        }
        Err(error) => Err(error.into()),
    }
}

/// Builds a self-contained PEM bundle for a remote identity: private key, certificate, trusted CAs.
pub fn identity_bundle(
    key: &[u8],
    certificate: &[u8],
    authorities: &[Vec<u8>],
) -> Zeroizing<String> {
    let parts = [
        pem::encode(pem::PRIVATE_KEY, &[key]),
        pem::encode(pem::CERTIFICATE, &[certificate]),
        pem::encode(pem::CERTIFICATE, authorities),
    ];
    // Allocate once, because reallocation would leave copies of the key in memory.
    let mut text = Zeroizing::new(String::with_capacity(parts.iter().map(|part| part.len()).sum()));
    for part in &parts {
        text.push_str(std::str::from_utf8(part).expect("PEM is ASCII"));
    }
    text
}

/// Removes the node's credentials after it has left. Private keys are overwritten first, as far as
/// the file system allows.
///
/// # Errors
/// [`FileError::Io`]. Calling this again removes the remaining files.
pub fn remove_credentials(data_dir: &Path) -> Result<(), FileError> {
    retain_authorities(data_dir, &[])?;
    store::wipe(&data_dir.join(NODE_KEY))?;
    for file in MEMBER_FILES {
        durable::remove(&data_dir.join(file))?;
    }
    for process in SESSIONS {
        durable::remove(&data_dir.join(format!("{SESSION}{process}")))?;
    }
    Ok(())
}

fn authority_file(fingerprint: &Fingerprint) -> String {
    format!("ca-{fingerprint}.key")
}

fn is_authority_file(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| name.starts_with("ca-") && name.ends_with(".key"))
}

/// A damaged file counts as missing: the agent then renews its certificate, and takes the CAs from
/// the replicated state.
fn certificates(path: &Path) -> Result<Option<Vec<Vec<u8>>>, FileError> {
    let found = store::read(path)?.and_then(|text| pem::certificates(&text));
    Ok(found.filter(|found| !found.is_empty()))
}

#[cfg(test)]
mod tests;
