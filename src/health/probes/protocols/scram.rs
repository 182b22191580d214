//! The client side of SCRAM-SHA-256 (RFC 5802, RFC 7677), without channel binding.

use data_encoding::BASE64;
use ring::{
    digest::{SHA256, digest},
    hmac::{HMAC_SHA256, Key, sign},
    pbkdf2::{self, PBKDF2_HMAC_SHA256},
};
use std::num::NonZeroU32;

/// Maximum iteration count. Every probe pays it, and this many take about 10 ms.
const MAX_ROUNDS: u32 = 32_768;
pub(super) const INVALID_CHALLENGE: &str =
    "the server's SCRAM challenge is invalid or has more than 32768 iterations";

/// One login. The server's proof is not verified; its certificate identifies it.
pub(super) struct Scram {
    nonce: String,
}

impl Scram {
    pub(super) fn new(random: [u8; 16]) -> Self {
        Self { nonce: format!("{:032x}", u128::from_be_bytes(random)) }
    }

    /// The client-first message. PostgreSQL takes the user name from the startup packet.
    pub(super) fn first(&self) -> String {
        format!("n,,{}", self.bare())
    }

    fn bare(&self) -> String {
        format!("n=,r={}", self.nonce)
    }

    /// The client-final message, or `None` for [`INVALID_CHALLENGE`].
    pub(super) fn last(&self, password: &[u8], challenge: &[u8]) -> Option<String> {
        let challenge = std::str::from_utf8(challenge).ok()?;
        let value = |key: &str| challenge.split(',').find_map(|part| part.strip_prefix(key));
        let nonce = value("r=").filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = BASE64.decode(value("s=")?.as_bytes()).ok()?;
        let rounds =
            value("i=")?.parse::<NonZeroU32>().ok().filter(|rounds| rounds.get() <= MAX_ROUNDS)?;
        // Like libpq, take a password as it is if SASLprep (RFC 4013) refuses it.
        let prepared =
            std::str::from_utf8(password).ok().and_then(|text| stringprep::saslprep(text).ok());
        let password =
            prepared.as_deref().filter(|text| !text.is_empty()).map_or(password, str::as_bytes);
        let mut salted = [0; 32];
        pbkdf2::derive(PBKDF2_HMAC_SHA256, rounds, &salt, password, &mut salted);
        let key = sign(&Key::new(HMAC_SHA256, &salted), b"Client Key");
        let stored = digest(&SHA256, key.as_ref());
        let last = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{last}", self.bare());
        let signature = sign(&Key::new(HMAC_SHA256, stored.as_ref()), signed.as_bytes());
        let proof: Vec<u8> = key
            .as_ref()
            .iter()
            .zip(signature.as_ref())
            .map(|(key, signature)| key ^ signature)
            .collect();
        Some(format!("{last},p={}", BASE64.encode(&proof)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677 §3, without the user name, which PostgreSQL omits here.
    #[test]
    fn proof_matches_the_reference() {
        let scram = Scram { nonce: "rOprNGfwEbeRWgbNEkqO".to_owned() };
        let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=qvT2SWdEH5Q06albL+hjSYuUhCG7VndFyzIb7CK4n9k=";
        assert_eq!(scram.last(b"pencil", challenge.as_bytes()).unwrap(), expected);
        assert_eq!(
            scram.last("\u{ff50}en\u{ad}cil".as_bytes(), challenge.as_bytes()).unwrap(),
            expected,
            "SASLprep"
        );
        for wrong in [
            "i=4096,s=,r=stranger",
            "r=rOprNGfwEbeRWgbNEkqO,s=W22Z,i=32769",
            "r=rOprNGfwEbeRWgbNEkqO,s=W22Z,i=0",
            "",
        ] {
            assert_eq!(scram.last(b"pencil", wrong.as_bytes()), None, "{wrong}");
        }
    }
}
