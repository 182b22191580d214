//! Renders `/metrics`. Dashboards and alerts depend on the names and labels: add, but never rename.

mod catalogue;
mod cluster;
mod node;
mod ratings;
mod services;
mod writer;

use crate::source::Scrape;
use lvs_model::Role;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, prometheus_text},
    registry::Registry,
};
use std::fmt;
use writer::MetricWriter;

pub use catalogue::{METRICS, MetricEntry};
pub use prometheus_text::CONTENT_TYPE;

/// The series of a server with short names. Growing the text would copy megabytes.
const BYTES_PER_SERVER: usize = 1200;

/// Renders Prometheus's text format. `certificate_expiry_unix_s` is that of the listener itself.
pub fn render(scrape: Scrape, certificate_expiry_unix_s: Option<u64>) -> String {
    let servers: usize = scrape.status.services.iter().map(|service| service.servers.len()).sum();
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Metrics { scrape, certificate_expiry_unix_s }));
    let mut text = String::with_capacity(servers * BYTES_PER_SERVER);
    prometheus_text::encode(&mut text, &registry).expect("writing to a string cannot fail");
    text
}

#[derive(Debug)]
struct Metrics {
    scrape: Scrape,
    certificate_expiry_unix_s: Option<u64>,
}

impl Collector for Metrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let out = &mut MetricWriter(encoder);
        let Scrape { status, readings } = &self.scrape;
        node::agent(out, status, self.certificate_expiry_unix_s)?;
        cluster::conditions(out, status)?;
        let (Some(cluster), Some(readings)) = (&status.cluster, readings) else { return Ok(()) };
        // If every real server reported on all others, the series would grow with the square of
        // the cluster's size.
        let me = status.nodes.iter().find(|node| node.name == status.this);
        let reports_all =
            me.is_some_and(|me| me.roles.has(Role::Director) || me.roles.has(Role::Witness));
        node::member(out, cluster, me, readings)?;
        cluster::raft(out, status, cluster, readings)?;
        cluster::gossip(out, status, readings, reports_all)?;
        cluster::vips(out, status, readings)?;
        cluster::directors(out, status)?;
        cluster::tracks(out, status)?;
        ratings::write(out, status, reports_all)?;
        services::health(out, status, reports_all)?;
        services::probes(out, &readings.probes)?;
        services::traffic(out, status)
    }
}

#[cfg(test)]
mod tests;
