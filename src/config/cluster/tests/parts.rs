//! Parsing in parts preserves TOML semantics and bounds memory for any input.

use super::*;

const VIP: &str =
    "[[vip]]\nname = \"v\"\naddresses = [\"10.0.0.1-10.0.0.64\"]\ninterface = \"eth0\"\n";
const SERVICE: &str = "[[service]]\nname = \"s\"\nvip = \"v\"\nport = 80\n";
const SERVER: &str = "[[service.server]]\nname = \"r\"\naddress = \"10.1.0.1\"\n";

#[test]
fn subtables_may_follow_other_tables() {
    let check = "[service.check]\ntype = \"tcp\"\n";
    let own = "[ 'service' . server.check]\nport = 81\n";
    let vrrp = "[vip.vrrp]\nvrid = 9\n";
    let ipvs = "[ipvs]\nudp_timeout = \"9s\"\n";
    let sync = "[ipvs.sync]\n";
    let ordered =
        parse("c.toml", &[ipvs, sync, VIP, vrrp, SERVICE, check, SERVER, own].concat()).unwrap();
    let mixed = [ipvs, SERVICE, VIP, SERVER, vrrp, check, sync, own].concat();
    assert_eq!(parse("c.toml", &mixed), Ok(ordered));
    let line = mixed.lines().count();
    assert!(
        problems(&mixed.replace("81", "0"))[0].starts_with(&format!("c.toml:{line}:8: `port`"))
    );
}

#[test]
fn headers_inside_values_do_not_split() {
    let check =
        "[service.check]\ntype = \"http\"\nmethod = \"POST\"\nsend = '''\n[[service]]\n'''\n";
    assert_eq!(parse("c.toml", &[VIP, SERVICE, check].concat()).unwrap().services.len(), 1);
}

#[test]
fn inline_list_cannot_be_continued() {
    let expected =
        "c.toml:10:1: `server` is already an inline list (line 9): write all entries in one form";
    assert_eq!(problems(&[VIP, SERVICE, "server = []\n", SERVER].concat()), [expected]);
    assert!(
        problems(&["service = []\n", VIP, SERVICE].concat())[0]
            .contains("`service` is already an inline list")
    );
}

#[test]
fn large_pool_is_read_in_batches() {
    let server = |n: usize| {
        format!(
            "[[service.server]]\nname = \"r{n}\"\naddress = \"10.1.{}.{}\"\n",
            n / 250,
            1 + n % 250
        )
    };
    let text = [VIP, SERVICE].concat() + &(0..3000).map(server).collect::<String>();
    assert_eq!(parse("c.toml", &text).unwrap().targets().count(), 3000);
}

/// A small file in which each server gets its own copy of a large check.
pub(super) fn inherited_large_checks() -> String {
    let headers: String = (0..32).map(|n| format!("h{n} = \"{}\"\n", "x".repeat(1000))).collect();
    let urls = format!("[[service.check.url]]\n[service.check.url.headers]\n{headers}").repeat(15);
    let inheriting_servers = format!("{SERVER}check = {{}}\n").repeat(2000);
    format!("{VIP}{SERVICE}[service.check]\ntype = \"http\"\n{urls}{inheriting_servers}")
}

#[test]
fn every_large_shape_meets_a_limit() {
    let ranges = format!("addresses = [{}]\n", "\"10.0.0.1-10.0.0.255\",".repeat(1000));
    let mut shapes = vec![
        (format!("{VIP}prefer = [{}]", "\"a\",".repeat(2000)), "2000 entries: 1024 at most"),
        (format!("a = {}", "[".repeat(50_000)), "nested more than 12 deep"),
        (
            format!("a = {}1{}", format!("{{{}a = ", "a.".repeat(77)).repeat(78), "}".repeat(78)),
            "nested more than 12 deep",
        ),
    ];
    // These take seconds each. The tests of a reader's budget always try them at a lower limit.
    if lvs_base::test_effort::usual_or_full(false, true) {
        shapes.extend([
            (
                format!("{VIP}{SERVICE}{}", "[[service.server]]\n".repeat(MAX_SERVERS + 1)),
                "262145 servers: 262144 at most",
            ),
            (format!("a = [{}]", "{},".repeat(300_000)), "over the limit of 6 million tokens"),
            (format!("{SERVICE}{ranges}").repeat(20), "limit of 512 MiB"),
            (inherited_large_checks(), "limit of 512 MiB"),
        ]);
    }
    for (text, limit) in shapes {
        let lines = problems(&text);
        assert!(lines.len() == 1 && lines[0].contains(limit), "{limit}: {lines:?}");
    }
}

#[test]
fn reading_stops_after_many_problems() {
    for text in ["= =\n".repeat(5000), format!("{SERVICE}x = 1\n").repeat(5000)] {
        assert_eq!(
            parse("c.toml", &text).unwrap_err().headline(),
            "c.toml has at least 1000 problems"
        );
    }
}

#[test]
fn long_key_is_clipped() {
    let details =
        parse("c.toml", &format!("{VIP}{} = 1\n", "k".repeat(1 << 20))).unwrap_err().details();
    assert!(details.len() == 1 && details[0].len() < 1000, "{details:?}");
}
