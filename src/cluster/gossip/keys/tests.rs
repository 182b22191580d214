//! Tests of writing and reading gossip keys.

use super::*;
use lvs_model::{
    NeighbourReport, Role, Roles,
    state::FailureKind,
    verdict::{Cause, CertificateExpiry, Reason},
};
use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};

fn info() -> NodeInfo {
    let roles = Roles::new([Role::Director, Role::RealServer]).unwrap();
    let json = serde_json::json!({ "roles": roles, "addr": "192.0.2.1:7400", "version": "0.1.0", "kernel": ["ip_vs 1.2.1"] });
    serde_json::from_value(json).unwrap()
}

const TRACK: lvs_model::TrackReport = lvs_model::TrackReport {
    no_answer: false,
    state: lvs_model::TrackHealth::Failing,
    weight: Some(-20),
    priority_change: -20,
    selects_role: false,
    vips: std::collections::BTreeSet::new(),
    unsteady: false,
    last_test: None,
};

prop_compose! {
    fn any_node_state()(
        observations in prop::collection::btree_map(
            ("[a-z][a-z0-9.-]{0,5}", "[a-z][a-z0-9.-]{0,5}"),
            (0..5, "[ -~é]{0,60}", prop::option::of(any::<u16>()), any::<u64>(), any::<u32>()),
            0..6,
        ),
        places in prop::collection::btree_map("[a-z]{1,4}", prop::option::of("[ -~]{0,40}"), 0..4),
        held in prop::collection::btree_map("[a-z]{1,4}", prop::option::of((0..4_u64, any::<u64>())), 0..4),
        why in prop::option::of("[ -~é]{0,40}"),
        degraded in prop::collection::btree_map("[a-z]{1,4}", (0..1000_u16, "[ -~é]{0,40}"), 0..3),
        moved_off in prop::collection::btree_set("[a-z]{1,4}", 0..3),
        claims in prop::collection::btree_map("[a-z]{1,4}", any::<u64>(), 0..3),
        interfaces in prop::option::of(prop::collection::btree_set("[!-.0-9;-~]{1,15}", 0..20)),
        up_bitmap in up_bitmap::any_bitmap(),
        revision: u64,
        informed: bool,
    ) -> NodeState {
        let seen = [HealthState::Up, HealthState::Suspect, HealthState::Down, HealthState::Unable, HealthState::Late];
        let target = |(service, server): (String, String)| Target { service: service.parse().unwrap(), server: server.parse().unwrap() };
        let holding = |held| match held {
            Some((0, since_unix_ms)) => Holding::Fallback { since_unix_ms },
            Some((1, since_unix_ms)) => Holding::Master { since_unix_ms, priority: 150, rivals: 0 },
            Some((2, since_unix_ms)) => Holding::Backup { priority: 1, master: (since_unix_ms % 2 == 0).then(|| "10.0.0.9".parse().unwrap()) },
            Some((epoch, since_unix_ms)) => Holding::Held { epoch, since_unix_ms },
            None => Holding::NotHeld,
        };
        let obstacle = |(vip, held): (&String, &Option<_>)| Some((vip.parse().unwrap(), why.clone().filter(|_| held.is_none())?));
        let hold_blockers = held.iter().filter_map(obstacle).collect();
        let less = |(fitness, why): (u16, String)| Degraded::reported(Fitness(fitness), &why);
        NodeState {
            hold_blockers,
            degraded: degraded.into_iter().map(|(vip, of)| (vip.parse().unwrap(), less(of))).collect(),
            moved_off: moved_off.into_iter().map(|vip| vip.parse().unwrap()).collect(),
            claims: claims.into_iter().map(|(vip, at)| (vip.parse().unwrap(), at)).collect(),
            network: interfaces.map(|interfaces| NodeNetwork { interfaces, ..NodeNetwork::default() }),
            neighbours: NeighbourReport::default(),
            vip_probes: Default::default(),
            announcements: Default::default(),
            tracks: [("proxy".parse().unwrap(), TRACK)].into(),
            primaries: [("ipv6/db".parse().unwrap(), Default::default())].into(),
            conditions: Vec::new(),
            info: info(),
            observations: observations.into_iter().map(|(on, (i, reason, weight, since_unix_ms, fingerprint))| {
                (target(on), Observation { state: seen[i as usize], reason: reason.into(), weight: weight.map(Weight), since_unix_ms, fingerprint })
            }).collect(),
            in_place: places.into_iter().map(|(vip, why)| (vip.parse().unwrap(), why.map_or(Ok(()), Err))).collect(),
            holding: held.into_iter().map(|(vip, held)| (vip.parse().unwrap(), holding(held))).collect(),
            up_bitmap,
            revision,
            informed,
        }
    }
}

fn read_all(entries: &BTreeMap<String, String>) -> ParsedState {
    read(entries.iter().map(|(key, value)| (key.as_str(), value.as_str())))
}

#[test]
fn state_is_read_whole_when_all_checked_servers_fail() {
    let mut state = any_node_state().new_tree(&mut TestRunner::deterministic()).unwrap().current();
    let mut failed = read_observation("down 0000abcd 1 no response").unwrap();
    notes::read(&mut failed, &format!("failure={}", FailureKind::Hung.name())).unwrap();
    let target =
        |n| Target { service: "http".parse().unwrap(), server: format!("r{n}").parse().unwrap() };
    state.observations = (0..MAX_CHECKED).map(|n| (target(n), failed.clone())).collect();
    let (entries, _) = entries(&state);
    let view = read_all(&entries).view;
    assert_eq!(view.observations.iter().filter(|(_, seen)| **seen == failed).count(), MAX_CHECKED);
}

proptest! {
    #[test]
    fn node_state_round_trips(state in any_node_state()) {
        let (entries, too_long) = entries(&state);
        prop_assert!(too_long.is_empty());
        let NodeState {
            info,
            observations,
            up_bitmap,
            in_place,
            holding,
            hold_blockers,
            degraded,
            moved_off,
            claims,
            network,
            neighbours,
            vip_probes,
            announcements,
            tracks,
            primaries,
            conditions,
            revision,
            informed,
        } = state;
        let info = Some(info);
        let view = NodeView {
            runs_late: false,
            is_direct: false,
            live: true,
            returns: 0,
            info,
            observations: observations.into(),
            up_bitmap: up_bitmap.into(),
            target_index: None,
            in_place,
            holding,
            hold_blockers,
            degraded,
            moved_off,
            claims,
            network,
            neighbours,
            vip_probes,
            announcements,
            tracks,
            primaries,
            conditions,
            revision,
            informed,
            is_oversized: false,
        };
        prop_assert_eq!(read_all(&entries), ParsedState { view, junk: None });
    }

    #[test]
    fn junk_is_skipped_and_reported(
        key in "[a-z/]{0,12}|obs/[a-z]/[a-z]|place/[a-z]|hold/[a-z]|fit/[a-z]|rev|net|facts",
        value in "\\PC{0,40}",
    ) {
        let parsed = read([(key.as_str(), value.as_str()), ("rev", "7")].into_iter());
        prop_assert_eq!(parsed.view.revision, 7);
        prop_assert!(parsed.junk.is_none_or(|junk| junk == key));
    }
}

#[test]
fn each_kind_of_junk_is_refused() {
    let long = format!("up 0 0 {}", "x".repeat(MAX_VALUE_BYTES));
    for (key, value) in [
        ("obs/web", "up 0 0 ok"),
        ("obs/web/r1/x", "up 0 0 ok"),
        ("obs/w+b/r1", "up 0 0 ok"),
        ("obs/web/r1", "fine 0 0 ok"),
        ("obs/web/r1", "up 0 -1 ok"),
        ("obs/web/r1", "up 0 0"),
        ("up", "many"),
        ("up/0", "AAAA"),
        ("up/-1", ""),
        ("obs/web/r1", "up: 0 0 ok"),
        ("obs/web/r1", "up:65536 0 0 ok"),
        ("obs/web/r1", &long),
        ("place/front", "maybe"),
        ("hold/front", "held 1"),
        ("hold/front", "not-heldno"),
        ("fit/front", "333"),
        ("fit/front", "1000 well"),
        ("fit/front", "70000 well"),
        ("off/fr+nt", ""),
        ("net", "{}"),
        ("net", "{\"interfaces\":[\"eth0\\n\"],\"addresses\":[]}"),
        ("rev", "-1"),
        ("facts", "{}"),
        ("news", "1"),
    ] {
        let parsed = read([(key, value)].into_iter());
        assert_eq!(parsed.junk.as_deref(), Some(key), "{value:.40}");
        assert_eq!(parsed.view, NodeView { live: true, ..NodeView::default() });
    }
}

#[test]
fn ipvs_sysctls_require_the_network_key() {
    let net = ("net", "{\"interfaces\":[],\"addresses\":[]}");
    let sysctls = |entries: &[(&str, &str)]| {
        read(entries.iter().copied()).view.network.map(|network| network.ipvs_sysctls)
    };
    assert_eq!(
        sysctls(&[net, ("vs", "est_nice sloppy_tcp")]),
        Some(["est_nice", "sloppy_tcp"].map(str::to_owned).into())
    );
    assert_eq!(sysctls(&[("vs", "est_nice")]), None);
}

#[test]
fn retired_keys_of_the_previous_release_are_no_junk() {
    let retired = [("probe/obstacle/http", "\"limited\""), ("used/192.0.2.1:443", "192.0.2.7")];
    let parsed = read(retired.into_iter());
    assert!(parsed.junk.is_none() && parsed.view.vip_probes.obstacles.is_empty());
}

#[test]
fn notes_survive_truncated_reason() {
    let causes = [
        Cause::Passed("x".repeat(500)),
        Cause::Certificate(CertificateExpiry::InDays(3)),
        Cause::NoReturnPath,
    ];
    let reason: Reason = causes.map(Reason::from).into_iter().collect();
    let sent = Observation {
        state: HealthState::Up,
        reason,
        weight: None,
        since_unix_ms: 5,
        fingerprint: 6,
    };
    let text = observation_text(&sent);
    let notes = notes::value(&sent).unwrap();
    let parsed =
        read_all(&[("obs/http/r1".to_owned(), text), ("why/http/r1".to_owned(), notes)].into());
    assert_eq!(
        parsed.view.observations.values().next().unwrap().reason.notes(),
        sent.reason.notes()
    );
}

#[test]
fn oversized_value_is_not_published() {
    let mut state = NodeState {
        info: info(),
        observations: BTreeMap::new(),
        up_bitmap: Default::default(),
        in_place: BTreeMap::new(),
        holding: BTreeMap::new(),
        hold_blockers: BTreeMap::new(),
        degraded: BTreeMap::new(),
        moved_off: Default::default(),
        claims: Default::default(),
        network: None,
        neighbours: NeighbourReport::default(),
        vip_probes: Default::default(),
        announcements: Default::default(),
        conditions: Vec::new(),
        revision: 3,
        informed: false,
        tracks: Default::default(),
        primaries: Default::default(),
    };
    state.info.kernel = vec!["x".repeat(MAX_VALUE_BYTES)];
    let (entries, too_long) = entries(&state);
    assert_eq!(too_long, ["facts"]);
    assert_eq!(read_all(&entries).view.revision, 3);
}

#[test]
fn reason_is_truncated_to_one_line() {
    let reason = format!("status \u{1b}[2J\n{}", "x".repeat(3000)).into();
    let text = observation_text(&Observation {
        state: HealthState::Down,
        reason,
        weight: None,
        since_unix_ms: 5,
        fingerprint: 6,
    });
    let read = read_observation(&text).unwrap();
    assert!(
        read.reason.to_string().starts_with("status  [2J xxx")
            && read.reason.to_string().chars().count() == MAX_REASON_CHARS
    );
}

#[test]
fn bye_marks_node_not_live() {
    assert!(!read([(BYE, "")].into_iter()).view.live);
}
