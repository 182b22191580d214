//! Loads the listener's certificate and password, and loads them again when their files change.

use crate::access::Login;
use lvs_base::{errors::with_sources, io::plain_file};
use lvs_config::agent::{HttpConfig, HttpLogin};
use lvs_transport::files::WebCertificate;
use std::{fs, io::Read, os::unix::fs::MetadataExt, sync::Arc};

/// Only the first line of the file counts.
const MAX_PASSWORD_FILE_BYTES: u64 = 16 << 10;

pub struct WebCredentials {
    pub certificate: Option<WebCertificate>,
    pub login: Option<Login>,
}

/// The inode, size and change time of each file that exists.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

/// The last valid credentials.
pub struct CredentialFiles {
    pub current: Arc<WebCredentials>,
    stamps: Stamps,
}

impl CredentialFiles {
    /// # Errors
    /// A message that names the file and the next step.
    pub fn load(config: &HttpConfig) -> Result<Self, String> {
        Ok(Self { stamps: stamps(config), current: load(config)? })
    }

    /// Returns the outcome if a file has changed. After an error the old credentials stay, since
    /// a certificate and its key cannot be replaced at the same instant.
    pub fn reload(&mut self, config: &HttpConfig) -> Option<Result<(), String>> {
        let stamps = stamps(config);
        if stamps == self.stamps {
            return None;
        }
        self.stamps = stamps;
        Some(load(config).map(|loaded| self.current = loaded))
    }
}

fn stamps(config: &HttpConfig) -> Stamps {
    let tls = config.tls.iter().flat_map(|tls| [&tls.certificate, &tls.key]);
    let files = tls.chain(config.login.iter().map(|login| &login.password_file));
    let stamp = |of: fs::Metadata| (of.ino(), of.size(), of.ctime(), of.ctime_nsec());
    files.map(|file| fs::metadata(file).ok().map(stamp)).collect()
}

fn load(config: &HttpConfig) -> Result<Arc<WebCredentials>, String> {
    let certificate =
        config.tls.as_ref().map(|tls| WebCertificate::load(&tls.certificate, &tls.key));
    Ok(Arc::new(WebCredentials {
        certificate: certificate.transpose().map_err(|error| with_sources(&error))?,
        login: config.login.as_ref().map(load_login).transpose()?,
    }))
}

fn load_login(HttpLogin { user, password_file }: &HttpLogin) -> Result<Login, String> {
    let mut bytes = Vec::new();
    let path = password_file.display();
    plain_file::open(password_file)
        .and_then(|file| file.take(MAX_PASSWORD_FILE_BYTES).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {path}: {error}"))?;
    Login::new(user, bytes).map_err(|why| format!("{path} is not usable: {why}"))
}
