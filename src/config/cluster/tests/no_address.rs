//! Tests of VIP groups without addresses.

use super::problems;
use crate::cluster::{parse, to_toml};
use lvs_model::{OnQuorumLoss, VipGroup};

const CLOUD: &str = "[[vip]]\nname = \"cloud\"\naddresses = []\n";

#[test]
fn addressless_group_is_leased_and_round_trips() {
    let rules = parse("f", &format!("{CLOUD}prefer = [\"d1\"]\n")).unwrap();
    let written = to_toml(&rules);
    assert_eq!(written, format!("{CLOUD}prefer = [\"d1\"]\n"));
    let VipGroup { addresses, on_quorum_loss, .. } = rules.vips.into_values().next().unwrap();
    assert_eq!((addresses.len(), on_quorum_loss), (0, OnQuorumLoss::Release));
}

#[test]
fn failover_wait_needs_a_lease_but_no_address() {
    let text = format!("{CLOUD}failover_wait = \"5s\"\n");
    assert_eq!(to_toml(&parse("f", &text).unwrap()), text);
    for (lines, expected) in [
        ("interface = 'eth0'\nvrrp.vrid = 1", "`failover_wait` is for leased groups"),
        ("mode = 'external'", "`failover_wait` has no effect"),
    ] {
        let errors = problems(&format!("{text}{lines}\n"));
        assert!(errors[0].contains(expected), "{errors:?}");
    }
}

#[test]
fn keys_that_need_an_address_are_rejected() {
    for (key, lines) in [
        ("interface", "interface = \"eth0\""),
        ("on_quorum_loss", "on_quorum_loss = \"fallback\""),
        ("rule", "[[vip.rule]]\ntable = 7"),
    ] {
        let errors = problems(&format!("{CLOUD}{lines}\n"));
        let expected = format!(
            "`{key}` has no effect on a group without addresses: remove it, or add an address"
        );
        assert!(errors.len() == 1 && errors[0].ends_with(&expected), "{errors:?}");
    }
    let service = format!("{CLOUD}[[service]]\nname = \"http\"\nvip = \"cloud\"\nport = 80\n");
    assert_eq!(
        problems(&service),
        ["c.toml:6:7: VIP group `cloud` has no address, so it cannot have services"]
    );
    assert!(
        problems("[[vip]]\nname = \"cloud\"\n")
            .iter()
            .any(|line| line.ends_with("[[vip]] needs `addresses`"))
    );
}

#[test]
fn vrrp_needs_no_address_but_an_interface() {
    let text = format!(
        "{CLOUD}interface = \"eth0\"\n\n  [vip.vrrp]\n  vrid = 1\n  track_primary = false\n"
    );
    let rules = parse("f", &text).unwrap();
    assert_eq!(to_toml(&rules), text);
    let group = rules.vips.values().next().unwrap();
    let instance = group.vrrp.as_ref().unwrap();
    assert!(instance.advertises_nothing && instance.dont_track_primary);
    assert_eq!(group.interfaces(), ["eth0"].into());
    assert_eq!(
        problems(&format!("{CLOUD}[vip.vrrp]\nvrid = 1\n")),
        ["c.toml:1:1: [[vip]] needs `interface`"]
    );
}

#[test]
fn external_group_takes_marks_and_servers_at_its_address() {
    let file = |addresses: &str, listener: &str| {
        format!(
            "[[vip]]\nname = 'e'\nmode = 'external'\naddresses = [{addresses}]\n[[service]]\n\
             name = 's'\nvip = 'e'\n{listener}\nforward = 'nat'\n\
             server = [{{ name = 'a', address = '10.0.0.11:81', agentless = true }}]\n"
        )
    };
    for text in [file("'10.0.0.11'", "port = 80"), file("", "mark = 1")] {
        let rules = parse("f", &text).unwrap();
        assert!(
            rules.vips.values().all(|group| group.is_external() && group.interfaces().is_empty())
        );
        assert_eq!(parse("f", &to_toml(&rules)).unwrap(), rules);
    }
    assert_eq!(
        problems(&file("", "port = 80")),
        ["c.toml:7:7: VIP group `e` has no address, so its services need `mark` instead of `port`"]
    );
}
