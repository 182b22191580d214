//! The self-reports of a real server's agent for `process` checks.

use super::{own_services::servers_here, several::worst};
use lvs_base::clock::unix_ms;
use lvs_model::{Service, check::process::ProcessCheck, state::{ClusterState, Target}, verdict::{Finding, Observation, Reason, asked_if_checked}};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// The processes that a server on this node needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnProcesses {
    /// All must run. Each has the interval at which it is searched for while missing.
    pub needed: Vec<(ProcessCheck, Duration)>,
    /// The combined fingerprint of the server's checks.
    pub fingerprint: u32,
}

/// This node's servers that have a process check.
pub fn own_processes(state: &ClusterState, own: IpAddr) -> BTreeMap<Target, OwnProcesses> {
    let here = servers_here(state, own, Service::needs_process).map(|(target, service, server)| {
        let needed = service.checks_of(server).filter_map(|check| Some((check.kind.process()?.clone(), check.interval)));
        (target, OwnProcesses { needed: needed.collect(), fingerprint: asked_if_checked(service, server) })
    });
    here.collect()
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProcessState {
    /// Running, with its PID.
    Runs(i32),
    /// Not running, with the reason.
    Missing(String),
    /// Unknown until an operator fixes something on this node, with the reason.
    Hidden(String),
}

/// Builds the self-reports from the process states. `previous` has the last reports, whose start
/// times are kept.
pub fn words(
    services: &BTreeMap<Target, OwnProcesses>,
    states: &BTreeMap<ProcessCheck, ProcessState>,
    former: &BTreeMap<Target, Observation>,
    unix: Duration,
) -> BTreeMap<Target, Observation> {
    let known = |process: &ProcessCheck| {
        Some(match states.get(process)? {
            ProcessState::Runs(number) => (Finding::Up, format!("{process} is running (PID {number})").into()),
            ProcessState::Missing(why) => (Finding::Down, why.as_str().into()),
            ProcessState::Hidden(why) => (Finding::Unable, why.as_str().into()),
        })
    };
    let word = |(target, own): (&Target, &OwnProcesses)| {
        let each: Option<Vec<(Finding, Reason)>> = own.needed.iter().map(|(process, _)| known(process)).collect();
        let (seen, reason) = worst(each?);
        let stands = former.get(target).filter(|word| word.seen == seen && word.fingerprint == own.fingerprint);
        let now = unix_ms(unix);
        let since_unix_ms = stands.map_or(now, |word| word.since_unix_ms);
        Some((target.clone(), Observation { seen, reason, weight: None, since_unix_ms, fingerprint: own.fingerprint }))
    };
    services.iter().filter_map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Check, CheckKind, state::fixture::{cluster, server_of, service, target}};

    #[test]
    fn local_processes_are_reported_with_start_time() {
        let mut state = cluster();
        let nginx = ProcessCheck::Name("nginx".to_owned());
        service(&mut state.rules).check.as_mut().unwrap().kind = CheckKind::Process(nginx.clone());
        let r1 = server_of(&mut state.rules, "r1").address;
        let services = own_processes(&state, r1);
        assert_eq!(services.keys().collect::<Vec<_>>(), [&target("http", "r1")]);
        assert_eq!(own_processes(&state, "10.99.0.1".parse().unwrap()), BTreeMap::new());

        let mut said = BTreeMap::new();
        let mut says = |second, state: Option<ProcessState>| {
            let states = state.into_iter().map(|state| (nginx.clone(), state)).collect();
            said = words(&services, &states, &said, Duration::from_secs(second));
            said.values().map(|word| (word.seen, word.reason.to_string(), word.since_unix_ms)).next()
        };
        let gone = || Some(ProcessState::Missing("no process named nginx".to_owned()));
        assert_eq!(says(1, None), None, "not searched for yet");
        assert_eq!(says(2, Some(ProcessState::Runs(7))), Some((Finding::Up, "nginx is running (PID 7)".to_owned(), 2_000)));
        assert_eq!(says(3, Some(ProcessState::Runs(8))), Some((Finding::Up, "nginx is running (PID 8)".to_owned(), 2_000)));
        assert_eq!(says(4, gone()), Some((Finding::Down, "no process named nginx".to_owned(), 4_000)));
        assert_eq!(says(5, gone()).unwrap().2, 4_000);
        assert_eq!(says(6, Some(ProcessState::Hidden("why".to_owned()))).unwrap().0, Finding::Unable);
    }

    #[test]
    fn all_processes_must_run() {
        let mut state = cluster();
        let [nginx, php] = ["nginx", "php-fpm"].map(|name| ProcessCheck::Name(name.to_owned()));
        service(&mut state.rules).check.as_mut().unwrap().kind = CheckKind::Process(nginx.clone());
        service(&mut state.rules).further_checks = vec![Check::of(CheckKind::Process(php.clone()))];
        let r1 = server_of(&mut state.rules, "r1").address;
        let services = own_processes(&state, r1);
        let says = |php_runs: Option<bool>| {
            let of_php = php_runs.map(|runs| if runs { ProcessState::Runs(8) } else { ProcessState::Missing("gone".to_owned()) });
            let known = [(nginx.clone(), Some(ProcessState::Runs(7))), (php.clone(), of_php)];
            let states = known.into_iter().filter_map(|(process, state)| Some((process, state?))).collect();
            let words = words(&services, &states, &BTreeMap::new(), Duration::ZERO);
            words.into_values().map(|word| (word.seen, word.reason.to_string())).next()
        };
        assert_eq!(says(None), None);
        assert_eq!(says(Some(false)), Some((Finding::Down, "gone".to_owned())));
        assert_eq!(says(Some(true)), Some((Finding::Up, "nginx is running (PID 7); php-fpm is running (PID 8)".to_owned())));
    }
}
