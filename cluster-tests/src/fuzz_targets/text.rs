//! Fuzz targets for text: configuration files, API bodies, gossip entries, tokens, names and keys.

use super::{Outcome, Target, rejected, sample};
use lvs_api::{MAX_REQUEST_BYTES, MAX_RESPONSE_BYTES, Status};
use lvs_cluster::gossip::{
    KeyInventory, NodeInfo, NodeState, NodeView,
    testing::{
        keys::{self, MAX_VALUE_BYTES},
        signature::{self, StateAuthor},
    },
};
use lvs_config::{AgentConfig, Problems, cluster, cluster::MAX_FILE_BYTES};
use lvs_model::{
    Access, Degraded, Fingerprint, Fitness, Holding, IpPrefix, KeyId, Lan, Mac, NeighbourReport,
    NodeId, NodeName, NodeNetwork, PublicKey,
    verdict::{BLOCK_BITS, HealthState, Observation, UpBitmap},
};
use lvs_transport::{node_key::NodeKey, token::JoinToken};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;

pub fn targets() -> Vec<Target> {
    let mut targets = bodies();
    let mut cluster_file = Target::new(
        "config-cluster-file",
        vec![sample::CLUSTER_FILE.into()],
        MAX_FILE_BYTES,
        cluster_file,
    );
    // Every problem is reported with its source line.
    cluster_file.memory = (2000, 4 << 20);
    let mut agent_file =
        Target::new("config-agent-file", vec![sample::AGENT_FILE.into()], 1 << 20, |bytes| {
            text(bytes, |text| problems(AgentConfig::parse("agent.toml", text, "d1").map(drop)))
        });
    agent_file.memory = (2000, 4 << 20);
    targets.extend([
        cluster_file,
        agent_file,
        Target::new("gossip-node-state", vec![node_state_entries()], 1 << 20, read_node_state),
        signature(),
        Target::new(
            "transport-token",
            vec![JoinToken::generate(Fingerprint([9; 32])).text().as_bytes().to_vec()],
            1 << 10,
            |bytes| text(bytes, |text| parsed(text, |token: &JoinToken| token.text().to_string())),
        ),
        Target::new("model-name", vec![b"edge-1".to_vec()], 1 << 10, |bytes| {
            text(bytes, |text| parsed(text, NodeName::to_string))
        }),
        Target::new(
            "model-key",
            vec!["0123456789abcdef".repeat(4).into_bytes()],
            1 << 10,
            |bytes| text(bytes, |text| parsed(text, |key: &PublicKey| String::from(*key))),
        ),
    ]);
    targets
}

fn text(bytes: &[u8], parse: impl FnOnce(&str) -> Outcome) -> Outcome {
    match std::str::from_utf8(bytes) {
        Ok(text) => parse(text),
        Err(_) => rejected("not UTF-8"),
    }
}

/// Checks that a parsed value round-trips.
fn parsed<T: std::str::FromStr<Err: std::error::Error + 'static>>(
    text: &str,
    write: impl Fn(&T) -> String,
) -> Outcome {
    match text.parse::<T>() {
        Err(error) => Err::<(), _>(error).into(),
        Ok(value) => {
            let written = write(&value);
            let again = written.parse::<T>();
            assert_eq!(
                again.ok().map(|value| write(&value)),
                Some(written),
                "the round trip changed the value"
            );
            Outcome::Accepted
        }
    }
}

fn problems(result: Result<(), Problems>) -> Outcome {
    match result {
        Ok(()) => Outcome::Accepted,
        Err(problems) => rejected(problems.lines().first().map_or("", String::as_str)),
    }
}

/// Checks that a valid file round-trips through export.
fn cluster_file(bytes: &[u8]) -> Outcome {
    text(bytes, |text| match cluster::parse("cluster.toml", text) {
        Err(found) => problems(Err(found)),
        Ok(rules) => {
            let written = cluster::to_toml(&rules);
            let again = cluster::parse("export", &written);
            assert_eq!(again.map_err(|problems| problems.lines()), Ok(rules), "{written}");
            Outcome::Accepted
        }
    })
}

fn json<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Outcome {
    let value: T = match serde_json::from_slice(bytes) {
        Ok(value) => value,
        Err(error) => return Err::<(), _>(error).into(),
    };
    let written = serde_json::to_vec(&value).expect("a decoded value can be encoded");
    let again: T = serde_json::from_slice(&written).expect("an encoded value can be decoded");
    assert_eq!(
        serde_json::to_vec(&again).expect("it was encoded before"),
        written,
        "the round trip changed the value"
    );
    Outcome::Accepted
}

fn body<T: Serialize + DeserializeOwned + 'static>(name: &'static str, seeds: &[T]) -> Target {
    let seeds =
        seeds.iter().map(|seed| serde_json::to_vec(seed).expect("bodies are plain data")).collect();
    Target::new(name, seeds, MAX_REQUEST_BYTES, json::<T>)
}

fn bodies() -> Vec<Target> {
    let file_name = "cluster.toml".to_owned();
    let text = sample::CLUSTER_FILE.to_owned();
    let plan = lvs_api::PlanRequest {
        more_files: Vec::new(),
        file_name: file_name.clone(),
        text: text.clone(),
        prune: false,
        drain_s: None,
    };
    let apply = lvs_api::ApplyRequest {
        more_files: Vec::new(),
        file_name,
        text,
        base_revision: Some(7),
        prune: true,
        strict: true,
        options: lvs_api::ChangeOptions {
            message: Some("why".to_owned()),
            confirm_within_s: Some(120),
            drain_s: Some(5),
        },
    };
    let join = lvs_api::JoinClusterRequest {
        seeds: vec![sample::addr(11)],
        token: Some("lvs1_ABC".to_owned().into()),
    };
    let token = lvs_api::TokenRequest {
        ttl_s: 3600,
        uses: 1,
        roles: sample::roles(),
        labels: Default::default(),
    };
    let identity = lvs_api::IdentityRequest {
        name: sample::name("alice"),
        access: Access::ReadOnly,
        ttl_s: 86_400,
    };
    let status = Status::not_in_cluster(sample::name("d1"));
    let mut targets = vec![
        body("api-plan", &[plan]),
        body("api-apply", &[apply]),
        body("api-init", &[lvs_api::InitRequest::default()]),
        body("api-join", &[join, lvs_api::JoinClusterRequest::default()]),
        body("api-token", &[token]),
        body("api-roles", &[lvs_api::RolesRequest { roles: sample::roles() }]),
        body("api-identity", &[identity]),
        body("api-status", &[status]),
        body(
            "api-error",
            &[lvs_api::ErrorBody { error: "no".to_owned(), details: vec!["why".to_owned()] }],
        ),
    ];
    for target in &mut targets {
        target.max_bytes =
            if target.name == "api-status" { MAX_RESPONSE_BYTES } else { MAX_REQUEST_BYTES };
    }
    targets
}

/// Parses a node's gossip entries, one `KEY=VALUE` per line.
fn read_node_state(bytes: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(bytes);
    let received = keys::read(text.lines().filter_map(|line| line.split_once('=')));
    assert!(
        received.view.observations.values().all(|seen| !seen
            .reason
            .to_string()
            .chars()
            .any(char::is_control)),
        "contains control characters"
    );
    assert!(
        received.view.hold_blockers.values().all(|why| !why.chars().any(char::is_control)),
        "contains control characters"
    );
    assert!(
        received.view.degraded.values().all(|less| !less.reason().chars().any(char::is_control)),
        "contains control characters"
    );
    let NodeView {
        live: _,
        is_direct: _,
        returns: _,
        info: facts,
        observations,
        up_bitmap: found_up,
        target_index: _,
        in_place,
        holding,
        hold_blockers: obstacles,
        degraded: less_fit,
        moved_off,
        claims,
        network,
        neighbours,
        vip_probes,
        announcements,
        tracks,
        primaries,
        conditions,
        revision,
        informed,
        runs_late: _,
        is_oversized: _,
    } = received.view;
    let Some(facts) = facts else { return rejected("no facts") };
    let observations = (*observations).clone();
    let found_up = (*found_up).clone();
    let node_state_entries = NodeState {
        info: facts,
        observations,
        up_bitmap: found_up,
        in_place,
        holding,
        hold_blockers: obstacles,
        degraded: less_fit,
        moved_off,
        claims,
        network,
        neighbours,
        vip_probes,
        announcements,
        tracks,
        primaries,
        conditions,
        revision,
        informed,
    };
    let (entries, too_long) = keys::entries(&node_state_entries);
    assert!(entries.values().all(|value| value.len() <= MAX_VALUE_BYTES));
    let again = keys::read(entries.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    assert!(again.junk.is_none(), "{:?}", again.junk);
    let again = again.view;
    let is_same = again.observations == node_state_entries.observations
        && again.up_bitmap == node_state_entries.up_bitmap
        && again.neighbours == node_state_entries.neighbours;
    assert!(!too_long.is_empty() || is_same, "the round trip changed the node state");
    match received.junk {
        None => Outcome::Accepted,
        Some(key) => rejected(&key),
    }
}

/// The signature entry of a node state.
fn signature() -> Target {
    const ENTRY: (&str, &str) = ("rev", "7");
    let key = NodeKey::generate();
    let origin = StateAuthor { cluster_id: "blue", node: NodeId(3), generation: 1 };
    let signed = signature::sign(&key, origin, 9, [ENTRY].into_iter());
    Target::new(
        "gossip-signature",
        vec![signed.clone().into_bytes()],
        MAX_VALUE_BYTES,
        move |bytes| {
            text(bytes, |text| {
                match signature::verify_state(
                    &key.public(),
                    origin,
                    [ENTRY, (keys::SIGNATURE, text)].into_iter(),
                ) {
                    None => rejected("not signed"),
                    Some(9) => Outcome::Accepted,
                    Some(counter) => panic!("{counter} was never signed"),
                }
            })
        },
    )
}

fn node_state_entries() -> Vec<u8> {
    let facts = NodeInfo {
        roles: sample::roles(),
        addr: sample::addr(11),
        version: "0.1.0".to_owned(),
        kernel: vec!["ip_vs 1.2.1 4096".to_owned()],
        withdrawn: true,
        lacks_scripts: true,
        unstarted_units: Default::default(),
        timing: None,
        build: Default::default(),
        replica: Default::default(),
        key_inventory: KeyInventory {
            keys: [KeyId(1)].into(),
            authorities: [Fingerprint([1; 32])].into(),
            issuer: Some(Fingerprint([1; 32])),
            certificate_expires_unix_s: Some(1_800_000_000),
            signs: [Fingerprint([1; 32])].into(),
        },
    };
    let seen = Observation {
        state: HealthState::Up,
        reason: "200 OK".into(),
        weight: None,
        since_unix_ms: 1 << 40,
        fingerprint: 7,
    };
    let node_state_entries = NodeState {
        info: facts,
        observations: BTreeMap::from([(sample::target(), seen)]),
        up_bitmap: UpBitmap { index_id: 7, blocks: BTreeMap::from([(0, vec![9; BLOCK_BITS / 8])]) },
        in_place: BTreeMap::from([
            (sample::name("web"), Ok(())),
            (sample::name("db"), Err("no lo".to_owned())),
        ]),
        holding: BTreeMap::from([
            (sample::name("web"), Holding::Held { epoch: 3, since_unix_ms: 1 << 40 }),
            (sample::name("db"), Holding::NotHeld),
        ]),
        hold_blockers: BTreeMap::from([(sample::name("db"), "no interface eth9".to_owned())]),
        degraded: BTreeMap::from([(
            sample::name("web"),
            Degraded::reported(Fitness(333), "reaches 1 of 3 servers of http"),
        )]),
        moved_off: [sample::name("db")].into(),
        claims: [(sample::name("db"), 1 << 40)].into(),
        network: Some(NodeNetwork {
            interfaces: ["eth0".to_owned(), "lo".to_owned()].into(),
            addresses: [sample::addr(11).ip()].into(),
            ipvs_sysctls: ["conntrack".to_owned(), "sloppy_tcp".to_owned()].into(),
            ..NodeNetwork::default()
        }),
        neighbours: NeighbourReport {
            lans: BTreeMap::from([(
                "eth0".to_owned(),
                Lan {
                    mac: Mac([2; 6]),
                    networks: IpPrefix::new(sample::addr(11).ip(), 24).into_iter().collect(),
                },
            )]),
            answers: BTreeMap::from([(sample::addr(100).ip(), [Mac([2; 6]), Mac([4; 6])].into())]),
            stale: BTreeMap::from([(sample::addr(101).ip(), sample::addr(1).ip())]),
        },
        vip_probes: Default::default(),
        announcements: Default::default(),
        conditions: Vec::new(),
        revision: 7,
        informed: true,
        tracks: Default::default(),
        primaries: Default::default(),
    };
    let (entries, _) = keys::entries(&node_state_entries);
    entries.iter().map(|(key, value)| format!("{key}={value}\n")).collect::<String>().into_bytes()
}
