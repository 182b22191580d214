//! Table-driven tests of a pool over time. The header of `histories.txt` explains the format.

use super::{maintenance::set_maintenance, *};
use crate::{ReachInput, unreachable_pools};
use lvs_config::cluster::{parse, to_toml};
use lvs_model::{
    MaintenanceChange, NodeName,
    state::{Command, fixture::verdict_change},
    verdict::ObserverReport,
};
use std::time::Duration;

const SERVERS: [&str; 3] = ["r1", "r2", "r3"];

/// A server's name, its inputs, and its expected IPVS state.
type Row<'a> = (&'a str, String, String);

fn row(line: &str) -> Row<'_> {
    let (given, wanted) = line.split_once('>').unwrap_or_else(|| panic!("`{line}` has no `>`"));
    let (name, given) = given.trim().split_once(' ').unwrap_or((given.trim(), ""));
    let [given, wanted] =
        [given, wanted].map(|symbols| symbols.split_whitespace().collect::<String>());
    assert!(
        given.is_empty() || given.len() == wanted.len(),
        "`{line}` has sides of different lengths"
    );
    (name, given, wanted)
}

/// A cluster whose service has these additional TOML keys.
fn cluster_with(keys: &str) -> ClusterState {
    let mut state = cluster();
    SERVERS.iter().for_each(|server_name| server(&mut state, server_name).weight = Weight(1));
    let keys = match keys.strip_prefix("r3.backup = true") {
        Some(others) => {
            server(&mut state, "r3").backup = true;
            others
        }
        None => keys,
    };
    let text = to_toml(&state.rules).replace("[[service]]\n", &format!("[[service]]\n{keys}\n"));
    state.rules = parse("history", &text).unwrap().into();
    state
}

/// A director's inputs for one second.
fn inputs_for(state: &mut ClusterState, letters: [char; 3]) -> ReconcileInputs {
    let each = || SERVERS.into_iter().zip(letters);
    for (server, letter) in each() {
        let change = match letter {
            'n' => MaintenanceChange::Drain,
            'x' => MaintenanceChange::Disable,
            _ => MaintenanceChange::Enable,
        };
        set_maintenance(state, server, change);
    }
    let verdict = |letter: char| if letter == 'd' { Verdict::Down } else { Verdict::Up };
    let verdicts =
        each().map(|(server, letter)| verdict_change("http", server, verdict(letter), "votes"));
    state.apply(&Command::Verdicts(verdicts.collect())).unwrap();
    let finding = |is_down| if is_down { HealthState::Down } else { HealthState::Up };
    let found = |down: &str| -> BTreeMap<_, _> {
        each().map(|(server, letter)| own(server, finding(down.contains(letter)))).collect()
    };
    let mine = found("dp");
    let others = found("d");
    let vips_ready = all_vips_ready();
    let [d1, d2] = ["d1", "d2"].map(name::<NodeName>);
    let reports =
        [(&d2, ObserverReport { live: true, observations: &others, up_bitmap: None })].into();
    let lost = unreachable_pools(&ReachInput {
        me: &d1,
        weights: &Default::default(),
        state,
        vips_ready: &vips_ready,
        own: &mine,
        checker_reports: &reports,
    });
    ReconcileInputs {
        state: Arc::new(state.clone()),
        own: Arc::new(mine),
        kept_whole: lost.into_keys().collect(),
        ..director()
    }
}

fn symbol(service: &Service, in_ipvs: &IpvsService, server: &str) -> char {
    let server =
        service.servers.get(&name(server)).or(service.when_down.sorry_server.as_ref()).unwrap();
    let full = weight_in_kernel(service, None, 1);
    match in_ipvs.dests.get(&dest_key(server, &http())).map(|dest| dest.weight) {
        None => '-',
        Some(weight) if weight == full => '+',
        Some(weight) => char::from_digit(weight * 10 / full, 10).unwrap(),
    }
}

/// The IPVS state of each row's server, one symbol per second.
fn symbols(keys: &str, rows: &[Row<'_>]) -> Vec<String> {
    let mut state = cluster_with(keys);
    let mut kernel = KernelState::default();
    let mut slow_start = SlowStart::default();
    let mut symbols = vec![String::new(); rows.len()];
    for second in 0..rows[0].2.len() {
        let now = BootInstant::from_boot(Duration::from_secs(1000 + second as u64));
        let letter = |server: &str| {
            rows.iter()
                .find(|row| row.0 == server)
                .map_or('u', |row| char::from(row.1.as_bytes()[second]))
        };
        let inputs = inputs_for(&mut state, SERVERS.map(letter));
        let desired = ServiceCache::default().desired(&inputs, &kernel, &slow_start, now);
        slow_start.record(&state.rules, &desired.decisions, now);
        let in_ipvs = IpvsService::clone(&desired.services[&http()]);
        let service = &state.rules.services[&name::<ServiceName>("http")];
        symbols
            .iter_mut()
            .zip(rows)
            .for_each(|(symbols, row)| symbols.push(symbol(service, &in_ipvs, row.0)));
        kernel.services = BTreeMap::from([(http(), in_ipvs)]).into();
    }
    symbols
}

#[test]
fn pools_follow_their_histories() {
    let lines: Vec<&str> =
        include_str!("histories.txt").lines().filter(|line| !line.starts_with('#')).collect();
    for history in lines.split(|line| line.trim().is_empty()).filter(|history| !history.is_empty())
    {
        let (keys, rows): (Vec<&str>, Vec<&str>) =
            history[1..].iter().copied().partition(|line| line.contains(" = "));
        let rows: Vec<Row<'_>> = rows.into_iter().map(row).collect();
        let wanted: Vec<String> = rows.iter().map(|row| row.2.clone()).collect();
        assert_eq!(symbols(&keys.join("\n"), &rows), wanted, "{}", history[0]);
    }
}
