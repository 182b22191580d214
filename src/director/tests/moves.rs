//! Tests of automatic moves, from the replicated state and gossip.

use crate::relocation::{degraded_master_moves, placements, remembers_move, wanted_moves};
use lvs_cluster::fixture::Cluster;
use lvs_model::{
    Degraded, Fitness, Holding, VrrpInstance,
    state::{
        Command,
        fixture::{self, name},
    },
};
use std::time::Duration;

/// `front` prefers d2, and d1 holds it.
fn misplaced() -> Cluster {
    let mut cluster = Cluster::healthy();
    cluster.state.rules.vips.get_mut(&name("front")).unwrap().preference.prefer = vec![name("d2")];
    cluster.node("d2").holding.insert(name("front"), Holding::NotHeld);
    cluster
}

fn goes_to(cluster: &Cluster) -> Vec<String> {
    let planned =
        wanted_moves(&placements(&cluster.state, &cluster.view), cluster.state.rules.rebalance);
    planned.into_iter().map(|candidate| candidate.what.to.to_string()).collect()
}

#[test]
fn group_returns_only_to_a_ready_director_that_preempts() {
    let mut cluster = misplaced();
    assert_eq!(goes_to(&cluster), [""; 0], "it stays where it is");
    cluster.state.rules.vips.get_mut(&name("front")).unwrap().preference.preempt_after =
        Some(Duration::from_secs(300));
    assert_eq!(goes_to(&cluster), ["d2"]);
    cluster.node("d2").moved_off.insert(name("front"));
    assert_eq!(goes_to(&cluster), [""; 0], "an administrator moved it away");
    cluster.node("d2").moved_off.clear();
    let degraded = Degraded::copying();
    cluster.node("d2").degraded.insert(name("front"), degraded);
    assert_eq!(goes_to(&cluster), [""; 0], "d2 is degraded");
    cluster.node("d2").degraded.clear();
    cluster.node("d2").live = false;
    assert_eq!(goes_to(&cluster), [""; 0], "d2 is unreachable");
}

#[test]
fn degraded_vrrp_master_yields_without_preempt() {
    let mut cluster = Cluster::healthy();
    cluster.state.rules.vips.insert(name("inner"), fixture::vip("inner", 9));
    let instance =
        VrrpInstance { preempt: false, sync: Some(name("both")), ..VrrpInstance::new(5) };
    for group in ["front", "inner"] {
        cluster.state.rules.vips.get_mut(&name(group)).unwrap().vrrp = Some(instance.clone());
        cluster
            .node("d1")
            .holding
            .insert(name(group), Holding::Master { since_unix_ms: 1, priority: 150, rivals: 0 });
        cluster
            .node("d2")
            .holding
            .insert(name(group), Holding::Backup { priority: 140, master: None });
    }
    let goes = |cluster: &Cluster| -> Vec<String> {
        let moves = degraded_master_moves(&cluster.state, &cluster.view)
            .into_iter()
            .map(|candidate| candidate.what);
        moves.map(|step| format!("{}: {} -> {}", step.group, step.from, step.to)).collect()
    };
    assert_eq!(goes(&cluster), [""; 0], "the MASTER is healthy");
    let degraded = Degraded::reported(Fitness(1), "reaches 0 of 3 servers of http");
    cluster.node("d1").degraded.insert(name("inner"), degraded.clone());
    assert_eq!(goes(&cluster), ["front: d1 -> d2"], "the other group moves along");
    cluster.node("d2").degraded.insert(name("front"), degraded);
    assert_eq!(goes(&cluster), [""; 0], "both are degraded");
    cluster.node("d2").degraded.clear();
    for group in ["front", "inner"] {
        cluster.state.rules.vips.get_mut(&name(group)).unwrap().vrrp.as_mut().unwrap().preempt =
            true;
    }
    assert_eq!(goes(&cluster), [""; 0], "d2 preempts by itself");
}

#[test]
fn no_relocation_in_maintenance_or_fallback() {
    let mut cluster = misplaced();
    cluster.state.rules.vips.get_mut(&name("front")).unwrap().preference.preempt_after =
        Some(Duration::from_secs(300));
    assert_eq!(goes_to(&cluster), ["d2"]);
    cluster.node("d1").holding.insert(name("front"), Holding::Fallback { since_unix_ms: 1 });
    assert_eq!(goes_to(&cluster), [""; 0], "without quorum no other director can get the lease");
    cluster.node("d1").holding.insert(name("front"), Holding::Held { epoch: 1, since_unix_ms: 1 });
    cluster
        .state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 })
        .unwrap();
    assert_eq!(goes_to(&cluster), [""; 0]);
}

#[test]
fn manual_move_is_remembered_until_return_or_maintenance() {
    let mut cluster = misplaced();
    let remembers = |cluster: &Cluster, holds: bool| {
        remembers_move(&cluster.state, &name("d2"), &name("front"), holds)
    };
    assert!(!remembers(&cluster, false), "nothing would move it back");
    cluster.state.rules.rebalance.after = Some(Duration::from_secs(300));
    assert_eq!((remembers(&cluster, false), remembers(&cluster, true)), (true, false));
    cluster
        .state
        .apply(&Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 })
        .unwrap();
    assert!(!remembers(&cluster, false));
}
