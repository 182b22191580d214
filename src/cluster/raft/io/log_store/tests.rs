//! Tests of the log store: openraft's own suite, the ordering with the guard, and durability.

use super::*;
use crate::{
    io::simulate_time,
    raft::{
        io::state_machine::StateMachine,
        membership_observer::{MembershipObserverError, NoGuard},
        packed_command::PackedCommand,
    },
};
use lvs_base::io::scratch::Scratch;
use lvs_model::{LeaseMembership, state::Command};
use openraft::{
    StorageError,
    storage::{RaftSnapshotBuilder, RaftStateMachine},
    testing::{
        blank_ent,
        log::{StoreBuilder, Suite},
        log_id, membership_ent,
    },
    type_config::TypeConfigExt,
};
use std::{assert_matches, collections::BTreeSet, time::Duration};

fn stamp() -> LogOwner {
    LogOwner::new("0123456789abcdef", 1)
}

async fn open(
    scratch: &Scratch,
    membership_observer: Arc<dyn MembershipObserver>,
) -> (LogStore, Option<StoredSnapshot>) {
    LogStore::open(scratch.path(), &stamp(), membership_observer).await.unwrap()
}

async fn fresh(scratch: &Scratch, membership_observer: Arc<dyn MembershipObserver>) -> LogStore {
    LogDatabase::create(&scratch.path().join(RAFT_LOG), &stamp()).unwrap();
    open(scratch, membership_observer).await.0
}

fn id(index: u64) -> LogId {
    log_id::<TypeConfig>(1, 1, index)
}

fn voters(ids: &[u64]) -> Vec<BTreeSet<u64>> {
    vec![ids.iter().copied().collect()]
}

async fn append(
    log: &mut LogStore,
    entries: impl IntoIterator<Item = RaftLogEntry> + Send,
) -> io::Result<()> {
    let (sender, flushed) = TypeConfig::oneshot();
    let entries: Vec<RaftLogEntry> = entries.into_iter().collect();
    log.append(entries, IOFlushed::signal(sender)).await?;
    flushed.await.unwrap()
}

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Scratch> for Builder {
    async fn build(&self) -> Result<(Scratch, LogStore, StateMachine), StorageError<TypeConfig>> {
        let scratch = Scratch::new();
        let log = fresh(&scratch, Arc::new(NoGuard)).await;
        let (machine, _) = StateMachine::new(log.clone(), None);
        Ok((scratch, log, machine))
    }
}

/// The suite has no timeouts, and the paused clock skips its sleeps.
#[tokio::test(start_paused = true)]
async fn openrafts_own_suite_passes() {
    Suite::test_all(Builder).await.unwrap();
}

/// A fake guard that records the memberships reported to it.
struct FakeGuard {
    path: PathBuf,
    reported: Mutex<Vec<(u64, Vec<BTreeSet<u64>>)>>,
    hangs: bool,
    fails: Mutex<bool>,
}

impl FakeGuard {
    fn new(scratch: &Scratch) -> Arc<Self> {
        Arc::new(Self {
            path: scratch.path().join(RAFT_LOG),
            reported: Mutex::default(),
            hangs: false,
            fails: Mutex::new(false),
        })
    }

    fn take_reported(&self) -> Vec<(u64, Vec<BTreeSet<u64>>)> {
        std::mem::take(&mut self.reported.lock().unwrap())
    }
}

#[async_trait::async_trait]
impl MembershipObserver for FakeGuard {
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError> {
        if *self.fails.lock().unwrap() {
            return Err(MembershipObserverError("the guard failed".to_owned()));
        }
        if self.hangs {
            std::future::pending::<()>().await;
        }
        assert!(self.path.exists());
        let sets =
            membership.voters.iter().map(|set| set.iter().map(|id| id.0).collect()).collect();
        self.reported.lock().unwrap().push((membership.id.index, sets));
        Ok(())
    }
}

#[tokio::test]
async fn guard_gets_each_membership_before_it_is_stored() {
    let scratch = Scratch::new();
    let guard = FakeGuard::new(&scratch);
    let mut log = fresh(&scratch, guard.clone()).await;
    assert_eq!(guard.take_reported(), [(0, vec![])], "an empty log has no voters");

    append(
        &mut log,
        [membership_ent::<TypeConfig>(1, 1, 0, voters(&[1])), blank_ent::<TypeConfig>(1, 1, 1)],
    )
    .await
    .unwrap();
    assert_eq!(guard.take_reported(), [(0, voters(&[1]))]);
    append(&mut log, [blank_ent::<TypeConfig>(1, 1, 2)]).await.unwrap();
    assert_eq!(guard.take_reported(), [], "the membership is unchanged");
    append(&mut log, [membership_ent::<TypeConfig>(1, 1, 3, voters(&[1, 2]))]).await.unwrap();
    append(&mut log, [membership_ent::<TypeConfig>(1, 1, 4, voters(&[1, 2, 3]))]).await.unwrap();
    assert_eq!(guard.take_reported(), [(3, voters(&[1, 2])), (4, voters(&[1, 2, 3]))]);
    log.truncate_after(Some(id(3))).await.unwrap();
    assert_eq!(guard.take_reported(), [(3, voters(&[1, 2]))], "truncation reverts the membership");

    log.close().await.unwrap();
    let (log, _) = open(&scratch, guard.clone()).await;
    assert_eq!(
        guard.take_reported(),
        [(3, voters(&[1, 2]))],
        "the membership is reported at startup"
    );

    let membership = openraft::Membership::new_with_defaults(voters(&[1, 2, 3, 4]), []);
    let meta = crate::raft::types::SnapshotMeta {
        last_log_id: Some(id(9)),
        last_membership: StoredMembership::new(Some(id(8)), membership),
    };
    log.save_snapshot(&StoredSnapshot { meta, data: vec![] }).await.unwrap();
    assert_eq!(guard.take_reported(), [(8, voters(&[1, 2, 3, 4]))]);
    log.close().await.unwrap();
}

#[tokio::test]
async fn guard_failure_stops_storage() {
    let scratch = Scratch::new();
    let guard = FakeGuard::new(&scratch);
    let mut log = fresh(&scratch, guard.clone()).await;
    append(&mut log, [membership_ent::<TypeConfig>(1, 1, 0, voters(&[1]))]).await.unwrap();
    *guard.fails.lock().unwrap() = true;
    let error = append(&mut log, [membership_ent::<TypeConfig>(1, 1, 1, voters(&[1, 2]))])
        .await
        .unwrap_err();
    assert!(error.to_string().contains("the guard failed"), "{error}");
    *guard.fails.lock().unwrap() = false;
    assert!(
        append(&mut log, [blank_ent::<TypeConfig>(1, 1, 2)]).await.is_err(),
        "later writes fail too"
    );
    assert_matches!(log.failure().borrow().as_deref(), Some(StoreError::GuardUnavailable { .. }));
    let _ = log.close().await;
    let (mut log, _) = open(&scratch, guard).await;
    assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(id(0)));
}

#[tokio::test]
async fn guard_timeout_stops_the_log() {
    let scratch = Scratch::new();
    let hangs = FakeGuard { hangs: true, ..Arc::into_inner(FakeGuard::new(&scratch)).unwrap() };
    let path = scratch.path().join(RAFT_LOG);
    LogDatabase::create(&path, &stamp()).unwrap();
    let (disk, contents) = LogDatabase::open(&path, &stamp()).unwrap();
    let started =
        LogStore::start(disk, contents, path, Arc::new(hangs), Duration::from_millis(50)).await;
    let Err(error) = started else { panic!("the log opened") };
    assert!(error.to_string().contains("did not respond"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn commit_index_is_persisted() {
    let _time = simulate_time();
    let scratch = Scratch::new();
    let mut log = fresh(&scratch, Arc::new(NoGuard)).await;
    append(&mut log, (0..5).map(|index| blank_ent::<TypeConfig>(1, 1, index))).await.unwrap();
    log.save_committed(Some(id(2))).await.unwrap();
    append(&mut log, [blank_ent::<TypeConfig>(1, 1, 5)]).await.unwrap();
    let crashed = std::fs::read(scratch.path().join(RAFT_LOG)).unwrap();
    log.save_committed(Some(id(4))).await.unwrap();
    log.close().await.unwrap();
    let (mut log, _) = open(&scratch, Arc::new(NoGuard)).await;
    assert_eq!(log.read_committed().await.unwrap(), Some(id(4)));

    log.save_committed(Some(id(5))).await.unwrap();
    let path = scratch.path().join(RAFT_LOG);
    let on_disk = |bytes: Vec<u8>| {
        let copy = Scratch::new();
        std::fs::write(copy.path().join(RAFT_LOG), bytes).unwrap();
        LogDatabase::open(&copy.path().join(RAFT_LOG), &stamp()).unwrap().1.committed
    };
    assert_eq!(on_disk(crashed), Some(id(2)), "written with the next entry");
    tokio::time::sleep(Duration::from_millis(110)).await;
    assert_eq!(on_disk(std::fs::read(&path).unwrap()), Some(id(5)), "written by the timer");
}

/// Random hex text, which compresses to half at best.
fn incompressible(bytes: usize) -> String {
    let mut random = vec![0_u8; bytes / 2];
    rand::fill(&mut random[..]);
    data_encoding::HEXLOWER.encode(&random)
}

#[tokio::test]
async fn follower_batches_fit_a_frame() {
    let scratch = Scratch::new();
    let mut log = fresh(&scratch, Arc::new(NoGuard)).await;
    let packed = {
        let why = incompressible(APPEND_BYTES * 4 / 5);
        let target = lvs_model::state::Target {
            service: "s".parse().unwrap(),
            server: "r".parse().unwrap(),
        };
        let change = Command::Verdicts(vec![lvs_model::state::VerdictChange {
            target,
            to: lvs_model::state::Verdict::Up,
            why: why.into(),
        }]);
        PackedCommand::pack(&change).unwrap()
    };
    let big = |index| RaftLogEntry {
        payload: openraft::EntryPayload::Normal(packed.clone()),
        ..blank_ent::<TypeConfig>(1, 1, index)
    };
    append(&mut log, (0..5).map(big)).await.unwrap();
    assert_eq!(log.limited_get_log_entries(0, 5).await.unwrap().len(), 2);
    assert_eq!(log.limited_get_log_entries(4, 5).await.unwrap().len(), 1);
    assert!(log.bytes() >= 2 * APPEND_BYTES);
}

#[tokio::test]
async fn snapshot_and_later_entries_are_restored() {
    let scratch = Scratch::new();
    let mut log = fresh(&scratch, Arc::new(NoGuard)).await;
    append(&mut log, (0..8).map(|index| blank_ent::<TypeConfig>(1, 1, index))).await.unwrap();
    let (mut machine, published) = StateMachine::new(log.clone(), None);
    let join = Command::NodeJoined(lvs_model::state::Joining {
        name: "d1".parse().unwrap(),
        roles: lvs_model::Roles::new([lvs_model::Role::Director]).unwrap(),
        addr: "10.0.0.1:7946".parse().unwrap(),
        zone: None,
        key: lvs_model::PublicKey([1; 32]),
        keeps_id: false,
        token: None,
    });
    let entry = RaftLogEntry {
        payload: openraft::EntryPayload::Normal(PackedCommand::pack(&join).unwrap()),
        ..blank_ent::<TypeConfig>(1, 1, 5)
    };
    machine.apply(futures_util::stream::iter([Ok((entry, None))])).await.unwrap();
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    log.purge(id(5)).await.unwrap();
    let state = published.borrow().state.clone();
    log.close().await.unwrap();

    let (log, snapshot) = open(&scratch, Arc::new(NoGuard)).await;
    assert_eq!(log.memory().entries.keys().copied().collect::<Vec<_>>(), [6, 7]);
    let (mut machine, published) = StateMachine::new(log.clone(), snapshot.clone());
    let snapshot = snapshot.unwrap();
    machine.install_snapshot(&snapshot.meta, snapshot.data).await.unwrap();
    assert_eq!(published.borrow().state, state);
    assert_eq!(published.borrow().applied, 5);
}
