//! Randomly mutated cluster files either parse or fail with a position, and never panic.

use crate::cluster::parse;
use lvs_base::test_effort::usual_or_full;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

const FILES: [(&str, &str); 4] = [
    ("cluster-small-web.toml", include_str!("../../../../examples/cluster-small-web.toml")),
    (
        "cluster-several-services.toml",
        include_str!("../../../../examples/cluster-several-services.toml"),
    ),
    ("cluster.toml", include_str!("../../../../cluster-tests/cluster.toml")),
    ("every construct", ALL),
];

/// A file that uses every construct.
const ALL: &str = r#"
[ipvs]
tcp_timeout = "900s"
[ipvs.sync]
interface = "eth1"
group = "ff02::81"
id = 7
port = 8849
ttl = 2
maxlen = 1400
[placement]
rebalance = "5m"
[[vip]]
name = "web"
addresses = ["10.0.0.100-10.0.0.102", "2001:db8::100"]
interface = "eth0"
on_quorum_loss = "release"
prefer = ["d2", "d1"]
only = ["d1", "d2"]
preempt = true
preempt_delay = "5m"
[[vip]]
name = "gate"
addresses = ["10.1.0.1"]
interface = "eth1"
[vip.vrrp]
vrid = 51
version = 2
password = "secret"
interval = "2s"
priorities = { d1 = 200, d2 = 100 }
preempt = false
preempt_delay = "5m"
peers = ["10.1.0.3"]
accept = false
excluded = []
[[vip.route]]
to = "10.2.0.0/16"
via = "10.1.0.9"
[[vip.rule]]
table = 100
[[vip]]
name = "signed"
addresses = ["10.1.0.2"]
interface = "eth1"
[vip.vrrp]
vrid = 52
[vip.vrrp.auth_hmac]
keys = { 1 = "hex:000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f", 2 = "thirty-two bytes are a long text" }
active_key = 2
mode = "permissive"
anti_replay = "time"
time_window = "9s"
[[service]]
name = "calls"
vip = "web"
addresses = ["10.0.0.101"]
protocol = "udp"
port = [5060, "7000-7010"]
one_packet = true
vip_probe = false
scheduler = "sh"
scheduler_flags = ["sh-port"]
forward = "tun"
tunnel = "gue"
tunnel_port = 6080
path_fault_grace = "5s"
path_fault_share = "30%"
[service.persistence]
timeout = "6m"
engine = "sip"
[[service.check]]
type = "http"
status = ["200-299", 404]
[[service.check]]
type = "ping"
[[service.server]]
name = "r1"
address = "10.0.0.21"
upper_threshold = 100
[service.server.check]
type = "tcp"
port = 8080
connect_address = "10.1.0.21"
"#;
const WORDS: [&str; 16] = [
    "[[",
    "]]",
    "\"",
    "=",
    "[service]",
    "-1",
    "99999999999999999999",
    "true",
    "name",
    "port = 0",
    "\u{0}",
    "é",
    "'''",
    "{",
    "1e9",
    "#",
];

/// Minimum per file, usually and in a full run. `PROPTEST_CASES` can raise it.
const MUTATIONS: usize = 100;
const ALL_MUTATIONS: usize = 1_000;

/// Deletes, duplicates or swaps a line, truncates the text, or inserts a token.
fn mutate(text: &mut String, random: &mut SmallRng) {
    let mut lines: Vec<&str> = text.lines().collect();
    let one = random.random_range(0..lines.len());
    let other = random.random_range(0..lines.len());
    *text = match random.random_range(0..6) {
        0 => {
            lines.remove(one);
            lines.join("\n")
        }
        1 => {
            lines.insert(other, lines[one]);
            lines.join("\n")
        }
        2 => {
            lines.swap(one, other);
            lines.join("\n")
        }
        3 => text.chars().take(random.random_range(1..=text.chars().count())).collect(),
        kind => {
            let word = WORDS.choose(random).expect("WORDS is not empty");
            let at = random.random_range(0..text.chars().count());
            let before: String = text.chars().take(at).collect();
            let after: String = text.chars().skip(at).collect();
            before + word + after.get(usize::from(kind == 4)..).unwrap_or(&after)
        }
    };
    if text.trim().is_empty() {
        text.push('x');
    }
}

#[test]
fn mutated_files_parse_or_fail_with_positions() {
    let mut random = SmallRng::seed_from_u64(11);
    let requested = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    let least = usual_or_full(MUTATIONS, ALL_MUTATIONS);
    let mutations = requested.unwrap_or(least).max(least);
    for (name, file) in FILES {
        assert!(parse(name, file).is_ok(), "{name}: {:?}", parse(name, file));
        let mut refused = 0;
        for _ in 0..mutations {
            let mut text = file.to_owned();
            (0..random.random_range(1..4)).for_each(|_| mutate(&mut text, &mut random));
            let Err(problems) = parse(name, &text) else { continue };
            refused += 1;
            let lines = text.lines().count() + 1;
            let has_position = |problem: &crate::FileProblem| {
                (1..=lines).contains(&problem.line)
                    && problem.column > 0
                    && !problem.message.is_empty()
            };
            assert!(
                !problems.list.is_empty() && problems.list.iter().all(has_position),
                "{problems}\n{text}"
            );
        }
        assert!(refused > mutations / 10, "{name}: only {refused} mutations were rejected");
    }
}
