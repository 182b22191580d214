//! The recent traffic of each service, for the page's charts.

use lvs_api::Status;
use lvs_base::clock::BootInstant;
use lvs_model::ServiceName;
use serde::Serialize;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// The span of a chart.
const WINDOW: Duration = Duration::from_secs(300);
/// The least time between two samples. The kernel averages its rates over about 8 s.
const SPACING: Duration = Duration::from_secs(4);

/// Samples of the services' traffic, oldest first.
#[derive(Debug, Default)]
pub struct History {
    services: BTreeMap<ServiceName, VecDeque<(BootInstant, Sample)>>,
    recorded_at: Option<BootInstant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
struct Sample {
    connections_per_s: u64,
    open: u64,
    in_bytes_per_s: u64,
}

/// A point of a chart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Point {
    age_s: u64,
    #[serde(flatten)]
    sample: Sample,
}

impl History {
    /// Samples the services of `status`, and forgets all others.
    pub fn record(&mut self, status: &Status, now: BootInstant) {
        if self.recorded_at.is_some_and(|at| now - at < SPACING) {
            return;
        }
        self.recorded_at = Some(now);
        let mut before = std::mem::take(&mut self.services);
        for service in &status.services {
            let mut samples = before.remove(&service.name).unwrap_or_default();
            samples.retain(|(at, _)| now - *at <= WINDOW);
            samples.extend(service.traffic.map(|of| {
                let (connections_per_s, in_bytes_per_s) = (of.connections_per_s, of.in_bytes_per_s);
                (now, Sample { connections_per_s, open: of.open, in_bytes_per_s })
            }));
            self.services.insert(service.name.clone(), samples);
        }
    }

    pub fn points(&self, service: &ServiceName, now: BootInstant) -> Vec<Point> {
        let samples = self.services.get(service).into_iter().flatten();
        samples
            .map(|(at, sample)| Point { age_s: (now - *at).as_secs(), sample: *sample })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::status::{Traffic, sample};

    #[test]
    fn samples_are_spaced_and_expire() {
        let (mut history, mut status) = (History::default(), sample::status());
        status.services[0].traffic = Some(Traffic::default());
        let (http, at) =
            (status.services[0].name.clone(), |s| BootInstant::from_boot(Duration::from_secs(s)));
        (0..=400).for_each(|second| history.record(&status, at(second)));
        let ages: Vec<u64> = history.points(&http, at(400)).iter().map(|of| of.age_s).collect();
        assert_eq!(ages, (0..=75).rev().map(|nth| nth * 4).collect::<Vec<_>>());
        status.services.clear();
        history.record(&status, at(404));
        assert!(history.points(&http, at(404)).is_empty());
    }
}
