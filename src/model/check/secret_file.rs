//! The name of a file that holds a credential for a check.

use super::keys::quoted;
use serde::{Deserialize, Serialize};
use std::{fmt, path::PathBuf, str::FromStr};

/// The only directory from which a cluster file can have header values, payloads and arguments
/// read.
pub const SECRETS_DIRECTORY: &str = "/etc/lvs-agent/check-secrets";

/// The name of a file in [`SECRETS_DIRECTORY`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct SecretFile(String);

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "put the file in {SECRETS_DIRECTORY} on each checker and give only its name: up to 63 \
     letters, digits, `-`, `_` and `.`, without a leading dot"
)]
pub struct BadSecretFile;

impl SecretFile {
    /// The full path on an observer's node.
    pub fn path(&self) -> PathBuf {
        PathBuf::from(SECRETS_DIRECTORY).join(&self.0)
    }
}

impl TryFrom<String> for SecretFile {
    type Error = BadSecretFile;

    fn try_from(name: String) -> Result<Self, BadSecretFile> {
        let is_plain =
            name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
        if is_plain && (1..=63).contains(&name.len()) && !name.starts_with('.') {
            Ok(Self(name))
        } else {
            Err(BadSecretFile)
        }
    }
}

impl FromStr for SecretFile {
    type Err = BadSecretFile;

    fn from_str(name: &str) -> Result<Self, BadSecretFile> {
        name.to_owned().try_into()
    }
}

/// Cluster file syntax: `{ file = "token" }`.
impl fmt::Display for SecretFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ file = {} }}", quoted(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_cannot_leave_the_directory() {
        assert_eq!(
            "Shop-1.token".parse::<SecretFile>().unwrap().path(),
            PathBuf::from(SECRETS_DIRECTORY).join("Shop-1.token")
        );
        for name in
            ["", "..", "../agent.toml", "/etc/shadow", "a/b", ".hidden", "a\0", &"a".repeat(64)]
        {
            assert_eq!(name.parse::<SecretFile>(), Err(BadSecretFile), "{name}");
            assert!(serde_json::from_value::<SecretFile>(name.into()).is_err(), "{name}");
        }
    }
}
