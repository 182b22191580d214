//! Tests of the data directory and of externally generated files.

use super::*;
use proptest::prelude::*;
use std::{
    error::Error as _,
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

const NOW: Duration = Duration::from_secs(1_800_000_000);

/// A temporary directory, removed on drop.
struct Dir(PathBuf);

impl Dir {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path =
            std::env::temp_dir().join(format!("lvs-agent-files-{}-{number}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.0.join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(&self.0)
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn node_key_is_generated_once_and_private() {
    let dir = Dir::new();
    let made = node_key(&dir.0).unwrap();
    assert_eq!(node_key(&dir.0).unwrap().public(), made.public());
    assert_eq!(fs::metadata(dir.0.join(NODE_KEY)).unwrap().mode() & 0o7777, 0o600);
    assert_eq!(dir.names(), ["node.key"]);

    fs::set_permissions(dir.0.join(NODE_KEY), fs::Permissions::from_mode(0o640)).unwrap();
    let error = node_key(&dir.0).unwrap_err();
    assert!(matches!(error, FileError::Exposed { mode: 0o640, .. }), "{error}");
    assert!(error.to_string().contains("mode 0640"), "{error}");
}

#[test]
fn damaged_key_is_reported_and_kept() {
    let dir = Dir::new();
    let whole =
        String::from_utf8(pem::encode(pem::PRIVATE_KEY, &[NodeKey::generate().pkcs8()]).to_vec())
            .unwrap();
    for damaged in ["", "rubbish", &whole[..whole.len() / 2], &whole.replace('M', "N")] {
        dir.file(NODE_KEY, damaged);
        let error = node_key(&dir.0).unwrap_err();
        assert!(matches!(error, FileError::Damaged { .. }), "{error}");
        assert!(error.to_string().contains("node.key is damaged"), "{error}");
        assert_eq!(fs::read_to_string(dir.0.join(NODE_KEY)).unwrap(), damaged);
    }
}

#[test]
fn certificates_round_trip() {
    let dir = Dir::new();
    assert_eq!(certificate(&dir.0).unwrap(), None);
    assert!(trusted(&dir.0).unwrap().is_empty());
    let chain = vec![vec![1; 700], vec![2; 3]];
    save_certificate(&dir.0, &chain).unwrap();
    save_trusted(&dir.0, &chain[1..]).unwrap();
    assert_eq!(certificate(&dir.0).unwrap().unwrap(), chain);
    assert_eq!(trusted(&dir.0).unwrap(), chain[1..]);
    save_trusted(&dir.0, &[]).unwrap();
    assert!(trusted(&dir.0).unwrap().is_empty());
    for damaged in ["", "rubbish", "-----BEGIN CERTIFICATE-----\nAAAA\n"] {
        dir.file(CERTIFICATE, damaged);
        assert_eq!(certificate(&dir.0).unwrap(), None, "{damaged}");
    }
}

#[test]
fn interrupted_write_keeps_old_file() {
    let dir = Dir::new();
    save_trusted(&dir.0, &[vec![1]]).unwrap();
    let victim = dir.file("victim", "mine");
    symlink(&victim, dir.0.join("trusted.crt.new")).unwrap();
    assert_eq!(trusted(&dir.0).unwrap(), [[1]]);
    save_trusted(&dir.0, &[vec![2]]).unwrap();
    assert_eq!(trusted(&dir.0).unwrap(), [[2]]);
    assert_eq!(fs::read_to_string(victim).unwrap(), "mine");
    assert_eq!(dir.names(), ["trusted.crt", "victim"]);
}

#[test]
fn ca_keys_are_loaded_and_wiped() {
    let dir = Dir::new();
    let old = Authority::generate("c1", NOW);
    let new = Authority::generate("c1", NOW);
    save_authority(&dir.0, &old).unwrap();
    assert!(authority(&dir.0, new.certificate()).unwrap().is_none());
    save_authority(&dir.0, &new).unwrap();
    assert_eq!(
        authority(&dir.0, old.certificate()).unwrap().unwrap().fingerprint(),
        old.fingerprint()
    );

    // A hard link shows whether the content is overwritten.
    let other_name = dir.0.join("other-name");
    fs::hard_link(dir.0.join(authority_file(&old.fingerprint())), &other_name).unwrap();
    retain_authorities(&dir.0, &[new.fingerprint()]).unwrap();
    assert!(authority(&dir.0, old.certificate()).unwrap().is_none());
    assert!(authority(&dir.0, new.certificate()).unwrap().is_some());
    assert!(fs::read(&other_name).unwrap().iter().all(|byte| *byte == 0));

    fs::copy(
        dir.0.join(authority_file(&new.fingerprint())),
        dir.0.join(authority_file(&old.fingerprint())),
    )
    .unwrap();
    let error = authority(&dir.0, old.certificate()).unwrap_err();
    assert!(error.to_string().contains("does not match key"), "{error}");
}

#[test]
fn sessions_increase_regardless_of_clock() {
    let dir = Dir::new();
    assert_eq!(next_session(&dir.0, "gossip", 1000).unwrap(), 1001);
    assert_eq!(next_session(&dir.0, "gossip", 1000).unwrap(), 1002);
    assert_eq!(next_session(&dir.0, "gossip", 5).unwrap(), 1003);
    assert_eq!(next_session(&dir.0, "gossip", 5000).unwrap(), 5001);
    assert_eq!(next_session(&dir.0, "guard", 7).unwrap(), 8);
    for damaged in ["", "50", "-1\n", "18446744073709551615\n", "18446744073709551616\n"] {
        dir.file("session-guard", damaged);
        assert_eq!(next_session(&dir.0, "guard", 70).unwrap(), 71, "{damaged}");
    }
}

#[test]
fn leaving_removes_only_credentials() {
    let dir = Dir::new();
    remove_credentials(&dir.0).unwrap();
    node_key(&dir.0).unwrap();
    save_authority(&dir.0, &Authority::generate("c1", NOW)).unwrap();
    save_certificate(&dir.0, &[vec![1]]).unwrap();
    save_trusted(&dir.0, &[vec![1]]).unwrap();
    next_session(&dir.0, "gossip", 1).unwrap();
    next_session(&dir.0, "guard", 1).unwrap();
    dir.file("identity.json", "{}");
    assert_eq!(dir.names().len(), 7);
    remove_credentials(&dir.0).unwrap();
    assert_eq!(dir.names(), ["identity.json"]);
}

#[test]
fn oversized_files_are_rejected() {
    let dir = Dir::new();
    let path = dir.file(NODE_KEY, "");
    fs::File::options().write(true).open(path).unwrap().set_len(store::MAX_FILE_BYTES + 1).unwrap();
    let error = node_key(&dir.0).unwrap_err();
    assert!(error.source().unwrap().to_string().contains("exceed the limit of 1048576"), "{error}");
}

const RSA: (&str, &str) =
    (include_str!("../../testdata/rsa.pem"), include_str!("../../testdata/rsa-pkcs1.key"));
const EC: (&str, &str) =
    (include_str!("../../testdata/ec.pem"), include_str!("../../testdata/ec-sec1.key"));
const ED25519: (&str, &str) =
    (include_str!("../../testdata/ed25519.pem"), include_str!("../../testdata/ed25519.key"));

fn read_external(certificate: &str, key: &str) -> Result<usize, String> {
    let dir = Dir::new();
    let certificate = dir.file("their.pem", certificate);
    let key = dir.file("their.key", key);
    external(&certificate, &key).map(|(chain, _)| chain.len()).map_err(|error| error.to_string())
}

#[test]
fn all_openssl_key_formats_are_accepted() {
    assert_eq!(read_external(RSA.0, RSA.1), Ok(2));
    assert_eq!(read_external(EC.0, EC.1), Ok(1));
    assert_eq!(read_external(ED25519.0, ED25519.1), Ok(1));
    // Both in one file, as HAProxy uses.
    let both = format!("{}{}", EC.0, EC.1);
    assert_eq!(read_external(&both, &both), Ok(1));
}

#[test]
fn invalid_files_are_reported_with_a_hint() {
    let cases = [
        (RSA.0, EC.1, "their.pem cannot be used: the certificate (fingerprint "),
        (RSA.0, EC.1, "do not match; the key was read from "),
        (
            RSA.0,
            include_str!("../../testdata/encrypted.key"),
            "their.key cannot be used: its private key is encrypted",
        ),
        (RSA.0, include_str!("../../testdata/encrypted.key"), "convert it with `openssl pkey -in "),
        (RSA.0, "", "no PEM private key found"),
        (
            RSA.1,
            RSA.1,
            "their.pem cannot be used: no certificate found; it must contain the node's PEM \
             certificate",
        ),
        ("\x30\x10", RSA.1, "`openssl x509 -inform DER -in "),
        (&RSA.0[..500], RSA.1, "its PEM sections are damaged"),
        (include_str!("../../testdata/root.pem"), EC.1, "invalid certificate subject"),
        (include_str!("../../testdata/root.pem"), EC.1, "docs/security.md"),
    ];
    for (certificate, key, expected) in cases {
        let error = read_external(certificate, key).unwrap_err();
        assert!(error.contains(expected), "{error}: not {expected}");
    }
    let missing =
        external(Path::new("/nowhere/their.pem"), Path::new("/nowhere/their.key")).unwrap_err();
    assert_eq!(missing.to_string(), "cannot read /nowhere/their.pem");
}

#[test]
fn only_ca_certificates_are_trusted() {
    let dir = Dir::new();
    assert_eq!(
        external_authorities(&dir.file("root.pem", include_str!("../../testdata/root.pem")))
            .unwrap()
            .len(),
        1
    );
    let error = external_authorities(&dir.file("leaf.pem", EC.0)).unwrap_err().to_string();
    assert!(error.contains("not a CA certificate"), "{error}");
    let error = external_authorities(&dir.file("none.pem", "")).unwrap_err().to_string();
    assert!(error.contains("no certificate found; it must contain"), "{error}");
}

proptest! {
    #[test]
    fn pem_round_trips(
        sections in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..200), 0..4),
    ) {
        prop_assert_eq!(
            pem::certificates(&pem::encode(pem::CERTIFICATE, &sections)).unwrap(),
            sections.clone()
        );
        if let [section] = sections.as_slice() {
            prop_assert_eq!(
                &*pem::decode_secret(&pem::encode(pem::PRIVATE_KEY, &[section])).unwrap(),
                section
            );
        }
    }

    #[test]
    fn pem_parsing_never_panics(text: Vec<u8>, at: prop::sample::Index, byte: u8) {
        let mut changed = RSA.1.as_bytes().to_vec();
        let at = at.index(changed.len());
        changed[at] = byte;
        for text in [&text, &changed] {
            let _ = pem::certificates(text);
            let _ = pem::decode_secret(text);
            if let pem::ParsedKey::Key(key) = pem::private_key(text) {
                let _ = crate::tls::certified_key(&[], &key);
            }
        }
    }
}
