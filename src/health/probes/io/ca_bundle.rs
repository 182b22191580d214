//! Finds the system's CA bundle, which each distribution keeps in another place.

use std::path::Path;

const BUNDLES: [&str; 5] = [
    // Debian, Ubuntu, Alpine and Arch.
    "/etc/ssl/certs/ca-certificates.crt",
    // RHEL and Fedora, with the links that they have or once had.
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/certs/ca-bundle.crt",
    // SUSE.
    "/etc/ssl/ca-bundle.pem",
];

/// Replaces the path of another distribution's bundle with this machine's, so that one cluster file
/// suits all nodes. Any other path stays as it is.
pub(super) fn locate(path: &str) -> &str {
    choose(path, |path| Path::new(path).exists())
}

fn choose(path: &str, exists: impl Fn(&str) -> bool) -> &str {
    if !BUNDLES.contains(&path) || exists(path) {
        return path;
    }
    BUNDLES.into_iter().find(|bundle| exists(bundle)).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_system_bundle_is_replaced() {
        let [debian, .., suse] = BUNDLES;
        for here in BUNDLES {
            assert_eq!(choose(debian, |path| path == here), here);
            assert_eq!(choose(suse, |path| path == here), here);
            assert_eq!(choose("/etc/own-ca.pem", |path| path == here), "/etc/own-ca.pem");
        }
        assert_eq!(choose(suse, |_| true), suse);
        assert_eq!(choose(debian, |_| false), debian);
    }
}
