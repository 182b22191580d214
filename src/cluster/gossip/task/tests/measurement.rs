//! Measures how fast a change spreads.

use super::*;

/// Run with `cargo test --release --lib gossip::task -- --ignored --nocapture`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures"]
async fn change_propagation_time() {
    for interval_ms in [50, 100, 500] {
        measure(Duration::from_millis(interval_ms)).await;
    }
}

async fn measure(interval: Duration) {
    let addrs: Vec<SocketAddr> = (0..5).map(|_| free_addr()).collect();
    let members: Vec<_> =
        ["n0", "n1", "n2", "n3", "n4"].into_iter().zip(addrs.iter().copied()).collect();
    let start = |(name, addr): &(&str, SocketAddr)| {
        Node::start(settings(name, "blue", *addr, 1, interval), &addrs[..1], peer_keys(&members))
    };
    let mut nodes: Vec<Node> = members.iter().map(start).collect();
    for node in &mut nodes {
        node.wait_for("all", live("n0 n1 n2 n3 n4")).await;
    }
    let (first, others) = nodes.split_first_mut().unwrap();
    let mut took = Vec::new();
    for round in 0..100_u64 {
        let start = Instant::now();
        first.update_state(|state| {
            state.observations.insert(target("r1"), observation(HealthState::Up, round));
        });
        let waits = others.iter_mut().map(|node| async {
            let has_arrived = |view: &ClusterView| {
                let view = &view.nodes[&"n0".parse::<NodeName>().unwrap()];
                view.observations.get(&target("r1")).is_some_and(|seen| seen.since_unix_ms == round)
            };
            node.wait_for("the change", has_arrived).await;
            start.elapsed()
        });
        took.extend(futures_util::future::join_all(waits).await);
        tokio::time::sleep(Duration::from_millis(20 + round * 7 % 50)).await;
    }
    took.sort();
    println!(
        "interval {interval:?}: change to each peer: p50 {:?} p99 {:?} max {:?}",
        took[took.len() / 2],
        took[took.len() * 99 / 100],
        took[took.len() - 1]
    );
    let start = Instant::now();
    nodes.pop().unwrap().kill();
    for node in &mut nodes {
        node.wait_for("the death", live("n0 n1 n2 n3")).await;
    }
    println!("death seen by all after {:?}", start.elapsed());
}
