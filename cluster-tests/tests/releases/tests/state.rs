//! The data directories of every release open, with the content that the release reported.

use crate::fixtures::{assert_none, list, losses, releases, text, unpack};
use lvs_base::io::scratch::Scratch;
use lvs_cluster::{
    members::{NodeIdentity, Past},
    raft::{
        Discarded, MembershipObserver, MembershipObserverError, StoreError,
        testing::{LogOwner, LogStore, StateMachine, StoredMembership, Vote},
    },
};
use lvs_config::cluster;
use lvs_events::{AlarmLedger, EventLog, EventQuery, ProgressByReceiver, delivery::Alert};
use lvs_model::{
    LeaseMembership, Level,
    state::{ClusterState, Target, fixture::without_failure_policies},
};
use lvs_reconcile::Owned;
use lvs_transport::files;
use openraft::{
    RaftLogReader,
    storage::{RaftLogStorage, RaftStateMachine},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{
    assert_matches, collections::BTreeMap, fs, os::unix::fs::PermissionsExt, path::Path, sync::Arc,
};

struct NoGuard;

#[async_trait::async_trait]
impl MembershipObserver for NoGuard {
    async fn effective(&self, _: LeaseMembership) -> Result<(), MembershipObserverError> {
        Ok(())
    }
}

/// A node's state after opening its log and applying the committed entries.
#[derive(PartialEq, Debug)]
pub(super) struct Opened {
    pub(super) vote: Vote,
    pub(super) membership: StoredMembership,
    pub(super) snapshot: Option<Arc<ClusterState>>,
    pub(super) state: Arc<ClusterState>,
}

/// A copy of a recorded data directory.
pub(super) fn data_dir(fixture: &Path) -> Scratch {
    let dir = Scratch::new();
    unpack(&fixture.join("data"), dir.path());
    // Git does not keep file modes.
    list(dir.path())
        .iter()
        .for_each(|file| fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap());
    dir
}

/// Opens the log as a starting agent does, but without Raft's tasks, which would call other nodes.
pub(super) async fn open(data_dir: &Path) -> Result<Opened, StoreError> {
    let identity = NodeIdentity::load(data_dir).unwrap().unwrap();
    let owner = LogOwner::new(&identity.cluster_id, identity.node_id.0);
    let (mut log, stored) = LogStore::open(data_dir, &owner, Arc::new(NoGuard)).await?;
    let (mut machine, published) = StateMachine::new(log.clone(), stored.clone());
    let mut snapshot = None;
    let mut next = 0;
    if let Some(stored) = stored {
        next = stored.meta.last_log_id.unwrap().index + 1;
        machine.install_snapshot(&stored.meta, stored.data).await.unwrap();
        snapshot = Some(published.borrow().state.clone());
    }
    let committed = log.read_committed().await.unwrap().unwrap();
    let entries = log.try_get_log_entries(next..=committed.index).await.unwrap();
    assert!(!entries.is_empty(), "the fixture has no log tail");
    machine
        .apply(futures_util::stream::iter(entries.into_iter().map(|entry| Ok((entry, None)))))
        .await
        .unwrap();
    let vote = log.read_vote().await.unwrap().unwrap();
    let membership = machine.applied_state().await.unwrap().1;
    let state = published.borrow().state.clone();
    log.close().await.unwrap();
    Ok(Opened { vote, membership, snapshot, state })
}

fn json_file(path: &Path) -> Value {
    serde_json::from_str(&text(path)).unwrap()
}

/// The parts of a recorded status that the replicated state decides, and the same from the state.
fn status_pair(status: &Value, Opened { vote, membership, state, .. }: &Opened) -> [Value; 2] {
    let each = |list: &Value| list.as_array().unwrap().clone().into_iter();
    let cluster = &status["cluster"];
    // A leader that stops hands over, which starts another term.
    assert!(vote.leader_id.term >= cluster["term"].as_u64().unwrap());
    let recorded = json!({
        "cluster": [cluster["id"], cluster["revision"], cluster["security"]["authority"], cluster["security"]["key"]],
        "nodes": each(&status["nodes"])
            .map(|node| json!([node["name"], node["address"], node["roles"], node["zone"], node["voter"], node["maintenance_since_unix_s"]]))
            .collect::<Value>(),
        "servers": each(&status["services"])
            .flat_map(|service| each(&service["servers"]))
            .map(|server| {
                let verdict = Some(&server["verdict"]).filter(|verdict| *verdict == "up" || *verdict == "down");
                json!([server["name"], verdict, server["maintenance"]["state"], server["maintenance"]["weight"]])
            })
            .collect::<Value>(),
    });
    let server = |target: Target| {
        let verdict = state.verdicts.get(&target).map(|(verdict, _)| verdict);
        let status = lvs_api::MaintenanceStatus::from(
            state.maintenance.get(&target).cloned().unwrap_or_default(),
        );
        json!([target.server, verdict, status.state, status.weight])
    };
    let security = &state.security;
    let current = json!({
        "cluster": [state.cluster_id, state.revision, security.authorities.issuing, security.keyring.primary],
        "nodes": state.nodes.values().map(|node| {
            let is_voter = membership.membership().voter_ids().any(|id| id == node.id.0);
            let maintenance = state.nodes_in_maintenance.get(&node.name).map(|maintenance| maintenance.since_unix_s);
            json!([node.name, node.addr, node.roles, node.zone, is_voter, maintenance])
        }).collect::<Value>(),
        "servers": state.rules.targets().map(|(target, ..)| server(target)).collect::<Value>(),
    });
    [recorded, current]
}

/// A map of the state as the list that a command prints: each value, with its key as a field.
fn listed(map: Value, key_field: &str) -> Value {
    let with_key = |(key, mut value): (String, Value)| {
        value[key_field] = key.into();
        value
    };
    map.as_object().unwrap().clone().into_iter().map(with_key).collect()
}

fn check_log(release: &Path, fixture: &Path, opened: &Opened) {
    let state = &opened.state;
    for file in [release.join("config/cluster.toml"), fixture.join("export.toml")] {
        for state in opened.snapshot.iter().chain([state]) {
            let mut rules = cluster::parse("recorded", &text(&file)).unwrap();
            if state.level < Level(5) {
                rules = without_failure_policies(rules);
            }
            let exported = cluster::to_toml(&state.rules);
            // No file lists the servers that a pool selects. The recorded status has them.
            let is_same = match state.reselections {
                0 => *state.rules == rules,
                _ => cluster::parse("state", &exported).unwrap() == rules,
            };
            assert!(is_same, "{} differs from {}:\n{exported}", fixture.display(), file.display());
        }
    }
    let [recorded, current] = status_pair(&json_file(&fixture.join("status.json.zst")), opened);
    let mut problems = losses("status", &recorded, &current, Value::eq);
    let mut tokens = json!(state.security.tokens);
    // The state omits empty labels, and `token list` prints them.
    for (id, token) in &state.security.tokens {
        tokens[id.to_string()]["labels"] = json!(token.labels);
    }
    for (name, current) in [
        ("tokens", listed(tokens, "id")),
        ("identities", listed(json!(state.security.identities), "name")),
    ] {
        let recorded = json_file(&fixture.join(format!("{name}.json")));
        assert_ne!(recorded, json!([]));
        problems.extend(losses(name, &recorded, &current, Value::eq));
    }
    let history = fixture.join("history.json.zst");
    if history.exists() {
        let [recorded, current] = history_pair(&json_file(&history), state);
        problems.extend(losses("history", &recorded, &current, Value::eq));
    }
    assert_none(fixture, problems);
}

/// The revisions and the deadline in a recorded history, and the same from the state.
fn history_pair(history: &Value, state: &ClusterState) -> [Value; 2] {
    let keys = ["revision", "unix_s", "author", "node", "message"];
    let recorded = history["revisions"].as_array().unwrap().iter();
    let recorded: Value = recorded.map(|entry| json!(keys.map(|key| &entry[key]))).collect();
    let current = state.revisions.iter().map(|kept| {
        let note = &kept.note;
        json!([kept.number, kept.unix_s, note.author, note.node, note.message])
    });
    let deadline = state.revisions.unconfirmed.as_ref().map(|change| change.until_unix_s);
    [json!([history["confirm_by_unix_s"], recorded]), json!([deadline, current.collect::<Value>()])]
}

/// Checks the files beside the log. The saved sysctls are tested with the dataplane.
fn check_files(dir: &Path, state: &ClusterState) {
    let me = &state.nodes[&NodeIdentity::load(dir).unwrap().unwrap().name];
    assert_eq!(files::node_key(dir).unwrap().public(), me.key);
    assert!(files::certificate(dir).unwrap().is_some());
    let authorities = &state.security.authorities;
    let issuer = &authorities.trusted[&authorities.issuing.unwrap()];
    assert!(files::trusted(dir).unwrap().contains(issuer));
    assert_eq!(files::authority(dir, issuer).unwrap().is_some(), state.is_director(&me.name));
    assert!(
        files::next_session(dir, "gossip", 0).unwrap() > 1_000_000,
        "the session counter starts again"
    );
    assert!(Owned::open(dir).unwrap().claims().vips.contains(&[10, 0, 0, 100].into()));
    check_json::<ProgressByReceiver>(&dir.join("notified.json"));
    check_json::<BTreeMap<String, Vec<Alert>>>(&dir.join("alerts.json"));
    check_json::<BTreeMap<String, AlarmLedger>>(&dir.join("announced.json"));
    if dir.join("events.jsonl").exists() {
        let recorded = text(&dir.join("events.jsonl"));
        let events = EventLog::open(dir, &state.cluster_id)
            .since(EventQuery { since_unix_ms: 0, most: u32::MAX });
        // Since 0.4.0, each start of the agent adds an empty line.
        for line in recorded.lines().skip(1).filter(|line| !line.is_empty()) {
            let recorded: Value = serde_json::from_str(line).unwrap();
            let current = events.iter().find(|event| recorded["id"] == event.id);
            assert_none(dir, losses("event", &recorded, &json!(current), Value::eq));
        }
    }
}

/// If the release has left this file, the type that reads it loses nothing.
fn check_json<T: Serialize + DeserializeOwned>(file: &Path) {
    if file.exists() {
        let recorded = json_file(file);
        let current = json!(T::deserialize(&recorded).unwrap());
        assert_none(file, losses("", &recorded, &current, Value::eq));
    }
}

#[test]
fn files_of_rare_events_open() {
    let mut folders: Vec<_> = releases().iter().map(|release| release.join("rare-files")).collect();
    folders.retain(|folder| folder.exists());
    assert!(!folders.is_empty(), "the fixtures are missing");
    for folder in folders {
        let discarded = Discarded::load(&folder).unwrap();
        assert_eq!(discarded.revisions.last(), Some(&discarded.state.revision));
        let rules = cluster::parse("discarded", &text(&Discarded::config_file(&folder))).unwrap();
        assert!(discarded.state.with_members(rules) == *discarded.state.rules);
        assert_matches!(Past::read(&folder), Some(Past::Left(_)));
    }
}

#[tokio::test]
async fn recorded_states_open_with_the_same_content() {
    for release in releases() {
        let mut snapshots = 0;
        for fixture in list(&release.join("states")) {
            let dir = data_dir(&fixture);
            let opened = open(dir.path())
                .await
                .unwrap_or_else(|error| panic!("{}: {error}", fixture.display()));
            check_log(&release, &fixture, &opened);
            check_files(dir.path(), &opened.state);
            snapshots += usize::from(opened.snapshot.is_some());
        }
        assert!(snapshots > 0, "{} has no snapshot", release.display());
    }
}
