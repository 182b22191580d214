//! The reference of metrics.

use super::blocks::{names, table};
use lvs_web::{METRICS, MetricEntry};

/// The name and the table of each topic.
pub fn tables() -> Vec<(String, String)> {
    let row = |of: &MetricEntry| {
        [names([of.name]), of.kind.into(), names(of.labels.iter().copied()), of.help.into()]
    };
    let part = |metrics: &[MetricEntry]| {
        let columns = ["metric", "type", "labels", "meaning"];
        (format!("{} metrics", metrics[0].topic), table(columns, metrics.iter().map(row)))
    };
    METRICS.chunk_by(|a, b| a.topic == b.topic).map(part).collect()
}
