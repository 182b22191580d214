//! Starts the upkeep of this node's place in the cluster: its copy of the log, its address, keys and
//! certificates, and the leader's deadlines.

use super::context::{Context, MemberParts};
use crate::{
    expiry,
    lifecycle::{reinstate::reinstate, timing_task::TimingTask, volume_task},
    removed_servers_task,
};
use lvs_base::io::follow::restart_on_change;
use lvs_cluster::{
    gossip::KeyInventory,
    members::{
        address_task, deadline_task,
        enrol::{SecretProblem, watch_secret},
        listed_members,
        renewal_task::Renewal,
        rotation_task,
    },
    raft::{Discarded, Replacement},
    replica::{Replica, ReplicaWatch},
};
use lvs_config::AgentConfig;
use lvs_transport::tls::Credentials;
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_util::sync::CancellationToken;

pub struct KeyParts {
    pub credentials: Credentials,
    /// Locked while key or certificate files are written.
    pub files: Arc<Mutex<()>>,
}

pub(super) struct Membership {
    pub replica: watch::Receiver<Replica>,
    /// A log with which this node's log should be replaced. The task sends one and ends.
    pub replacements: mpsc::Receiver<Replacement>,
    pub key_inventory: watch::Receiver<KeyInventory>,
    pub renewal_errors: watch::Receiver<Vec<String>>,
}

pub(super) fn start(context: &Context<'_>, keys: &KeyParts) -> Membership {
    let MemberParts { config, cluster, guard, threads, .. } = &context.parts;
    let raft = context.raft();
    let view = &context.view;
    let (replica_out, replica) = watch::channel(Replica::default());
    let (replace, replacements) = mpsc::channel(1);
    let task =
        ReplicaWatch { raft: raft.clone(), view: view.clone(), replica: replica_out, replace };
    context.run_on(&threads.decisions, "replica", |stop| task.run(stop));

    context.run_on(&threads.files, "rotation", |stop| {
        rotation_task::run(config.clone(), keys.files.clone(), raft.clone(), view.clone(), stop)
    });
    let (inventory_out, key_inventory) = watch::channel(KeyInventory::default());
    let (errors_out, renewal_errors) = watch::channel(Vec::new());
    let renewal = Renewal {
        config: config.clone(),
        member: cluster.clone(),
        credentials: keys.credentials.clone(),
        key_inventory: inventory_out,
        renewal_errors: errors_out,
        key_files: keys.files.clone(),
        poll_now: guard.reload.clone(),
    };
    context.run_on(&threads.files, "certificate renewal", |stop| {
        restart_on_change(
            context.loaded(),
            |config| (config.tls.clone(), config.roles.clone()),
            stop,
            move |config, stop| Renewal { config, ..renewal.clone() }.run(stop),
        )
    });
    start_proposals(context);
    start_file_watches(context);
    Membership { replica, replacements, key_inventory, renewal_errors }
}

/// Starts the tasks that change the replicated state by themselves, or follow it.
fn start_proposals(context: &Context<'_>) {
    let MemberParts { config, identity, guard, conditions, threads, .. } = &context.parts;
    let raft = context.raft();
    context.run("address update", |stop| {
        let raft = raft.clone();
        restart_on_change(
            context.loaded(),
            |config| (config.zone.clone(), listed_members(config)),
            stop,
            move |config, stop| address_task::run(config, raft.clone(), stop),
        )
    });
    let timing = TimingTask {
        data_dir: config.data_dir.clone(),
        identity: identity.clone(),
        raft: raft.clone(),
        guard: guard.handle.clone(),
        restart: guard.stop.clone(),
    };
    context.run_on(&threads.files, "timing profile", |stop| timing.run(stop));
    context.run_on(&threads.decisions, "change deadlines", |stop| {
        deadline_task::run(raft.clone(), stop)
    });
    let board = (*conditions).clone();
    context.run("server expiry", |stop| expiry::task::run(raft.clone(), board, stop));
    let view = context.view.clone();
    context.run("removed servers", |stop| removed_servers_task::run(raft.clone(), view, stop));
}

/// Starts watching the data directory, the discarded changes and the enrolment secret.
fn start_file_watches(context: &Context<'_>) {
    let MemberParts { config, identity, conditions, threads, .. } = &context.parts;
    let data_dir = config.data_dir.clone();
    context.run_on(&threads.files, "volume", |stop| {
        volume_task::watch(data_dir.clone(), identity.clone(), stop)
    });
    let raft = context.raft().clone();
    let board = (*conditions).clone();
    context.run_on(&threads.files, "discarded changes", |stop| async move {
        let mut view = raft.view();
        let loaded = async { view.wait_for(|view| view.loaded).await.is_ok() };
        if stop.run_until_cancelled(loaded).await == Some(true) {
            let state = raft.state().borrow().clone();
            if let Some(lost) = Discarded::compare_superseded(&state, data_dir.clone()) {
                stop.run_until_cancelled(reinstate(&raft, &lost)).await;
            }
        }
        lvs_diagnostics::watch_discarded(data_dir, raft.state(), board, stop).await;
    });
    let raft = context.raft().clone();
    let board = (*conditions).clone();
    let report = move |problem: Option<SecretProblem>| board.set("enrolment", problem);
    let watch = move |config: Arc<AgentConfig>, stop: CancellationToken| {
        let raft = raft.clone();
        let report = report.clone();
        async move {
            match &config.enrol {
                Some(enrol) => {
                    stop.run_until_cancelled(watch_secret(&raft, enrol, report)).await;
                }
                None => report(None),
            }
            stop.cancelled().await;
        }
    };
    context.run("enrolment secret", |stop| {
        restart_on_change(context.loaded(), |config| config.enrol.clone(), stop, watch)
    });
}
