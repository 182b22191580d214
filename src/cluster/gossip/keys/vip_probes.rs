//! The gossip keys of VIP probes: `probe/KIND/NAME`, each with a JSON value.

use super::one_line;
use lvs_model::{ProbeFailure, Symptom, VipProbeReport};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, fmt::Display, str::FromStr};

pub(super) fn entries(report: &VipProbeReport) -> impl Iterator<Item = (String, String)> {
    let VipProbeReport { groups, failures, partial, obstacles, evidence, suspicions, serving } =
        report;
    write("group", groups)
        .chain(write("failure", failures))
        .chain(write("partial", partial))
        .chain(write("obstacle", obstacles))
        .chain(write("evidence", evidence))
        .chain(write("suspicion", suspicions))
        .chain(write("serving", serving))
}

fn write(
    kind: &'static str,
    values: &BTreeMap<impl Display, impl Serialize>,
) -> impl Iterator<Item = (String, String)> {
    let json =
        |value| serde_json::to_string(value).expect("reports hold only strings, numbers and flags");
    values.iter().map(move |(name, value)| (format!("probe/{kind}/{name}"), json(value)))
}

/// Returns `None` for an unknown or invalid entry.
pub(super) fn read_entry(
    report: &mut VipProbeReport,
    kind: &str,
    name: &str,
    value: &str,
) -> Option<()> {
    match kind {
        "group" => read(&mut report.groups, name, value).map(drop),
        "failure" => read(&mut report.failures, name, value).map(make_printable),
        "partial" => read(&mut report.partial, name, value).map(make_printable),
        // Release 0.6.0 reports that it probes slowly.
        "obstacle" if value == "\"limited\"" => Some(()),
        "obstacle" => read(&mut report.obstacles, name, value).map(drop),
        "evidence" => read(&mut report.evidence, name, value).map(drop),
        "suspicion" => read(&mut report.suspicions, name, value).map(drop),
        "serving" => read(&mut report.serving, name, value).map(drop),
        _ => None,
    }
}

fn make_printable(failure: &mut ProbeFailure) {
    if let Symptom::Check(reason) | Symptom::TurnedAway(reason) = &mut failure.symptom {
        *reason = one_line(reason);
    }
}

fn read<'a, K: FromStr + Ord, V: DeserializeOwned>(
    into: &'a mut BTreeMap<K, V>,
    name: &str,
    value: &str,
) -> Option<&'a mut V> {
    let name = name.parse().ok()?;
    let value = serde_json::from_str(value).ok()?;
    Some(into.entry(name).or_insert(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        GroupProbes, HolderEvidence, Layer, ProbeObstacle, Protocol, Suspicion, WorkingShare,
        state::fixture::{host, name},
    };

    fn report(reason: &str) -> VipProbeReport {
        let group = GroupProbes {
            holder: name("d1"),
            tenure: 3,
            roster: u64::MAX,
            passing: "AQ".to_owned(),
            working: WorkingShare::Few,
        };
        let failure = ProbeFailure {
            address: (host(100), 80).into(),
            protocol: Protocol::Tcp,
            source: host(12),
            symptom: Symptom::Check(reason.to_owned()),
            layer: Some(Layer::Response),
            caveat: None,
            passed_before: true,
            since_unix_ms: 5,
        };
        VipProbeReport {
            groups: [(name("front"), group)].into(),
            partial: [(name("dns"), failure.clone())].into(),
            failures: [(name("http"), failure)].into(),
            obstacles: [(name("dns"), ProbeObstacle::NoRoute)].into(),
            evidence: [(name("http"), HolderEvidence::default())].into(),
            serving: [(name("http"), [name("r1")].into())].into(),
            suspicions: [(
                name("back"),
                Suspicion {
                    service: name("db"),
                    working: WorkingShare::Most,
                    yields: true,
                    failed_retest: false,
                },
            )]
            .into(),
        }
    }

    #[test]
    fn report_round_trips_without_control_characters() {
        let mut read = VipProbeReport::default();
        for (key, value) in entries(&report("status\u{1b}503")) {
            let parts: Vec<&str> = key.split('/').collect();
            read_entry(&mut read, parts[1], parts[2], &value).unwrap();
        }
        assert_eq!(read, report("status 503"));
    }

    #[test]
    fn junk_is_refused() {
        let mut read = VipProbeReport::default();
        for (kind, name, value) in
            [("group", "front", "{}"), ("obstacle", "d+s", "\"no_route\""), ("later", "dns", "1")]
        {
            assert_eq!(read_entry(&mut read, kind, name, value), None);
        }
        assert_eq!(read, VipProbeReport::default());
    }
}
