//! Keeps this machine ready for probes: knows its addresses, and keeps the IPVS bypass in place.

use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_host::HostFacts;
use lvs_kernel::{
    Family,
    io::{
        address::{InstalledAddress, LOOPBACK},
        probe_bypass,
    },
};
use lvs_model::state::ClusterState;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// An unused bypass is removed after this time, because its hooks cost every forwarded packet
/// something. It outlasts `verify`, and keeps the transaction out of a failover.
const LINGER: Duration = Duration::from_secs(10);

/// The facts about this machine that a probe needs.
#[derive(Clone, Debug, Default)]
pub struct ProbeOrigin {
    /// The addresses that probes may come from.
    pub addresses: Arc<Vec<InstalledAddress>>,
    /// The address by which this node talks to the cluster.
    pub cluster_address: Option<IpAddr>,
    /// The live members' addresses, those of directors first.
    pub members: Arc<Vec<IpAddr>>,
    /// True if the services are in this node's own IPVS.
    pub is_director: bool,
    /// The families whose bypass is in place.
    pub bypassed: BTreeSet<Family>,
}

/// Maintains the [`ProbeOrigin`] and the nftables bypass.
#[derive(Debug, Default)]
pub struct ProbeHost {
    pub origin: ProbeOrigin,
    /// The reading and the version of the rules from which the addresses were chosen.
    basis: Option<(Arc<HostFacts>, u64)>,
    /// When each bypass that may exist was last needed.
    needed_at: BTreeMap<Family, Instant>,
    is_failing: bool,
}

impl ProbeHost {
    /// Whether [`ProbeHost::prepare`] has nothing to clean up.
    pub fn is_idle(&self) -> bool {
        self.needed_at.is_empty()
    }

    /// Gets ready to probe these families. Also restores a bypass that `nft flush ruleset` removed.
    pub async fn prepare(
        &mut self,
        (state, facts): (&ClusterState, Arc<HostFacts>),
        is_director: bool,
        families: &BTreeSet<Family>,
    ) {
        let now = Instant::now();
        if !families.is_empty() {
            self.choose_addresses(state, facts);
        }
        if is_director && !self.origin.is_director {
            // A killed agent may have left them behind.
            self.needed_at = [(Family::V4, now), (Family::V6, now)].into();
        }
        self.origin.is_director = is_director;
        let wanted = families.iter().filter(|_| is_director);
        self.needed_at.extend(wanted.clone().map(|family| (*family, now)));
        let mut has_failed = false;
        for family in wanted.copied() {
            match blocking(move || probe_bypass::set(family, true)).await {
                Ok(()) => drop(self.origin.bypassed.insert(family)),
                Err(error) => {
                    self.origin.bypassed.remove(&family);
                    has_failed = true;
                    if !self.is_failing {
                        tracing::warn!(
                            error = with_sources(&error),
                            "cannot probe services through their VIPs"
                        );
                    }
                }
            }
        }
        self.is_failing = has_failed;
        self.remove_bypasses(|needed_at| now >= needed_at + LINGER).await;
    }

    pub async fn remove_bypasses(&mut self, is_due: impl Fn(Instant) -> bool) {
        let due: Vec<Family> =
            self.needed_at.extract_if(.., |_, at| is_due(*at)).map(|(family, _)| family).collect();
        for family in due {
            self.origin.bypassed.remove(&family);
            // A table that stays behind affects only packets with the probes' mark.
            if let Err(error) = blocking(move || probe_bypass::set(family, false)).await {
                tracing::debug!(
                    error = with_sources(&error),
                    "cannot remove the nftables table for VIP probes"
                );
            }
        }
    }

    fn choose_addresses(&mut self, state: &ClusterState, facts: Arc<HostFacts>) {
        let basis = (facts, state.rules_version());
        if self.basis.as_ref() == Some(&basis) {
            return;
        }
        let mut addresses = basis.0.addresses.clone();
        let rules = &state.rules;
        let vips: BTreeSet<&IpAddr> =
            rules.vips.values().flat_map(|group| &group.addresses).collect();
        addresses.retain(|own| {
            let is_link_local =
                matches!(own.address, IpAddr::V6(address) if address.is_unicast_link_local());
            own.interface != LOOPBACK && !is_link_local && !vips.contains(&own.address)
        });
        self.origin.addresses = Arc::new(addresses);
        self.basis = Some(basis);
    }
}
