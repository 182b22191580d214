//! Tests a member with a real Raft when one of its tasks exits.

use super::*;
use crate::{dispatch::observers_io::SharedObservers, verdict_task};
use lvs_base::io::{scratch::Scratch, test_address::free_addr};
use lvs_cluster::{
    members::{InitSettings, MemberSettings, init, renewal_task},
    raft::{MembershipObserver, MembershipObserverError},
};
use lvs_model::{LeaseMembership, TimingProfile};
use lvs_vip::guard::GuardChannel;
use std::{collections::BTreeSet, os::unix::net::UnixStream};

/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(30);

struct NoGuard;

#[async_trait::async_trait]
impl MembershipObserver for NoGuard {
    async fn effective(&self, _: LeaseMembership) -> Result<(), MembershipObserverError> {
        Ok(())
    }
}

/// The only member of a cluster.
async fn founder(dir: &Scratch) -> (Arc<AgentConfig>, NodeIdentity, ClusterMember) {
    let data_dir = dir.path().to_owned();
    let addr = free_addr();
    let text = format!(
        "node = \"d1\"\nroles = [\"director\"]\naddress = \"{addr}\"\ndata_dir = \"{}\"\n",
        data_dir.display()
    );
    let config = Arc::new(AgentConfig::parse("agent.toml", &text, "d1").unwrap());
    let settings = InitSettings {
        level: lvs_model::Level::MAX,
        data_dir: data_dir.clone(),
        name: config.node.clone(),
        roles: config.roles.clone(),
        addr,
        zone: None,
        timing: TimingProfile::Lan,
        external: false,
    };
    let identity = init(settings).await.unwrap().identity;
    let credentials = renewal_task::load(&config).unwrap();
    let settings =
        MemberSettings { enrol: None, data_dir, identity: identity.clone(), addr, credentials };
    let live = watch::channel(BTreeSet::new()).1;
    let cluster = ClusterMember::start(settings, Arc::new(NoGuard), live, CancellationToken::new())
        .await
        .unwrap();
    (config, identity, cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_exit_stops_the_member_and_names_the_task() {
    let dir = Scratch::new();
    let (config, identity, cluster) = founder(&dir).await;
    let (worker, _guard) = UnixStream::pair().unwrap();
    let guard = GuardChannel::serve(worker, &Tasks::default()).unwrap();
    let withdrawn = watch::Sender::new(false);
    let (gossip, view) = watch::channel(Arc::new(ClusterView::default()));
    let tasks = Tasks::default();
    let shutdown = CancellationToken::new();
    let verdicts = verdict_task::run(
        cluster.raft().clone(),
        view.clone(),
        SharedObservers::default(),
        shutdown.child_token(),
    );
    tasks.spawn("verdicts", &shutdown, verdicts);
    let report = watch::channel(ReconcileReport::default()).0;
    let running = Running {
        loaded: watch::channel(config.clone()).1,
        machine: Machine {
            me: config.node.clone(),
            state: cluster.raft().state(),
            view: view.clone(),
            report: report.subscribe(),
            withdrawn: withdrawn.subscribe(),
            events: lvs_events::EventLog::open(dir.path(), cluster.raft().cluster_id()),
            notify_progress: watch::Sender::default().subscribe(),
            vip_prober: Default::default(),
            conditions: lvs_host::ConditionBoard::new(config.node.clone()),
            restart_lock: dir.path().join(lvs_api::RESTART_LOCK),
        },
        bgp: Default::default(),
        resources: Resources::default(),
        handovers: Handovers::new(
            config.node.clone(),
            cluster.raft().clone(),
            view.clone(),
            report.subscribe(),
        ),
        replacements: mpsc::channel(1).1,
        self_reports: watch::Sender::default(),
        config,
        identity,
        cluster,
        view,
        reconciler: ReconcileTask { running: None, stop: CancellationToken::new(), report },
        withdrawn,
        tasks,
        guard: guard.handle,
        key_files: Arc::default(),
        renew_now: Arc::default(),
        ending: CancellationToken::new(),
        shutdown,
    };
    // Closing the gossip view makes the verdict task return.
    drop(gossip);
    let (_requests_tx, mut requests_rx) = mpsc::channel(1);
    let ended = tokio::time::timeout(
        TIMEOUT,
        running.until_ended(&mut requests_rx, &CancellationToken::new()),
    )
    .await;
    let why = ended.expect("the member stops").err().map(|error| error.to_string());
    assert_eq!(
        why.as_deref(),
        Some("task `verdicts` exited unexpectedly: returned without an error")
    );
}
