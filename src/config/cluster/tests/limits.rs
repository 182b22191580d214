//! Tests of size limits and large files.

use super::*;
use crate::value::MAX_ADDRESSES;

const VIP: &str =
    "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\", \"10.0.0.101\"]\ninterface = \"eth0\"\n";

/// Services that alternate between two addresses.
fn services(count: usize, servers: &str) -> String {
    let service = |n: usize| {
        let address = 100 + n % 2;
        let port = 1 + n / 2 % 65535;
        format!(
            "[[service]]\nname = \"s{n}\"\nvip = \"web\"\naddresses = [\"10.0.0.{address}\"]\n\
             port = {port}\n{servers}"
        )
    };
    (0..count).map(service).collect()
}

fn server(n: usize) -> String {
    format!("[[service.server]]\nname = \"r{n}\"\naddress = \"10.1.0.{n}\"\nagentless = true\n")
}

#[test]
fn address_ranges_are_bounded() {
    let file = |range: &str| {
        format!("[[vip]]\nname = \"web\"\naddresses = [\"{range}\"]\ninterface = \"eth0\"\n")
    };
    for (range, last) in [
        ("10.0.0.100-10.0.0.163", "10.0.0.163"),
        ("2001:db8::fff0 - 2001:db8::1:2f", "2001:db8::1:2f"),
    ] {
        let rules = parse("c.toml", &file(range)).unwrap();
        let addresses = &rules.vips.values().next().unwrap().addresses;
        assert_eq!(
            (addresses.len(), addresses.last().unwrap().to_string().as_str()),
            (MAX_ADDRESSES, last)
        );
    }
    let expected = "c.toml:3:14: there are 65 addresses in this VIP group: 64 at most";
    assert_eq!(problems(&file("10.0.0.100-10.0.0.164")), [expected]);
    for range in ["10.0.0.1-10.0.1.1", "2001:db8::-2001:db8:1::"] {
        let expected = format!(
            "c.toml:3:14: `addresses`: `{range}` has too many addresses: a VIP group has at most \
             64, or 256 with [vip.vrrp]"
        );
        assert_eq!(problems(&file(range)), [expected]);
    }
    for range in ["10.0.0.101-10.0.0.100", "10.0.0.100-2001:db8::100"] {
        let expected = format!(
            "c.toml:3:14: `addresses`: `{range}` is not a range: write two addresses of one \
             family, lowest first"
        );
        assert_eq!(problems(&file(range)), [expected]);
    }
}

#[test]
fn scattered_addresses_overflow_a_lease_message() {
    let file = |count: u16| {
        let addresses: Vec<String> =
            (0..count).map(|n| format!("\"{:x}:db8::{n:x}\"", 0x2000 + 0x80 * n)).collect();
        format!(
            "[[vip]]\nname = \"web\"\naddresses = [{}]\ninterface = \"eth0\"\n",
            addresses.join(", ")
        )
    };
    assert_eq!(parse("c.toml", &file(50)).unwrap().vips.len(), 1);
    let expected = "c.toml:1:1: this VIP group's addresses span too many networks for one lease \
         message: split it into two groups";
    assert_eq!(problems(&file(60)), [expected]);
}

#[test]
fn service_and_file_size_limits_are_reported() {
    let text = VIP.to_owned() + &services(MAX_SERVICES + 1, "");
    let lines = problems(&text);
    let line = 5 + 5 * MAX_SERVICES;
    assert_eq!(
        lines[0],
        format!("c.toml:{line}:1: there are 65537 services: 65536 at most"),
        "{lines:?}"
    );
    let long = "#".repeat(MAX_FILE_BYTES + 1);
    assert_eq!(problems(&long), ["c.toml:1:1: the file has 67108865 bytes: 67108864 at most"]);
}

#[test]
fn check_and_destination_limits_are_reported() {
    let servers: String =
        "[service.check]\ntype = \"tcp\"\n".to_owned() + &(1..=9).map(server).collect::<String>();
    let lines = problems(&(VIP.to_owned() + &services(MAX_CHECKED / 9 + 1, &servers)));
    assert!(
        lines.len() == 1
            && lines[0].ends_with("there are 16389 servers with a check: 16384 at most"),
        "{lines:?}"
    );
    let ports = format!(
        "[[service]]\nname = \"all\"\nvip = \"web\"\nport = \"1-30000\"\n{}",
        (1..=18).map(server).collect::<String>()
    );
    let lines = problems(&(VIP.to_owned() + &ports));
    assert!(
        lines.len() == 1
            && lines[0].ends_with(
                "1080000 IPVS destinations (one per server, port and address); the limit is \
                 1048576"
            ),
        "{lines:?}"
    );
}

/// Uses a part of the maximum size, which would take a minute in a debug build.
#[test]
fn large_file_round_trips() {
    let part = lvs_base::test_effort::usual_or_full(128, 16);
    let text =
        VIP.to_owned() + &services(MAX_SERVICES / part, &(1..=4).map(server).collect::<String>());
    let rules = parse("c.toml", &text).unwrap();
    assert_eq!(
        (rules.services.len(), rules.targets().count()),
        (MAX_SERVICES / part, MAX_SERVERS / part)
    );
    let written = to_toml(&rules);
    assert!(written.len() < MAX_FILE_BYTES / part, "{} bytes", written.len());
    assert_eq!(parse("c.toml", &written).unwrap(), rules);
}

#[test]
fn only_different_regular_expressions_count() {
    let with_patterns = |different: usize| {
        let service = |n: usize| {
            let check = format!("check = {{ type = 'http', body = 'a{{999}}{}' }}", n % different);
            format!("[[service]]\nname = 's{n}'\nvip = 'web'\nport = {}\n{check}\n", n + 1)
        };
        VIP.to_owned() + &(0..130).map(service).collect::<String>()
    };
    assert!(parse("c.toml", &with_patterns(2)).is_ok());
    let lines = problems(&with_patterns(130));
    assert!(lines.len() == 1 && lines[0].contains("too many different regular"), "{lines:?}");
}
