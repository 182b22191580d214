//! The cryptography of TLS checks.

/// rustls deprecates ring, which has no post-quantum key exchange. `.deny.toml` says why it stays.
#[expect(deprecated)]
pub(crate) fn ring_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
