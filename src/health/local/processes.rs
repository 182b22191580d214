//! The self-reports of a real server's agent for `process` checks.

use super::self_reports::servers_here;
use crate::result::worst;
use lvs_base::clock::unix_ms;
use lvs_model::{
    Service,
    check::process::ProcessCheck,
    state::{ClusterState, Target},
    verdict::{HealthState, Observation, Reason, fingerprint_or_zero},
};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// The processes that a server on this node needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequiredProcesses {
    /// All must run. Each has the interval at which it is searched for while missing.
    pub needed: Vec<(ProcessCheck, Duration)>,
    /// The combined fingerprint of the server's checks.
    pub fingerprint: u32,
}

/// This node's servers that have a process check.
pub fn required_processes(
    state: &ClusterState,
    own: IpAddr,
) -> BTreeMap<Target, RequiredProcesses> {
    let here = servers_here(state, own, Service::needs_process).map(|(target, service, server)| {
        let needed = service
            .checks_of(server)
            .filter_map(|check| Some((check.kind.process()?.clone(), check.interval)));
        (
            target,
            RequiredProcesses {
                needed: needed.collect(),
                fingerprint: fingerprint_or_zero(service, server),
            },
        )
    });
    here.collect()
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProcessState {
    /// Running, with its PID.
    Running(i32),
    /// Not running, with the reason.
    Missing(String),
    /// Unknown until an operator fixes something on this node, with the reason.
    Hidden(String),
    /// Counts as not running, since any user could have made the evidence.
    Ignored(IgnoredProcess),
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IgnoredProcess {
    #[error(
        "process {name} is ignored, since user {user} runs it outside a system unit: set \
         `user = \"{user}\"`"
    )]
    OfUser { name: String, user: String },
    #[error(
        "process {pid} is ignored, since it is newer than {pidfile} and has another owner: let \
         its account write that file"
    )]
    NewerThanPidfile { pid: i32, pidfile: String },
    #[error("{0}")]
    PlantedPidfile(String),
}

/// Builds the self-reports from the process states. `previous` has the last reports, whose start
/// times are kept.
pub fn self_reports(
    services: &BTreeMap<Target, RequiredProcesses>,
    states: &BTreeMap<ProcessCheck, ProcessState>,
    previous: &BTreeMap<Target, Observation>,
    unix: Duration,
) -> BTreeMap<Target, Observation> {
    let known = |process: &ProcessCheck| {
        Some(match states.get(process)? {
            ProcessState::Running(number) => {
                (HealthState::Up, format!("{process} is running (PID {number})").into())
            }
            ProcessState::Missing(why) => (HealthState::Down, why.as_str().into()),
            ProcessState::Ignored(why) => (HealthState::Down, why.to_string().into()),
            ProcessState::Hidden(why) => (HealthState::Unable, why.as_str().into()),
        })
    };
    let report = |(target, own): (&Target, &RequiredProcesses)| {
        let each: Option<Vec<(HealthState, Reason)>> =
            own.needed.iter().map(|(process, _)| known(process)).collect();
        let (health, reason) = worst(each?);
        let unchanged = previous
            .get(target)
            .filter(|report| report.state == health && report.fingerprint == own.fingerprint);
        let now = unix_ms(unix);
        let since_unix_ms = unchanged.map_or(now, |report| report.since_unix_ms);
        Some((
            target.clone(),
            Observation {
                state: health,
                reason,
                weight: None,
                since_unix_ms,
                fingerprint: own.fingerprint,
            },
        ))
    };
    services.iter().filter_map(report).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Check, CheckKind,
        state::fixture::{cluster, server_of, service, target},
    };

    #[test]
    fn local_processes_are_reported_with_start_time() {
        let mut state = cluster();
        let nginx = ProcessCheck::Name("nginx".to_owned());
        service(&mut state.rules).check.as_mut().unwrap().kind = CheckKind::Process(nginx.clone());
        let r1 = server_of(&mut state.rules, "r1").address;
        let services = required_processes(&state, r1);
        assert_eq!(services.keys().collect::<Vec<_>>(), [&target("http", "r1")]);
        assert_eq!(required_processes(&state, "10.99.0.1".parse().unwrap()), BTreeMap::new());

        let mut last = BTreeMap::new();
        let mut report_for = |second, state: Option<ProcessState>| {
            let states = state.into_iter().map(|state| (nginx.clone(), state)).collect();
            last = self_reports(&services, &states, &last, Duration::from_secs(second));
            last.values()
                .map(|report| (report.state, report.reason.to_string(), report.since_unix_ms))
                .next()
        };
        let gone = || Some(ProcessState::Missing("no process named nginx".to_owned()));
        assert_eq!(report_for(1, None), None, "not searched for yet");
        assert_eq!(
            report_for(2, Some(ProcessState::Running(7))),
            Some((HealthState::Up, "nginx is running (PID 7)".to_owned(), 2_000))
        );
        assert_eq!(
            report_for(3, Some(ProcessState::Running(8))),
            Some((HealthState::Up, "nginx is running (PID 8)".to_owned(), 2_000))
        );
        assert_eq!(
            report_for(4, gone()),
            Some((HealthState::Down, "no process named nginx".to_owned(), 4_000))
        );
        assert_eq!(report_for(5, gone()).unwrap().2, 4_000);
        assert_eq!(
            report_for(6, Some(ProcessState::Hidden("why".to_owned()))).unwrap().0,
            HealthState::Unable
        );
    }

    #[test]
    fn all_processes_must_run() {
        let mut state = cluster();
        let [nginx, php] = ["nginx", "php-fpm"].map(|name| ProcessCheck::Name(name.to_owned()));
        service(&mut state.rules).check.as_mut().unwrap().kind = CheckKind::Process(nginx.clone());
        service(&mut state.rules).further_checks =
            vec![Check::new(CheckKind::Process(php.clone()))];
        let r1 = server_of(&mut state.rules, "r1").address;
        let services = required_processes(&state, r1);
        let report_for = |php_runs: Option<bool>| {
            let of_php = php_runs.map(|runs| {
                if runs {
                    ProcessState::Running(8)
                } else {
                    ProcessState::Missing("gone".to_owned())
                }
            });
            let known = [(nginx.clone(), Some(ProcessState::Running(7))), (php.clone(), of_php)];
            let states =
                known.into_iter().filter_map(|(process, state)| Some((process, state?))).collect();
            let self_reports = self_reports(&services, &states, &BTreeMap::new(), Duration::ZERO);
            self_reports
                .into_values()
                .map(|report| (report.state, report.reason.to_string()))
                .next()
        };
        assert_eq!(report_for(None), None);
        assert_eq!(report_for(Some(false)), Some((HealthState::Down, "gone".to_owned())));
        assert_eq!(
            report_for(Some(true)),
            Some((
                HealthState::Up,
                "nginx is running (PID 7); php-fpm is running (PID 8)".to_owned()
            ))
        );
    }
}
