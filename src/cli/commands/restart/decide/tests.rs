//! Tests of restart safety and readiness.

use super::*;
use lvs_api::status::{MissingVip, sample};
use std::assert_matches;

/// A healthy cluster as seen by d1, which holds the VIP. d2 could take over.
fn healthy() -> Status {
    let mut status = sample::status();
    for node in &mut status.nodes {
        node.reachable = true;
        node.revision = 7;
    }
    status.vips[0].missing.clear();
    status.vips[0].less_fit.clear();
    status
}

fn node_mut<'a>(status: &'a mut Status, name: &str) -> &'a mut NodeStatus {
    status.nodes.iter_mut().find(|node| node.name.as_str() == name).unwrap()
}

fn waits(status: &Status, watched: Duration) -> Vec<String> {
    match restart_safety(status, watched) {
        RestartSafety::NotYet(waits) => waits,
        RestartSafety::Safe => Vec::new(),
        RestartSafety::Never(reason) => panic!("never: {reason}"),
    }
}

#[test]
fn restart_is_safe_when_healthy_or_outside_a_cluster() {
    assert_eq!(restart_safety(&healthy(), Duration::ZERO), RestartSafety::Safe);
    assert_eq!(
        restart_safety(&Status::not_in_cluster("d9".parse().unwrap()), Duration::ZERO),
        RestartSafety::Safe
    );
}

#[test]
fn restart_waits_indefinitely_for_quorum() {
    let mut status = healthy();
    node_mut(&mut status, "r1").reachable = false;
    assert_eq!(waits(&status, SETTLE_TIME), [""; 0], "three of five voters remain");
    node_mut(&mut status, "r3").reachable = false;
    assert_eq!(waits(&status, SETTLE_TIME), ["quorum without d1 (unreachable: r1, r3)"]);
    // Restarting a non-voter costs no vote.
    status.cluster.as_mut().unwrap().voters =
        ["d2", "r1", "r2"].map(|name| name.parse().unwrap()).to_vec();
    assert_eq!(waits(&status, SETTLE_TIME), [""; 0]);
}

#[test]
fn new_cluster_waits_for_its_third_voter() {
    for voters in [&["d1"][..], &["d1", "d2"]] {
        let mut status = healthy();
        status.cluster.as_mut().unwrap().voters =
            voters.iter().map(|name| name.parse().unwrap()).collect();
        assert_eq!(
            waits(&status, SETTLE_TIME),
            ["a third voter: the cluster has no quorum without d1 yet"]
        );
    }
}

#[test]
fn only_voter_may_restart_when_alone_or_in_a_pair() {
    let mut status = healthy();
    status.cluster.as_mut().unwrap().voters = vec!["d1".parse().unwrap()];
    status.nodes.truncate(2);
    assert_eq!(restart_safety(&status, SETTLE_TIME), RestartSafety::Safe);
    status.nodes[1].reachable = false;
    assert_matches!(restart_safety(&status, SETTLE_TIME), RestartSafety::NotYet(_));
    status.vips.clear();
    status.nodes[1].roles = lvs_model::Roles::new([Role::RealServer]).unwrap();
    assert_matches!(
        restart_safety(&status, SETTLE_TIME),
        RestartSafety::Never(reason) if reason.contains("only voter")
    );
    status.nodes.truncate(1);
    assert_eq!(restart_safety(&status, Duration::ZERO), RestartSafety::Safe);
}

#[test]
fn active_director_needs_a_successor() {
    let mut status = healthy();
    status.vips[0].could_hold = Some(Vec::new());
    let waited = waits(&status, SETTLE_TIME);
    assert_eq!(waited, ["another director that can take VIP group web: d2 is not ready"]);
    node_mut(&mut status, "d2").withdrawn = true;
    assert_eq!(
        waits(&status, SETTLE_TIME),
        ["another director that can take VIP group web: d2 is withdrawn"]
    );
    node_mut(&mut status, "d2").reachable = false;
    assert_eq!(
        waits(&status, SETTLE_TIME),
        ["another director that can take VIP group web: d2 is unreachable"]
    );
    // A director without VIPs needs no successor.
    status.vips[0].holder = None;
    assert_eq!(waits(&status, SETTLE_TIME), [""; 0]);
    let mut alone = healthy();
    alone.nodes.retain(|node| node.name.as_str() != "d2");
    let voters = ["d1", "r1", "r2"].map(|name| name.parse().unwrap());
    alone.cluster.as_mut().unwrap().voters = voters.to_vec();
    assert_matches!(
        restart_safety(&alone, SETTLE_TIME),
        RestartSafety::Never(reason) if reason.contains("no other director")
    );
}

#[test]
fn wait_for_other_restarts_is_bounded() {
    let mut status = healthy();
    node_mut(&mut status, "r2").reachable = false;
    node_mut(&mut status, "r3").revision = 0;
    let expected =
        ["r2, which is unreachable", "r3, which does not have the current configuration yet"];
    assert_eq!(waits(&status, Duration::ZERO), expected);
    assert_eq!(waits(&status, SETTLE_TIME), [""; 0]);
    let mut status = healthy();
    status.vips[0].holder = Some("d3".parse().unwrap());
    status.vips[0].could_hold = Some(vec!["d1".parse().unwrap()]);
    assert_eq!(waits(&status, Duration::ZERO), ["d2, which cannot take VIP group web now"]);
    status.vips[0].could_hold = Some(vec!["d1".parse().unwrap(), "d2".parse().unwrap()]);
    status.vips[0].less_fit = sample::status().vips[0].less_fit.clone();
    assert_eq!(
        waits(&status, Duration::ZERO),
        ["d2, which is degraded for VIP group web: reaches 1 of 3 servers of http"]
    );
    assert_eq!(waits(&status, SETTLE_TIME), [""; 0]);
    node_mut(&mut status, "d2").withdrawn = true;
    assert_eq!(waits(&status, Duration::ZERO), [""; 0], "a withdrawn node is not waited for");
}

#[test]
fn worker_is_replaced_only_under_a_guard_with_the_same_channel() {
    let this = Version::current();
    assert_eq!(check_guard_channel(&this, &this), Ok(()));
    let mut other = this.clone();
    other.formats.as_mut().unwrap().guard_channel += 1;
    assert!(check_guard_channel(&this, &other).is_err());
}

#[test]
fn node_is_ready_once_it_has_caught_up() {
    let before = healthy();
    assert_eq!(not_ready(&before, &before, Duration::ZERO), None);
    let lacks = |change: &dyn Fn(&mut Status)| {
        let mut now = healthy();
        change(&mut now);
        not_ready(&before, &now, Duration::ZERO).unwrap_or_default()
    };
    assert!(
        lacks(&|now| *now = Status::not_in_cluster("d1".parse().unwrap()))
            .contains("has not started")
    );
    assert!(lacks(&|now| now.nodes.clear()).contains("member list"));
    assert!(lacks(&|now| now.cluster.as_mut().unwrap().quorum = false).contains("no quorum"));
    assert!(lacks(&|now| node_mut(now, "d1").revision = 0).contains("revision 0, not yet 7"));
    assert!(lacks(&|now| now.vips[0].holder = None).contains("not ready to take VIP group web"));
    let given_away = |now: &mut Status| {
        now.vips[0].holder = Some("d2".parse().unwrap());
        now.vips[0].could_hold = Some(vec!["d1".parse().unwrap()]);
    };
    assert_eq!(lacks(&given_away), "", "another director holds it, and this one could");
    let missing = || MissingVip { node: "d1".parse().unwrap(), why: "not yet".to_owned() };
    assert!(
        lacks(&|now| now.vips[0].missing.push(missing()))
            .contains("not configured on it yet: not yet")
    );
    assert_eq!(lacks(&|now| node_mut(now, "r2").reachable = false), "it cannot reach r2 yet");
    let mut gone = healthy();
    node_mut(&mut gone, "r2").reachable = false;
    assert_eq!(not_ready(&before, &gone, SETTLE_TIME), None, "r2 failed in the meantime");
    // Problems that predate the restart do not count.
    let mut degraded = healthy();
    degraded.vips[0].missing.push(missing());
    degraded.vips[0].holder = None;
    node_mut(&mut degraded, "d1").revision = 0;
    degraded.cluster.as_mut().unwrap().quorum = false;
    assert_eq!(not_ready(&degraded, &degraded, Duration::ZERO), None);
    assert_eq!(
        not_ready(&Status::not_in_cluster("d1".parse().unwrap()), &healthy(), Duration::ZERO),
        None,
        "it was not a member"
    );
}
