//! Tests that only directors lead, and that a leader hands over before it stops being one.

use super::{takeover::assert_rejected, *};
use openraft::async_runtime::WatchReceiver;

fn demotion(of: &Member) -> Command {
    Command::NodeRoles { name: of.name.clone(), roles: Roles::new([Role::RealServer]).unwrap() }
}

fn term(of: &Member) -> u64 {
    of.node().openraft().metrics().borrow_watched().current_term
}

#[tokio::test(start_paused = true)]
async fn majority_of_real_servers_elects_none_of_them() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_servers(1, 2).await;
    cluster.members[0].crash().await;
    let before = term(&cluster.members[1]);
    sleep(4 * cluster.members[1].node().timing().election_max).await;
    assert_rejected(&cluster.members[1], &cluster.members[2]).await;
    assert_eq!(term(&cluster.members[1]), before);
    cluster.restart(0).await;
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn director_that_missed_a_change_waits_for_the_other() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_servers(2, 1).await;
    let leader = cluster.leader().await;
    let behind = 1 - leader;
    cluster.members[behind].stop().await;
    cluster.members[leader].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.members[leader].crash().await;
    cluster.restart(behind).await;
    let refused = cluster.members[behind].node().propose(apply(0, 2), Duration::from_secs(3)).await;
    // The outcome is unknown if an attempt is under way at the deadline.
    assert!(
        matches!(refused, Err(ProposeError::NoLeader { .. } | ProposeError::Unknown { .. })),
        "{refused:?}"
    );
    assert_eq!(cluster.members[behind].node().state().borrow().revision, 0);
    cluster.restart(leader).await;
    cluster.wait_for_state(|state| state.rules == rules(1)).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn sole_voter_hands_over_before_its_demotion() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(2).await;
    cluster.wait_for_voters(&[1]).await;
    let founder = &cluster.members[0];
    let other = &cluster.members[1];
    cluster.mark_unreachable(&other.name).await;
    let refused = founder.node().propose(demotion(founder), TIMEOUT).await.unwrap_err();
    assert!(refused.to_string().contains("no other director is reachable"), "{refused}");

    cluster.live.send_modify(|live| live.extend([other.name.clone()]));
    let committed = founder.node().propose(demotion(founder), TIMEOUT).await.unwrap();
    let mut applied = other.node().applied();
    timeout(TIMEOUT, applied.wait_for(|now| now.index() >= committed.index))
        .await
        .unwrap()
        .unwrap();
    cluster.wait_for_voters(&[2]).await;
    other.node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leader_steps_down_when_its_demotion_was_already_written() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let former = cluster.leader().await;
    let leader = &cluster.members[former];
    // The outcome is unknown if the followers reject the leader first.
    let _ = leader.node().openraft().client_write(packed(&demotion(leader))).await;
    cluster.wait_for_state(|state| !state.is_director(&leader.name)).await;
    cluster.members[(former + 1) % 3].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(1).await;
    assert_ne!(cluster.leader().await, former);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn failed_handover_ends_in_a_new_election() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_servers(2, 1).await;
    let leader = cluster.leader().await;
    cluster.members[1 - leader].crash().await;
    let node = cluster.members[leader].node();
    assert!(node.leave(Duration::from_secs(1)).await.is_err());
    node.propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn former_leader_does_not_forward_its_verdicts() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.transfer_leadership(NodeId(2)).await;
    let former = cluster.members[0].node();
    let error = former.propose(Command::Verdicts(Vec::new()), TIMEOUT).await.unwrap_err();
    assert_eq!(error.to_string(), "only the leader makes this change, and n1 no longer leads");
    cluster.stop().await;
}
