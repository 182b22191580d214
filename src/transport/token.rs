//! Join tokens, which authenticate the cluster and the joining node to each other.
//!
//! A token is `lvs1_` followed by the base32 of a 16-byte random seed, the first 16 bytes of the
//! CA's fingerprint, and a checksum. The seed yields an Ed25519 key, of which the cluster stores
//! only the public half. A member that relays a join request therefore cannot steal the token, and
//! a captured request is useless to another node.

use super::node_key::{Signature, SignaturePurpose, public_of, sign_with};
use data_encoding::BASE32_NOPAD;
use lvs_base::text::{characters::Unreadable, decode};
use lvs_model::{Fingerprint, PublicKey, TokenId};
use ring::{
    digest::{SHA256, digest},
    rand::{SecureRandom, SystemRandom},
    signature::Ed25519KeyPair,
};
use std::{fmt, str::FromStr};
use zeroize::Zeroizing;

/// Length of the CA fingerprint prefix in a token.
pub const PIN_BYTES: usize = 16;

const PREFIX: &str = "lvs1_";
const SEED_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;
const TOKEN_BYTES: usize = SEED_BYTES + PIN_BYTES + CHECKSUM_BYTES;
/// Base32 encodes 5 bits per character.
const ENCODED_CHARS: usize = (TOKEN_BYTES * 8).div_ceil(5);
/// Domain separator for deriving the key from the seed.
const KEY_DOMAIN: &[u8] = b"lvs-agent join token key 1\0";

/// A join token, zeroed on drop. [`JoinToken::text`] is the secret; `Debug` shows only the ID.
#[derive(Clone)]
pub struct JoinToken {
    seed: Zeroizing<[u8; SEED_BYTES]>,
    pin: [u8; PIN_BYTES],
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadToken {
    /// The prefix is missing.
    #[error(
        "this is not a join token: tokens begin with `lvs1_`; create one with `lvs-agent token \
         create` on a director"
    )]
    NotAToken,
    /// The length or checksum is wrong.
    #[error("the join token is damaged: copy the whole token again")]
    Damaged,
    #[error("the token's file has {0}")]
    Unreadable(Unreadable),
}

impl JoinToken {
    /// Reads the content of a file that holds nothing else.
    ///
    /// # Errors
    /// The content is not a whole token.
    pub fn from_file(content: &[u8]) -> Result<Self, BadToken> {
        let text = Zeroizing::new(decode(content).content);
        match Unreadable::find(text.trim()) {
            Some((_, cause)) => Err(BadToken::Unreadable(cause)),
            None => text.parse(),
        }
    }

    /// Generates a token for the cluster whose CA has this fingerprint.
    pub fn generate(authority: Fingerprint) -> Self {
        let mut seed = Zeroizing::new([0; SEED_BYTES]);
        SystemRandom::new().fill(&mut *seed).expect("the system RNG works");
        Self { seed, pin: pin_of(&authority) }
    }

    /// The token as text. This is the secret: show it once, and only to the requester.
    pub fn text(&self) -> Zeroizing<String> {
        let mut bytes = Zeroizing::new([0; TOKEN_BYTES]);
        bytes[..SEED_BYTES].copy_from_slice(&*self.seed);
        bytes[SEED_BYTES..][..PIN_BYTES].copy_from_slice(&self.pin);
        let check = checksum(&bytes);
        bytes[SEED_BYTES + PIN_BYTES..].copy_from_slice(&check);
        let mut text = Zeroizing::new(String::with_capacity(PREFIX.len() + ENCODED_CHARS));
        text.push_str(PREFIX);
        BASE32_NOPAD.encode_append(&*bytes, &mut text);
        text.make_ascii_lowercase();
        text
    }

    pub fn id(&self) -> TokenId {
        let digest = digest(&SHA256, &self.public().0);
        TokenId(digest.as_ref()[..8].try_into().expect("SHA-256 is 32 bytes"))
    }

    /// The public key, which the cluster stores.
    pub fn public(&self) -> PublicKey {
        public_of(&self.pair())
    }

    /// True if the token pins this CA.
    pub fn is_for(&self, authority: &Fingerprint) -> bool {
        self.pin == pin_of(authority)
    }

    /// The prefix of the CA's fingerprint, for `Trust::Pinned`.
    pub fn pin(&self) -> [u8; PIN_BYTES] {
        self.pin
    }

    /// Signs a join request.
    pub fn sign(&self, message: &[u8]) -> Signature {
        sign_with(&self.pair(), SignaturePurpose::Token, message)
    }

    /// Derives the key pair from the seed.
    fn pair(&self) -> Ed25519KeyPair {
        let mut text = Zeroizing::new([0; KEY_DOMAIN.len() + SEED_BYTES]);
        text[..KEY_DOMAIN.len()].copy_from_slice(KEY_DOMAIN);
        text[KEY_DOMAIN.len()..].copy_from_slice(&*self.seed);
        Ed25519KeyPair::from_seed_unchecked(digest(&SHA256, &*text).as_ref())
            .expect("an Ed25519 seed is any 32 bytes")
    }
}

impl FromStr for JoinToken {
    type Err = BadToken;
    fn from_str(text: &str) -> Result<Self, BadToken> {
        let letters = text.trim().strip_prefix(PREFIX).ok_or(BadToken::NotAToken)?;
        if letters.len() != ENCODED_CHARS {
            return Err(BadToken::Damaged);
        }
        let letters = Zeroizing::new(letters.to_ascii_uppercase());
        let mut bytes = Zeroizing::new([0; TOKEN_BYTES]);
        match BASE32_NOPAD.decode_mut(letters.as_bytes(), &mut *bytes) {
            Ok(TOKEN_BYTES) if bytes[SEED_BYTES + PIN_BYTES..] == checksum(&bytes) => {}
            _ => return Err(BadToken::Damaged),
        }
        let mut token = Self { seed: Zeroizing::new([0; SEED_BYTES]), pin: [0; PIN_BYTES] };
        token.seed.copy_from_slice(&bytes[..SEED_BYTES]);
        token.pin.copy_from_slice(&bytes[SEED_BYTES..][..PIN_BYTES]);
        Ok(token)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "token {}", self.id())
    }
}

fn pin_of(authority: &Fingerprint) -> [u8; PIN_BYTES] {
    authority.0[..PIN_BYTES].try_into().expect("a fingerprint is 32 bytes")
}

fn checksum(bytes: &[u8; TOKEN_BYTES]) -> [u8; CHECKSUM_BYTES] {
    let digest = digest(&SHA256, &bytes[..SEED_BYTES + PIN_BYTES]);
    digest.as_ref()[..CHECKSUM_BYTES].try_into().expect("SHA-256 is 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_key;
    use proptest::prelude::*;

    #[test]
    fn token_format_is_stable() {
        // Seed 0, 1, …; pin 0xaa. The expected text was computed with `sha256sum` and `base32`.
        let token =
            JoinToken { seed: Zeroizing::new(std::array::from_fn(|at| at as u8)), pin: [0xaa; 16] };
        assert_eq!(*token.text(), FIXED);
        assert_eq!(FIXED.parse::<JoinToken>().unwrap().public(), token.public());
        assert_eq!(format!("{token:?}"), format!("token {}", token.id()));
    }

    const FIXED: &str = "lvs1_aaaqeayeaudaocajbifqydiob6vkvkvkvkvkvkvkvkvkvkvkvkvdnxytn4";

    #[test]
    fn token_pins_ca_and_signs_with_stored_key() {
        let token = JoinToken::generate(Fingerprint([7; 32]));
        assert!(token.is_for(&Fingerprint([7; 32])));
        assert!(!token.is_for(&Fingerprint([8; 32])));
        let read: JoinToken = format!(" \n{}\t\n", *token.text()).parse().unwrap();
        assert_eq!((read.id(), read.pin()), (token.id(), [7; 16]));
        assert!(node_key::verify(
            &token.public(),
            SignaturePurpose::Token,
            b"me",
            &read.sign(b"me")
        ));
        assert!(!node_key::verify(
            &JoinToken::generate(Fingerprint([7; 32])).public(),
            SignaturePurpose::Token,
            b"me",
            &read.sign(b"me")
        ));
    }

    #[test]
    fn copy_errors_are_distinguished() {
        let text = JoinToken::generate(Fingerprint([7; 32])).text();
        assert_eq!("".parse::<JoinToken>().unwrap_err(), BadToken::NotAToken);
        assert_eq!("s3cret".parse::<JoinToken>().unwrap_err(), BadToken::NotAToken);
        assert_eq!(text[..text.len() - 1].parse::<JoinToken>().unwrap_err(), BadToken::Damaged);
        assert_eq!(format!("{}a", *text).parse::<JoinToken>().unwrap_err(), BadToken::Damaged);
        assert!(text.to_uppercase().replace("LVS1_", "lvs1_").parse::<JoinToken>().is_ok());
    }

    proptest! {
        #[test]
        fn one_wrong_character_is_detected(at in 0..ENCODED_CHARS, letter in "[a-z2-7]") {
            let text = JoinToken::generate(Fingerprint([7; 32])).text();
            let mut wrong = text.clone();
            wrong.replace_range(PREFIX.len() + at..=PREFIX.len() + at, &letter);
            prop_assert_eq!(wrong.parse::<JoinToken>().is_ok(), wrong == text);
        }

        #[test]
        fn parsing_never_panics(text: String, letters in "\\PC{58}") {
            let _ = text.parse::<JoinToken>();
            let _ = format!("{PREFIX}{text}").parse::<JoinToken>();
            let _ = format!("{PREFIX}{letters}").parse::<JoinToken>();
        }
    }

    #[test]
    fn file_from_windows_is_read_or_explained() {
        let token = JoinToken::generate(Fingerprint([7; 32])).text();
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let marked = format!("\u{feff}{}\r\n", *token);
        for file in [utf16(&marked), marked.into_bytes()] {
            assert_eq!(JoinToken::from_file(&file).unwrap().text(), token);
        }
        let error = JoinToken::from_file(&utf16(&token)).unwrap_err();
        assert_eq!(error, BadToken::Unreadable(Unreadable::Nul));
    }
}
