//! Histograms that record nothing, linked in place of the crate `base2histogram`.
//!
//! openraft 0.10.0-alpha.37 creates histograms even without its `runtime-stats` feature, and the
//! real crate allocates 26 MB of lookup tables for the first one. lvs-agent never reads those
//! statistics. This crate has only the names that openraft needs to compile. Delete it with the
//! move to openraft 0.10.2, which creates no histogram unless the feature is on.

use std::{fmt, marker::PhantomData};

/// Discards every sample.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T> Histogram<T> {
    /// An empty histogram.
    pub fn new() -> Self {
        Self::default()
    }

    /// Discards a sample.
    pub fn record(&mut self, _value: u64) {}

    /// Discards several equal samples.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// All zeros.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The sample count and the percentiles that openraft prints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[expect(missing_docs, reason = "the names say it")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// An empty chart.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    pub fn new() -> Self {
        Self
    }

    /// Discards a series.
    #[must_use]
    pub fn add(self, _name: &str, _series: Histogram) -> Self {
        self
    }
}
