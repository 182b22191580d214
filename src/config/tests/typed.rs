//! Hand-typed, pasted and re-encoded files either parse correctly or get one clear message.

use super::*;
use crate::decode_file;
use lvs_base::text::Format;
use lvs_model::state::RuleSet;

const CLUSTER: &str = r#"# The shop.
[[vip]]
name = "shop"
addresses = ["198.51.100.5"]
interface = "bond0"

[[service]]
name = "https"
vip = "shop"
protocol = "tcp"
port = 443
forward = "nat"
scheduler = "wrr"
inhibit = true
floor = 1

[service.check]
type = "http"
tls = true
expiry = "336h"
method = "HEAD"
version = "1.0"
status = [204]
interval = "90s"
timeout = "1500ms"

[[service.server]]
name = "app1"
node = "app1"
address = "198.51.100.31"
port = 8443
weight = 3
"#;

const AGENT: &str = r#"node = "edge2"
roles = ["real-server"]
address = "198.51.100.2"
seeds = ["198.51.100.1"]
zone = "room-b2"
timing = "wan"

[[track]]
name = "proxy"
type = "process"
process = "envoy"
interval = "3s"
"#;

#[derive(PartialEq, Debug)]
enum Meaning {
    Agent(Box<AgentConfig>),
    Cluster(Box<RuleSet>),
}

fn load(kind: Kind, bytes: impl Into<Vec<u8>>) -> Result<Meaning, Problems> {
    Ok(match kind {
        Kind::Agent => Meaning::Agent(
            AgentConfig::parse("f", &decode_file("f", bytes.into(), Format::AgentFile)?, "lb1")?
                .into(),
        ),
        Kind::Cluster => {
            let text = decode_file("f", bytes.into(), Format::ClusterFile)?;
            Meaning::Cluster(Box::new(resolved(cluster::parse("f", &text)?)))
        }
    })
}

/// Drops the text that is kept for `export`, which preserves the spelling of values.
fn resolved(mut rules: RuleSet) -> RuleSet {
    rules.definitions = Default::default();
    for written in rules.services.values_mut().filter_map(|service| service.written.as_mut()) {
        written.keys = Default::default();
        written.servers.clear();
    }
    rules
}

/// Returns the sample that contains `from`, and a copy with it replaced by `to`.
fn edited(from: &str, to: &str) -> (Kind, &'static str, String) {
    let (kind, sample) =
        if CLUSTER.contains(from) { (Kind::Cluster, CLUSTER) } else { (Kind::Agent, AGENT) };
    assert!(sample.contains(from), "no sample has {from}");
    (kind, sample, sample.replacen(from, to, 1))
}

fn only_problem(kind: Kind, bytes: impl Into<Vec<u8>>) -> String {
    let details = load(kind, bytes).unwrap_err().details();
    assert_eq!(details.len(), 1, "{details:#?}");
    details.concat()
}

#[test]
fn unambiguous_spellings_mean_the_same() {
    for (from, to) in [
        (r#""tcp""#, r#""TCP""#),
        (r#""nat""#, r#""NAT""#),
        (r#""nat""#, r#""Masq""#),
        (r#""wrr""#, r#""WRR""#),
        (r#""http""#, r#""HTTP""#),
        (r#""HEAD""#, r#""head""#),
        (r#""1.0""#, "1.0"),
        (r#"vip = "shop""#, r#"vip = "Shop""#),
        (r#"node = "app1""#, r#"node = "APP1""#),
        ("port = 443", r#"port = "443""#),
        ("weight = 3", r#"weight = "3""#),
        ("floor = 1", r#"floor = "1""#),
        ("inhibit = true", r#"inhibit = "Yes""#),
        (".31\"\nport = 8443", ".31:8443\""),
        (".31\"", ".31:8443\""),
        (".31\"", ".31 \""),
        (".5\"]", ".5/32\"]"),
        (r#"["198.51.100.5"]"#, r#""198.51.100.5""#),
        ("[204]", "204"),
        ("336h", "14d"),
        ("90s", "1m30s"),
        ("1500ms", "1.5s"),
        ("edge2", "EDGE2"),
        (r#"["real-server"]"#, r#""Real_Server""#),
        (r#"["198.51.100.1"]"#, r#""198.51.100.1""#),
        ("room-b2", "Room B2"),
        ("wan", "WAN"),
        ("3s", "3 sec"),
    ] {
        let (kind, sample, text) = edited(from, to);
        assert_eq!(load(kind, text), Ok(load(kind, sample).unwrap()), "{to}");
    }
}

#[test]
fn names_keep_their_capitals() {
    let rules = cluster::parse(
        "f",
        &CLUSTER.replace("shop", "VI_1").replace("name = \"app1", "name = \"App1"),
    )
    .unwrap();
    let exported = cluster::to_toml(&rules);
    assert!(
        exported.contains("vip = \"VI_1\"") && exported.contains("name = \"App1\""),
        "{exported}"
    );
    let twin =
        format!("{CLUSTER}[[service.server]]\nname = \"APP1\"\naddress = \"198.51.100.32\"\n");
    assert!(only_problem(Kind::Cluster, twin).contains("is already named `APP1` (line 28)"));
}

#[test]
fn mistakes_get_their_cause_and_line() {
    for (from, to, cause) in [
        (r#""wrr""#, "“wrr”", "curly quotes (U+201C)"),
        (r#""wrr""#, "\"wrr”", "curly quotes (U+201D)"),
        (r#""edge2""#, "‘edge2’", "curly quotes (U+2018)"),
        ("port = 443", "port\u{a0}=\u{a0}443", "non-breaking space (U+00A0)"),
        ("timing =", "timing\u{a0}=", "non-breaking space (U+00A0)"),
        ("port = 443", "port ＝ 443", "full-width character (U+FF1D): type `=`"),
        (".31\"", ".31\u{200b}\"", "zero-width space (U+200B)"),
        ("port = 443", "port = \"443\u{200b}\"", "zero-width space (U+200B)"),
        ("[[service]]", "\u{feff}[[service]]", "U+FEFF"),
        (r#""90s""#, "90", "90 has no unit: write \"90s\""),
        (r#""3s""#, "3", "3 has no unit: write \"3s\""),
        (r#""90s""#, "90s", "`interval`: put the value in quotes"),
        ("336h", "1M", "`1M` is not a duration"),
        ("tls = true", "retry = 3\ntls = true", "keepalived's `retry`, is `fall` here"),
        ("floor = 1", "lb_kind = \"DR\"", "did you mean `forward` in [[service]]?"),
        ("floor = 1", "delay_loop 6", "did you mean `interval` in [service.check]?"),
        ("floor = 1", "FLOOR = 1", "did you mean `floor`?"),
        ("floor = 1", "floor: 1", "`floor` needs `=`"),
        ("floor = 1", "; floor = 1", "comments start with `#`"),
        (r#""198.51.100.31""#, "198.51.100.31", "put the address in quotes"),
        (".31\"", ".31:80\"", "`address` already has port 80"),
        (".5\"]", ".5/33\"]", "the prefix length must be 1 to 32"),
        (r#"["198.51.100.1"]"#, r#""198.51.100.1, 198.51.100.3""#, "each value quoted separately"),
        ("# The shop.", "ops@edge2:~$ cat shop.toml", "shell prompt"),
        ("name = \"shop\"", "name = \"\\u001b[2J\"", "`\\u001B[2J` is not a name"),
    ] {
        let (kind, _, text) = edited(from, to);
        let problem = only_problem(kind, text.as_str());
        let number: usize = problem.split(':').nth(1).unwrap().parse().unwrap();
        let line = lvs_base::text::characters::visible(text.lines().nth(number - 1).unwrap());
        assert!(
            problem.contains(cause) && problem.contains(&format!("\n    {line}\n")),
            "{problem}"
        );
    }
}

#[test]
fn two_spellings_of_a_key_are_refused() {
    let (kind, _, text) =
        edited("method = ", "headers = { Accept = \"a/b\", accept = \"c/d\" }\nmethod = ");
    let problem = only_problem(kind, text);
    assert!(problem.contains("are the same key: remove one"), "{problem}");
}

#[test]
fn repeated_paste_fault_is_one_message() {
    let problem =
        only_problem(Kind::Cluster, format!("[root@edge2 ~]# cat f\n{CLUSTER}[root@edge2 ~]# "));
    assert!(
        problem.starts_with("f:1:1: this line is a shell prompt")
            && problem.contains("(also on line 34)"),
        "{problem}"
    );
}

#[test]
fn other_tools_files_get_one_message() {
    for (kind, text, cause) in [
        (
            Kind::Cluster,
            "! edge2\nvrrp_instance VI_2 {\n  state BACKUP\n}\n",
            "is TOML: convert it with `lvs-agent import keepalived FILE`",
        ),
        (
            Kind::Cluster,
            "checkinterval=2\nvirtual=198.51.100.5:443\n  real=198.51.100.31:443 masq\n",
            "this is ldirectord.cf, and a cluster file is TOML: convert it with `lvs-agent import",
        ),
        (Kind::Cluster, "node edge1 edge2\ndeadtime 10\n", "`lvs-agent import heartbeat DIR`"),
        (
            Kind::Cluster,
            "IP Virtual Server version 1.2.1\nTCP  198.51.100.5:443 wrr\n",
            "the output of `ipvsadm -L`",
        ),
        (
            Kind::Cluster,
            "-A -t 198.51.100.5:443\n-A -u 198.51.100.5:53\n",
            "`lvs-agent ipvs restore FILE`",
        ),
        (Kind::Cluster, "services:\n  - name: https\n", "this is YAML"),
        (Kind::Cluster, AGENT, "this is an agent.toml, not a cluster file"),
        (Kind::Agent, CLUSTER, "this is a cluster file, not an agent.toml"),
        (Kind::Agent, "global_defs {\n  router_id edge2\n}\n", "this is keepalived.conf"),
    ] {
        let problem = only_problem(kind, text);
        assert!(problem.contains(cause), "{problem}");
    }
}

#[test]
fn legacy_bytes_in_a_value_are_refused() {
    let (before, after) = CLUSTER.split_once("method = \"HEAD\"").unwrap();
    for value in [b"\xd5\xfd\xb3\xa3".as_slice(), b"caf\xe9"] {
        let problem = only_problem(
            Kind::Cluster,
            [before.as_bytes(), b"body = \"", value, b"\"", after.as_bytes()].concat(),
        );
        assert!(
            problem.starts_with("f:21:") && problem.contains("save the file as UTF-8"),
            "{problem}"
        );
    }
}

#[test]
fn examples_survive_encodings_and_line_ends() {
    for (kind, path) in examples() {
        let text = fs::read_to_string(&path).unwrap();
        let meaning = load(kind, text.as_str());
        for end in ["\n", "\r\n"] {
            let text = text.replace('\n', end);
            let marked = format!("\u{feff}{text}");
            let commented = |comment: &[u8]| {
                text.split(end)
                    .flat_map(|line| [line.as_bytes(), comment, end.as_bytes()].concat())
                    .collect()
            };
            let saved: [Vec<u8>; 5] = [
                marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                marked.into_bytes(),
                // GBK with a second byte that is a backslash in ASCII, and Latin-1.
                commented(b" # \xb8\xba\xd4\xd8\xd5\x5c"),
                commented(b" # r\xe9serv\xe9"),
            ];
            for (number, bytes) in saved.into_iter().enumerate() {
                assert_eq!(
                    load(kind, bytes),
                    meaning,
                    "{}, {end:?}, encoding {number}",
                    path.display()
                );
            }
        }
    }
}

#[test]
fn other_encodings_and_line_ends_get_one_message() {
    const NUL: &str = "save the file as UTF-8";
    const CR: &str = "save the file with LF or CRLF line ends";
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for (kind, text) in [(Kind::Cluster, CLUSTER), (Kind::Agent, AGENT)] {
        let code_points = || "\u{feff}".chars().chain(text.chars()).map(u32::from);
        for (bytes, cause) in [
            (utf16(text), NUL),
            (text.encode_utf16().flat_map(u16::to_be_bytes).collect(), NUL),
            (code_points().flat_map(u32::to_le_bytes).collect(), NUL),
            (code_points().flat_map(u32::to_be_bytes).collect(), NUL),
            ([text.as_bytes(), &utf16("auth_pass = \"ZZZ\"\r\n")].concat(), NUL),
            (format!("{text}# cut\0\0\0").into_bytes(), NUL),
            (format!("# saved\n{text}").replace('\n', "\r").into_bytes(), CR),
            (format!("{text}# saved\r[[track]]\n").into_bytes(), CR),
            (text.replace('\n', "\r\r\n").into_bytes(), CR),
        ] {
            // The API passes its text to the parser without decoding it.
            if let (Kind::Cluster, Ok(text)) = (kind, str::from_utf8(&bytes)) {
                let lines = cluster::parse("f", text).unwrap_err().lines();
                assert!(matches!(&lines[..], [line] if line.contains(cause)), "{lines:?}");
            }
            let problem = only_problem(kind, bytes);
            assert!(problem.contains(cause) && !problem.contains('Z'), "{problem}");
        }
    }
}

/// Upper-cases each value in turn. It must mean the same, or be free text that keeps its case.
#[test]
fn examples_survive_capitals() {
    const KEYWORDS: [&str; 10] = [
        "type",
        "scheduler",
        "forward",
        "protocol",
        "roles",
        "timing",
        "node",
        "zone",
        "vip",
        "addresses",
    ];
    let mut tried = 0;
    for (kind, path) in examples() {
        let text = fs::read_to_string(&path).unwrap();
        let meaning = load(kind, text.as_str()).unwrap();
        for line in
            text.lines().filter(|line| !line.trim_start().starts_with('#') && line.contains('"'))
        {
            let Some((key, value)) = line.split_once('=') else { continue };
            let changed =
                load(kind, text.replace(line, &format!("{key}={}", value.to_uppercase())));
            if KEYWORDS.contains(&key.trim()) {
                tried += 1;
                assert_eq!(changed.as_ref(), Ok(&meaning), "{line}");
            } else if let Ok(changed) = changed {
                let folded = |meaning: &Meaning| {
                    let mut words: Vec<_> = format!("{meaning:?}")
                        .to_lowercase()
                        .split([' ', '{', '}', ','])
                        .map(str::to_owned)
                        .collect();
                    // Capitals sort first.
                    words.sort();
                    words
                };
                assert_eq!(folded(&changed), folded(&meaning), "{line}");
            }
        }
    }
    assert!(tried > 20, "only {tried} keywords");
}
