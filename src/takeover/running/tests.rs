//! Tests of the comparison between a running keepalived and a configuration.

use super::*;
use crate::kernel::VrrpPacket;
use lvs_config::cluster;
use lvs_model::{
    TrackKind,
    vrrp_router::{Advertisement, advertised, version},
};
use lvs_vip::vrrp::{checksum_form, destinations, encode};

const FILE: &str = r#"
[[vip]]
name = "web"
addresses = ["192.0.2.10/24"]
interface = "eth0"
vrrp = { vrid = 51, version = 2, password = "secret", priorities = { d1 = 100 } }
route = [{ to = "10.2.0.0/16", via = "192.0.2.9", source = false }]
rule = [{ table = 100 }]
"#;

pub(crate) fn rules(edit: (&str, &str)) -> RuleSet {
    cluster::parse("cluster.toml", &FILE.replace(edit.0, edit.1)).unwrap()
}

pub(crate) fn unedited() -> RuleSet {
    rules(("web", "web"))
}

pub(crate) fn address(last: u8) -> InstalledAddress {
    InstalledAddress {
        interface: "eth0".to_owned(),
        index: 2,
        address: [192, 0, 2, last].into(),
        prefix: 24,
        proto: None,
        valid_lft: None,
    }
}

/// An advertisement of `rules`, from this machine (192.0.2.1) or from its peer (192.0.2.2).
pub(crate) fn packet(rules: &RuleSet, is_sent: bool) -> VrrpPacket {
    let (group, instance) = routers(rules).next().unwrap();
    let source = address(if is_sent { 1 } else { 2 }).address;
    let destination = destinations(instance, source)[0];
    let advertisement = Advertisement {
        version: version(&instance.protocol),
        vrid: instance.vrid,
        priority: 100,
        interval: instance.interval,
        addresses: advertised(group),
    };
    let message = encode(&advertisement, source, destination, checksum_form(&instance.protocol));
    VrrpPacket { is_sent, source, destination, has_authentication_header: false, message }
}

pub(crate) fn heard(packets: impl IntoIterator<Item = VrrpPacket>) -> HeardPackets {
    HeardPackets([("eth0".to_owned(), packets.into_iter().collect())].into())
}

/// A keepalived that runs the unedited file.
pub(crate) fn running(state: InstanceState) -> RunningRouters {
    let mut instances = inferred(&unedited(), &[]);
    let to = "10.2.0.0/16".parse().ok();
    let via = Some(address(9).address);
    instances[0].state = state;
    instances[0].details = Some(Details {
        priority: 100,
        effective_priority: 100,
        preempts: true,
        routes: [InstanceRoute { to, via, source: None }].into(),
        rule_tables: [100].into(),
        scripts: BTreeSet::new(),
    });
    RunningRouters {
        instances,
        heard: heard([packet(&unedited(), state == InstanceState::Master)]),
    }
}

pub(crate) fn track(name: &str, weight: Option<i16>) -> Track {
    Track {
        name: name.parse().unwrap(),
        kind: TrackKind::Interface("eth1".to_owned()),
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(1),
        fall: 1,
        rise: 1,
        weight,
        reverse: false,
        selects_role: false,
        vips: BTreeSet::new(),
    }
}

/// The differences, each with `!` in front if `--force` does not accept it.
fn described(running: &RunningRouters, rules: &RuleSet, tracks: &[Track]) -> String {
    let is_master = running.instances[0].state == InstanceState::Master;
    let addresses = Vec::from_iter(is_master.then(|| address(10)));
    let found = running.differences(rules, (&"d1".parse().unwrap(), tracks), &addresses);
    let line = |one: &RouterDifference| {
        format!("{}{one}\n", if one.risks_two_masters() { "!" } else { "" })
    };
    found.iter().map(line).collect()
}

#[test]
fn same_configuration_has_no_difference() {
    for state in [InstanceState::Master, InstanceState::Backup] {
        assert_eq!(described(&running(state), &unedited(), &[]), "");
    }
    assert!(
        described(&running(InstanceState::Fault), &unedited(), &[])
            .starts_with("web: this node cannot")
    );
}

#[test]
fn edits_that_keepalived_has_not_loaded_are_found_on_a_backup() {
    for (edit, expected) in [
        (("d1 = 100", "d1 = 150"), "web: the priority would change from 100 to 150"),
        (("vrid = 51", "vrid = 51, preempt = false"), "web: this node would stop preempting"),
        (("/24", "/25"), "web: the prefix length of 192.0.2.10 would change from 24 to 25"),
        ((", source = false", ""), "web: the route to 10.2.0.0/16 via 192.0.2.9 would be lost"),
        (("table = 100", "table = 7"), "web: the rule for table 100 would be lost"),
        (("vrid = 51", "vrid = 52"), "!web: keepalived uses VRID 51 on eth0"),
        (("eth0", "eth1"), "!web: keepalived uses VRID 51 on eth0"),
        (("vrrp =", "# "), "!web: keepalived runs this instance"),
        (("secret", "other"), "!web: the advertisements of 192.0.2.2 have another password"),
        (("version = 2, password = \"secret\"", "version = 3"), "!web: the advertisements"),
        (("vrid = 51", "vrid = 51, interval = \"2s\""), "!web: the advertisements of 192.0.2.2"),
        (("vrid = 51", "vrid = 51, peers = [\"192.0.2.2\"]"), "!web: the advertisements"),
    ] {
        let found = described(&running(InstanceState::Backup), &rules(edit), &[]);
        assert!(found.starts_with(expected), "{edit:?}: {found}");
    }
}

#[test]
fn authentication_header_cannot_be_forced_in_either_state() {
    for (state, is_sent) in [(InstanceState::Master, true), (InstanceState::Backup, false)] {
        let packet = VrrpPacket { has_authentication_header: true, ..packet(&unedited(), is_sent) };
        let found = described(
            &RunningRouters { heard: heard([packet]), ..running(state) },
            &unedited(),
            &[],
        );
        assert!(found.starts_with('!') && found.contains("auth_type AH"), "{found}");
    }
}

#[test]
fn stranger_with_the_same_vrid_counts_only_if_the_agent_would_obey_it() {
    let beside = |password| {
        let text = FILE.replace("2.10", "2.99").replace("secret", password);
        let mut running = running(InstanceState::Backup);
        running.heard.extend(heard([packet(&cluster::parse("c", &text).unwrap(), false)]));
        described(&running, &unedited(), &[])
    };
    assert_eq!(beside("other"), "");
    assert!(beside("secret").contains("list other addresses (192.0.2.99)"));
}

#[test]
fn address_that_would_stay_on_a_master_cannot_be_forced() {
    for (state, mark) in [(InstanceState::Master, "!"), (InstanceState::Backup, "")] {
        let mut running = running(state);
        let extra = "fe80::1".parse().unwrap();
        running.instances[0].addresses.insert(extra, AddressForm::new(extra, None, &[]));
        let expected = "web: the address fe80::1 would no longer move with the MASTER\n";
        assert_eq!(described(&running, &unedited(), &[]), format!("{mark}{expected}"));
    }
}

#[test]
fn existing_second_master_is_refused() {
    let mut master = running(InstanceState::Master);
    master.heard.extend(heard([packet(&unedited(), false)]));
    assert!(described(&master, &unedited(), &[]).starts_with("!web: both this keepalived and"));
    let node = "d1".parse().unwrap();
    let found =
        running(InstanceState::Backup).differences(&unedited(), (&node, &[]), &[address(10)]);
    assert!(found[0].risks_two_masters() && found[0].to_string().contains("is BACKUP, but"));
}

#[test]
fn tracked_script_needs_a_track() {
    let mut running = running(InstanceState::Backup);
    running.instances[0].details.as_mut().unwrap().scripts.insert("chk:proxy".to_owned());
    assert_eq!(described(&running, &unedited(), &[track("chk-proxy", None)]), "");
    assert!(
        described(&running, &unedited(), &[track("other", None)]).contains("no longer be tracked")
    );
}
