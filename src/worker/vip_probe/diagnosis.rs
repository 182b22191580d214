//! Confirms a failed probe, and locates the fault. Pure.
//!
//! Every [`TICK`] one attempt goes through the VIP, and one control goes straight to a server. Any
//! pass through the VIP ends the diagnosis. The attempts only connect until a connection succeeds;
//! then they run the service's check.

use super::plan::Endpoint;
use lvs_model::{Layer, ProbeFailure, ProbeObstacle, Protocol, Symptom};
use std::time::Duration;

/// Time between attempts. They overlap, so a timeout does not slow the diagnosis down.
pub const TICK: Duration = Duration::from_millis(100);
/// Failures without a pass that confirm a fault.
const CONFIRMING: u32 = 16;
/// Failures needed if the controls show that this node loses packets. This outlasts a few lost ARP
/// requests.
const CONFIRMING_UNDER_LOSS: u32 = 60;
/// Failures after which the active director samples its connection table.
const SUSPICIOUS: u32 = 3;
/// Maximum time that a diagnosis waits for health checks to take a server out.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The result of probing one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Conclusion {
    /// An attempt through the VIP passed.
    Passed,
    /// The failure is confirmed.
    Failed(ProbeFailure),
    /// It fails, but so do servers that their health checks may be about to take out.
    Inconclusive(ProbeFailure),
    /// This node cannot probe it.
    Unable(ProbeObstacle),
}

/// One try at reaching a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attempt {
    /// Connect through the VIP.
    Connect,
    /// Run the service's check through the VIP.
    Check,
    /// Run the control with this index.
    Control(usize),
}

/// A direct probe of the server with this index in the endpoint's sample.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Control {
    /// Its health check.
    Check(usize),
    /// A connection to the port that the VIP forwards to.
    Connect(usize),
}

/// The end of a diagnosis.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    Passed,
    Failed(Layer, Symptom),
    Inconclusive(Symptom),
}

#[derive(Clone, Debug)]
struct Tally {
    control: Control,
    has_passed: bool,
    symptom: Option<Symptom>,
}

/// The confirmation of one failed probe.
///
/// ```text
///  Connect ── connects, and the service has a check ──▶ Check
///     │                                                   │
///     ├─ an attempt through the VIP passes ───────────────┤──▶ Passed
///     ├─ enough failures, and servers may be down ────────┤──▶ Inconclusive
///     └─ enough failures otherwise ───────────────────────┴──▶ Failed
/// ```
#[derive(Clone, Debug)]
pub struct Diagnosis {
    has_check: bool,
    /// The kind of attempt that counts now.
    phase: Attempt,
    layer: Layer,
    has_check_failed: bool,
    failures: u32,
    symptom: Option<Symptom>,
    has_passed: bool,
    checks_in_flight: u32,
    controls: Vec<Tally>,
    next_control: usize,
    is_partial: bool,
    isolation: Duration,
    grace: Duration,
}

impl Diagnosis {
    pub fn new(endpoint: &Endpoint) -> Self {
        let mut controls = Vec::new();
        for (index, server) in endpoint.sample().enumerate() {
            let has_exchange =
                endpoint.service.checks_of(server).any(|check| check.kind.uses_network());
            controls.extend(has_exchange.then_some(Control::Check(index)));
            controls.extend(endpoint.check().is_none().then_some(Control::Connect(index)));
        }
        Self {
            has_check: endpoint.check().is_some(),
            phase: if endpoint.protocol == Protocol::Udp {
                Attempt::Check
            } else {
                Attempt::Connect
            },
            layer: Layer::Forwarding,
            has_check_failed: false,
            failures: 0,
            symptom: None,
            has_passed: false,
            checks_in_flight: 0,
            controls: controls
                .into_iter()
                .map(|control| Tally { control, has_passed: false, symptom: None })
                .collect(),
            next_control: 0,
            is_partial: endpoint.is_partial,
            isolation: endpoint.isolation_time(),
            grace: endpoint.service.when_down.path_faults.grace,
        }
    }

    pub fn control(&self, index: usize) -> Control {
        self.controls[index].control
    }

    /// The attempts to start at this tick.
    pub fn tick(&mut self) -> Vec<Attempt> {
        // A check that is merely slow is not repeated.
        if self.phase == Attempt::Check && !self.has_check_failed {
            return Vec::new();
        }
        let mut attempts = Vec::new();
        if self.phase == Attempt::Connect || self.checks_in_flight < CONFIRMING {
            self.checks_in_flight += u32::from(self.phase == Attempt::Check);
            attempts.push(self.phase);
        }
        attempts.extend(self.next_control.checked_rem(self.controls.len()).map(Attempt::Control));
        self.next_control += 1;
        attempts
    }

    pub fn record(&mut self, attempt: Attempt, result: Result<(), Symptom>) {
        if attempt == Attempt::Check {
            self.checks_in_flight = self.checks_in_flight.saturating_sub(1);
            self.has_check_failed |= result.is_err();
        }
        match (attempt, result) {
            (Attempt::Control(index), Ok(())) => self.controls[index].has_passed = true,
            (Attempt::Control(index), Err(symptom)) => self.controls[index].symptom = Some(symptom),
            (Attempt::Connect, Ok(())) if self.has_check => {
                if self.phase == Attempt::Connect {
                    (self.phase, self.layer, self.failures) = (Attempt::Check, Layer::Response, 0);
                }
            }
            (Attempt::Connect | Attempt::Check, Ok(())) => self.has_passed = true,
            (Attempt::Connect | Attempt::Check, Err(symptom)) => {
                if attempt == self.phase {
                    (self.failures, self.symptom) = (self.failures + 1, Some(symptom));
                }
            }
        }
    }

    /// The symptom, once a failure is likely.
    pub fn suspicion(&self) -> Option<&Symptom> {
        self.symptom.as_ref().filter(|_| self.failures >= SUSPICIOUS)
    }

    /// The result, or `None` to continue. `age` is the time since the endpoint began to fail.
    pub fn end(&self, age: Duration) -> Option<End> {
        if self.has_passed {
            return Some(End::Passed);
        }
        let is_lossy =
            self.controls.iter().any(|tally| tally.has_passed && tally.symptom.is_some());
        let is_complete =
            self.controls.iter().all(|tally| tally.has_passed || tally.symptom.is_some());
        let needed = if is_lossy { CONFIRMING_UNDER_LOSS } else { CONFIRMING };
        let symptom = self.symptom.clone().filter(|_| is_complete && self.failures >= needed)?;
        let (checks, connects): (Vec<&Tally>, Vec<&Tally>) =
            self.controls.iter().partition(|tally| matches!(tally.control, Control::Check(_)));
        let failed_checks = checks.iter().filter(|tally| !tally.has_passed).count();
        if failed_checks > 0 && failed_checks == checks.len() {
            return Some(End::Inconclusive(symptom));
        }
        // A server that listens on the VIP alone refuses direct connections, so symptoms must
        // match.
        let servers_fail = connects
            .iter()
            .any(|tally| !tally.has_passed && tally.symptom.as_ref() == Some(&symptom));
        // The scheduler may send every attempt to one dead server until it is taken out.
        let wait = match failed_checks {
            0 if self.is_partial || servers_fail => self.isolation,
            0 => Duration::ZERO,
            _ => self.isolation + self.grace,
        };
        match wait.saturating_sub(age) {
            Duration::ZERO => {
                Some(End::Failed(if servers_fail { Layer::Servers } else { self.layer }, symptom))
            }
            left if left <= LONGEST_WAIT => None,
            _ => Some(End::Inconclusive(symptom)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::endpoint;
    use lvs_model::{
        Check,
        state::fixture::{check, http},
    };
    use rand::{Rng, SeedableRng, rngs::StdRng};

    /// Runs a diagnosis whose attempts end at once. Returns its end and the number of ticks.
    fn run(
        check: Option<Check>,
        age: Duration,
        mut network: impl FnMut(Attempt, Option<Control>) -> Result<(), Symptom>,
    ) -> (End, u32) {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| service.check = check));
        diagnosis.record(Attempt::Check, Err(Symptom::Silent));
        for ticks in 1.. {
            for attempt in diagnosis.tick() {
                let control = if let Attempt::Control(index) = attempt {
                    Some(diagnosis.control(index))
                } else {
                    None
                };
                diagnosis.record(attempt, network(attempt, control));
            }
            if let Some(end) = diagnosis.end(age + TICK * ticks) {
                return (end, ticks);
            }
        }
        unreachable!()
    }

    fn checked() -> Option<Check> {
        Some(check(http("/")))
    }

    #[test]
    fn silent_vip_with_healthy_servers_is_a_forwarding_fault() {
        let end =
            run(checked(), Duration::ZERO, |_, control| control.map(drop).ok_or(Symptom::Silent));
        assert_eq!(end, (End::Failed(Layer::Forwarding, Symptom::Silent), CONFIRMING));
    }

    #[test]
    fn failing_check_over_working_connections_is_a_response_fault() {
        let status = Symptom::Check("status 404".to_owned());
        let (end, _) = run(checked(), Duration::ZERO, |attempt, _| {
            if attempt == Attempt::Check { Err(status.clone()) } else { Ok(()) }
        });
        assert_eq!(end, End::Failed(Layer::Response, status));
    }

    #[test]
    fn crashed_servers_are_left_to_their_checks() {
        assert_eq!(
            run(checked(), Duration::from_secs(60), |_, _| Err(Symptom::Refused)).0,
            End::Inconclusive(Symptom::Refused)
        );
        let one_alive = |_, control| {
            if control == Some(Control::Check(1)) { Ok(()) } else { Err(Symptom::Refused) }
        };
        assert_eq!(
            run(checked(), Duration::ZERO, one_alive).0,
            End::Inconclusive(Symptom::Refused)
        );
        assert_eq!(
            run(checked(), Duration::from_secs(60), one_alive).0,
            End::Failed(Layer::Forwarding, Symptom::Refused)
        );
    }

    #[test]
    fn crashed_unchecked_servers_are_a_server_fault() {
        assert_eq!(
            run(None, Duration::ZERO, |_, _| Err(Symptom::Refused)).0,
            End::Failed(Layer::Servers, Symptom::Refused)
        );
        let on_vip_only = |_, control: Option<Control>| {
            Err(if control.is_some() { Symptom::Refused } else { Symptom::Silent })
        };
        assert_eq!(
            run(None, Duration::ZERO, on_vip_only).0,
            End::Failed(Layer::Forwarding, Symptom::Silent)
        );
    }

    /// At 20% loss in each direction, an exchange of four packets fails 59 times in 100.
    #[test]
    fn packet_loss_confirms_nothing() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..20_000 {
            let (end, _) = run(checked(), Duration::ZERO, |_, _| {
                if rng.random_bool(0.59) { Err(Symptom::Silent) } else { Ok(()) }
            });
            assert!(!matches!(end, End::Failed(..)));
        }
    }

    #[test]
    fn slow_check_is_not_repeated() {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| service.check = checked()));
        diagnosis.record(Attempt::Connect, Ok(()));
        assert_eq!(diagnosis.tick(), []);
    }
}
