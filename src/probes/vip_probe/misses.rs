//! Notices a service that fails for some connections only, as when one of its servers is faulty.
//!
//! A diagnosis ends at the first pass, so it never confirms such a fault. Its sign is that first
//! attempts keep failing.

use lvs_model::{ProbeFailure, Protocol, Symptom};

/// This many misses among the last 32 probes are more than a restart or a load peak causes.
const TOO_MANY: u32 = 5;
/// Probes in a row that must pass to end the fault. With one bad server in three, that happens by
/// chance once in 3,000 probes.
const CLEAN: u32 = 20;

/// The recent probes of one endpoint, under one set of servers.
#[derive(Clone, Debug, Default)]
pub struct Misses {
    /// One bit for each probe, set if it passed only on a retry. The lowest is the latest.
    recent: u32,
    fault: Option<ProbeFailure>,
}

impl Misses {
    /// Records a probe that passed, after the failed attempt `missed` if there was one. Returns true
    /// if the fault has begun or ended.
    pub fn record(&mut self, missed: Option<&ProbeFailure>) -> bool {
        let missed = missed.filter(|missed| is_evidence(missed));
        self.recent = self.recent << 1 | u32::from(missed.is_some());
        let had_fault = self.fault.is_some();
        if self.recent.trailing_zeros() >= CLEAN {
            *self = Self::default();
        } else if !had_fault && self.recent.count_ones() >= TOO_MANY {
            self.fault = missed.cloned();
        }
        had_fault != self.fault.is_some()
    }

    pub fn fault(&self) -> Option<&ProbeFailure> {
        self.fault.as_ref()
    }
}

/// A lost SYN costs a client only a second, and the in-path checks cover a server that drops all.
fn is_evidence(missed: &ProbeFailure) -> bool {
    match missed.symptom {
        Symptom::Refused | Symptom::Check(_) => true,
        Symptom::Silent | Symptom::Unreachable | Symptom::Stalled => {
            missed.protocol == Protocol::Udp
        }
        Symptom::TurnedAway(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::host;

    /// Plays `x` as a miss and `.` as a pass. Returns whether there is a fault afterwards.
    fn has_fault(probes: &str, symptom: Symptom) -> bool {
        let missed = ProbeFailure {
            address: (host(100), 80).into(),
            protocol: Protocol::Tcp,
            source: host(12),
            symptom,
            layer: None,
            caveat: None,
            passed_before: true,
            since_unix_ms: 0,
        };
        let mut misses = Misses::default();
        for probe in probes.chars() {
            misses.record((probe == 'x').then_some(&missed));
        }
        misses.fault().is_some()
    }

    #[test]
    fn every_third_miss_is_a_fault_until_it_stops() {
        let third = "x..".repeat(5);
        assert!(has_fault(&third, Symptom::Refused));
        assert!(has_fault(&(third.clone() + &".".repeat(17)), Symptom::Refused));
        assert!(!has_fault(&(third + &".".repeat(18)), Symptom::Refused));
    }

    #[test]
    fn short_burst_and_lost_packets_are_no_fault() {
        assert!(!has_fault("..xxxx......", Symptom::Refused));
        assert!(!has_fault(&"x..".repeat(10), Symptom::Silent));
    }
}
