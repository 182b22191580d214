//! Signing of VRRP advertisements (`auth_hmac` in keepalived.conf(5)).

use super::duration::DurationText;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, ops::RangeInclusive, time::Duration};
use zeroize::Zeroizing;

/// How advertisements are signed, and which ones are accepted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VrrpHmac {
    /// Keys by ID, 1 to 255. A signature carries the ID of its key.
    pub keys: BTreeMap<u8, VrrpKey>,
    /// The ID of the signing key.
    pub active_key: u8,
    pub mode: VrrpHmacMode,
    /// Tolerated clock skew in whole seconds; `None` ignores clocks (`anti_replay monotonic`).
    pub time_window: Option<Duration>,
}

impl VrrpHmac {
    /// Removes the key material, for read-only clients.
    pub fn hide_keys(&mut self) {
        self.keys.values_mut().for_each(|key| *key = VrrpKey::hidden());
    }
}

/// Roll out signing through these modes in order, so that no router is ever ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum VrrpHmacMode {
    /// Do not sign; accept unsigned advertisements.
    ReceiveOnly,
    /// Sign; accept unsigned advertisements.
    Permissive,
    /// Sign; reject unsigned advertisements.
    #[default]
    Enforce,
}

impl fmt::Display for VrrpHmacMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            VrrpHmacMode::ReceiveOnly => "receive-only",
            VrrpHmacMode::Permissive => "permissive",
            VrrpHmacMode::Enforce => "enforce",
        })
    }
}

/// A shared secret. Zeroized on drop, and displayed as a prefix of its SHA-256.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct VrrpKey(Zeroizing<Vec<u8>>);

impl VrrpKey {
    /// The key lengths that keepalived accepts.
    pub const BYTES: RangeInclusive<usize> = 32..=64;

    /// Returns `None` if the length is out of range.
    pub fn new(bytes: Vec<u8>) -> Option<Self> {
        let bytes = Zeroizing::new(bytes);
        Self::BYTES.contains(&bytes.len()).then_some(Self(bytes))
    }

    /// Placeholder for a redacted key.
    fn hidden() -> Self {
        Self(Zeroizing::new(Vec::new()))
    }

    /// The key material; `None` if it was redacted.
    pub fn expose(&self) -> Option<&[u8]> {
        Some(self.0.as_slice()).filter(|bytes| !bytes.is_empty())
    }
}

impl fmt::Display for VrrpKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        digest(&SHA256, &self.0)
            .as_ref()
            .iter()
            .take(4)
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for VrrpKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl fmt::Display for VrrpHmac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { keys, active_key, mode, time_window } = self;
        write!(f, "auth_hmac {mode} by key {active_key} of")?;
        keys.iter().try_for_each(|(id, key)| write!(f, " {id} (SHA-256 {key}…)"))?;
        match time_window {
            Some(window) => write!(f, " within {}", DurationText(*window)),
            None => f.write_str(" ignoring clocks"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_length_is_checked_and_key_is_hidden() {
        assert_eq!(
            [31, 32, 64, 65].map(|length| VrrpKey::new(vec![7; length]).is_some()),
            [false, true, true, false]
        );
        let key = VrrpKey::new(vec![0; 32]).unwrap();
        // `head -c 32 /dev/zero | sha256sum`
        assert_eq!(
            (key.to_string(), format!("{key:?}")),
            ("66687aad".to_owned(), "(secret)".to_owned())
        );
    }
}
