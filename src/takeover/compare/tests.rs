//! Tests of the comparison between a configuration and the kernel.

use super::*;
use lvs_config::cluster;

const FILE: &str = r#"
[[vip]]
name = "web"
addresses = ["192.0.2.10", "192.0.2.11"]
interface = "eth0"
vrrp = { vrid = 51, priorities = { d2 = 100 } }

[[service]]
name = "http"
vip = "web"
addresses = ["192.0.2.10"]
port = 80
server = [
  { name = "r1", address = "192.0.2.21", weight = 2, check = { type = "tcp" } },
  { name = "r2", address = "192.0.2.22" },
]
"#;

fn rules(edit: (&str, &str)) -> RuleSet {
    cluster::parse("cluster.toml", &FILE.replace(edit.0, edit.1)).unwrap()
}

fn unedited() -> RuleSet {
    rules(("web", "web"))
}

fn address(interface: &str, last: u8) -> InstalledAddress {
    InstalledAddress {
        interface: interface.to_owned(),
        index: 2,
        address: [192, 0, 2, last].into(),
        prefix: 32,
        proto: None,
        valid_lft: None,
    }
}

/// The differences, each with `!` in front if it changes the traffic.
fn described(rules: &RuleSet, kernel: &Kernel) -> Vec<String> {
    let found = differences(rules, &unedited(), kernel, [192, 0, 2, 1].into());
    let line = |one: &Mismatch| format!("{}{one}", if one.changes_traffic() { "!" } else { "" });
    found.iter().map(line).collect()
}

#[test]
fn only_differences_that_checks_cannot_explain_change_the_traffic() {
    let with_table =
        |edit| described(&unedited(), &Kernel { table: table(&rules(edit)), ..Kernel::default() });
    assert_eq!(with_table(("web", "web")), [""; 0]);
    for (edit, expected) in [
        (("weight = 2", "weight = 0"), vec!["server 192.0.2.21:80"]),
        (("  { name = \"r1\"", "# "), vec!["server 192.0.2.21:80"]),
        (("  { name = \"r2\"", "# "), vec!["!server 192.0.2.22:80"]),
        (("weight = 2", "weight = 3"), vec!["!server 192.0.2.21:80"]),
        (("port = 80", "port = 80\nscheduler = \"rr\""), vec!["!service tcp 192.0.2.10:80"]),
        (("port = 80", "port = [80, 81]"), vec!["!service tcp 192.0.2.10:81 would be removed"]),
        (("2.10", "2.99"), vec!["!service tcp 192.0.2.10:80", "service tcp 192.0.2.99:80"]),
    ] {
        let found = with_table(edit);
        let agree = found.iter().zip(&expected).all(|(line, start)| line.starts_with(start));
        assert!(agree && found.len() == expected.len(), "{edit:?}: {found:?}");
    }
}

#[test]
fn addresses_decide_the_master_and_lo_does_not() {
    let rules = unedited();
    let kernel = |addresses| Kernel { table: table(&rules), addresses, ..Kernel::default() };
    assert_eq!(master_of(&rules, &[address("lo", 10), address("eth0", 1)]), BTreeSet::new());
    assert_eq!(master_of(&rules, &[address("eth0", 10)]), ["web".parse().unwrap()].into());
    assert_eq!(
        described(&rules, &kernel(vec![address("eth0", 10)])),
        ["!address 192.0.2.11 of web would be added"]
    );
    assert!(described(&rules, &kernel(vec![address("lo", 10)]))[0].contains("removed from lo"));
    let mut silent = kernel(vec![address("lo", 10)]);
    silent.arp_ignore.insert("all".to_owned(), 1);
    assert_eq!(described(&rules, &silent), [""; 0]);
    silent.addresses.push(address("other7", 10));
    assert!(described(&rules, &silent)[0].contains("removed from other7"));
}

#[test]
fn another_router_id_is_a_difference() {
    let kernel = Kernel { table: table(&unedited()), ..Kernel::default() };
    assert!(described(&rules(("51", "52")), &kernel)[0].starts_with("!the cluster has no VIP"));
}

#[test]
fn services_on_a_group_without_services_stay() {
    let without = cluster::parse("c", FILE.split("[[service]]").next().unwrap()).unwrap();
    let kernel = Kernel { table: table(&unedited()), ..Kernel::default() };
    assert_eq!(
        described(&without, &kernel),
        ["service tcp 192.0.2.10:80 is not configured, and stays"]
    );
}
