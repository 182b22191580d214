//! Tests of `[[vip.route]]` and `[[vip.rule]]`.

use crate::cluster::{parse, to_toml};

const GROUP: &str = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\", \"10.0.0.101\", \
     \"2001:db8::100\"]\ninterface = \"eth0\"\n";

fn refused(lines: &str) -> Vec<String> {
    parse("c", &format!("{GROUP}{lines}")).unwrap_err().lines()
}

#[test]
fn routes_and_rules_round_trip() {
    let lines = "[[vip.route]]\nto = \"default\"\nvia = \"10.0.0.1\"\n[[vip.route]]\nto = \
         \"2001:db8:1::/48\"\ninterface = \"eth1\"\nmetric = 5\n[[vip.route]]\nto = \
         \"10.2.0.0/16\"\nsource = \"10.0.0.101\"\n[[vip.rule]]\ntable = 100\n[[vip.rule]]\nto = \
         \"10.3.0.0/16\"\ntable = 1000\npriority = 9\n";
    let rules = parse("c", &format!("{GROUP}{lines}")).unwrap();
    let message: Vec<String> = rules.vips.values().map(|vip| vip.routing.to_string()).collect();
    let expected = ", route to 0.0.0.0/0 via 10.0.0.1 src 10.0.0.100, route to 10.2.0.0/16 src \
         10.0.0.101, route to 2001:db8:1::/48 on eth1 src 2001:db8::100 metric 5, packets from \
         the VIPs use table 100 (rule 7401), packets from the VIPs to 10.3.0.0/16 use table 1000 \
         (rule 9)";
    assert_eq!(message, [expected]);
    assert_eq!(parse("c", &to_toml(&rules)).unwrap(), rules);
}

#[test]
fn invalid_routes_and_rules_are_rejected() {
    for (lines, message) in [
        ("to = \"10.2.0.1/16\"", "c:6:6: `to`: 10.2.0.1/16 has host bits set: write 10.2.0.0/16"),
        (
            "to = \"10.2.0.0/16\"\nvia = \"2001:db8::1\"",
            "c:7:7: 2001:db8::1 cannot be a next hop for 10.2.0.0/16: the address families differ",
        ),
        (
            "to = \"10.2.0.0/16\"\nsource = \"10.0.0.11\"",
            "c:7:10: `source`: 10.0.0.11 must be an address of the group in the same family as \
             10.2.0.0/16",
        ),
        ("to = \"::/0\"\nvia = \"::1\"", "c:7:7: `via`: ::1 is not a routable unicast address"),
    ] {
        assert_eq!(refused(&format!("[[vip.route]]\n{lines}\n")), [message]);
    }
    let four = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n\
         [[vip.route]]\nto = \"::/0\"\n";
    let message = "c:6:6: a route needs a source address from its group, but the group has none \
         in the family of ::/0";
    assert_eq!(parse("c", four).unwrap_err().lines(), [message]);
    let message = "c:6:6: a rule matches packets from its group's addresses, but the group has \
         none in the family of ::/0";
    let rule = four.replace("route]]", "rule]]") + "table = 7\n";
    assert_eq!(parse("c", &rule).unwrap_err().lines(), [message]);
    assert_eq!(
        refused(&"[[vip.rule]]\ntable = 7\n".repeat(65)),
        ["c:133:1: [[vip.rule]]: at most 64 per VIP group"]
    );
}

#[test]
fn route_source_defaults_to_the_first_address() {
    let group = "[[vip]]\nname = \"web\"\naddresses = [\"2001:db8::9\", \"2001:db8::1\"]\n\
         interface = \"eth0\"\n";
    let rules =
        parse("c", &format!("{group}[[vip.route]]\nto = \"::/0\"\nvia = \"fe80::1\"\n")).unwrap();
    let message: Vec<String> = rules.vips.values().map(|vip| vip.routing.to_string()).collect();
    assert_eq!(message, [", route to ::/0 via fe80::1 src 2001:db8::9"]);
}

#[test]
fn groups_cannot_share_an_ipv6_route() {
    let route = "[[vip.route]]\nto = \"::/0\"\nvia = \"fe80::1\"\n";
    let other = "[[vip]]\nname = \"six\"\naddresses = [\"2001:db8::6\"]\ninterface = \"eth0\"\n";
    let message = "c:13:6: an identical route to ::/0 already exists (line 6): give this one a \
         different `metric`";
    assert_eq!(refused(&format!("{route}{other}{route}")), [message]);
    assert_eq!(refused(&format!("{route}{other}{route}metric = 1\n")), [message]);
    parse("c", &format!("{GROUP}{route}{other}{route}metric = 2\n")).unwrap();
}

#[test]
fn source_and_interface_can_be_left_to_the_kernel() {
    let route = "[[vip.route]]\nto = \"10.2.0.0/16\"\nsource = false\ninterface = false\n";
    let rules = parse("c", &format!("{GROUP}{route}via = \"10.1.0.9\"\n")).unwrap();
    let message: Vec<String> = rules.vips.values().map(|vip| vip.routing.to_string()).collect();
    assert_eq!(message, [", route to 10.2.0.0/16 via 10.1.0.9 on any interface"]);
    assert_eq!(parse("c", &to_toml(&rules)).unwrap(), rules);
    let message = "c:8:13: `interface = false` needs a `via` that is not link-local";
    assert_eq!(refused(route), [message]);
}
