//! An in-memory bulk transport, and a test of large node states.

use super::*;
use lvs_transport::bulk_message::{BulkInbox, BulkMessage};

static SLOTS: Mutex<BTreeMap<SocketAddr, BulkInbox>> = Mutex::new(BTreeMap::new());

pub fn inbox(node: SocketAddr) -> BulkInbox {
    SLOTS.lock().unwrap()[&node].clone()
}

/// Creates a node's bulk queues and forwards their messages to the other test nodes.
pub fn bulk_queues(
    GossipSettings { id, listen, .. }: &GossipSettings,
    peer_keys: &PeerKeys,
) -> BulkQueues {
    let slot = BulkInbox::default();
    let (bulk_queues, mut sent) = BulkQueues::new(&slot);
    SLOTS.lock().unwrap().insert(*listen, slot);
    let me = *id;
    let members = peer_keys.members.clone();
    tokio::spawn(async move {
        while let Some(message) = sent.recv().await {
            let to = members
                .get(&message.member)
                .and_then(|(addr, _)| SLOTS.lock().unwrap().get(addr).cloned());
            let _ = to.map(|slot| slot.push(BulkMessage { member: me, ..message }));
        }
    });
    bulk_queues
}

/// The previous state stays in effect until the last datagram has arrived.
#[tokio::test(start_paused = true)]
async fn large_state_arrives_atomically() {
    let _time = simulate_time();
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    const TARGETS: usize = 1000;
    let addrs = [free_addr(), free_addr()];
    let members = [("a", addrs[0]), ("b", addrs[1])];
    let start = |(name, addr): (&str, SocketAddr)| {
        Node::start(settings(name, "blue", addr, 1, INTERVAL), &addrs, peer_keys(&members))
    };
    let a = start(members[0]);
    let mut b = start(members[1]);
    b.wait_for("a", live("a b")).await;
    let mut random = StdRng::seed_from_u64(7);
    for round in [2, 3] {
        a.update_state(|state| {
            for server in 0..TARGETS {
                // Random text, to defeat compression.
                let reason: String =
                    (0..100).map(|_| char::from(random.random_range(b' '..=b'~'))).collect();
                state.observations.insert(
                    target(&format!("r{server}")),
                    Observation { reason: reason.into(), ..observation(HealthState::Down, round) },
                );
            }
            state.revision = round;
        });
        b.wait_for("all of it", |view| revision(view, "a") == Some(round)).await;
        let all = b.view.borrow().nodes[&"a".parse::<NodeName>().unwrap()].observations.clone();
        assert_eq!(all.values().filter(|seen| seen.since_unix_ms == round).count(), TARGETS);
    }
}
