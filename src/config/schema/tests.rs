//! Compares the schemas with the parsers, table by table and on whole files.

use super::{agent_schema, cluster_schema};
use crate::{AgentConfig, FileProblem, Problems, cluster};
use lvs_model::check::protocol::AppProtocol;
use regex::Regex;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

type Parse = fn(&str) -> Result<(), Problems>;

fn parse_cluster(text: &str) -> Result<(), Problems> {
    cluster::parse("cluster.toml", text).map(drop)
}

fn parse_agent(text: &str) -> Result<(), Problems> {
    AgentConfig::parse("agent.toml", text, "lb1").map(drop)
}

/// For each table of a schema, texts that end inside it. There are several if the parser reads some
/// keys only beside others. The top level has the empty name.
type Openings = BTreeMap<&'static str, Vec<String>>;

fn variants(header: &str, keys: &[&str]) -> Vec<String> {
    keys.iter().map(|keys| format!("{header}\n{keys}")).collect()
}

fn cluster_openings() -> Openings {
    let one = |header: &str| vec![header.to_owned()];
    let vip = "[[vip]]\nname = 'web'\naddresses = ['10.0.0.100']\ninterface = 'eth0'";
    let service_variants = ["", "mark = 1", "slow_start = '1s'"];
    let basic = ["ping", "tcp", "udp", "http", "dns", "process", "script", "file"];
    let types = basic.into_iter().chain(AppProtocol::ALL.map(AppProtocol::name));
    let checks = types
        .flat_map(|kind| variants(&format!("[check.c]\ntype = '{kind}'"), &["", "tls = true"]));
    [
        ("", one("")),
        ("vip", one("[[vip]]")),
        ("vrrp", one(&format!("{vip}\n[vip.vrrp]"))),
        ("auth_hmac", one(&format!("{vip}\n[vip.vrrp.auth_hmac]"))),
        ("route", one(&format!("{vip}\n[[vip.route]]"))),
        ("rule", one(&format!("{vip}\n[[vip.rule]]"))),
        ("service", variants("[[service]]", &service_variants)),
        ("defaults", variants("[defaults]", &service_variants)),
        ("server", one("[[service]]\n[[service.server]]")),
        ("persistence", one("[[service]]\n[service.persistence]")),
        ("sorry_server", one("[[service]]\n[service.sorry_server]")),
        ("pool", one("[[pool]]")),
        ("pool_server", one("[[pool]]\n[[pool.server]]")),
        ("check", checks.chain(one("[check.c]")).collect()),
        ("step", one("[check.c]\ntype = 'tcp'\n[[check.c.steps]]")),
        ("url", one("[check.c]\ntype = 'http'\n[[check.c.url]]")),
        ("ipvs", one("[ipvs]")),
        ("ipvs_node", one("[ipvs.node.d1]")),
        ("sync", one("[ipvs.sync]")),
        ("placement", one("[placement]")),
        ("nodes", one("[nodes]")),
    ]
    .into()
}

fn agent_openings() -> Openings {
    let one = |header: &str| vec![header.to_owned()];
    let probes = cluster::check::network_check_types()
        .flat_map(|kind| variants(&format!("[[track]]\ntype = '{kind}'"), &["", "tls = true"]));
    let receivers = ["script = 'a'", "url = 'a'", "smtp = 'a'", "move_script = 'a'", "fifo = 'a'"];
    [
        ("", one("")),
        ("enrol", one("[enrol]")),
        ("api", one("[api]")),
        ("http", one("[http]")),
        ("tls", one("[tls]")),
        ("scripts", one("[scripts]")),
        ("bgp", one("[bgp]")),
        ("neighbor", one("[[bgp.neighbor]]")),
        ("vrrp", one("[vrrp]")),
        (
            "track",
            variants("[[track]]", &["", "command = 'true'"]).into_iter().chain(probes).collect(),
        ),
        ("step", one("[[track]]\ntype = 'tcp'\n[[track.steps]]")),
        ("url", one("[[track]]\ntype = 'http'\n[[track.url]]")),
        ("notify", variants("[[notify]]", &receivers)),
        ("command", one("[[command]]")),
        ("hook", variants("[[hook]]", &["vip = 'a'", "sync = 'a'", "service = 'a'"])),
        ("resource", one("[[resource]]")),
    ]
    .into()
}

/// The parser's messages about `line`, when it follows `opening`.
fn messages(parse: Parse, opening: &str, line: &str) -> Vec<String> {
    let text = format!("{opening}\n{line}");
    let problems = parse(&text).err().map_or_default(|problems| problems.list);
    let is_last = |problem: &FileProblem| problem.line == text.lines().count();
    problems.into_iter().filter(is_last).map(|problem| problem.message).collect()
}

/// The parser lists a table's keys when it meets an unknown one.
fn accepted_keys(parse: Parse, opening: &str) -> BTreeSet<String> {
    let messages = messages(parse, opening, "qqqqqqqqqqqq = 1");
    let keys = messages.iter().find_map(|message| message.split_once("expected one of "));
    let keys = keys.unwrap_or_else(|| panic!("{opening}: {messages:?}")).1;
    keys.split(", ").map(str::to_owned).collect()
}

/// Validates a value against the keywords that the schemas use.
fn is_valid(root: &Value, schema: &Value, value: &Value) -> bool {
    let Some(keywords) = schema.as_object() else { return *schema == true };
    let items = |list: &Value| list.as_array().cloned().unwrap_or_else(|| vec![list.clone()]);
    let has_type = |name: &Value| match name.as_str().unwrap() {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "number" => value.is_number(),
        "integer" => value.is_i64(),
        "boolean" => value.is_boolean(),
        other => panic!("unknown type {other}"),
    };
    let mut entries = value.as_object().into_iter().flatten();
    let holds = |(keyword, argument): (&String, &Value)| match keyword.as_str() {
        "$ref" => is_valid(root, root.pointer(&argument.as_str().unwrap()[1..]).unwrap(), value),
        "allOf" => items(argument).iter().all(|one| is_valid(root, one, value)),
        "anyOf" => items(argument).iter().any(|one| is_valid(root, one, value)),
        "type" => items(argument).iter().any(has_type),
        "const" => argument == value,
        "enum" => items(argument).contains(value),
        "minimum" => value.as_i64().is_none_or(|number| Some(number) >= argument.as_i64()),
        "maximum" => value.as_i64().is_none_or(|number| Some(number) <= argument.as_i64()),
        "pattern" => value.as_str().is_none_or(|text| {
            let pattern = argument.as_str().unwrap().replace("\\s", "[ \t]");
            Regex::new(&pattern).unwrap().is_match(text)
        }),
        "items" => {
            value.as_array().into_iter().flatten().all(|item| is_valid(root, argument, item))
        }
        "required" => {
            !value.is_object()
                || items(argument).iter().all(|key| value.get(key.as_str().unwrap()).is_some())
        }
        "additionalProperties" => entries.all(|(key, inner)| {
            is_valid(root, schema["properties"].get(key).unwrap_or(argument), inner)
        }),
        "properties" | "definitions" | "description" | "default" | "title" | "$schema" => true,
        other => panic!("unknown keyword {other}"),
    };
    keywords.iter().all(holds)
}

/// The keywords and the ends of the ranges in a key's schema, and values just beyond those.
fn samples(schema: &Value) -> Vec<Value> {
    let mut found: Vec<Value> = schema["enum"].as_array().cloned().unwrap_or_default();
    found.extend(schema.get("enum").map(|_| json!("qqq")));
    if let Some((low, high)) = schema["minimum"].as_i64().zip(schema["maximum"].as_i64()) {
        found.extend([low - 1, low, high, high + 1].map(Value::from));
    }
    found.extend(schema["anyOf"].as_array().into_iter().flatten().flat_map(samples));
    found
}

/// Complaints about a value itself, rather than about its combination with other keys.
fn is_about_value(message: &str) -> bool {
    ["out of range", "is not a", "is not valid", "expected ", "name the version"]
        .iter()
        .any(|part| message.contains(part))
}

fn differences(root: &Value, openings: &Openings, parse: Parse) -> Vec<String> {
    let mut found = Vec::new();
    let tables = root["definitions"].as_object().unwrap().iter();
    for (name, table) in tables.map(|(name, table)| (name.as_str(), table)).chain([("", root)]) {
        let accepted: Vec<_> =
            openings[name].iter().map(|opening| (opening, accepted_keys(parse, opening))).collect();
        let described = table["properties"].as_object().unwrap();
        let all: BTreeSet<&String> = accepted.iter().flat_map(|(_, keys)| keys).collect();
        for key in all.symmetric_difference(&described.keys().collect()) {
            let only = if all.contains(key) { "parser" } else { "schema" };
            found.push(format!("{name}: only the {only} has `{key}`"));
        }
        for (key, schema) in described {
            let is_free = |opening: &str| !opening.contains(&format!("\n{key} ="));
            let opening =
                accepted.iter().find(|(opening, keys)| keys.contains(key) && is_free(opening));
            let Some((opening, _)) = opening else { continue };
            for value in samples(schema) {
                let messages = messages(parse, opening, &format!("{key} = {value}"));
                let is_refused = messages.iter().any(|message| is_about_value(message));
                let agrees =
                    if is_valid(root, schema, &value) { !is_refused } else { !messages.is_empty() };
                if !agrees {
                    found.push(format!("{name}: they disagree on {key} = {value}: {messages:?}"));
                }
            }
        }
    }
    found
}

#[test]
fn cluster_schema_has_the_parsers_keys_and_ranges() {
    assert_eq!(differences(&cluster_schema(), &cluster_openings(), parse_cluster), [""; 0]);
}

#[test]
fn agent_schema_has_the_parsers_keys_and_ranges() {
    assert_eq!(differences(&agent_schema(), &agent_openings(), parse_agent), [""; 0]);
}

fn passes(schema: &Value, text: &str) -> bool {
    is_valid(schema, schema, &toml::from_str(text).unwrap())
}

#[test]
fn schemas_accept_the_examples_and_recorded_files() {
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let kinds =
        [(cluster_schema(), parse_cluster as Parse), (agent_schema(), parse_agent as Parse)];
    let mut count = 0;
    for folder in ["examples", "cluster-tests/recorder/cluster", "cluster-tests/recorder/agent"] {
        for entry in fs::read_dir(project.join(folder)).unwrap() {
            let path = entry.unwrap().path();
            let Ok(text) = fs::read_to_string(&path) else { continue };
            for (schema, _) in kinds.iter().filter(|(_, parse)| parse(&text).is_ok()) {
                assert!(passes(schema, &text), "{}", path.display());
                count += 1;
            }
        }
    }
    assert!(count >= 10, "{count}");
}

#[test]
fn schema_follows_the_parser_on_spellings_and_mistakes() {
    let schema = cluster_schema();
    for (keys, is_accepted) in [
        (
            "port = '80'\nscheduler = 'WLC'\nforward = 'Masq'\ninhibit = 'no'\nslow_start = '1 min'",
            true,
        ),
        ("port = [80, '8000-8010']\ncheck = { type = 'HTTP', status = 200, version = 1.1 }", true),
        ("port = 80\ncheck = false", true),
        ("port = 80\nslow_start = 5", false),
        ("port = 'eighty'", false),
        ("port = 80\nserver = [{ name = 'r1' }]", false),
        ("port = 80\ncheck = { type = 'http', pth = '/' }", false),
    ] {
        let text = format!(
            "[[vip]]\nname = 'web'\naddresses = '10.0.0.100'\ninterface = 'eth0'\n\
             [[service]]\nname = 'http'\nvip = 'web'\n{keys}"
        );
        let verdicts = (passes(&schema, &text), parse_cluster(&text).is_ok());
        assert_eq!(verdicts, (is_accepted, is_accepted), "{keys}");
    }
}
