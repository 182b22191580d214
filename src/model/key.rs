//! Keys, fingerprints and their IDs as plain values, without any cryptography.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};
use subtle::ConstantTimeEq;
use zeroize::Zeroize;

fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?.try_into().ok()
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not {1} hexadecimal digits")]
pub struct BadHex(String, usize);

macro_rules! hex_bytes {
    ($(#[$doc:meta])* $type:ident, $bytes:literal, $shown:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[derive(JsonSchema)]
        #[serde(try_from = "String", into = "String")]
        pub struct $type(pub [u8; $bytes]);

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&HEXLOWER.encode(&self.0[..$shown]))
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{self}")
            }
        }

        impl FromStr for $type {
            type Err = BadHex;
            fn from_str(text: &str) -> Result<Self, BadHex> {
                unhex(text).map(Self).ok_or_else(|| BadHex(text.chars().take(80).collect(), 2 * $bytes))
            }
        }

        impl TryFrom<String> for $type {
            type Error = BadHex;
            fn try_from(text: String) -> Result<Self, BadHex> {
                text.parse()
            }
        }

        impl From<$type> for String {
            fn from(bytes: $type) -> String {
                HEXLOWER.encode(&bytes.0)
            }
        }
    };
}

hex_bytes!(
    /// An Ed25519 public key (RFC 8032) of a node or join token. Displays its first 8 bytes.
    PublicKey,
    32,
    8
);
hex_bytes!(
    /// SHA-256 of a certificate's DER. Displays its first 8 bytes.
    Fingerprint,
    32,
    8
);
hex_bytes!(
    /// Identifies a join token without revealing it: the first 8 bytes of the SHA-256 of its public
    /// key.
    TokenId,
    8,
    8
);

/// Identifies a gossip key in the header of every datagram encrypted with it. Never 0.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct KeyId(pub u16);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "k{}", self.0)
    }
}

/// 32 secret bytes: zeroized on drop, never displayed, compared in constant time.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret([u8; 32]);

impl Secret {
    /// The caller must zeroize its own copy.
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes, for cryptographic functions.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// The permissions of a remote identity.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    ReadOnly,
    Admin,
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Access::ReadOnly => "read-only",
            Access::Admin => "admin",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_round_trips_and_displays_short() {
        let fingerprint = Fingerprint([0xab; 32]);
        let json = serde_json::to_string(&fingerprint).unwrap();
        assert_eq!(serde_json::from_str::<Fingerprint>(&json).unwrap(), fingerprint);
        assert_eq!(fingerprint.to_string(), "abababababababab");
        assert!("xyz".parse::<Fingerprint>().is_err());
        assert!("é".repeat(32).parse::<Fingerprint>().is_err());
    }

    #[test]
    fn secret_is_hidden_in_debug_output() {
        let secret = Secret::new([7; 32]);
        assert_eq!(format!("{secret:?}"), "(secret)");
        assert_eq!(secret, Secret::new([7; 32]));
        assert_ne!(secret, Secret::new([8; 32]));
    }
}
