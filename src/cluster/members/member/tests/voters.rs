//! Tests of voter changes in a running cluster.

use super::*;
use lvs_model::state::Command;

/// Waits until every running member sees a leader other than `former`.
async fn wait_for_new_leader(cluster: &Cluster, former: NodeId) {
    for member in cluster.running() {
        let mut view = member.node().view();
        let other = timeout(
            TIMEOUT,
            view.wait_for(|view| view.quorum && view.leader.is_some_and(|id| id != former)),
        )
        .await;
        assert!(other.is_ok(), "{}: {:?}", member.name, member.node().view().borrow().clone());
    }
}

#[tokio::test(start_paused = true)]
async fn leaving_follower_learns_of_its_demotion() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(5).await;
    cluster.wait_for_voters(&[1, 2, 3, 4, 5]).await;
    // Followers can only learn it from the leader.
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let leaver = (0..5)
            .find(|n| *n != leader && cluster.members[*n].node.is_some())
            .expect("one follows");
        let left = cluster.members[leaver].node().leave(TIMEOUT / 2).await;
        assert!(left.is_ok(), "n{}: {left:?}", leaver + 1);
        cluster.members[leaver].stop().await;
        // It is removed as a learner shortly afterwards.
        let gone = NodeId(leaver as u64 + 1);
        for member in cluster.running() {
            let mut view = member.node().view();
            let clean = view
                .wait_for(|view| !view.voters.contains(&gone) && !view.learners.contains(&gone));
            let clean = timeout(TIMEOUT, clean).await.is_ok();
            assert!(
                clean,
                "{}: {gone} is still there: {:?}",
                member.name,
                member.node().view().borrow().clone()
            );
        }
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn demoted_leader_hands_over_first() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(4).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let name = cluster.members[leader].name.clone();
    let roles = Roles::new([Role::RealServer]).unwrap();
    cluster.members[leader]
        .node()
        .propose(Command::NodeRoles { name, roles }, TIMEOUT)
        .await
        .unwrap();
    let voters: Vec<u64> = (1..=4).filter(|id| *id != leader as u64 + 1).collect();
    cluster.wait_for_voters(&voters).await;
    wait_for_new_leader(&cluster, NodeId(leader as u64 + 1)).await;
    let reasons = cluster.members[leader].node().voter_reasons();
    assert_eq!(
        reasons[&cluster.members[leader].name],
        "does not vote: three others vote, and one more would not tolerate more failures"
    );
    cluster.stop().await;
}
