//! Tests of proposal results and read-your-writes.

use super::*;
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn change_is_visible_on_the_proposing_node() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(4).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    // Covers the leader, followers and the learner.
    for n in 0..24_u64 {
        let node = cluster.members[usize::try_from(n).unwrap() % 4].node();
        let made =
            node.propose_and_apply(apply(n, u8::try_from(n).unwrap() + 1), TIMEOUT).await.unwrap();
        assert_eq!((made.revision, made.changed), (n + 1, true));
        assert_eq!(node.state().borrow().revision, n + 1, "n{}", n % 4 + 1);
        assert!(node.view().borrow().applied >= made.index);
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn identical_configuration_is_not_a_change() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let node = cluster.follower().await.node();
    let made = node.propose_and_apply(apply(0, 1), TIMEOUT).await.unwrap();
    let again = node
        .propose_and_apply(Command::Apply { base_revision: None, rules: rules(1).into() }, TIMEOUT)
        .await
        .unwrap();
    assert_eq!((again.revision, again.changed), (1, false));
    assert!(again.index > made.index);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lagging_node_reports_committed_but_not_applied() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let node = cluster.members[0].node();
    let made = node.propose_and_apply(apply(0, 1), TIMEOUT).await.unwrap();
    node.proposer().wait_applied(made.index, Instant::now() + TIMEOUT).await.unwrap();
    let ahead = node
        .proposer()
        .wait_applied(made.index + 1000, Instant::now() + Duration::from_millis(20))
        .await
        .unwrap_err();
    assert!(matches!(ahead, ProposeError::NotApplied), "{ahead}");
    assert!(
        ahead.to_string().contains("is committed, but has not reached this node yet"),
        "{ahead}"
    );
    cluster.stop().await;
}
