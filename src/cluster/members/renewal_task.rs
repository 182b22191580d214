//! Keeps this node's certificate, trusted CAs and CA keys in line with the cluster state, and
//! updates TLS with them.
//!
//! Each step runs even if another fails, and the key inventory is always published, because
//! rotations wait for it.

use super::{
    renewal::{self, OwnCertificate, RetryPause},
    task::ClusterMember,
};
use lvs_base::{errors::with_sources, clock::{BootClock, Clock}, repeats::Repeats, tasks::send_news};
use lvs_model::{config::{AgentConfig, agent::TlsConfig}, Fingerprint, NodeRecord, Roles, state::ClusterState};
use crate::gossip::KeyInventory;
use lvs_transport::{authority::{self, Authority}, certificate::Certificate, io::files, tls::{self, Credentials, Presented, Trust}};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, Notify, watch},
    time::sleep,
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// Interval for checking validity and rereading the files of an external CA.
const LOOK: Duration = Duration::from_secs(60);

/// Loads a member's credentials from its files. The error is one line, with the next step.
pub fn load(config: &AgentConfig) -> Result<Credentials, String> {
    let (presented, trust) = match &config.tls {
        // The cluster may have granted roles that agent.toml does not list. `status` reports a
        // certificate that lacks them.
        Some(tls) => external(config, tls, None)?,
        None => own_files(config)?,
    };
    Credentials::new(presented, trust).map_err(|error| error.to_string())
}

/// Loads the credentials from `[tls]` and checks the name, the roles and the issuer. Dates are left
/// to the peers' handshakes.
///
/// # Errors
/// One line with the file, what it contains and what is expected.
pub fn external(config: &AgentConfig, tls: &TlsConfig, roles: Option<&Roles>) -> Result<(Option<Presented>, Trust), String> {
    let (chain, key) = files::external(&tls.certificate, &tls.key).map_err(|error| with_sources(&error))?;
    let authorities = files::external_authorities(&tls.ca).map_err(|error| with_sources(&error))?;
    let file = tls.certificate.display();
    let leaf = leaf(&chain)?;
    renewal::fits(&leaf, &config.node, roles).map_err(|why| format!("{file}: {why}"))?;
    let now = BootClock.unix_now().as_secs().clamp(leaf.not_before_unix_s, leaf.not_after_unix_s);
    tls::verify(&chain, &authorities, now).map_err(|why| {
        format!("{file} was not issued by the CA in {}: {why}; put the CA of this cluster's certificates there", tls.ca.display())
    })?;
    Ok((Some(Presented { chain, key }), Trust::Authorities(authorities)))
}

fn own_files(config: &AgentConfig) -> Result<(Option<Presented>, Trust), String> {
    let dir = &config.data_dir;
    let key = files::node_key(dir).map_err(|error| with_sources(&error))?;
    let chain = files::certificate(dir).map_err(|error| with_sources(&error))?;
    let presented = chain.map(|chain| Presented { chain, key: Zeroizing::new(key.pkcs8().to_vec()) });
    let trusted = files::trusted(dir).map_err(|error| with_sources(&error))?;
    Ok((presented, Trust::Authorities(trusted)))
}

/// The inputs and outputs of the renewal task.
pub struct Renewal {
    pub config: Arc<AgentConfig>,
    pub member: ClusterMember,
    /// Updated in place.
    pub credentials: Credentials,
    /// Published through gossip.
    pub holds: watch::Sender<KeyInventory>,
    /// Errors that occurred twice in a row, for `status`.
    pub troubles: watch::Sender<Vec<String>>,
    /// Lock this before writing key or certificate files.
    pub key_files: Arc<Mutex<()>>,
    /// Triggers a poll after another task has written those files, or to reread `[tls]`.
    pub look_now: Arc<Notify>,
}

impl Renewal {
    pub async fn run(mut self, shutdown: CancellationToken) {
        // Files are written atomically, so the task can be cancelled anywhere.
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.keep() => {}
        }
    }

    async fn keep(&mut self) {
        let mut state = self.member.raft().state();
        let (mut pause, mut before, mut failing) = (RetryPause::default(), Vec::new(), Repeats::default());
        loop {
            let known = state.borrow().clone();
            let troubles = self.look().await;
            for why in &troubles {
                if let Some(times) = failing.due(&(), why, BootClock.now()) {
                    tracing::warn!(why, times, "a certificate renewal step failed, retrying");
                }
            }
            let lasting: Vec<String> = troubles.iter().filter(|why| before.contains(*why)).cloned().collect();
            send_news(&self.troubles, lasting);
            let again = if troubles.is_empty() { LOOK } else { pause.next() };
            before = troubles;
            // All arms are cancel-safe.
            tokio::select! {
                () = sleep(again) => if before.is_empty() { pause = RetryPause::default() },
                () = self.look_now.notified() => pause = RetryPause::default(),
                changed = state.wait_for(|now| renewal::differs(&known, now)) => {
                    if changed.is_err() {
                        return;
                    }
                    pause = RetryPause::default();
                }
            }
        }
    }

    /// Runs every step and returns the errors.
    async fn look(&self) -> Vec<String> {
        let _turn = self.key_files.lock().await;
        // Read the state after locking: the previous lock holder may have changed the files.
        let state = self.member.raft().state().borrow().clone();
        let Some(record) = state.nodes.get(&self.config.node) else { return Vec::new() };
        let mut troubles = Vec::new();
        if let Some(tls) = &self.config.tls {
            troubles.extend(self.take_external(&state, record, tls).err());
            return troubles;
        }
        let ahead = self.trust(&state).unwrap_or_else(|why| {
            troubles.push(why);
            Vec::new()
        });
        troubles.extend(self.authorities(&state, record).await);
        let own = match self.certificate(&state, record, &ahead).await {
            Ok(own) => Some(own),
            Err(why) => {
                troubles.push(why);
                self.own().ok().flatten()
            }
        };
        self.say(self.holds_of(&state, own.as_ref()));
        troubles
    }

    /// Rereads the files of an external CA. Invalid ones are not used.
    fn take_external(&self, state: &ClusterState, record: &NodeRecord, tls: &TlsConfig) -> Result<(), String> {
        let taken = external(&self.config, tls, Some(&record.roles)).and_then(|(presented, trust)| {
            let until = presented.as_ref().map(|own| leaf(&own.chain)).transpose()?.map(|leaf| leaf.not_after_unix_s);
            self.credentials.replace(presented, trust).map_err(|error| error.to_string())?;
            Ok(until)
        });
        let certificate_expires_unix_s = *taken.as_ref().unwrap_or(&self.holds.borrow().certificate_expires_unix_s);
        let keys = state.security.keyring.keys.keys().copied().collect();
        let authorities = state.security.authorities.trusted.keys().copied().collect();
        self.say(KeyInventory { keys, authorities, certificate_expires_unix_s, ..KeyInventory::default() });
        taken.map(|_| ()).map_err(|why| format!("{why} (the previous certificate stays in use)"))
    }

    /// Updates the trusted CAs: new ones before any node presents their certificates, old ones
    /// until the cluster drops them. Returns the adopted CAs that the state does not know yet.
    fn trust(&self, state: &ClusterState) -> Result<Vec<Vec<u8>>, String> {
        let dir = &self.config.data_dir;
        let authorities = &state.security.authorities;
        let taken = files::ahead(dir).map_err(|error| with_sources(&error))?;
        let still = renewal::still_ahead(&fingerprints(&taken), self.own()?.map(|own| own.issuer), authorities);
        let ahead: Vec<Vec<u8>> =
            taken.iter().filter(|der| still.contains(&lvs_transport::fingerprint::fingerprint(der))).cloned().collect();
        if ahead.len() < taken.len() {
            files::save_ahead(dir, &ahead).map_err(|error| with_sources(&error))?;
            tracing::info!("the cluster state now contains the CA from the join token");
        }
        let trusted: Vec<Vec<u8>> = authorities.trusted.values().chain(&ahead).cloned().collect();
        let before = files::trusted(dir).map_err(|error| with_sources(&error))?;
        if !trusted.is_empty() && trusted != before {
            files::save_trusted(dir, &trusted).map_err(|error| with_sources(&error))?;
            tracing::info!(cas = trusted.len(), "trusted CAs changed");
        }
        // `join` may also have written the file.
        self.speak()?;
        Ok(ahead)
    }

    /// Fetches missing CA keys, so that every director can sign, and wipes unneeded ones. Returns
    /// the errors.
    async fn authorities(&self, state: &ClusterState, record: &NodeRecord) -> Vec<String> {
        let dir = &self.config.data_dir;
        let wanted = renewal::wanted_authorities(record, &state.security.authorities);
        let mut troubles = Vec::new();
        for fingerprint in &wanted {
            let Some(certificate) = state.security.authorities.trusted.get(fingerprint) else { continue };
            match files::authority(dir, certificate) {
                Ok(Some(_)) => {}
                Ok(None) => troubles.extend(self.fetch_authority(*fingerprint, certificate).await.err()),
                Err(error) => troubles.push(with_sources(&error)),
            }
        }
        let kept = files::keep_authorities(dir, &wanted.into_iter().collect::<Vec<_>>());
        troubles.extend(kept.err().map(|error| with_sources(&error)));
        troubles
    }

    async fn fetch_authority(&self, fingerprint: Fingerprint, certificate: &[u8]) -> Result<(), String> {
        let key = self.member.fetch_authority(fingerprint).await.map_err(|error| {
            format!(
                "cannot fetch the key of CA {fingerprint}: {error}; if no director has it any more, run `lvs-agent ca rotate` on one"
            )
        })?;
        let authority = Authority::from_parts(certificate, &key).map_err(|error| error.to_string())?;
        files::save_authority(&self.config.data_dir, &authority).map_err(|error| with_sources(&error))?;
        tracing::info!(ca = %fingerprint, "this director can sign certificates");
        Ok(())
    }

    async fn certificate(&self, state: &ClusterState, record: &NodeRecord, ahead: &[Vec<u8>]) -> Result<OwnCertificate, String> {
        let own = self.own()?;
        let unix_s = BootClock.unix_now().as_secs();
        let need = renewal::needed(own.as_ref(), record, &state.security.authorities, &fingerprints(ahead), unix_s);
        match (need, own) {
            (Some(need), _) => self.renew(need, ahead).await,
            (None, Some(own)) => Ok(own),
            (None, None) => {
                Err("this node has no certificate, and the cluster has no built-in CA: see [tls] in docs/security.md"
                    .to_owned())
            }
        }
    }

    async fn renew(&self, need: renewal::RenewalReason, ahead: &[Vec<u8>]) -> Result<OwnCertificate, String> {
        let dir = &self.config.data_dir;
        let key = files::node_key(dir).map_err(|error| with_sources(&error))?;
        let asked = self.member.request_certificate(authority::request(&key), ahead).await;
        let chain = asked.map_err(|error| format!("cannot renew the certificate ({need}): {error}"))?;
        let own = read(&chain)?;
        files::save_certificate(dir, &chain).map_err(|error| with_sources(&error))?;
        self.speak()?;
        tracing::info!(why = %need, ca = %own.issuer, until_unix_s = own.leaf.not_after_unix_s, "certificate renewed");
        Ok(own)
    }

    fn own(&self) -> Result<Option<OwnCertificate>, String> {
        let chain = files::certificate(&self.config.data_dir).map_err(|error| with_sources(&error))?;
        chain.map(|chain| read(&chain)).transpose()
    }

    fn speak(&self) -> Result<(), String> {
        let (presented, trust) = own_files(&self.config)?;
        self.credentials.replace(presented, trust).map_err(|error| error.to_string())
    }

    fn holds_of(&self, state: &ClusterState, own: Option<&OwnCertificate>) -> KeyInventory {
        let dir = &self.config.data_dir;
        let has_key = |certificate: &Vec<u8>| matches!(files::authority(dir, certificate), Ok(Some(_)));
        let authorities = state.security.authorities.trusted.iter();
        let signs = authorities.filter(|(_, certificate)| has_key(certificate)).map(|(ca, _)| *ca).collect();
        let trusted = fingerprints(&files::trusted(dir).unwrap_or_default());
        renewal::holds(own, state.security.keyring.keys.keys().copied().collect(), trusted, signs)
    }

    fn say(&self, holds: KeyInventory) {
        send_news(&self.holds, holds);
    }
}

fn fingerprints(certificates: &[Vec<u8>]) -> BTreeSet<Fingerprint> {
    certificates.iter().map(|der| lvs_transport::fingerprint::fingerprint(der)).collect()
}

fn leaf(chain: &[Vec<u8>]) -> Result<Certificate, String> {
    let leaf = chain.first().ok_or("the certificate chain is empty")?;
    Certificate::parse(leaf).map_err(|error| error.to_string())
}

fn read(chain: &[Vec<u8>]) -> Result<OwnCertificate, String> {
    let issuer = chain.get(1).ok_or("the certificate chain lacks its CA")?;
    Ok(OwnCertificate { leaf: leaf(chain)?, issuer: lvs_transport::fingerprint::fingerprint(issuer) })
}

#[cfg(test)]
mod tests;
