//! TLS settings of a health check.

use super::keys::CheckKeys;
use crate::{duration::DurationText, level::is_default};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// TLS client settings. Paths refer to files on each observer's node, so the cluster file holds no
/// keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct TlsCheck {
    /// The SNI name, which the certificate must match if it is verified. Defaults to the HTTP
    /// `Host`, then to the server's address.
    pub server_name: Option<String>,
    /// PEM file of trusted CAs. If `None`, any certificate is accepted.
    pub ca: Option<String>,
    pub client: Option<ClientCertificate>,
    /// A passing probe reports a certificate that expires within this time.
    pub expiry: Option<Duration>,
    /// Accepts a certificate signed by `ca` regardless of its names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub any_name: bool,
}

/// Paths of the observer's client certificate and key, in PEM format.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ClientCertificate {
    /// The certificate chain.
    pub certificate: String,
    pub key: String,
}

impl TlsCheck {
    /// Appends the TLS keys, except the one that enables TLS.
    pub(super) fn append_keys(&self, keys: &mut CheckKeys) {
        let Self { server_name, ca, client, expiry, any_name } = self;
        keys.optional("server_name", server_name.as_deref());
        keys.optional("ca", ca.as_deref());
        if *any_name {
            keys.literal("verify_name", false);
        }
        keys.optional("certificate", client.as_ref().map(|client| client.certificate.as_str()));
        keys.optional("key", client.as_ref().map(|client| client.key.as_str()));
        keys.optional("expiry", expiry.map(|expiry| DurationText(expiry).to_string()).as_deref());
    }
}
