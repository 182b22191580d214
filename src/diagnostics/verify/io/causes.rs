//! Reads the firewall and sysctl settings that could explain a failure.

use crate::verify::Causes;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_host::filtered_interfaces;
use lvs_kernel::io::Firewall;
use lvs_model::{NodeName, state::ClusterState};
use std::collections::BTreeSet;

/// The causes on this machine.
pub async fn causes(me: &NodeName, state: &ClusterState) -> Causes {
    let firewall = blocking(Firewall::read).await.unwrap_or_else(|error| {
        tracing::debug!(error = with_sources(&error), "cannot read the firewall");
        Firewall { computes_marks: true, ..Firewall::default() }
    });
    let strict = blocking(|| filtered_interfaces(&BTreeSet::new())).await;
    Causes::detect(me, state, &firewall, &Vec::from_iter(strict.into_keys()))
}
