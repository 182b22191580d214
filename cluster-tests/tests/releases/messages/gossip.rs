//! Samples of gossip: a node's keys and values, chitchat's messages, and their split into parts.

use super::{Kind, exact};
use cluster_tests::fuzz_targets;
use data_encoding::BASE64_NOPAD;
use lvs_cluster::gossip::{
    NodeState,
    testing::{ChitchatSummary, keys, parts},
};
use lvs_model::verdict::BLOCK_BITS;
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Entries = BTreeMap<String, String>;

pub fn kinds() -> [Kind; 3] {
    let entries = rewrite(&every_key()).expect("this build reads its own keys");
    let chitchat = fuzz_targets::targets()
        .into_iter()
        .find(|target| target.name == "gossip-message")
        .expect("a fuzz target");
    let parts = parts::split(7, &[b'm'; 2000]).expect("a message of a few parts").collect();
    [
        Kind {
            name: "gossip-keys".to_owned(),
            samples: vec![serde_json::to_vec(&entries).expect("strings are JSON")],
            decode: Box::new(entries_content),
        },
        Kind {
            name: "gossip-message".to_owned(),
            samples: chitchat.seeds,
            decode: Box::new(message_content),
        },
        exact("gossip-parts", parts),
    ]
}

/// Every key in every form of its value. A new key needs a line here.
fn every_key() -> Entries {
    let fingerprint = "ab".repeat(32);
    let facts = json!({
        "roles": ["director", "real-server", "witness"], "addr": "192.0.2.11:7400", "version": "0.1.0", "kernel": ["ip_vs"],
        "holds": {
            "keys": [1, 2], "authorities": [fingerprint], "issuer": fingerprint, "signs": [fingerprint],
            "certificate_expires_unix_s": 1_800_000_000,
        },
        "withdrawn": true, "lacks_scripts": true, "unstarted_units": ["a"], "timing": "wan",
        "build": { "commit": "939d5086", "max_level": 3, "old_guard": "0.1.0", "reports_restarts": true },
        "replica": { "applied": 900, "hash": 77, "lacks_space": true, "pulse": 5 },
    });
    let network = json!({
        "interfaces": ["ens4", "eth0"], "more": true, "addresses": ["192.0.2.11"], "more_addresses": true, "vips_on": "eth0",
        "called": { "eth1": "ens4" }, "mtu": 1500, "missing_modules": ["fou"],
        "off_network": true, "in_vrf": ["eth0"], "tcp_ports": [80, 443],
    });
    let announcement = json!({
        "route": "last-resort", "why": "a track fails", "has_session": true, "is_eligible": true,
        "request": 4, "granted": [5], "is_draining": true, "probes_pass": true,
    });
    let condition = json!({
        "code": "slow_disk", "severity": "warning", "scope": "node", "subject": "d1", "node": "d1",
        "since_unix_ms": 1_800_000_000_000_u64, "message": "slow", "fix": "wait", "advice": true,
    });
    let probes =
        json!({ "holder": "d1", "tenure": 2, "roster": 3, "passing": "AQ", "working": "most" });
    let failure = json!({
        "address": "192.0.2.100:80", "protocol": "tcp", "source": "192.0.2.12",
        "symptom": { "check": "503" }, "layer": "response", "caveat": "port",
        "passed_before": true, "since_unix_ms": 1_800_000_000_000_u64,
    });
    let evidence = json!({
        "clients": "served", "probes_arrive": true, "passed_before": true, "is_pool_empty": true,
    });
    let suspicion =
        json!({ "service": "http", "working": "few", "yields": true, "failed_retest": true });
    let role_track = json!({
        "state": "failing", "priority_change": 0, "selects_role": true, "vips": ["a"],
        "unsteady": true, "last_test": { "round": 3, "trend": "rising" },
    });
    let entries = [
        ("facts", &*facts.to_string()),
        ("net", &network.to_string()),
        ("vs", "conntrack sloppy_tcp"),
        ("rev", "7"),
        ("informed", ""),
        ("obs/http/r1", "up:5 0000abcd 1800000000000 200 OK"),
        ("obs/http/r2", "suspect 0000abcd 1800000000001 timeout"),
        ("obs/http/r3", "down 0000abcd 1800000000002 connection refused"),
        ("obs/http/r4", "unable 0000abcd 1800000000003 no such script"),
        ("obs/http/r5", "late 0000abcd 1800000000004 overloaded"),
        ("why/http/r1", "certificate=9 no-return-path"),
        ("why/http/r2", "certificate=invalid"),
        ("why/http/r3", "listens=vip failure=stopped"),
        ("up", "0123456789abcdef"),
        ("up/3", &BASE64_NOPAD.encode(&[0x51; BLOCK_BITS / 8])),
        ("place/a", "yes"),
        ("place/b", "no lo is down"),
        ("hold/a", "held 3 1800000000000"),
        ("hold/b", "fallback 1800000000001"),
        ("hold/c", "master 200 1800000000002"),
        ("hold/d", "backup 100"),
        ("hold/e", "backup 100 192.0.2.12"),
        ("hold/f", "not-held"),
        ("hold/g", "not-held no carrier"),
        ("fit/a", "500 a track fails"),
        ("off/a", ""),
        ("claim/a", "1800000000003"),
        ("lan/eth0", "02:00:00:00:00:0b 192.0.2.0/24"),
        ("arp/192.0.2.100", "02:00:00:00:00:0b 02:00:00:00:00:0c"),
        ("stale/192.0.2.100", "192.0.2.1"),
        ("bgp/a", &announcement.to_string()),
        ("cond/00", &condition.to_string()),
        ("probe/group/a", &probes.to_string()),
        ("probe/failure/http", &failure.to_string()),
        ("probe/partial/http", &failure.to_string()),
        ("probe/obstacle/http", r#""no_route""#),
        ("probe/evidence/http", &evidence.to_string()),
        ("probe/suspicion/a", &suspicion.to_string()),
        ("probe/serving/http", r#"["r1"]"#),
        ("track/primary", &role_track.to_string()),
        ("track/proxy", r#"{"state":"failing","weight":-20,"priority_change":-20}"#),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    entries.into()
}

/// Reads a node's entries, and writes them as this build would for the same node.
fn rewrite(entries: &Entries) -> Result<Entries, String> {
    let keys::ParsedState { view, junk } =
        keys::read(entries.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    if let Some(key) = junk {
        return Err(format!("the key {key} is not understood"));
    }
    let state = NodeState {
        info: view.info.ok_or("the facts are missing")?,
        observations: (*view.observations).clone(),
        up_bitmap: (*view.up_bitmap).clone(),
        in_place: view.in_place,
        holding: view.holding,
        hold_blockers: view.hold_blockers,
        degraded: view.degraded,
        moved_off: view.moved_off,
        claims: view.claims,
        network: view.network,
        neighbours: view.neighbours,
        vip_probes: view.vip_probes,
        announcements: view.announcements,
        tracks: view.tracks,
        primaries: view.primaries,
        conditions: view.conditions,
        revision: view.revision,
        informed: view.informed,
    };
    Ok(keys::entries(&state).0)
}

/// Values that are JSON objects may gain fields, so they are compared as objects.
fn entries_content(bytes: &[u8]) -> Result<Value, String> {
    let entries = rewrite(&serde_json::from_slice(bytes).map_err(|error| error.to_string())?)?;
    let content = |text: String| {
        serde_json::from_str(&text).ok().filter(Value::is_object).unwrap_or(Value::String(text))
    };
    Ok(entries.into_iter().map(|(key, text)| (key, content(text))).collect())
}

/// Both our validation and chitchat have to accept the message.
fn message_content(bytes: &[u8]) -> Result<Value, String> {
    let message = ChitchatSummary::read(bytes).map_err(|why| why.to_string())?;
    message.write().map_err(|why| why.to_string())?;
    Ok(json!({ "syn": message.is_syn(), "syn_ack": message.is_syn_ack(), "ack": message.is_ack() }))
}
