//! Tests that an outage has one uncovered critical condition, whose message leads with the effect.

use super::*;
use lvs_api::status::{Rating, Ratings};
use lvs_model::{Fault, OnQuorumLoss, Scope, Subject};
use std::assert_matches;

impl World {
    /// The messages of the conditions that page, after checking what `covered_by` promises.
    fn pages(&self) -> Vec<String> {
        let all = self.status().conditions;
        for condition in &all {
            let Some(name) = &condition.covered_by else { continue };
            let root = all.iter().find(|of| of.name() == *name).unwrap();
            assert!(root.covered_by.is_none() && root.severity >= condition.severity, "{all:?}");
        }
        let pages = |of: &Condition| of.severity == Severity::Critical && of.covered_by.is_none();
        let count = all.iter().filter(|of| pages(of)).count();
        assert!(all[..count].iter().all(pages), "{all:?}");
        all[..count].iter().map(|of| of.message.clone()).collect()
    }

    fn loses(&mut self, nodes: &[&str]) {
        nodes.iter().for_each(|node| self.node(node).live = false);
        self.raft.quorum = false;
    }

    fn posts(&mut self, node: &str, code: &str, scope: Scope, subject: &str) {
        let fix = "`lvs-agent node list` on a director shows the members";
        let fault = Fault::critical(lvs_model::Code::NodeRefused, Subject::ThisNode, code, fix);
        let condition = Condition {
            code: code.to_owned(),
            severity: Severity::Critical,
            scope,
            subject: subject.to_owned(),
            covered_by: Some("claimed by the sender".to_owned()),
            ..Condition::local(fault, &name(node), 0)
        };
        self.node(node).conditions.push(condition);
    }
}

fn seen_by(node: &str) -> World {
    World { me: name(node), ..World::healthy() }
}

#[test]
fn dead_directors_page_once_with_and_without_a_majority() {
    for voters in [&[1, 2, 3][..], &[1, 3, 4]] {
        let mut world = seen_by("r1");
        world.state.level = lvs_model::state::TRUST_LEVEL;
        world.raft.voters = voters.iter().copied().map(NodeId).collect();
        world.loses(&["d1", "d2"]);
        world.lasts(5_000);
        assert_eq!(world.pages(), ["VIP front is down: d1 and d2 are unreachable"]);
        let status = world.status();
        assert_eq!(status.cluster.as_ref().unwrap().leader, None);
        assert_eq!(Ratings::new(&status).of_service(&status.services[0]), Rating::Critical);
        let mut others = status.conditions[1..].iter().filter(|of| of.severity > Severity::Info);
        assert!(others.all(|of| of.covered_by.as_deref() == Some("directors_down cluster")));
        assert!(world.alarms().contains(&"critical vip_unheld front".to_owned()));
    }
}

#[test]
fn isolated_node_doubts_its_view() {
    let mut world = seen_by("r1");
    world.loses(&["d1", "d2", "r2"]);
    world.lasts(5_000);
    assert_eq!(
        world.pages(),
        ["VIP front is down, unless r1 is cut off: d1 and d2 are unreachable"]
    );
    world.raft.refused = Some("r1 was removed".to_owned());
    assert_eq!(world.pages(), ["r1 was removed"]);
}

#[test]
fn lost_quorum_covers_only_a_vip_that_needs_it() {
    let mut world = World::healthy();
    world.loses(&["d2", "r1"]);
    world.node("d1").holding.insert(name("front"), Holding::NotHeld);
    let front = world.state.rules.vips.get_mut(&name("front")).unwrap();
    front.on_quorum_loss = OnQuorumLoss::default();
    world.lasts(5_000);
    let pages = world.pages();
    assert!(pages[0].starts_with("VIP front is down: no active director"), "{pages:?}");
    assert_eq!(pages[1..], ["no quorum: the configuration cannot be changed"]);
    world.state.rules.vips.get_mut(&name("front")).unwrap().on_quorum_loss = OnQuorumLoss::Release;
    assert_eq!(world.pages(), ["VIP front is down: no quorum, and no fallback mode"]);
}

#[test]
fn dead_pool_covers_its_symptoms_until_the_vip_is_down() {
    let mut world = seen_by("r1");
    world.posts("d1", "vip_probe_failed", Scope::Service, "http");
    assert_eq!(world.pages(), ["on d1: vip_probe_failed"]);
    ["r1", "r2"].into_iter().for_each(|server| world.set_verdict(server, Verdict::Down));
    let pages = world.pages();
    assert!(matches!(&pages[..], [one] if one.starts_with("service http is down")), "{pages:?}");
    let uncovered = |of: &Condition| of.severity > Severity::Info && of.covered_by.is_none();
    assert_eq!(world.status().conditions.iter().filter(|of| uncovered(of)).count(), 1);
    world.node("d1").holding.clear();
    assert_eq!(world.pages(), pages, "a failover covers nothing");
    world.lasts(5_000);
    assert_matches!(&world.pages()[..], [one] if one.starts_with("VIP front is down"));
}

#[test]
fn independent_faults_page_in_the_order_of_their_effect() {
    let mut world = seen_by("r1");
    world.raft.quorum = false;
    world.posts("d2", "stray_vip", Scope::Vip, "front");
    world.posts("d1", "mark_rule_missing", Scope::Service, "http");
    world.lasts(5_000);
    assert_eq!(
        world.pages(),
        [
            "service http is down: on d1: mark_rule_missing",
            "VIP front may fail for some clients: on d2: stray_vip",
            "no leader: the configuration is frozen, because only a director can lead and d2 lacks the \
             latest changes or cannot connect to the voters"
        ]
    );
}

#[test]
fn real_server_cannot_cover_an_outage() {
    let mut world = World::healthy();
    world.node("d1").holding.clear();
    for code in ["directors_down", "node_refused", "vip_unheld"] {
        world.posts("r2", code, Scope::Node, "r2");
    }
    world.lasts(5_000);
    assert!(world.pages()[0].starts_with("VIP front is down"));
}

#[test]
fn votes_reveal_a_dead_pool_while_verdicts_are_frozen() {
    let mut world = seen_by("r1");
    service(&mut world.state.rules).servers.remove(&name("r2"));
    ["d1", "d2", "r1", "r2"].iter().for_each(|node| world.reports(node, HealthState::Down, 1));
    assert_eq!(world.pages(), [""; 0], "the leader decides");
    world.loses(&["d2"]);
    world.lasts(5_000);
    assert!(world.pages()[0].starts_with("service http is down"), "{:?}", world.pages());
}
