//! The recent traffic and failovers, for the page's charts.

use lvs_api::status::{Status, Traffic, VipStatus};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeName, ServiceName, VipName};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The span of a chart.
const WINDOW: Duration = Duration::from_mins(5);
/// The least time between two samples. The kernel averages its rates over about 8 s.
const SPACING: Duration = Duration::from_secs(4);
/// A chart marks only the latest failovers.
const MAX_FAILOVERS: usize = 100;

/// The last minutes of the cluster's traffic, as far as this node has sampled them.
#[derive(Debug, Default)]
pub struct TrafficHistory {
    total: TrafficSamples,
    services: BTreeMap<ServiceName, (VipName, TrafficSamples)>,
    vips: BTreeMap<VipName, Tenure>,
    recorded_at: Option<BootInstant>,
}

/// Oldest first.
#[derive(Debug, Default)]
struct TrafficSamples(VecDeque<(BootInstant, TrafficSample)>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
struct TrafficSample {
    connections_per_s: u64,
    open: u64,
    in_bytes_per_s: u64,
}

/// The directors that last served a VIP group, and its recent changes of directors.
#[derive(Debug, Default)]
struct Tenure {
    directors: Vec<NodeName>,
    epoch: Option<u64>,
    changes: Vec<(BootInstant, Vec<NodeName>)>,
}

/// The query of `/data/chart`.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ChartQuery {
    /// `None` selects the whole cluster.
    pub service: Option<String>,
}

/// The response of `/data/chart`. Both lists start with the oldest.
#[derive(Debug, Serialize)]
pub struct Chart<'a> {
    points: Vec<Point>,
    failovers: Vec<Failover<'a>>,
}

/// A point of a chart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Point {
    age_s: u64,
    #[serde(flatten)]
    sample: TrafficSample,
}

/// A change of a VIP group's directors, planned or not.
#[derive(Debug, Serialize)]
struct Failover<'a> {
    age_s: u64,
    vip: &'a VipName,
    to: &'a [NodeName],
}

impl TrafficHistory {
    /// Samples the services and VIP groups of `status`, and forgets all others.
    pub fn record(&mut self, status: &Status, now: BootInstant) {
        if self.recorded_at.is_some_and(|at| now - at < SPACING) {
            return;
        }
        self.recorded_at = Some(now);
        // A sum that lacks a director would look like a drop in traffic.
        let total: Option<Traffic> = status.traffic.iter().map(|of| of.traffic).sum();
        self.total.add(total.filter(|_| !status.traffic.is_empty()), now);
        let mut before = std::mem::take(&mut self.services);
        for service in &status.services {
            let mut samples = before.remove(&service.name).map_or_default(|of| of.1);
            samples.add(service.traffic, now);
            self.services.insert(service.name.clone(), (service.vip.clone(), samples));
        }
        let mut before = std::mem::take(&mut self.vips);
        for vip in &status.vips {
            let mut tenure = before.remove(&vip.name).unwrap_or_default();
            tenure.follow(vip, now);
            self.vips.insert(vip.name.clone(), tenure);
        }
    }

    pub fn points(&self, service: &ServiceName, now: BootInstant) -> Vec<Point> {
        self.services.get(service).map_or_else(Vec::new, |(_, samples)| samples.points(now))
    }

    /// Returns an empty chart for an unknown service, which an open page expects after a removal.
    pub fn chart(&self, query: &ChartQuery, now: BootInstant) -> Chart<'_> {
        let (samples, only) = match &query.service {
            None => (&self.total, None),
            Some(name) => {
                match name.parse().ok().and_then(|name: ServiceName| self.services.get(&name)) {
                    Some((vip, samples)) => (samples, Some(vip)),
                    None => return Chart { points: Vec::new(), failovers: Vec::new() },
                }
            }
        };
        let mut failovers: Vec<Failover<'_>> = Vec::new();
        for (vip, tenure) in self.vips.iter().filter(|(vip, _)| only.is_none_or(|of| of == *vip)) {
            let recent = tenure.changes.iter().filter(|(at, _)| now - *at <= WINDOW);
            failovers.extend(recent.map(|(at, to)| Failover {
                age_s: (now - *at).as_secs(),
                vip,
                to,
            }));
        }
        failovers.sort_by_key(|failover| std::cmp::Reverse(failover.age_s));
        failovers.drain(..failovers.len().saturating_sub(MAX_FAILOVERS));
        Chart { points: samples.points(now), failovers }
    }
}

impl TrafficSamples {
    fn add(&mut self, traffic: Option<Traffic>, now: BootInstant) {
        self.0.retain(|(at, _)| now - *at <= WINDOW);
        self.0.extend(traffic.map(
            |Traffic { connections_per_s, open, in_bytes_per_s, .. }| {
                (now, TrafficSample { connections_per_s, open, in_bytes_per_s })
            },
        ));
    }

    fn points(&self, now: BootInstant) -> Vec<Point> {
        let recent = self.0.iter().filter(|(at, _)| now - *at <= WINDOW);
        recent.map(|(at, sample)| Point { age_s: (now - *at).as_secs(), sample: *sample }).collect()
    }
}

impl Tenure {
    fn follow(&mut self, vip: &VipStatus, now: BootInstant) {
        self.changes.retain(|(at, _)| now - *at <= WINDOW);
        let directors =
            if vip.mode.is_shared() { vip.holders.as_slice() } else { vip.holder.as_slice() };
        if directors.is_empty() {
            return;
        }
        // The epoch reveals a group that left and returned between two samples.
        let has_returned = self.epoch.zip(vip.epoch).is_some_and(|(old, new)| old != new);
        if !self.directors.is_empty() && (self.directors != directors || has_returned) {
            let held = Duration::from_millis(vip.held_ms.unwrap_or_default());
            self.changes.push((now.saturating_sub(held), directors.to_vec()));
        }
        self.directors = directors.to_vec();
        self.epoch = vip.epoch;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::sample;
    use lvs_model::state::fixture::name;
    use serde_json::{Value, json};

    fn at(second: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(second))
    }

    fn chart(history: &TrafficHistory, service: Option<&str>, second: u64) -> Value {
        json!(history.chart(&ChartQuery { service: service.map(str::to_owned) }, at(second)))
    }

    #[test]
    fn samples_are_spaced_and_expire() {
        let mut history = TrafficHistory::default();
        let mut status = sample::status();
        status.services[0].traffic = Some(Traffic::default());
        let http = status.services[0].name.clone();
        (0..=400).for_each(|second| history.record(&status, at(second)));
        let ages: Vec<u64> = history.points(&http, at(400)).iter().map(|of| of.age_s).collect();
        assert_eq!(ages, (0..=75).rev().map(|nth| nth * 4).collect::<Vec<_>>());
        status.services.clear();
        history.record(&status, at(404));
        assert!(history.points(&http, at(404)).is_empty());
    }

    #[test]
    fn silent_director_leaves_a_gap_in_the_total() {
        let mut history = TrafficHistory::default();
        let mut status = sample::status_with_traffic();
        history.record(&status, at(0));
        status.traffic[0].traffic = None;
        history.record(&status, at(4));
        status.traffic.clear();
        history.record(&status, at(8));
        assert_eq!(
            chart(&history, None, 8)["points"],
            json!([{ "age_s": 8, "connections_per_s": 410, "open": 12_348, "in_bytes_per_s": 1_230_000 }])
        );
    }

    #[test]
    fn failovers_are_marked_when_they_happened() {
        let mut history = TrafficHistory::default();
        let mut status = sample::status();
        status.vips.push(VipStatus { name: name("side"), ..status.vips[0].clone() });
        let mut hold = |nth: usize, holder: Option<&str>, epoch, second| {
            let vip = &mut status.vips[nth];
            vip.holder = holder.map(name);
            vip.epoch = epoch;
            vip.held_ms = Some(3000);
            history.record(&status, at(second));
        };
        hold(0, Some("d1"), Some(4), 10);
        hold(0, None, None, 20);
        hold(0, Some("d2"), Some(5), 30);
        hold(0, Some("d2"), Some(5), 40);
        hold(1, Some("d1"), Some(6), 50);
        let web = json!({ "age_s": 33, "vip": "web", "to": ["d2"] });
        let side = json!({ "age_s": 13, "vip": "side", "to": ["d1"] });
        assert_eq!(chart(&history, None, 60)["failovers"], json!([web, side]));
        assert_eq!(chart(&history, Some("http"), 60)["failovers"], json!([web]));
        assert_eq!(chart(&history, Some("gone"), 60), json!({ "points": [], "failovers": [] }));
        assert_eq!(chart(&history, None, 400)["failovers"], json!([]));
    }
}
