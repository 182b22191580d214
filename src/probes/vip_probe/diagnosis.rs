//! Confirms a failed probe, and locates the fault. Pure.
//!
//! At every tick one attempt goes through the VIP, and a few controls go straight to the servers.
//! Any pass through the VIP ends the diagnosis. The attempts only connect until a connection
//! succeeds; then they run the service's check.

use super::plan::Endpoint;
use lvs_model::{Layer, ProbeFailure, ProbeObstacle, Protocol, Symptom};
use std::time::Duration;

/// The shortest time between attempts. They overlap, so a timeout does not slow the diagnosis down.
pub const TICK: Duration = Duration::from_millis(100);
/// The longest time between attempts. It stays within `ufw limit`.
const LONGEST_TICK: Duration = Duration::from_secs(7);
/// Ticks between attempts once enough are under way.
const WAITING_TICKS: u32 = 3;
/// Ticks before the first control. Most failed probes need none, since the next attempt passes.
const FIRST_CONTROL: u32 = 2;
/// Ticks between two runs of one control.
const CONTROL_TICKS: u32 = 5;
/// Runs of each control. They count against the same limits as this node's health checks.
const CONTROL_RUNS: u32 = 3;
/// Attempts without a pass that are too many for packet loss, and suggest a rate limit.
const THROTTLED: u32 = 6;
/// Failures without a pass that confirm a fault.
const CONFIRMING: u32 = 16;
/// Failures needed if the controls show that this node loses packets. This outlasts a few lost ARP
/// requests.
const CONFIRMING_UNDER_LOSS: u32 = 60;
/// Failures after which the active director samples its connection table.
const SUSPICIOUS: u32 = 3;
/// Maximum time that a diagnosis waits for health checks to take a server out.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The time between the attempts that confirm a failure.
pub fn tick_of(endpoint: &Endpoint) -> Duration {
    (endpoint.interval() / 10).clamp(TICK, LONGEST_TICK)
}

/// The result of probing one endpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Conclusion {
    /// An attempt through the VIP passed.
    Passed,
    /// An attempt passed after this one had failed.
    PassedOnRetry(ProbeFailure),
    /// Few attempts get a connection although the servers are fine, as behind a rate limit.
    Throttled {
        /// One of them passed.
        has_passed: bool,
    },
    /// The failure is confirmed.
    Failed(ProbeFailure),
    /// It fails, but so do servers that their health checks may be about to take out.
    Inconclusive(ProbeFailure),
    /// This node cannot probe it.
    Unable(ProbeObstacle),
}

/// One try at reaching a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiagnosisStep {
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
pub enum DiagnosisEnd {
    Passed,
    Throttled { has_passed: bool },
    Failed(Layer, Symptom),
    Inconclusive(Symptom),
}

#[derive(Clone, Debug)]
struct ControlTally {
    control: Control,
    runs: u32,
    /// The tick of its next run.
    due: u32,
    has_passed: bool,
    symptom: Option<Symptom>,
}

/// The confirmation of one failed probe.
///
/// ```text
///  Connect ── connects, and the service has a check ──▶ Check
///     │                                                   │
///     ├─ an attempt through the VIP passes ───────────────┤──▶ Passed, or Throttled
///     │     enough failures, some without a connection ───┤──▶ Throttled
///     ├─ enough failures, and servers may be down ────────┤──▶ Inconclusive
///     └─ enough failures otherwise ───────────────────────┴──▶ Failed
/// ```
#[derive(Clone, Debug)]
pub struct Diagnosis {
    has_check: bool,
    is_udp: bool,
    /// The kind of attempt that counts now.
    phase: DiagnosisStep,
    layer: Layer,
    has_check_failed: bool,
    /// The checks through the VIP that the diagnosis has started, and that have not ended.
    open_checks: u32,
    failures: u32,
    symptom: Option<Symptom>,
    /// The first failure through the VIP, of either kind of attempt.
    missed: Option<Symptom>,
    has_passed: bool,
    /// A check through the VIP got no connection, after another attempt had got one.
    is_intermittent: bool,
    ticks: u32,
    /// Attempts through the VIP in all, and in this phase.
    started: u32,
    started_in_phase: u32,
    controls: Vec<ControlTally>,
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
            is_udp: endpoint.protocol == Protocol::Udp,
            phase: if endpoint.check().is_some() && !endpoint.allows_bare_connections() {
                DiagnosisStep::Check
            } else {
                DiagnosisStep::Connect
            },
            layer: Layer::Forwarding,
            has_check_failed: false,
            open_checks: 0,
            failures: 0,
            symptom: None,
            missed: None,
            has_passed: false,
            is_intermittent: false,
            ticks: 0,
            started: 0,
            started_in_phase: 0,
            controls: controls
                .into_iter()
                .map(|control| ControlTally {
                    control,
                    runs: 0,
                    due: FIRST_CONTROL,
                    has_passed: false,
                    symptom: None,
                })
                .collect(),
            is_partial: endpoint.is_partial,
            isolation: endpoint.isolation_time(),
            grace: endpoint.service.when_down.path_faults.grace,
        }
    }

    pub fn control(&self, index: usize) -> Control {
        self.controls[index].control
    }

    /// The attempts to start at this tick.
    pub fn tick(&mut self) -> Vec<DiagnosisStep> {
        // A check that is merely slow is not repeated.
        if self.phase == DiagnosisStep::Check && !self.has_check_failed {
            return Vec::new();
        }
        let mut attempts = Vec::new();
        // Further attempts only notice a recovery while the last ones time out.
        let is_due =
            self.started_in_phase < self.needed() || self.ticks.is_multiple_of(WAITING_TICKS);
        // Checks overlap only once a server has proved prompt, or they would pile up on slow ones.
        let may_overlap = self.controls.iter().any(|tally| tally.has_passed);
        if is_due && (self.open_checks == 0 || may_overlap) {
            self.open_checks += u32::from(self.phase == DiagnosisStep::Check);
            self.started += 1;
            self.started_in_phase += 1;
            attempts.push(self.phase);
        }
        let controls = self.controls.iter_mut().enumerate();
        let due =
            controls.filter(|(_, tally)| tally.runs < CONTROL_RUNS && tally.due <= self.ticks);
        if let Some((index, tally)) = due.min_by_key(|(_, tally)| tally.runs) {
            tally.runs += 1;
            tally.due = self.ticks + CONTROL_TICKS;
            attempts.push(DiagnosisStep::Control(index));
        }
        self.ticks += 1;
        attempts
    }

    /// The failures that confirm the fault.
    fn needed(&self) -> u32 {
        if matches!(self.symptom, Some(Symptom::TurnedAway(_))) {
            // A response is no packet loss, and asks for fewer requests.
            SUSPICIOUS
        } else if self.controls.iter().any(|tally| tally.has_passed && tally.symptom.is_some()) {
            CONFIRMING_UNDER_LOSS
        } else {
            CONFIRMING
        }
    }

    pub fn record(&mut self, attempt: DiagnosisStep, result: Result<(), Symptom>) {
        if attempt == DiagnosisStep::Check {
            self.has_check_failed |= result.is_err();
            self.open_checks = self.open_checks.saturating_sub(1);
        }
        match (attempt, result) {
            (DiagnosisStep::Control(index), Ok(())) => self.controls[index].has_passed = true,
            (DiagnosisStep::Control(index), Err(symptom)) => {
                self.controls[index].symptom = Some(symptom)
            }
            (DiagnosisStep::Connect, Ok(())) if self.has_check => {
                if self.phase == DiagnosisStep::Connect {
                    self.phase = DiagnosisStep::Check;
                    self.layer = Layer::Response;
                    self.failures = 0;
                    self.started_in_phase = 0;
                }
            }
            (DiagnosisStep::Connect | DiagnosisStep::Check, Ok(())) => self.has_passed = true,
            (DiagnosisStep::Connect | DiagnosisStep::Check, Err(symptom)) => {
                self.missed.get_or_insert_with(|| symptom.clone());
                if attempt == self.phase {
                    let has_connected = !self.is_udp
                        && matches!(symptom, Symptom::Check(_) | Symptom::TurnedAway(_));
                    if has_connected {
                        self.layer = Layer::Response;
                    }
                    self.is_intermittent |= self.layer == Layer::Response && !has_connected;
                    self.failures += 1;
                    self.symptom = Some(symptom);
                }
            }
        }
    }

    /// How the first attempt through the VIP failed, if any has.
    pub fn missed(&self) -> Option<Symptom> {
        self.missed.clone()
    }

    /// The symptom, once a failure is likely.
    pub fn likely_symptom(&self) -> Option<Symptom> {
        // Timeouts come late, and the active director must see attempts that are still to come.
        let is_overdue = self.layer == Layer::Forwarding && self.started_in_phase > SUSPICIOUS + 1;
        (is_overdue || self.failures >= SUSPICIOUS)
            .then(|| self.symptom.clone().unwrap_or(Symptom::Silent))
    }

    /// The result, or `None` to continue. `age` is the time since the endpoint began to fail.
    pub fn end(&self, age: Duration) -> Option<DiagnosisEnd> {
        let no_control_failed = self.controls.iter().all(|tally| tally.symptom.is_none());
        if self.has_passed {
            let is_throttled = no_control_failed && self.started > THROTTLED;
            return Some(if is_throttled {
                DiagnosisEnd::Throttled { has_passed: true }
            } else {
                DiagnosisEnd::Passed
            });
        }
        let is_complete =
            self.controls.iter().all(|tally| tally.has_passed || tally.symptom.is_some());
        let symptom =
            self.symptom.clone().filter(|_| is_complete && self.failures >= self.needed())?;
        if self.is_intermittent && no_control_failed {
            return Some(DiagnosisEnd::Throttled { has_passed: false });
        }
        let (checks, connects): (Vec<&ControlTally>, Vec<&ControlTally>) =
            self.controls.iter().partition(|tally| matches!(tally.control, Control::Check(_)));
        let failed_checks = checks.iter().filter(|tally| !tally.has_passed).count();
        if failed_checks > 0 && failed_checks == checks.len() {
            return Some(DiagnosisEnd::Inconclusive(symptom));
        }
        // A server that listens on the VIP alone refuses direct connections, so symptoms must
        // match.
        let server_fails_alike = connects
            .iter()
            .any(|tally| !tally.has_passed && tally.symptom.as_ref() == Some(&symptom));
        let layer = if server_fails_alike { Layer::Servers } else { self.layer };
        match self.time_for_checks(failed_checks > 0, server_fails_alike).saturating_sub(age) {
            Duration::ZERO => Some(DiagnosisEnd::Failed(layer, symptom)),
            left if left <= LONGEST_WAIT => None,
            _ => Some(DiagnosisEnd::Inconclusive(symptom)),
        }
    }

    /// The time that health checks get to take a dead server out, since the scheduler may send
    /// every attempt to it.
    fn time_for_checks(&self, some_check_fails: bool, server_fails_alike: bool) -> Duration {
        if some_check_fails {
            self.isolation + self.grace
        } else if server_fails_alike || self.is_partial {
            self.isolation
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::endpoint;
    use lvs_model::{
        Check, Listener, Ports,
        state::fixture::{check, http},
    };
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    /// Runs a diagnosis whose attempts end at once. Returns its end and the number of ticks.
    fn run(
        check: Option<Check>,
        age: Duration,
        mut network: impl FnMut(DiagnosisStep, Option<Control>) -> Result<(), Symptom>,
    ) -> (DiagnosisEnd, u32) {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| service.check = check));
        diagnosis.record(DiagnosisStep::Check, Err(Symptom::Silent));
        for ticks in 1.. {
            for attempt in diagnosis.tick() {
                let control = if let DiagnosisStep::Control(index) = attempt {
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
        assert_eq!(end, (DiagnosisEnd::Failed(Layer::Forwarding, Symptom::Silent), CONFIRMING));
    }

    #[test]
    fn failing_check_over_working_connections_is_a_response_fault() {
        let status = Symptom::Check("status 404".to_owned());
        let (end, _) = run(checked(), Duration::ZERO, |attempt, _| {
            if attempt == DiagnosisStep::Check { Err(status.clone()) } else { Ok(()) }
        });
        assert_eq!(end, DiagnosisEnd::Failed(Layer::Response, status));
    }

    #[test]
    fn crashed_servers_are_left_to_their_checks() {
        assert_eq!(
            run(checked(), Duration::from_secs(60), |_, _| Err(Symptom::Refused)).0,
            DiagnosisEnd::Inconclusive(Symptom::Refused)
        );
        let one_alive = |_, control| {
            if control == Some(Control::Check(1)) { Ok(()) } else { Err(Symptom::Refused) }
        };
        assert_eq!(
            run(checked(), Duration::ZERO, one_alive).0,
            DiagnosisEnd::Inconclusive(Symptom::Refused)
        );
        assert_eq!(
            run(checked(), Duration::from_secs(60), one_alive).0,
            DiagnosisEnd::Failed(Layer::Forwarding, Symptom::Refused)
        );
    }

    #[test]
    fn crashed_unchecked_servers_are_a_server_fault() {
        assert_eq!(
            run(None, Duration::ZERO, |_, _| Err(Symptom::Refused)).0,
            DiagnosisEnd::Failed(Layer::Servers, Symptom::Refused)
        );
        let on_vip_only = |_, control: Option<Control>| {
            Err(if control.is_some() { Symptom::Refused } else { Symptom::Silent })
        };
        assert_eq!(
            run(None, Duration::ZERO, on_vip_only).0,
            DiagnosisEnd::Failed(Layer::Forwarding, Symptom::Silent)
        );
    }

    /// At 20% loss in each direction, an exchange of four packets fails 59 times in 100.
    #[test]
    fn packet_loss_confirms_nothing() {
        let mut rng = StdRng::seed_from_u64(1);
        let runs = lvs_base::test_effort::usual_or_full(2000, 20_000);
        for _ in 0..runs {
            let (end, _) = run(checked(), Duration::ZERO, |_, _| {
                if rng.random_bool(0.59) { Err(Symptom::Silent) } else { Ok(()) }
            });
            assert!(!matches!(end, DiagnosisEnd::Failed(..)));
        }
    }

    #[test]
    fn confirmation_spares_the_servers() {
        let mut controls = 0;
        let (end, _) = run(checked(), Duration::ZERO, |_, control| {
            controls += u32::from(control == Some(Control::Check(0)));
            control.map(drop).ok_or(Symptom::Refused)
        });
        assert!(matches!(end, DiagnosisEnd::Failed(..)) && controls == CONTROL_RUNS, "{controls}");
        let passes = |_, control: Option<Control>| control.map_or(Ok(()), |_| panic!("a control"));
        assert_eq!(run(checked(), Duration::ZERO, passes).0, DiagnosisEnd::Passed);
    }

    #[test]
    fn one_admitted_connection_is_no_response_fault() {
        let mut tokens = 1;
        let (end, _) = run(checked(), Duration::ZERO, |_, control| {
            let is_admitted = control.is_some() || std::mem::take(&mut tokens) > 0;
            is_admitted.ok_or(Symptom::Refused)
        });
        assert_eq!(end, DiagnosisEnd::Throttled { has_passed: false });
    }

    #[test]
    fn slow_check_is_not_repeated() {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| service.check = checked()));
        diagnosis.record(DiagnosisStep::Connect, Ok(()));
        assert_eq!(diagnosis.tick(), []);
    }

    #[test]
    fn checks_overlap_only_beside_a_prompt_server() {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| service.check = checked()));
        diagnosis.record(DiagnosisStep::Connect, Ok(()));
        diagnosis.record(DiagnosisStep::Check, Err(Symptom::Check("timeout".to_owned())));
        let attempts = (0..10).flat_map(|_| diagnosis.tick());
        assert_eq!(attempts.filter(|attempt| *attempt == DiagnosisStep::Check).count(), 1);
        diagnosis.record(DiagnosisStep::Control(0), Ok(()));
        assert!(diagnosis.tick().contains(&DiagnosisStep::Check));
    }

    #[test]
    fn penalising_server_gets_no_half_open_attempt() {
        let mut diagnosis = Diagnosis::new(&endpoint(|service| {
            service.listener = Listener::Ports(Protocol::Tcp, Ports::one(25));
            service.check = checked();
        }));
        diagnosis.record(DiagnosisStep::Check, Err(Symptom::Silent));
        assert_eq!(diagnosis.tick(), [DiagnosisStep::Check]);
    }
}
