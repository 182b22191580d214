//! Tests of a member with a failing disk.

use super::*;
use std::path::Path;

#[tokio::test(start_paused = true)]
async fn damaged_log_prevents_start_of_that_node_only() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[2].crash().await;
    let file = cluster.members[2].dir.path().join(RAFT_LOG);
    let bytes = std::fs::read(&file).unwrap();
    let live = cluster.live.clone();
    for damaged in [&bytes[..bytes.len() / 2], &[], b"rubbish"] {
        std::fs::write(&file, damaged).unwrap();
        let error = cluster.members[2].try_start(&live).await.unwrap_err();
        assert!(
            matches!(
                error,
                MemberStartError::Raft(RaftStartError::Store(StoreError::Damaged { .. }))
            ),
            "{error}"
        );
        assert!(error.to_string().contains("lvs-agent join SEED"), "{error}");
    }
    std::fs::remove_file(&file).unwrap();
    let error = cluster.members[2].try_start(&live).await.unwrap_err();
    assert!(
        matches!(error, MemberStartError::Raft(RaftStartError::Store(StoreError::Missing { .. }))),
        "{error}"
    );
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();

    // Follow the advice in the error message.
    std::fs::remove_dir_all(cluster.members[2].dir.path()).unwrap();
    cluster.mark_unreachable(&cluster.members[2].name).await;
    cluster.join(&cluster.members[2]).await.unwrap();
    cluster.members[2].try_start(&live).await.unwrap();
    cluster.wait_for_revision(1).await;
    cluster.wait_for_voters(&[1, 2, 4]).await;
    cluster.stop().await;
}

/// A small tmpfs mounted over a member's data directory.
struct SmallDisk<'a>(&'a Path);

impl<'a> SmallDisk<'a> {
    fn over(dir: &'a Path) -> Self {
        let flags = rustix::mount::MountFlags::empty();
        rustix::mount::mount("tmpfs", dir, "tmpfs", flags, Some(c"size=8m"))
            .expect("this test needs permission to mount");
        Self(dir)
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(self.0, rustix::mount::UnmountFlags::DETACH);
    }
}

/// The log file's own test simulates a full disk, and needs no root.
#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn member_restarts_on_a_full_disk_and_catches_up() {
    let _time = simulate_time();
    let scratch = Scratch::new();
    let _disk = SmallDisk::over(scratch.path());
    let mut cluster = Cluster::with_nodes(2).await;
    let mut member = Member { dir: scratch.nested(), ..Member::new("n3") };
    cluster.join(&member).await.unwrap();
    member.try_start(&cluster.live).await.unwrap();
    cluster.members.push(member);
    cluster.wait_for_voters(&[1, 2, 3]).await;

    let filler = cluster.members[2].dir.path().join("filler");
    let _ = std::fs::write(&filler, vec![1; 16 << 20]);
    let long: Vec<_> = (0..30_u32)
        .map(|n| lvs_model::state::VerdictChange {
            target: lvs_model::state::Target {
                service: "s".parse().unwrap(),
                server: format!("r{n}").parse().unwrap(),
            },
            to: lvs_model::state::Verdict::Up,
            why: data_encoding::HEXLOWER.encode(&rand::random::<[u8; 6400]>()).into(),
        })
        .collect();
    // More than the log has reserved. The cluster keeps committing.
    let entry = packed(&Command::Verdicts(long));
    for _ in 0..12 {
        let written = cluster.members[0].node().openraft().client_write(entry.clone());
        timeout(TIMEOUT, written).await.unwrap().unwrap();
    }
    cluster.members[2].node().shutdown().await;
    cluster.members[2].crash().await;
    let live = cluster.live.clone();
    cluster.members[2].try_start(&live).await.unwrap();
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    assert_eq!(cluster.members[2].node().state().borrow().revision, 0);
    std::fs::remove_file(&filler).unwrap();
    cluster.wait_for_revision(1).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn panicking_task_is_a_fault_but_shutdown_is_not() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(2).await;
    let [hit, stopped] = [0, 1].map(|member| cluster.members[member].node().clone());
    hit.tasks()
        .spawn::<()>("raft duties", &CancellationToken::new(), async { panic!("no such member") });
    let fault = timeout(TIMEOUT, hit.failed()).await.unwrap();
    assert!(matches!(fault, RaftFault::Task(_)), "{fault:?}");
    assert_eq!(
        fault.to_string(),
        "task `raft duties` exited unexpectedly: panicked: no such member"
    );
    cluster.stop().await;
    assert_eq!(stopped.tasks().fault(), None);
}
