//! The per-session X25519 key (RFC 7748), which yields a shared secret with each peer session.

use super::size::PUBLIC_BYTES;
use ring::rand::{SecureRandom, SystemRandom};
use x25519_dalek::{PublicKey, SharedSecret, StaticSecret};
use zeroize::Zeroizing;

/// Generated at startup, never stored, and zeroed on drop. A stolen disk therefore cannot decrypt
/// recorded paired datagrams.
pub(super) struct SessionKey {
    secret: StaticSecret,
    public: PublicKey,
}

/// The Diffie-Hellman secret of two sessions. Zeroed on drop.
pub(super) struct PairSecret(SharedSecret);

impl SessionKey {
    pub fn generate() -> Self {
        let mut bytes = Zeroizing::new([0; 32]);
        SystemRandom::new().fill(&mut *bytes).expect("the system RNG works");
        Self::from_bytes(&bytes)
    }

    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        let secret = StaticSecret::from(*bytes);
        let public = PublicKey::from(&secret);
        Self { secret, public }
    }

    pub fn public(&self) -> [u8; PUBLIC_BYTES] {
        self.public.to_bytes()
    }

    /// Computes the shared secret. Returns `None` for a low-order key, whose secret is always zero
    /// (RFC 7748 §6.1).
    pub fn agree(&self, public: [u8; PUBLIC_BYTES]) -> Option<PairSecret> {
        let shared = self.secret.diffie_hellman(&PublicKey::from(public));
        shared.was_contributory().then_some(PairSecret(shared))
    }
}

impl PairSecret {
    /// The raw secret, for key derivation.
    pub fn expose(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> [u8; 32] {
        data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap().try_into().unwrap()
    }

    /// RFC 7748 §6.1.
    #[test]
    fn agreement_matches_rfc_test_vector() {
        let alice = SessionKey::from_bytes(&bytes(
            "77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a",
        ));
        let bob = SessionKey::from_bytes(&bytes(
            "5dab087e624a8a4b79e17f8b83800ee66f3bb1292618b6fd1c2f8b27ff88e0eb",
        ));
        let secret = bytes("4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742");
        assert_eq!(alice.agree(bob.public()).unwrap().expose(), &secret);
        assert_eq!(bob.agree(alice.public()).unwrap().expose(), &secret);
        assert!(SessionKey::generate().agree(bob.public()).unwrap().expose() != &secret);
    }

    /// All low-order points that 32 bytes can encode.
    #[test]
    fn low_order_keys_are_rejected() {
        let key = SessionKey::generate();
        for low in [
            "0000000000000000000000000000000000000000000000000000000000000000",
            "0100000000000000000000000000000000000000000000000000000000000000",
            "e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800",
            "5f9c95bca3508c24b1d0b1559c83ef5b04445cc4581c8e86d8224eddd09f1157",
            "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
            "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
            "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        ] {
            assert!(key.agree(bytes(low)).is_none(), "{low}");
        }
    }
}
