//! Tests of `[ipvs.sync]`.

use super::{WEB, problems};
use crate::cluster::{parse, to_toml};
use lvs_model::{ConnectionSync, Level, SyncMode, codec, state::ClusterState};

fn file(lines: &str) -> String {
    format!("{WEB}\n[ipvs.sync]\n{lines}\n")
}

fn read(lines: &str) -> ConnectionSync {
    let rules = parse("f", &file(lines))
        .unwrap_or_else(|problems| panic!("{lines}: {:?}", problems.lines()));
    let written = to_toml(&rules);
    assert_eq!(parse("f", &written).ok().as_ref(), Some(&rules), "{written}");
    rules.ipvs.sync.unwrap()
}

#[test]
fn keys_and_level_select_the_mode() {
    let mode = |text: &str, level| {
        let mut state = ClusterState { level: Level(level), ..ClusterState::default() };
        let rules = parse("f", &format!("{WEB}\n{text}")).unwrap();
        assert_eq!(parse("f", &to_toml(&rules)).unwrap(), rules);
        state.rules = state.with_members(rules).into();
        match state.sync_mode() {
            _ if codec::encode_at(&state.rules, state.level, 1 << 20).is_err() => "refused",
            SyncMode::Off => "off",
            SyncMode::Relay => "relay",
            SyncMode::Multicast(_) => "multicast",
        }
    };
    for (text, modes) in [
        ("", ["off", "relay"]),
        ("[ipvs]\nsync = true", ["off", "relay"]),
        ("[ipvs]\nsync = false\n[ipvs.sysctl]\nconntrack = 1", ["refused", "off"]),
        ("[ipvs.sync]", ["multicast", "relay"]),
        ("[ipvs.sync]\nport = 8848", ["multicast", "multicast"]),
        ("[ipvs.sync]\nid = 2", ["multicast", "multicast"]),
    ] {
        assert_eq!([mode(text, 6), mode(text, 7)], modes, "{text}");
    }
}

#[test]
fn other_keys_have_kernel_defaults() {
    assert_eq!(
        read("id = 1").to_string(),
        "id 1 on the agent's interface, group 224.0.0.81 port 8848, ttl 1, maxlen 1472"
    );
    assert_eq!(read("group = \"ff02::81\"").max_bytes, 1452, "allows for the longer IPv6 header");
    assert_eq!(parse("f", WEB).unwrap().ipvs.sync, None);
}

#[test]
fn all_keys_round_trip() {
    let all =
        "interface = \"eth1\"\ngroup = \"239.1.2.3\"\nid = 7\nport = 9000\nttl = 3\nmaxlen = 8972";
    assert_eq!(
        read(all).to_string(),
        "id 7 on eth1, group 239.1.2.3 port 9000, ttl 3, maxlen 8972"
    );
}

#[test]
fn unsupported_settings_are_rejected() {
    for (lines, expected) in [
        ("id = 0", "`id`: 0 is out of range: use 1 to 255"),
        (
            "group = \"10.0.0.1\"",
            "`group`: `10.0.0.1` is not a multicast group like 224.0.0.81 or ff02::81",
        ),
        ("maxlen = 100", "`maxlen`: 100 is out of range: use 1024 to 65487"),
        ("syncid = 1", "[ipvs.sync] has no key `syncid`"),
        (
            "[ipvs.sysctl]\nbackup_only = 1",
            "with [ipvs.sync], `backup_only` stops directors from forwarding",
        ),
        (
            "[ipvs.node.d1.sysctl]\nbackup_only = true",
            "with [ipvs.sync], `backup_only` stops directors from forwarding",
        ),
    ] {
        let errors = problems(&file(lines));
        assert!(errors.len() == 1 && errors[0].contains(expected), "{lines}: {errors:?}");
    }
    let crossing = "[[service]]\nname = \"six\"\nvip = \"web\"\nport = 81\nforward = \"tun\"\n\
         tunnel = \"gre\"\n[[service.server]]\nname = \"r6\"\naddress = \"2001:db8::21\"";
    let sorry =
        "[service.sorry_server]\naddress = \"2001:db8::21\"\nforward = \"tun\"\ntunnel = \"gre\"";
    for crossing in [crossing, sorry] {
        assert!(parse("f", &format!("{WEB}\n{crossing}")).is_ok());
        let errors = problems(&file(crossing));
        assert!(
            errors.len() == 1
                && errors[0].contains("2001:db8::21 is not in the address family of its VIPs"),
            "{errors:?}"
        );
    }
}
