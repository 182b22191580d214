//! Keeps this node's certificate, trusted CAs and CA keys in line with the cluster state, and
//! updates TLS with them.
//!
//! Each step runs even if another fails, and the key inventory is always published, because
//! rotations wait for it.
//!
//! After a restart the files may be ahead of the state. Until the state has caught up, no CA key is
//! wiped, and newer CAs and their certificates stay in use.

use super::{
    io::identity::NodeIdentity,
    member::ClusterMember,
    renewal::{self, OwnCertificate},
};
use crate::{gossip::KeyInventory, io::BootClock};
use lvs_base::{
    backoff::Backoff, clock::Clock, errors::with_sources, repeats::LogThrottles,
    tasks::send_if_changed,
};
use lvs_config::{AgentConfig, agent::TlsConfig};
use lvs_model::{Fingerprint, NodeRecord, Roles, state::ClusterState};
use lvs_transport::{
    authority::{self, Authority},
    certificate::Certificate,
    files,
    tls::{self, Credentials, TlsIdentity, Trust},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{Mutex, Notify, watch},
    time::sleep,
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// Interval for checking validity and rereading the files of an external CA.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
const BACKOFF: Backoff =
    Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(60) };
/// Interval for checking whether a lagging state has caught up.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(500);

/// Loads a member's credentials from its files. The error is one line, with the next step.
pub fn load(config: &AgentConfig) -> Result<Credentials, String> {
    let (presented, trust) = match &config.tls {
        // The cluster may have granted roles that agent.toml does not list. `status` reports a
        // certificate that lacks them.
        Some(tls) => load_external(config, tls, None)?,
        None => load_built_in(config)?,
    };
    Credentials::new(presented, trust).map_err(|error| error.to_string())
}

/// Loads the credentials from `[tls]` and checks the name, the roles and the issuer. Dates are left
/// to the peers' handshakes.
///
/// # Errors
/// One line with the file, what it contains and what is expected.
pub fn load_external(
    config: &AgentConfig,
    tls: &TlsConfig,
    roles: Option<&Roles>,
) -> Result<(Option<TlsIdentity>, Trust), String> {
    let (chain, key) =
        files::external(&tls.certificate, &tls.key).map_err(|error| with_sources(&error))?;
    let authorities = files::external_authorities(&tls.ca).map_err(|error| with_sources(&error))?;
    let file = tls.certificate.display();
    let leaf = leaf(&chain)?;
    renewal::check_subject(&leaf, &config.node, roles).map_err(|why| format!("{file}: {why}"))?;
    let end = tls::valid_until(&chain, &authorities).unwrap_or(leaf.not_after_unix_s);
    let now = BootClock.unix_now().as_secs().min(end).max(leaf.not_before_unix_s);
    tls::verify(&chain, &authorities, now).map_err(|why| {
        format!(
            "{file} was not issued by the CA in {}: {why}; put the CA of this cluster's \
             certificates there",
            tls.ca.display()
        )
    })?;
    Ok((Some(TlsIdentity { chain, key }), Trust::Authorities(authorities)))
}

fn load_built_in(config: &AgentConfig) -> Result<(Option<TlsIdentity>, Trust), String> {
    let dir = &config.data_dir;
    let key = files::node_key(dir).map_err(|error| with_sources(&error))?;
    let chain = files::certificate(dir).map_err(|error| with_sources(&error))?;
    let presented =
        chain.map(|chain| TlsIdentity { chain, key: Zeroizing::new(key.pkcs8().to_vec()) });
    let trusted = files::trusted(dir).map_err(|error| with_sources(&error))?;
    Ok((presented, Trust::Authorities(trusted)))
}

/// The inputs and outputs of the renewal task.
#[derive(Clone)]
pub struct Renewal {
    pub config: Arc<AgentConfig>,
    pub member: ClusterMember,
    /// Updated in place.
    pub credentials: Credentials,
    /// Published through gossip.
    pub key_inventory: watch::Sender<KeyInventory>,
    /// Errors that occurred twice in a row, for `status`.
    pub renewal_errors: watch::Sender<Vec<String>>,
    /// Lock this before writing key or certificate files.
    pub key_files: Arc<Mutex<()>>,
    /// Triggers a poll after another task has written those files, or to reread `[tls]`.
    pub poll_now: Arc<Notify>,
}

struct RenewalPoll {
    errors: Vec<String>,
    /// The state had caught up, so no step was postponed.
    is_current: bool,
}

impl Renewal {
    pub async fn run(mut self, shutdown: CancellationToken) {
        // Files are written atomically, so the task can be cancelled anywhere.
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.renew_loop() => {}
        }
    }

    async fn renew_loop(&mut self) {
        let mut state = self.member.raft().state();
        let mut failures = 0_u32;
        let mut before = Vec::new();
        let mut failing = LogThrottles::default();
        loop {
            let known = state.borrow().clone();
            let RenewalPoll { errors, is_current } = self.poll().await;
            for why in &errors {
                if let Some(times) = failing.due(&(), why, BootClock.now()) {
                    tracing::warn!(why, times, "a certificate renewal step failed, retrying");
                }
            }
            let lasting: Vec<String> =
                errors.iter().filter(|why| before.contains(*why)).cloned().collect();
            send_if_changed(&self.renewal_errors, lasting);
            let delay = if errors.is_empty() {
                POLL_INTERVAL
            } else {
                failures = failures.saturating_add(1);
                BACKOFF.after(failures)
            };
            before = errors;
            // All arms are cancel-safe.
            tokio::select! {
                () = sleep(delay) => if before.is_empty() { failures = 0 },
                () = self.poll_now.notified() => failures = 0,
                () = self.caught_up(), if !is_current => {}
                changed = state.wait_for(|now| renewal::inputs_changed(&known, now)) => {
                    if changed.is_err() {
                        return;
                    }
                    failures = 0;
                }
            }
        }
    }

    async fn caught_up(&self) {
        while self.member.raft().current_state().is_none() {
            sleep(CATCH_UP_INTERVAL).await;
        }
    }

    async fn poll(&self) -> RenewalPoll {
        let _lock = self.key_files.lock().await;
        // Read the state after locking: the previous lock holder may have changed the files.
        let raft = self.member.raft();
        if NodeIdentity::is_displaced(&self.config.data_dir, raft.cluster_id(), raft.id()) {
            // The files belong to a late volume, on which the worker is about to restart.
            return RenewalPoll { errors: Vec::new(), is_current: true };
        }
        let current = raft.current_state();
        let is_current = current.is_some();
        let state = current.unwrap_or_else(|| raft.state().borrow().clone());
        RenewalPoll { errors: self.run_steps(&state, is_current).await, is_current }
    }

    /// Runs every step and returns the errors.
    async fn run_steps(&self, state: &ClusterState, is_current: bool) -> Vec<String> {
        let Some(record) = state.nodes.get(&self.config.node) else { return Vec::new() };
        let mut errors = Vec::new();
        if let Some(tls) = &self.config.tls {
            errors.extend(self.reload_external(state, record, tls).err());
            return errors;
        }
        // `update_trust` reports an unreadable file.
        let stored = files::trusted(&self.config.data_dir).unwrap_or_default();
        let newer = renewal::possible_successors(stored.clone(), &state.security.authorities);
        let predecessors = &fingerprints(&stored) - &fingerprints(&newer);
        let successors = if is_current { Vec::new() } else { newer };
        let adopted = self.update_trust(state, &successors, is_current).unwrap_or_else(|why| {
            errors.push(why);
            Vec::new()
        });
        errors.extend(self.fetch_authority_keys(state, record).await);
        if is_current {
            let dropped = self.drop_authority_keys(state, record, &predecessors);
            errors.extend(dropped.err().map(|error| with_sources(&error)));
        }
        let own = match self.ensure_certificate(state, record, &adopted, &successors).await {
            Ok(own) => Some(own),
            Err(why) => {
                errors.push(why);
                self.own_certificate().ok().flatten()
            }
        };
        self.publish(self.build_inventory(state, own.as_ref()));
        errors
    }

    /// Rereads the files of an external CA. Invalid ones are not used.
    fn reload_external(
        &self,
        state: &ClusterState,
        record: &NodeRecord,
        tls: &TlsConfig,
    ) -> Result<(), String> {
        let taken =
            load_external(&self.config, tls, Some(&record.roles)).and_then(|(presented, trust)| {
                let until = match (&presented, &trust) {
                    (Some(own), Trust::Authorities(cas)) => tls::valid_until(&own.chain, cas),
                    _ => None,
                };
                self.credentials.replace(presented, trust).map_err(|error| error.to_string())?;
                Ok(until)
            });
        let certificate_expires_unix_s =
            *taken.as_ref().unwrap_or(&self.key_inventory.borrow().certificate_expires_unix_s);
        let keys = state.security.keyring.keys.keys().copied().collect();
        let authorities = state.security.authorities.trusted.keys().copied().collect();
        self.publish(KeyInventory {
            keys,
            authorities,
            certificate_expires_unix_s,
            ..KeyInventory::default()
        });
        taken.map(|_| ()).map_err(|why| format!("{why} (the previous certificate stays in use)"))
    }

    /// Updates the trusted CAs: new ones before any node presents their certificates, old ones
    /// until the cluster drops them. Returns the adopted CAs that the state does not know yet.
    fn update_trust(
        &self,
        state: &ClusterState,
        successors: &[Vec<u8>],
        is_current: bool,
    ) -> Result<Vec<Vec<u8>>, String> {
        let dir = &self.config.data_dir;
        let authorities = &state.security.authorities;
        let taken = files::adopted_authorities(dir).map_err(|error| with_sources(&error))?;
        let still = renewal::still_adopted(
            &fingerprints(&taken),
            self.own_certificate()?.map(|own| own.issuer),
            authorities,
            is_current,
        );
        let adopted: Vec<Vec<u8>> = taken
            .iter()
            .filter(|der| still.contains(&lvs_transport::fingerprint::fingerprint(der)))
            .cloned()
            .collect();
        if adopted.len() < taken.len() {
            files::save_adopted_authorities(dir, &adopted).map_err(|error| with_sources(&error))?;
            tracing::info!("the cluster state now contains the CA from the join token");
        }
        let mut trusted: Vec<Vec<u8>> = authorities.trusted.values().cloned().collect();
        let mut newer = adopted.clone();
        for ca in adopted.iter().chain(successors) {
            if !trusted.contains(ca) {
                trusted.push(ca.clone());
                newer.push(ca.clone());
            }
        }
        self.member.raft().directory().set_newer_authorities(newer);
        let before = files::trusted(dir).map_err(|error| with_sources(&error))?;
        if !trusted.is_empty() && trusted != before {
            files::save_trusted(dir, &trusted).map_err(|error| with_sources(&error))?;
            tracing::info!(cas = trusted.len(), "trusted CAs changed");
        }
        // `join` may also have written the file.
        self.reload_credentials()?;
        Ok(adopted)
    }

    /// Fetches missing CA keys, so that every director can sign. Returns the errors.
    async fn fetch_authority_keys(&self, state: &ClusterState, record: &NodeRecord) -> Vec<String> {
        let dir = &self.config.data_dir;
        let wanted = renewal::wanted_authorities(record, &state.security.authorities);
        let mut errors = Vec::new();
        for fingerprint in &wanted {
            let Some(certificate) = state.security.authorities.trusted.get(fingerprint) else {
                continue;
            };
            match files::authority(dir, certificate) {
                Ok(Some(_)) => {}
                Ok(None) => {
                    errors.extend(self.fetch_authority(*fingerprint, certificate).await.err())
                }
                Err(error) => {
                    let is_repaired = matches!(error, files::FileError::Damaged { .. })
                        && self.fetch_authority(*fingerprint, certificate).await.is_ok();
                    errors.extend((!is_repaired).then(|| with_sources(&error)));
                }
            }
        }
        errors
    }

    /// Wipes the keys that a rotation or a demotion has ended. The key of a CA that the cluster
    /// never had may be the only copy, from another cluster or a discarded state, so it is kept.
    fn drop_authority_keys(
        &self,
        state: &ClusterState,
        record: &NodeRecord,
        predecessors: &BTreeSet<Fingerprint>,
    ) -> Result<(), files::FileError> {
        let dir = &self.config.data_dir;
        let authorities = &state.security.authorities;
        let known: Vec<_> = authorities.trusted.keys().chain(predecessors).copied().collect();
        files::set_aside(dir, &files::authority_files_except(dir, &known)?)?;
        let wanted = renewal::wanted_authorities(record, authorities);
        files::retain_authorities(dir, &Vec::from_iter(wanted))
    }

    async fn fetch_authority(
        &self,
        fingerprint: Fingerprint,
        certificate: &[u8],
    ) -> Result<(), String> {
        let key = self.member.certifier().fetch_authority(fingerprint).await.map_err(|error| {
            format!(
                "cannot fetch the key of CA {fingerprint}: {error}; if no director has it any \
                 more, run `lvs-agent ca rotate` on one"
            )
        })?;
        let authority =
            Authority::from_parts(certificate, &key).map_err(|error| error.to_string())?;
        files::save_authority(&self.config.data_dir, &authority)
            .map_err(|error| with_sources(&error))?;
        tracing::info!(ca = %fingerprint, "this director can sign certificates");
        Ok(())
    }

    async fn ensure_certificate(
        &self,
        state: &ClusterState,
        record: &NodeRecord,
        adopted: &[Vec<u8>],
        successors: &[Vec<u8>],
    ) -> Result<OwnCertificate, String> {
        let own = self.own_certificate()?;
        let unix_s = BootClock.unix_now().as_secs();
        let need = renewal::renewal_reason(
            own.as_ref(),
            record,
            &state.security.authorities,
            &(&fingerprints(adopted) | &fingerprints(successors)),
            unix_s,
        );
        match (need, own) {
            (Some(need), _) => self.renew(need, adopted).await,
            (None, Some(own)) => Ok(own),
            (None, None) => Err("this node has no certificate, and the cluster has no built-in \
                                 CA: see [tls] in docs/security.md"
                .to_owned()),
        }
    }

    async fn renew(
        &self,
        need: renewal::RenewalReason,
        adopted: &[Vec<u8>],
    ) -> Result<OwnCertificate, String> {
        let dir = &self.config.data_dir;
        let key = files::node_key(dir).map_err(|error| with_sources(&error))?;
        let result =
            self.member.certifier().request_certificate(authority::request(&key), adopted).await;
        let chain =
            result.map_err(|error| format!("cannot renew the certificate ({need}): {error}"))?;
        let own = parse_own_certificate(&chain)?;
        files::save_certificate(dir, &chain).map_err(|error| with_sources(&error))?;
        self.reload_credentials()?;
        tracing::info!(
            why = %need,
            ca = %own.issuer,
            until_unix_s = own.leaf.not_after_unix_s,
            "certificate renewed"
        );
        Ok(own)
    }

    fn own_certificate(&self) -> Result<Option<OwnCertificate>, String> {
        let chain =
            files::certificate(&self.config.data_dir).map_err(|error| with_sources(&error))?;
        chain.map(|chain| parse_own_certificate(&chain)).transpose()
    }

    fn reload_credentials(&self) -> Result<(), String> {
        let (presented, trust) = load_built_in(&self.config)?;
        self.credentials.replace(presented, trust).map_err(|error| error.to_string())
    }

    fn build_inventory(&self, state: &ClusterState, own: Option<&OwnCertificate>) -> KeyInventory {
        let dir = &self.config.data_dir;
        let has_key =
            |certificate: &Vec<u8>| matches!(files::authority(dir, certificate), Ok(Some(_)));
        let authorities = state.security.authorities.trusted.iter();
        let signs = authorities
            .filter(|(_, certificate)| has_key(certificate))
            .map(|(ca, _)| *ca)
            .collect();
        let trusted = fingerprints(&files::trusted(dir).unwrap_or_default());
        renewal::key_inventory(
            own,
            state.security.keyring.keys.keys().copied().collect(),
            trusted,
            signs,
        )
    }

    fn publish(&self, key_inventory: KeyInventory) {
        send_if_changed(&self.key_inventory, key_inventory);
    }
}

fn fingerprints(certificates: &[Vec<u8>]) -> BTreeSet<Fingerprint> {
    certificates.iter().map(|der| lvs_transport::fingerprint::fingerprint(der)).collect()
}

fn leaf(chain: &[Vec<u8>]) -> Result<Certificate, String> {
    let leaf = chain.first().ok_or("the certificate chain is empty")?;
    Certificate::parse(leaf).map_err(|error| error.to_string())
}

fn parse_own_certificate(chain: &[Vec<u8>]) -> Result<OwnCertificate, String> {
    let issuer = chain.get(1).ok_or("the certificate chain lacks its CA")?;
    Ok(OwnCertificate {
        leaf: leaf(chain)?,
        issuer: lvs_transport::fingerprint::fingerprint(issuer),
    })
}

#[cfg(test)]
mod tests;
