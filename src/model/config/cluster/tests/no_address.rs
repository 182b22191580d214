//! Tests of VIP groups without addresses.

use super::problems;
use crate::{
    OnQuorumLoss, VipGroup,
    config::cluster::{parse, to_toml},
};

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
fn keys_that_need_an_address_are_rejected() {
    for (key, lines) in [
        ("interface", "interface = \"eth0\""),
        ("on_quorum_loss", "on_quorum_loss = \"fallback\""),
        ("vrrp", "[vip.vrrp]\nvrid = 1"),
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
