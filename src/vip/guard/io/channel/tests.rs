//! Tests of the worker's end of the channel against a scripted guard.

use super::*;
use lvs_base::io::test_clock;
use lvs_model::{Holding, KeyId, Secret};
use std::assert_matches;

fn pair() -> (GuardChannel, UnixStream) {
    let (worker, guard) = StdUnixStream::pair().unwrap();
    guard.set_nonblocking(true).unwrap();
    (GuardChannel::serve(worker, &Tasks::default()).unwrap(), UnixStream::from_std(guard).unwrap())
}

async fn receive(guard: &mut UnixStream) -> ToGuard {
    loop {
        match frame::read_frame(guard, MAX_FRAME_BYTES).await.unwrap().unwrap() {
            ToGuard::Beat => (),
            other => return other,
        }
    }
}

async fn send(guard: &mut UnixStream, message: ToWorker) {
    frame::write_frame(guard, &message, MAX_FRAME_BYTES).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn membership_waits_for_matching_ack() {
    let _clock = test_clock::stop();
    let (channel, mut guard) = pair();
    let membership = LeaseMembership {
        id: MembershipId { term: 1, leader: NodeId(1), index: 7 },
        ..LeaseMembership::default()
    };
    let other = MembershipId { index: 6, ..membership.id };
    let call = tokio::spawn({
        let handle = channel.handle.clone();
        let membership = membership.clone();
        async move { handle.membership_known(membership).await }
    });
    assert_eq!(receive(&mut guard).await, ToGuard::Membership(membership.clone()));
    send(&mut guard, ToWorker::MembershipKnown(other)).await;
    tokio::task::yield_now().await;
    assert!(!call.is_finished());
    send(&mut guard, ToWorker::MembershipKnown(membership.id)).await;
    assert_eq!(call.await.unwrap(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn guard_exit_fails_requests_and_stops_worker() {
    let _clock = test_clock::stop();
    let (channel, mut guard) = pair();
    let call = tokio::spawn({
        let handle = channel.handle.clone();
        async move { handle.leave().await }
    });
    assert_eq!(receive(&mut guard).await, ToGuard::Leave);
    drop(guard);
    assert_eq!(call.await.unwrap(), Err(GuardGone));
    channel.stop.cancelled().await;
    assert!(!channel.ending.is_cancelled(), "the guard did not announce a shutdown");
}

#[tokio::test]
async fn guard_messages_reach_their_receivers() {
    let (mut channel, mut guard) = pair();
    let held: Ownership =
        [("web".parse().unwrap(), Holding::Held { epoch: 3, since_unix_ms: 5 })].into();
    let blockers: HoldBlockers = [("db".parse().unwrap(), "no such device".to_owned())].into();
    send(
        &mut guard,
        ToWorker::Ownership(crate::guard::protocol::OwnershipReport {
            ownership: held.clone(),
            tenures: held.clone(),
            blockers: blockers.clone(),
            silent: BTreeSet::new(),
            fence_error: Some("no nftables".to_owned()),
        }),
    )
    .await;
    channel.blockers.changed().await.unwrap();
    assert_eq!((&*channel.ownership.borrow(), &*channel.blockers.borrow()), (&held, &blockers));
    let problems = vec![GuardProblem::OwnClock { deviation: "runs slow".to_owned() }];
    send(&mut guard, ToWorker::Problems(problems.clone())).await;
    channel.problems.changed().await.unwrap();
    assert_eq!(*channel.problems.borrow(), problems);
    assert_eq!(channel.no_fence.borrow().as_deref(), Some("no nftables"));
    let drift =
        AddressDrift { step: "put 10.0.0.100 on eth0".to_owned(), found: "nothing".to_owned() };
    send(&mut guard, ToWorker::Drift(drift.clone())).await;
    assert_eq!(channel.drifts.recv().await.unwrap(), drift);
    assert!(!channel.stop.is_cancelled());
    send(&mut guard, ToWorker::Reload).await;
    channel.reload.notified().await;
    assert!(!channel.stop.is_cancelled());
    send(&mut guard, ToWorker::Stop).await;
    channel.stop.cancelled().await;
    assert!(channel.ending.is_cancelled());
}

#[tokio::test]
async fn requests_arrive_in_order_with_key_redacted() {
    let (channel, mut guard) = pair();
    let key = Zeroizing::new(vec![77; 83]);
    channel.handle.hello(NodeId(1), "blue".to_owned(), TimingProfile::Lan, key.clone()).unwrap();
    let keys = [(KeyId(1), Secret::new([7; 32]))].into();
    let keyring = KeyRing { primary: Some(KeyId(1)), keys, ..KeyRing::default() };
    let members =
        BTreeMap::from([(NodeId(2), ("192.0.2.2:7401".parse().unwrap(), PublicKey([2; 32])))]);
    channel.handle.peer_keys(keyring.clone(), members.clone()).unwrap();
    let hello = receive(&mut guard).await;
    assert!(!format!("{hello:?}").contains("77"), "{hello:?}");
    assert_matches!(hello, ToGuard::Hello { node_key, .. } if node_key.0 == key);
    assert_eq!(receive(&mut guard).await, ToGuard::PeerKeys { keyring, members });
}

#[tokio::test]
async fn heartbeats_are_sent_automatically() {
    let (_channel, mut guard) = pair();
    assert_eq!(frame::read_frame(&mut guard, MAX_FRAME_BYTES).await.unwrap(), Some(ToGuard::Beat));
}
