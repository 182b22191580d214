//! Loads the certificate of the listener for browsers and scrapers (`[http]` in agent.toml).

use super::{
    FileError,
    external::{certificates, private_key},
};
use crate::certificate::parse_x509;
use rustls::{
    ServerConfig,
    client::verify_server_name,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
    server::ParsedCertificate,
};
use std::{path::Path, sync::Arc};

const HINT: &str = "it must contain the PEM server certificate, followed by any intermediate CAs";

/// An ordinary server certificate: unlike a node's, it may have any subject and issuer.
#[derive(Clone, Debug)]
pub struct WebCertificate {
    /// Speaks TLS 1.2 and 1.3, and asks for no client certificate.
    pub config: Arc<ServerConfig>,
    pub not_after_unix_s: u64,
    leaf: CertificateDer<'static>,
}

impl WebCertificate {
    /// Loads a chain and its key from PEM files.
    ///
    /// # Errors
    /// [`FileError`], naming the file and the next step.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        let invalid = |why: String, hint: String| FileError::Invalid {
            path: certificate.to_owned(),
            why,
            hint,
        };
        let unusable = |why: String| {
            let hint =
                format!("it must be an X.509 v3 certificate for the key in {}", key.display());
            invalid(why, hint)
        };
        let chain: Vec<CertificateDer<'static>> =
            certificates(certificate, HINT)?.into_iter().map(Into::into).collect();
        let leaf = chain.first().expect("an empty file is an error").clone();
        let x509 = parse_x509(&leaf).map_err(|why| invalid(why.to_string(), HINT.to_owned()))?;
        let not_after_unix_s = u64::try_from(x509.validity().not_after.timestamp()).unwrap_or(0);
        let key_der = PrivateKeyDer::try_from(private_key(key)?.to_vec())
            .map_err(|why| unusable(why.to_owned()))?;
        let provider = Arc::new(crate::tls::ring_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_no_client_auth()
            .with_single_cert(chain, key_der)
            .map_err(|why| unusable(why.to_string()))?;
        Ok(Self { config: Arc::new(config), not_after_unix_s, leaf: leaf.clone() })
    }

    /// Returns true if the certificate is valid for this DNS name.
    pub fn covers(&self, name: &str) -> bool {
        let (Ok(leaf), Ok(name)) =
            (ParsedCertificate::try_from(&self.leaf), ServerName::try_from(name))
        else {
            return false;
        };
        verify_server_name(&leaf, &name).is_ok()
    }
}
