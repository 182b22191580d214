//! Runs the probes that observers request.

pub(super) mod probe_queue;
pub(super) mod prober;
