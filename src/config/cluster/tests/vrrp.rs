//! Tests of `[vip.vrrp]`.

use super::problems;
use crate::cluster::{parse, to_toml};
use lvs_model::{
    VrrpHmac, VrrpHmacMode, VrrpInstance, VrrpKey, VrrpProtocol, vrrp_router::advertised,
};
use std::time::Duration;

const HEX: &str = "hex:000102030405060708090a0b0c0d0e0f101112131415161718191A1B1C1D1E1F";
const TEXT: &str = "a text of thirty-two characters.";

fn file(addresses: &str, lines: &str) -> String {
    format!(
        "[[vip]]\nname = \"web\"\naddresses = [{addresses}]\ninterface = \"eth0\"\n[vip.vrrp]\n\
         {lines}\n"
    )
}

fn read(addresses: &str, lines: &str) -> VrrpInstance {
    let text = file(addresses, lines);
    let rules =
        parse("f", &text).unwrap_or_else(|problems| panic!("{lines}: {:?}", problems.lines()));
    let written = to_toml(&rules);
    assert_eq!(parse("f", &written).ok().as_ref(), Some(&rules), "{written}");
    rules.vips.into_values().next().unwrap().vrrp.unwrap()
}

#[test]
fn only_vrid_is_required() {
    assert_eq!(read("\"10.0.0.100\"", "vrid = 51"), VrrpInstance::new(51));
}

#[test]
fn all_keys_round_trip() {
    let all = "vrid = 1\nversion = 2\npassword = \"s\\\"cret\"\ninterval = \"255s\"\npriorities = \
         { d1 = 254, \"d.2\" = 1 }\npreempt = false\npreempt_delay = \"1000s\"\npeers = \
         [\"10.0.0.12\"]\nvirtual_mac = true";
    let instance = read("\"10.0.0.100\", \"10.1.0.1 dev eth1\"", all);
    assert_eq!(instance.protocol, VrrpProtocol::V2 { password: Some("s\"cret".to_owned()) });
    assert_eq!((instance.priorities.len(), instance.peers.len(), instance.preempt), (2, 1, false));
    assert!(instance.virtual_mac);
    let ipv6 = read(
        "\"2001:db8::100\"",
        "vrid = 1\nlink_local = \"fe80::1\"\ninterval = \"50ms\"\nchecksum = \"message-only\"",
    );
    assert_eq!(
        (ipv6.link_local, ipv6.interval),
        (Some("fe80::1".parse().unwrap()), Duration::from_millis(50))
    );
    let unicast = read(
        "\"2001:db8::100\"",
        "vrid = 1\nlink_local = \"fe80::1\"\npeers = [\"fe80::12\", \"2001:db8::12\"]",
    );
    assert_eq!(
        unicast.peers,
        ["2001:db8::12", "fe80::12"].map(|peer| peer.parse().unwrap()).into()
    );
    let owner = read("\"10.0.0.100\"", "vrid = 1\naccept = false\npriorities = { d1 = 255 }");
    assert_eq!(
        (owner.accept, owner.owners().map(ToString::to_string).collect::<Vec<_>>()),
        (false, vec!["d1".to_owned()])
    );
}

#[test]
fn excluded_may_mix_families_or_be_empty() {
    let addresses = "\"10.0.0.100-10.0.0.102\", \"2001:db8::100\", \"10.1.0.1 dev eth1\"";
    let excluded =
        read(addresses, "vrid = 1\nexcluded = [\"10.0.0.101-10.0.0.102\", \"2001:db8::100\"]")
            .excluded
            .unwrap();
    assert_eq!(
        excluded,
        ["10.0.0.101", "10.0.0.102", "2001:db8::100"]
            .map(|address| address.parse().unwrap())
            .into()
    );
    assert_eq!(read("\"10.1.0.1 dev eth1\"", "vrid = 1\nexcluded = []").excluded, Some([].into()));
}

#[test]
fn ipv6_advertises_link_local_first() {
    let list = |lines: &str| {
        let rules = parse("f", &file("\"2001:db8::100\", \"2001:db8::99\"", lines)).unwrap();
        advertised(rules.vips.values().next().unwrap())
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        list("vrid = 1\nlink_local = \"fe80::51\""),
        ["fe80::51", "2001:db8::99", "2001:db8::100"]
    );
    assert_eq!(list("vrid = 1"), ["2001:db8::99", "2001:db8::100"]);
}

#[test]
fn preemption_may_differ_by_director() {
    let keys = "vrid = 1\npriorities = { d1 = 110, d2 = 100 }\npreempt = { d1 = false, d2 = true }\n\
        preempt_delay = { d2 = \"5s\" }";
    let instance = read("\"10.0.0.100\"", keys);
    let found = ["d1", "d2", "d3"].map(|name| instance.preemption_of(&name.parse().unwrap()));
    assert_eq!(found, [None, Some(Duration::from_secs(5)), Some(Duration::ZERO)]);
    let misspelt = file("\"10.0.0.100\"", &keys.replace("d1 = false", "d7 = false"));
    let refusal = parse("f", &misspelt).unwrap_err().lines().concat();
    assert!(refusal.contains("`preempt`: d7 is not in `priorities`"), "{refusal}");
}

#[test]
fn link_local_vip_is_advertised_first_and_has_no_services() {
    let service = "[[service]]\nname = \"http\"\nvip = \"web\"\nport = 80\n";
    let both = "\"2001:db8::1\", \"fe80::1/64\"";
    assert!(read(both, "vrid = 1\nexcluded = [\"fe80::1\"]").holds_link_local);
    let rules = parse("f", &(file(both, "vrid = 1") + service)).unwrap();
    let [link_local, global] = ["fe80::1", "2001:db8::1"].map(|ip| ip.parse().unwrap());
    assert_eq!(advertised(rules.vips.values().next().unwrap()), [link_local, global]);
    assert_eq!(rules.addresses_of(rules.services.values().next().unwrap()), [global].into());
    for (text, expected) in [
        (file("\"fe80::1\"", "vrid = 1") + service, "has no routable address"),
        (file(both, "").replace("[vip.vrrp]", ""), "needs [vip.vrrp]"),
        (file(both, "vrid = 1\nlink_local = \"fe80::1\""), "is among the `addresses`"),
    ] {
        let refusal = parse("f", &text).unwrap_err().lines().concat();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn vrrp_groups_allow_more_addresses() {
    let lines = "vrid = 1\nexcluded = [\"10.0.1.1-10.0.1.255\"]";
    assert_eq!(read("\"10.0.0.100\", \"10.0.1.1-10.0.1.255\"", lines).excluded.unwrap().len(), 255);
    let expected = messages("\"10.0.0.100-10.0.0.101\", \"10.0.1.1-10.0.1.255\"", lines);
    assert_eq!(expected, ["there are 257 addresses in this VIP group: 256 at most"]);
    let expected = "virtual router has 90 addresses; an advertisement carries 1 to 255 (IPv6: 1 \
         to 89): list the others in `excluded`";
    assert_eq!(messages("\"2001:db8::1-2001:db8::5a\"", "vrid = 1"), [expected]);
}

#[test]
fn auth_hmac_follows_keepalived() {
    let hmac = |lines: &str| read("\"10.0.0.100\"", &format!("vrid = 51\n{lines}")).hmac.unwrap();
    let first = VrrpKey::new((0..32).collect()).unwrap();
    let second = VrrpKey::new(TEXT.into()).unwrap();
    let mode = VrrpHmacMode::Enforce;
    let time_window = Some(Duration::from_secs(5));
    let one = VrrpHmac { keys: [(1, first.clone())].into(), active_key: 1, mode, time_window };
    assert_eq!(hmac(&format!("[vip.vrrp.auth_hmac]\nkeys = {{ 1 = \"{HEX}\" }}")), one);
    assert_eq!(
        hmac(&format!("interval = \"2s\"\n[vip.vrrp.auth_hmac]\nkeys = {{ 1 = \"{HEX}\" }}")),
        VrrpHmac { time_window: Some(Duration::from_secs(6)), ..one.clone() }
    );
    let all = format!(
        "[vip.vrrp.auth_hmac]\nkeys = {{ 1 = \"{HEX}\", 255 = \"{TEXT}\" }}\nactive_key = 255\n\
         mode = \"receive-only\"\nanti_replay = \"monotonic\""
    );
    let keys = [(1, first), (255, second)].into();
    assert_eq!(
        hmac(&all),
        VrrpHmac { keys, active_key: 255, mode: VrrpHmacMode::ReceiveOnly, time_window: None }
    );
    let window = format!("[vip.vrrp.auth_hmac]\nkeys = {{ 1 = \"{HEX}\" }}\ntime_window = \"5m\"");
    assert_eq!(hmac(&window), VrrpHmac { time_window: Some(Duration::from_secs(300)), ..one });
}

#[test]
fn auth_hmac_errors_never_show_the_key() {
    let one = format!("keys = {{ 1 = \"{HEX}\" }}");
    let with = |line: &str| format!("{one}\n{line}");
    for (lines, expected) in [
        (
            String::new(),
            "[vip.vrrp.auth_hmac] needs `keys`, like { 1 = \"hex:…\" }: generate the digits with \
             `openssl rand -hex 32`",
        ),
        (
            "keys = { 1 = \"x\" }".to_owned(),
            "`1`: the key has 1 bytes: use 32 to 64; `openssl rand -hex 32` generates digits for \
             \"hex:…\"",
        ),
        (
            format!("keys = {{ 256 = \"{TEXT}\" }}"),
            "[vip.vrrp.auth_hmac.keys]: `256` is not a key id: use 1 to 255",
        ),
        (
            "keys = { 1 = \"hex:0g\" }".to_owned(),
            "`1`: `hex:` must be followed by pairs of hex digits",
        ),
        (
            "keys = { 1 = \"file:/etc/vrrp.key\" }".to_owned(),
            "`1`: `file:` is not supported: put the key itself here",
        ),
        (
            "keys = { 1 = \"hidden\" }".to_owned(),
            "`1`: this is a placeholder from a read-only export: put the real key here",
        ),
        (with("active_key = 2"), "`active_key`: `keys` has no key 2"),
        (
            format!("keys = {{ 1 = \"{HEX}\", 2 = \"{TEXT}\" }}"),
            "[vip.vrrp.auth_hmac] needs `active_key`: the id of the signing key",
        ),
        (
            with("mode = \"strict\""),
            "`mode`: `strict` is not a mode: use receive-only, permissive or enforce",
        ),
        (
            with("anti_replay = \"never\""),
            "`anti_replay`: `never` is not an anti-replay method: use time or monotonic",
        ),
        (
            with("time_window = \"301s\""),
            "`time_window`: 301s is not a valid time window: use whole seconds from 1s to 300s",
        ),
        (
            with("anti_replay = \"monotonic\"\ntime_window = \"5s\""),
            "`time_window` has no effect with `anti_replay = \"monotonic\"`: remove one of them",
        ),
    ] {
        assert_eq!(
            messages("\"10.0.0.100\"", &format!("vrid = 1\n[vip.vrrp.auth_hmac]\n{lines}")),
            [expected],
            "{lines}"
        );
    }
    let both = format!("vrid = 1\nversion = 2\npassword = \"secret\"\n[vip.vrrp.auth_hmac]\n{one}");
    assert_eq!(
        messages("\"10.0.0.100\"", &both),
        ["[vip.vrrp.auth_hmac] replaces `password`: remove one of them"]
    );
}

/// The error messages, without positions.
fn messages(addresses: &str, lines: &str) -> Vec<String> {
    problems(&file(addresses, lines))
        .iter()
        .map(|line| line.splitn(4, ':').nth(3).unwrap().trim().to_owned())
        .collect()
}

#[test]
fn invalid_vrrp_settings_are_rejected() {
    let one = "\"10.0.0.100\"";
    for (addresses, lines, expected) in [
        (one, "", "[vip.vrrp] needs `vrid`"),
        (one, "vrid = 0", "`vrid`: 0 is out of range: use 1 to 255"),
        (one, "vrid = 1\nversion = 4", "`version`: 4 is out of range: use 2 to 3"),
        (one, "vrid = 1\npreemt = true", "[vip.vrrp] has no key `preemt`: did you mean `preempt`?"),
        (
            one,
            "vrid = 1\ninterval = \"15ms\"",
            "`interval`: advertisement interval is 15ms; VRRP version 3 sends multiples of 10ms \
             from 10ms to 40.95s",
        ),
        (
            one,
            "vrid = 1\nversion = 2\ninterval = \"500ms\"",
            "`interval`: advertisement interval is 500ms; VRRP version 2 sends whole seconds from \
             1 to 255",
        ),
        (one, "vrid = 1\npriorities = { d1 = 256 }", "`d1`: 256 is out of range: use 1 to 255"),
        (
            one,
            "vrid = 1\npriorities = { d1 = 255, d2 = 255 }",
            "`priorities`: only one router can have 255, but d1 and d2 do",
        ),
        (
            one,
            "vrid = 1\npassword = \"secret\"",
            "`password`: VRRP version 3 has no passwords: remove it, or set `version = 2`",
        ),
        (
            one,
            "vrid = 1\nversion = 2\npassword = \"123456789\"",
            "`password`: invalid VRRP password: use 1 to 8 printable ASCII characters (keepalived \
             truncates longer ones)",
        ),
        (
            one,
            "vrid = 1\nversion = 2\nchecksum = \"message-only\"",
            "`checksum` is only for version 3",
        ),
        (
            one,
            "vrid = 1\npeers = [\"2001:db8::1\"]",
            "`peers`: 2001:db8::1 is not in the same address family as the advertised 10.0.0.100",
        ),
        (
            one,
            "vrid = 1\nexcluded = [\"10.0.0.101\"]",
            "`excluded`: 10.0.0.101 is not among the `addresses` of this group",
        ),
        (
            "\"10.0.0.100\", \"2001:db8::1\"",
            "vrid = 1",
            "a virtual router advertises one address family, but this group has 10.0.0.100 and \
             2001:db8::1: split it into two groups, each with a [vip.vrrp], or list one family in \
             `excluded`",
        ),
        (
            "\"10.0.0.100 dev eth1\"",
            "vrid = 1",
            "VRRP needs an address to advertise: one on the group's own `interface`, or one on \
             another interface with `excluded = []`",
        ),
        (
            one,
            "vrid = 1\nexcluded = [\"10.0.0.100\"]\nvirtual_mac = true",
            "`virtual_mac` needs an advertised address: remove it",
        ),
        (
            one,
            "vrid = 1\nvirtual_mac_name = \"v\"",
            "`virtual_mac_name` needs `virtual_mac = true`",
        ),
    ] {
        assert_eq!(messages(addresses, lines), [expected], "{lines}");
    }
}

#[test]
fn sync_groups_need_a_partner_and_equal_priorities() {
    let one = file("\"10.0.0.100\"", "vrid = 7\nsync = \"pair\"\npriorities = { d1 = 200 }");
    let other = file("\"10.0.0.101\"", "vrid = 8\nsync = \"pair\"\npriorities = { d1 = 200 }")
        .replace("web", "db");
    let rules = parse("f", &(one.clone() + &other))
        .unwrap_or_else(|problems| panic!("{:?}", problems.lines()));
    assert!(
        rules
            .vips
            .values()
            .all(|group| group.vrrp.as_ref().unwrap().sync == Some("pair".parse().unwrap()))
    );
    assert_eq!(parse("f", &to_toml(&rules)).ok(), Some(rules));
    let errors = problems(&one);
    assert!(
        errors.len() == 1 && errors[0].contains("`sync`: no other VIP group is in `pair`"),
        "{errors:?}"
    );
    let errors = problems(&(one + &other.replace("200", "100")));
    assert!(
        errors.len() == 1
            && errors[0].ends_with(
                "`priorities`: groups in `pair` move together, so this must match line 5"
            ),
        "{errors:?}"
    );
}

#[test]
fn address_owner_cannot_be_in_a_sync_group() {
    let one = file("\"10.0.0.100\"", "vrid = 7\nsync = \"pair\"\npriorities = { d1 = 255 }");
    let errors = problems(
        &(one.clone()
            + &one.replace("vrid = 7", "vrid = 8").replace("web", "db").replace(".100", ".101")),
    );
    let expected = "`priorities`: 255 makes a router MASTER unconditionally, which conflicts with \
         `sync`: use 254 at most";
    assert!(errors.len() == 2 && errors.iter().all(|line| line.ends_with(expected)), "{errors:?}");
}

#[test]
fn duplicate_vrid_and_lease_keys_are_rejected() {
    let two = file("\"10.0.0.100\"", "vrid = 7")
        + &file("\"10.0.0.101\"", "vrid = 7").replace("web", "db");
    let errors = problems(&two);
    assert!(
        errors.len() == 1
            && errors[0].ends_with(
                "another VIP group on this interface already has virtual router id 7 (line 5)"
            ),
        "{errors:?}"
    );
    let lease = file("\"10.0.0.100\"", "vrid = 7")
        .replace("[vip.vrrp]", "on_quorum_loss = \"release\"\n[vip.vrrp]");
    assert!(
        problems(&lease)[0].contains("`on_quorum_loss` is for leased groups"),
        "{:?}",
        problems(&lease)
    );
}

#[test]
fn address_options_and_link_name_round_trip() {
    let text = "[[vip]]\nname = \"a\"\naddresses = [\"10.0.0.1/24 brd 10.0.0.255 label eth1:0 dev \
         eth1\", \"10.0.0.2/16\", \"10.0.0.3\"]\ninterface = \"eth0\"\n\n  [vip.vrrp]\n  vrid = 1\n  \
         virtual_mac = true\n  virtual_mac_name = \"vrrp.1\"\n";
    let rules = parse("f", text).unwrap();
    assert_eq!(to_toml(&rules), text);
    assert_eq!(rules.vips.values().next().unwrap().address_options.len(), 2);
}
