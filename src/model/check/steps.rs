//! Send/expect checks over TCP or UDP.

use super::{keys::CheckKeys, pattern::BytePattern, secret_file::SecretFile, tls::TlsCheck};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Transport {
    Tcp,
    Udp,
}

impl Transport {
    /// The spelling in the cluster file.
    pub const fn name(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::Udp => "udp",
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Sends these bytes, as one datagram over UDP.
    Send(Vec<u8>),
    /// Waits until the data received since the last match contains this regular expression.
    Expect {
        pattern: String,
        /// Fails the probe as soon as this expression matches.
        unless: Option<String>,
    },
    /// Waits for data that starts with this pattern.
    ExpectBytes(BytePattern),
    /// Upgrades the connection to TLS.
    StartTls,
    /// Sends the content of a file.
    SendFile(SecretFile),
}

pub const MAX_STEPS: usize = 32;

impl Step {
    fn as_table(&self) -> String {
        let mut keys = CheckKeys::default();
        match self {
            Step::Send(bytes) => match std::str::from_utf8(bytes) {
                Ok(text)
                    if text.chars().all(|c| !c.is_control() || matches!(c, '\r' | '\n' | '\t')) =>
                {
                    keys.text("send", text)
                }
                _ => keys.text(
                    "send_hex",
                    &bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" "),
                ),
            },
            Step::Expect { pattern, unless } => {
                keys.text("expect", pattern);
                keys.optional("unless", unless.as_deref());
            }
            Step::ExpectBytes(pattern) => keys.text("expect_hex", &pattern.to_string()),
            Step::StartTls => keys.flag("starttls", true),
            Step::SendFile(file) => keys.literal("send", file),
        }
        keys.as_table()
    }
}

/// A send/expect sequence from the cluster file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct StepsCheck {
    pub transport: Transport,
    /// TLS from the first byte, or from the [`Step::StartTls`] step if there is one.
    pub tls: Option<TlsCheck>,
    /// At most [`MAX_STEPS`].
    pub steps: Vec<Step>,
}

impl StepsCheck {
    pub fn has_starttls(&self) -> bool {
        self.steps.contains(&Step::StartTls)
    }

    pub(super) fn keys(&self) -> CheckKeys {
        let mut keys = CheckKeys::default();
        keys.flag("tls", self.tls.is_some() && !self.has_starttls());
        if let Some(tls) = &self.tls {
            tls.append_keys(&mut keys);
        }
        keys.list("steps", self.steps.iter().map(Step::as_table));
        keys
    }
}
