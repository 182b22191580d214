//! Tests of services that IPVS cannot support.

use super::problems;
use crate::cluster::{parse, to_toml};
use lvs_model::{ForwardMethod, RealServer};
use std::net::Ipv4Addr;

const GROUP: &str = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n";

/// The problems of a service with these lines, without positions.
fn messages(lines: &str) -> Vec<String> {
    let text = format!("{GROUP}[[service]]\nname = \"a\"\nvip = \"web\"\n{lines}");
    problems(&text)
        .into_iter()
        .map(|line| line.splitn(4, ':').nth(3).unwrap().trim().to_owned())
        .collect()
}

#[test]
fn invalid_service_options_are_rejected() {
    for (lines, expected) in [
        ("", "[[service]] needs `port`"),
        ("port = 0", "`port`: 0 is out of range: use 1 to 65535"),
        (
            "port = \"www\"",
            "`port`: `www` is not a port: write 80, \"8000-8010\", a list of these, or \"all\"",
        ),
        (
            "port = [80, \"90-89\"]",
            "`port`: `90-89` is not a port: write 80, \"8000-8010\", a list of these, or \"all\"",
        ),
        ("port = []", "`port`: the list is empty"),
        ("port = \"all\"", "a service on all ports needs [service.persistence]: IPVS requires it"),
        ("mark = 0", "`mark`: 0 is out of range: use 1 to 4294967295"),
        (
            "mark = 8\nport = 80",
            "`port` cannot be combined with `mark`: a service matches either by port or by mark",
        ),
        ("port = 80\none_packet = true", "`one_packet` is for protocol = \"udp\" and for `mark`"),
        (
            "port = 80\n[service.persistence]\nengine = \"sip\"",
            "a persistence engine needs protocol = \"udp\" or `mark`",
        ),
        ("port = 80\n[service.persistence]\ntimeout = \"1500ms\"", "`timeout`: use whole seconds"),
        (
            "port = 80\nscheduler_flags = [\"sh-port\"]",
            "`scheduler_flags`: `sh-port` is not a flag of scheduler wlc: use flag-1, flag-2, \
             flag-3",
        ),
        ("port = 80\nslow_start = \"2h\"", "`slow_start`: 2h is out of range: use 1s to 1h"),
        ("port = 80\nslow_start = \"1500ms\"", "`slow_start`: use whole seconds"),
        ("port = 80\nquorum = 0", "`quorum`: 0 is out of range: use 1 to 4294967295"),
        ("port = 80\nquorum_hysteresis = 1", "`quorum_hysteresis` needs `quorum`"),
        (
            "port = 80\nquorum = 2\nquorum_hysteresis = 2",
            "`quorum_hysteresis`: with 2, a quorum of 2 could never be lost: use a smaller value",
        ),
        (
            "port = 80\nquorum = 2\n[service.sorry_server]\naddress = \"10.0.0.22\"\n\
             [[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"",
            "`quorum`: the total weight of all servers is 1, so 2 is never reached and the sorry \
             server is always used: use 1 or less",
        ),
        (
            "port = 80\n[service.sorry_server]\naddress = \"127.0.0.1\"\nforward = \"nat\"",
            "127.0.0.1 is the director itself, which only supports forward = \"dr\": omit \
             `forward`",
        ),
        (
            "port = 80\n[service.sorry_server]\naddress = \"127.0.0.1\"\nport = 8080",
            "port 8080 differs from the service's 80: direct routing does not change ports, so \
             use the same, or `forward = \"nat\"`",
        ),
        (
            "port = 80\n[service.sorry_server]\naddress = \"::1\"",
            "::1 is an IPv6 address, and packets for this service cannot reach it: the director \
             itself is 127.0.0.1 for IPv4, and ::1 for IPv6",
        ),
        (
            "port = 80\npath_fault_grace = \"2h\"\n[service.check]\ntype = \"tcp\"",
            "`path_fault_grace`: 2h is out of range: use 0ms to 1h",
        ),
        (
            "port = 80\npath_fault_share = \"101%\"\n[service.check]\ntype = \"tcp\"",
            "`path_fault_share`: `101%` is not a valid percentage: use \"1%\" to \"100%\"",
        ),
        (
            "port = 80\npath_fault_share = \"30%\"",
            "`path_fault_grace` and `path_fault_share` need [service.check]",
        ),
        (
            "port = 80\ninhibit = true\nscheduler = \"dh\"",
            "`inhibit`: scheduler dh still maps some clients to a server of weight 0, and they \
             get no response: use another scheduler",
        ),
        (
            "port = 80\ninhibit = true\n[service.persistence]",
            "`inhibit`: persistence would send clients back to a failed server: set \
             `expire_quiescent_template = 1` in [ipvs.sysctl]",
        ),
        (
            "protocol = \"udp\"\nport = 53\ninhibit = true",
            "`inhibit` does not work with UDP: clients that keep their source port would stay on \
             the failed server; remove it",
        ),
        (
            "port = 80\nslow_start = \"30s\"\nscheduler = \"mh\"",
            "`slow_start` works by ramping up weights, which scheduler mh does not honour: use \
             one of wrr, wlc, sed, nq, twos",
        ),
        (
            "port = 80\naddresses = [\"10.0.0.101\"]",
            "10.0.0.101 is not an address of the service's VIP group",
        ),
    ] {
        assert_eq!(messages(lines), [expected], "{lines}");
    }
}

#[test]
fn loopback_is_allowed_only_as_sorry_server() {
    let service = format!("{GROUP}[[service]]\nname = \"a\"\nvip = \"web\"\nport = 80\n");
    let rules = parse(
        "c.toml",
        &format!("{service}[service.sorry_server]\naddress = \"127.0.0.1\"\nport = 80\n"),
    )
    .unwrap();
    let sorry_server = &rules.services.values().next().unwrap().when_down.sorry_server;
    assert_eq!(
        *sorry_server,
        Some(RealServer::sorry(Ipv4Addr::LOCALHOST.into(), Some(80), ForwardMethod::Dr))
    );
    assert_eq!(parse("export", &to_toml(&rules)).as_ref(), Ok(&rules));
    let server = "port = 80\n[[service.server]]\nname = \"r1\"\naddress = \"127.0.0.1\"";
    assert_eq!(messages(server), ["`address`: 127.0.0.1 is not a routable unicast address"]);
}

#[test]
fn server_keys_must_suit_the_forwarding_method() {
    let server = |service: &str, server: &str| {
        messages(&format!(
            "{service}\n[[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"\n{server}"
        ))
    };
    let remedy = "use the same, or `forward = \"nat\"`";
    let other = "port 8080 differs from the service's 80: ";
    for (service, keys, expected) in [
        (
            "port = 80",
            "port = 8080",
            format!("{other}direct routing does not change ports, so {remedy}"),
        ),
        (
            "port = 80\nforward = \"tun\"",
            "port = 8080",
            format!("{other}tunnels do not change ports, so {remedy}"),
        ),
        (
            "port = [80, 81]",
            "port = 80",
            "omit `port`: direct routing does not change ports, and the service does not have a \
             single port"
                .to_owned(),
        ),
        (
            "port = 80",
            "tunnel = \"gre\"",
            "`tunnel` is for forward = \"tun\"; this is \"dr\"".to_owned(),
        ),
        (
            "port = 80\nforward = \"tun\"",
            "tunnel_port = 99",
            "`tunnel_port` is for tunnel = \"gue\"; ipip has no ports".to_owned(),
        ),
        (
            "port = 80\nforward = \"tun\"",
            "tunnel_checksum = \"full\"",
            "`tunnel_checksum`: a tunnel of type \"ipip\" has no such checksum".to_owned(),
        ),
        (
            "port = 80",
            "upper_threshold = 5\nlower_threshold = 6",
            "`lower_threshold`: 6 is above `upper_threshold` (5)".to_owned(),
        ),
        (
            "mark = 8\n[service.check]\ntype = \"tcp\"",
            "",
            "this check needs `port`, because the service has none".to_owned(),
        ),
    ] {
        assert_eq!(server(service, keys), [expected], "{service} {keys}");
    }
}

#[test]
fn every_vip_needs_a_reachable_server() {
    let both = |servers: &str| {
        let text = format!(
            "[[vip]]\nname = \"v\"\naddresses = [\"10.0.0.100\", \"2001:db8::100\"]\ninterface = \
             \"eth0\"\n[[service]]\nname = \"a\"\nvip = \"v\"\nport = 80\n{servers}"
        );
        parse("c.toml", &text).map_or_else(|problems| problems.lines().len(), |_| 0)
    };
    let server = |address: &str| {
        format!("[[service.server]]\nname = \"r{}\"\naddress = \"{address}\"\n", address.len())
    };
    assert_eq!([both(""), both(&server("10.0.0.21")), both(&server("2001:db8::21"))], [0, 1, 1]);
    assert_eq!(both(&(server("10.0.0.21") + &server("2001:db8::21"))), 0);
    assert_eq!(both(&format!("forward = \"tun\"\n{}", server("10.0.0.21"))), 0);
    assert_eq!(
        messages("port = 80\n[[service.server]]\nname = \"r1\"\naddress = \"2001:db8::21\"")[0],
        "no server can serve 10.0.0.100: add a server with an IPv4 address, or set `addresses`"
    );
}

#[test]
fn overlapping_services_are_rejected() {
    let second = "[[service]]\nname = \"b\"\nvip = \"web\"\n";
    assert_eq!(
        messages(&format!("port = \"80-90\"\n{second}port = [1, 85]")),
        ["tcp port 85 of 10.0.0.100 already has a service (line 8)"]
    );
    assert_eq!(
        messages(&format!("mark = 8\n{second}mark = 8")),
        ["mark 8 already has a service (line 8)"]
    );
    let far =
        messages(&format!("port = \"1-65535\"\n{second}protocol = \"udp\"\nport = \"1-65535\""));
    assert_eq!(
        far,
        ["this service brings the total above 65536 IPVS services (one per port and address)"]
    );
}

#[test]
fn tunnels_cross_families_and_gre_checksums_agree() {
    let servers = |keys: &str, address: &str| {
        format!(
            "forward = \"tun\"\n{keys}[[service.server]]\nname = \"r1\"\naddress = \"{address}\"\n"
        )
    };
    for keys in ["", "tunnel = \"gue\"\n", "tunnel = \"gre\"\ntunnel_checksum = \"full\"\n"] {
        let text = format!(
            "{GROUP}[[service]]\nname = \"a\"\nvip = \"web\"\nport = 80\n{}",
            servers(keys, "2001:db8::21")
        );
        parse("c.toml", &text).unwrap();
    }
    let second = "[[service]]\nname = \"b\"\nvip = \"web\"\nport = 81\n";
    let checked = servers("tunnel = \"gre\"\ntunnel_checksum = \"full\"\n", "10.0.0.21");
    let plain = servers("tunnel = \"gre\"\n", "10.0.0.21");
    assert_eq!(
        messages(&format!("port = 80\n{checked}{second}{plain}")),
        ["10.0.0.21 already receives GRE with a different `tunnel_checksum` (line 14): a \
             server supports only one setting"]
    );
}

#[test]
fn nat_servers_need_a_return_path() {
    let file = |addresses: &str, served: &str| {
        let server = "[[service.server]]\nname = \"r1\"\naddress = \"10.0.0.21\"\n";
        let text = format!(
            "[[vip]]\nname = \"v\"\naddresses = [{addresses}]\ninterface = \"eth0\"\n[[service]]\n\
             name = \"a\"\nvip = \"v\"\nport = 80\n{served}{server}[[service]]\nname = \"b\"\nvip \
             = \"v\"\nport = 81\nforward = \"nat\"\n{served}{server}"
        );
        parse("c.toml", &text).err().map(|problems| problems.to_string())
    };
    let refused = file("\"10.0.0.100\"", "").unwrap();
    assert!(
        refused.contains("return through 10.0.0.100, which this server has on `lo`"),
        "{refused}"
    );
    assert_eq!(file("\"10.0.0.100\", \"10.0.0.101\"", "addresses = [\"10.0.0.100\"]\n"), None);
}
