//! Tests of valid and invalid cluster files.

use super::*;
use lvs_model::{
    Check, CheckKind, Listener, Ports, Protocol, Scheduler, StatusRange, Weight,
    check::http::HttpRequest,
};
use std::time::Duration;

mod bgp;
mod budget;
mod checks;
mod connection_sync;
mod definitions;
mod export;
mod failure_policy;
mod limits;
mod mutations;
mod no_address;
mod parts;
mod preference;
mod service;
mod vip_routing;
mod vrrp;

fn problems(text: &str) -> Vec<String> {
    parse("c.toml", text).unwrap_err().lines()
}

const WEB: &str = r#"
[[vip]]
name = "web"
addresses = ["10.0.0.100", "10.0.0.101"]
interface = "eth0"

[[service]]
name = "http"
vip = "web"
port = 80

  [service.check]
  type = "http"
  path = "/health?full=1"
  host = "www.example.org"
  status = [200, "301-302"]
  port = 8080
  interval = "2s"
  timeout = "300ms"
  fall = 3
  rise = 1

  [[service.server]]
  name = "r1"
  address = "10.0.0.21"
  port = 80

  [[service.server]]
  name = "r2"
  address = "10.0.0.22"
  port = 80
  weight = 0
  agentless = true

[[service]]
name = "dns"
vip = "web"
protocol = "udp"
port = 53
scheduler = "rr"
forward = "dr"
"#;

#[test]
fn file_parses_to_rule_set() {
    let rules = parse("c.toml", WEB).unwrap();
    assert_eq!(rules.vips.len(), 1);
    assert_eq!(rules.vips.values().next().unwrap().addresses.len(), 2);
    let http = &rules.services[&"http".parse().unwrap()];
    let listens = |protocol, port| Listener::Ports(protocol, Ports::one(port));
    assert_eq!((&http.listener, &http.scheduler), (&listens(Protocol::Tcp, 80), &Scheduler::Wlc));
    let request = HttpRequest {
        host: Some("www.example.org".to_owned()),
        status: vec![StatusRange { first: 200, last: 200 }, StatusRange { first: 301, last: 302 }],
        ..HttpRequest::get("/health?full=1")
    };
    let kind = CheckKind::Http(request.into());
    let interval = Duration::from_secs(2);
    let timeout = Duration::from_millis(300);
    assert_eq!(
        http.check,
        Some(Check { port: Some(8080), interval, timeout, fall: 3, rise: 1, ..Check::new(kind) })
    );
    let r2 = &http.servers[&"r2".parse().unwrap()];
    assert_eq!((r2.weight, r2.agentless), (Weight(0), true));
    assert_eq!(http.servers[&"r1".parse().unwrap()].weight, Weight(1));
    let dns = &rules.services[&"dns".parse().unwrap()];
    assert_eq!(
        (&dns.listener, &dns.scheduler, &dns.check),
        (&listens(Protocol::Udp, 53), &Scheduler::Rr, &None)
    );
}

#[test]
fn empty_file_is_an_empty_rule_set() {
    assert_eq!(parse("c.toml", "").unwrap(), RuleSet::default());
}

#[test]
fn default_timeout_never_exceeds_the_interval() {
    let check = |lines: &str| {
        let text = format!("{}\n[service.check]\n{lines}", WEB);
        parse("c.toml", &text).unwrap().services[&"dns".parse().unwrap()].check.clone().unwrap()
    };
    let ms = Duration::from_millis;
    assert_eq!(check("type = \"tcp\""), Check::new(CheckKind::Tcp));
    assert_eq!(check("type = \"tcp\"\ninterval = \"100ms\"").timeout, ms(100));
}

#[test]
fn script_check_keys_are_validated() {
    let check = |lines: &str| {
        let text = format!("{}\n[service.check]\ntype = \"script\"\n{lines}", WEB);
        parse("c.toml", &text)
            .map(|rules| rules.services[&"dns".parse().unwrap()].check.clone().unwrap().kind)
    };
    let kind = CheckKind::script(
        "check-dns".parse().unwrap(),
        vec!["-t".to_owned(), "1 s".to_owned()],
        false,
    );
    assert_eq!(check("script = \"check-dns\"\nargs = [\"-t\", \"1 s\"]"), Ok(kind));
    for (lines, expected_message) in [
        ("", "[service.check] of type \"script\" needs `script`"),
        (
            "script = \"x\"\npath = \"/\"",
            "`path` is for checks of type \"http\" and \"file\"; this one is \"script\"",
        ),
        ("script = \"../x\"", "`script`: `../x` is not a name"),
        ("script = \".x\"", "`script`: `.x` is not a name"),
        (
            "script = \"x\"\nargs = [\"a\\u0000b\"]",
            "`args`: an argument has at most 256 bytes and no control characters",
        ),
        (&format!("script = \"x\"\nargs = [{}]", "\"\",".repeat(33)), "`args`: at most 32"),
        (
            &format!("script = \"x\"\nargs = [\"{}\"]", "y".repeat(257)),
            "an argument has at most 256 bytes",
        ),
    ] {
        let problems = check(lines).unwrap_err().lines();
        assert!(
            problems.len() == 1 && problems[0].contains(expected_message),
            "{lines}: {problems:?}"
        );
    }
}

#[test]
fn all_invalid_values_are_reported() {
    let text = r#"
[[vip]]
name = "w b"
addresses = ["10.0.0.100/42", "fe80::1", "224.0.0.1"]
interface = "lo"

[[vip]]
addresses = ["web"]
interface = "eth 0"
on_quorum_loss = "keep"

[[service]]
name = "http"
vip = "web"
protocol = "icmp"
port = 0
shceduler = "wlc"
scheduler = "wlcc"
forward = "fullnat"

  [service.check]
  type = "icmp"
  path = "health"
  host = ""
  status = [99, "300-200", "ok"]
  interval = "50ms"
  timeout = "2"
  fall = 0
  rise = 256
  retries = 3

  [[service.server]]
  name = "r1"
  address = "r1.example.org"
  port = "www"
  weight = 65536
  agentless = "maybe"

[[services]]
"#;
    insta::assert_snapshot!(problems(text).join("\n"));
}

#[test]
fn all_conflicts_are_reported() {
    let text = r#"
[[vip]]
name = "web"
addresses = ["10.0.0.100", "10.0.0.100"]
interface = "eth0"

[[vip]]
name = "mail"
addresses = ["10.0.0.100"]
interface = "eth0"

[[vip]]
name = "web"
addresses = ["10.0.0.102"]
interface = "eth0"

[[service]]
name = "http"
vip = "wbe"
port = 80

[[service]]
name = "a"
vip = "web"
port = 80

  [service.check]
  type = "tcp"
  path = "/"
  interval = "1s"
  timeout = "2s"

  [[service.server]]
  name = "r1"
  address = "10.0.0.21"
  port = 8080

  [[service.server]]
  name = "r1"
  address = "10.0.0.102"
  port = 80

  [[service.server]]
  name = "r2"
  address = "10.0.0.21"
  port = 80

[[service]]
name = "a"
vip = "web"
port = 80

[[service]]
name = "b"
vip = "storage-cluster"
protocol = "udp"
port = 80
"#;
    insta::assert_snapshot!(problems(text).join("\n"));
}

#[test]
fn wrong_bracket_form_is_explained() {
    assert_eq!(
        problems("vip = 3\n[service]\nname = \"a\"\n"),
        [
            "c.toml:1:7: expected tables headed [[vip]], found a number",
            "c.toml:2:1: write [[service]] with double brackets: there may be several"
        ]
    );
}

#[test]
fn address_in_place_of_its_group_gets_the_name() {
    let file = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n\
        [[service]]\nname = \"http\"\nvip = \"10.0.0.100\"\nport = 80\n";
    assert_eq!(
        parse("c.toml", file).unwrap_err().lines(),
        ["c.toml:7:7: 10.0.0.100 belongs to VIP group web: write vip = \"web\""]
    );
}

#[test]
fn misplaced_tables_get_a_hint() {
    let check = "did you mean [service.check], below its [[service]]?";
    let unnamed = "a shared check needs a name in its header, as in [check.web]";
    let server = "did you mean [[service.server]], below its [[service]]?";
    let below = |heading: &str| format!("{}\n{heading}\ntype = \"tcp\"\n", WEB.trim());
    let line = WEB.trim().lines().count() + 1;
    for (heading, column, expected_message) in [
        ("[check]", 1, format!("{unnamed}; or {check}")),
        ("[[check]]", 1, format!("{unnamed}; or {check}")),
        ("[checks]", 2, "a cluster file has no key `checks`: did you mean `check`?".to_owned()),
        ("[server]", 2, format!("a cluster file has no key `server`: {server}")),
        ("[[server]]", 3, format!("a cluster file has no key `server`: {server}")),
        ("[[servers]]", 3, format!("a cluster file has no key `servers`: {server}")),
        (
            "[services]",
            2,
            "a cluster file has no key `services`: did you mean `service`?".to_owned(),
        ),
        ("[[vip.server]]", 7, format!("[[vip]] has no key `server`: {server}")),
        (
            "[vip.service]",
            6,
            "[[vip]] has no key `service`: did you mean the top-level [[service]]?".to_owned(),
        ),
        (
            "[service.server]",
            1,
            "write [[service.server]] with double brackets: there may be several".to_owned(),
        ),
        (
            "[[service.persistence]]",
            1,
            "write [service.persistence] with single brackets: there can be only one".to_owned(),
        ),
    ] {
        assert_eq!(
            problems(&below(heading)),
            [format!("c.toml:{line}:{column}: {expected_message}")],
            "{heading}"
        );
    }
    for (heading, expected_message) in [
        ("[vip]\nname = \"a\"", "write [[vip]] with double brackets: there may be several"),
        ("[service]\nname = \"a\"", "write [[service]] with double brackets: there may be several"),
        (
            "[service.check]",
            "[service.check] comes before any [[service]]: put it below its [[service]]",
        ),
        (
            "[[service.server]]",
            "[[service.server]] comes before any [[service]]: put it below its [[service]]",
        ),
    ] {
        assert_eq!(
            problems(&format!("\n{heading}\n")),
            [format!("c.toml:2:1: {expected_message}")],
            "{heading}"
        );
    }
    let text = "[[service]]\nname = \"a\"\nvip = \"web\"\nport = 1\n[[service.server]]\nvip = \
         \"web\"\nname = \"r\"\naddress = \"10.0.0.1\"\n";
    assert!(
        problems(text).iter().any(|line| line.contains("has no key `vip`: expected one of name")),
        "a value is no table"
    );
}

#[test]
fn json_input_is_recognised() {
    let hint = |file: &str, text: &str| parse(file, text).unwrap_err().lines();
    let expected_message =
        "this is JSON, and a cluster file is TOML: `lvs-agent export` writes one";
    for text in [
        "{\"vip\": [{\"name\": \"web\"}]}",
        "{}",
        "[{\"name\": \"web\"}]",
        "[ \"web\", 1]",
        "{ vip: 1 }",
    ] {
        assert_eq!(
            hint("c.toml", &format!("\n  {text}\n")),
            [format!("c.toml:2:3: {expected_message}")],
            "{text}"
        );
    }
    assert_eq!(
        hint("cluster.JSON", "vip\n"),
        [format!("cluster.JSON:1:1: {expected_message}")],
        "by its name"
    );
    assert!(parse("c.json", WEB).is_ok(), "what is TOML may be called so");
    assert!(!hint("c.toml", "[[vip]\n").concat().contains("JSON"));
    assert!(!hint("c.toml", "[check]\n").concat().contains("JSON"));
}

#[test]
fn empty_file_needs_prune() {
    for text in ["", "# nothing\n", "vip = []\n"] {
        let lines = parse_to_apply("c.toml", text, false).unwrap_err().lines();
        assert_eq!(lines.len(), 1);
        assert!(
            lines[0].starts_with("c.toml:1:1: the file has no [[vip]]")
                && lines[0].contains("--prune"),
            "{lines:?}"
        );
        assert_eq!(parse_to_apply("c.toml", text, true), Ok(RuleSet::default()));
    }
    assert!(
        parse_to_apply("c.toml", "[placement]\nrebalance = \"5m\"\n", false).is_err(),
        "settings alone keep no VIP"
    );
    assert!(parse_to_apply("c.toml", WEB, false).is_ok());
    assert!(
        parse_to_apply("c.toml", "colour = 1\n", true).unwrap_err().lines()[0].contains("colour")
    );
}

#[test]
fn syntax_errors_have_positions() {
    let lines =
        problems("[[vip]]\nname = web\n[[service]\nport = 80\n[[service]]\nport = 1\nport = 2\n");
    for place in ["c.toml:2:8: ", "c.toml:3:", "c.toml:7:1: "] {
        assert!(lines.iter().any(|line| line.starts_with(place)), "{place} is not in {lines:?}");
    }
}

#[test]
fn columns_count_characters_not_bytes() {
    assert_eq!(
        problems("vip = [\"ééé\", 3]\n")[1],
        "c.toml:1:15: expected a table headed [[vip]], found a number"
    );
}

#[test]
fn long_problem_list_is_truncated() {
    let lines = problems(&"[[vip]]\n".repeat(200));
    assert_eq!(lines.len(), 101);
    assert_eq!(lines[100], "c.toml: … and 500 more problems");
}

proptest::proptest! {
    #[test]
    fn parser_never_panics(text in "(\\[\\[?[a-z.]{0,9}\\]?\\]?|name|port|=| |\n\
         |\"|1|\\{|\\}|é|,|[a-z]){0,60}") {
        let _ = parse("c.toml", &text);
    }
}
