//! The defaults in the reference are the parser's: writing one out changes nothing.

use crate::{
    assert_none,
    configuration::{AGENT, SERVERS, SERVICE, VIP},
};
use lvs_config::{AgentConfig, Problems, cluster, schema, schema::Section};

const SERVER: &str = "[[service.server]]\nname = 'r1'\naddress = '10.0.0.21'\n";
const VRRP: &str = "[vip.vrrp]\nvrid = 1\n";

/// Compares each file with and without each default. `files` gives, for a section's heading, valid
/// files that end in its table. Every key with a default must be accepted in one of them.
fn assert_defaults<T: PartialEq>(
    sections: Vec<Section>,
    parse: impl Fn(&str) -> Result<T, Problems>,
    files: impl Fn(&str) -> Vec<String>,
) {
    let mut problems = Vec::new();
    for Section { heading, keys, .. } in sections {
        for key in keys.iter().filter(|key| key.shared.is_none()) {
            let Some(default) = &key.default else { continue };
            let line = format!("{} = {default}", key.name);
            let is_same = |file: &String| {
                let without = parse(file).unwrap_or_else(|problems| panic!("{file}\n{problems}"));
                Some(parse(&format!("{file}\n{line}")).ok()? == without)
            };
            let results: Vec<bool> =
                files(heading.trim_matches('`')).iter().filter_map(is_same).collect();
            if results.is_empty() {
                problems.push(format!("{heading}: no file of this test accepts {line}"));
            } else if results.contains(&false) {
                problems.push(format!("{heading}: {line} is not the parser's default"));
            }
        }
    }
    assert_none(problems);
}

fn each(start: &str, endings: &[&str]) -> Vec<String> {
    endings.iter().map(|ending| format!("{start}\n{ending}")).collect()
}

#[test]
fn cluster_defaults_are_the_parsers() {
    let service = format!("{VIP}{SERVICE}");
    let files = |header: &str| match header {
        "[[vip]]" => each(VIP, &["prefer = 'lb1'", "prefer = 'lb1'\npreempt = true"]),
        "[vip.vrrp]" => each(VIP, &[VRRP]),
        "[vip.vrrp.auth_hmac]" => {
            vec![format!("{VIP}{VRRP}{header}\nkeys.1 = '{}'", "k".repeat(32))]
        }
        "[[vip.rule]]" => vec![format!("{VIP}{header}\ntable = 7")],
        "[[service]]" => each(
            &format!("{service}{SERVERS}"),
            &[
                "quorum = 1\ncheck.type = 'tcp'",
                "forward = 'nat'",
                "forward = 'tun'",
                "forward = 'tun'\ntunnel = 'gue'",
            ],
        ),
        "[[service.server]]" => each(&service, &[SERVER]),
        "[service.sorry_server]" => vec![format!("{service}{header}\naddress = '10.0.0.9'")],
        // Any key selects multicast.
        "[ipvs.sync]" => vec![format!("{service}{header}\ninterface = 'eth1'")],
        _ => each(&service, &[header]),
    };
    assert_defaults(schema::cluster_sections(), |text| cluster::parse("cluster.toml", text), files);
}

#[test]
fn check_defaults_are_the_parsers() {
    let check = format!("{VIP}{SERVICE}{SERVER}[service.check]");
    let files = |heading: &str| match heading {
        "dns" => each(&check, &["type = 'dns'\nname = 'example.org'"]),
        "Other protocols" => each(&check, &["type = 'sip'"]),
        "TLS" => each(&check, &["type = 'smtp'", "type = 'http'\ntls = true\nca = '/etc/ca.pem'"]),
        "script" => each(&check, &["type = 'script'\nscript = 'a'"]),
        _ => each(&check, &["type = 'http'"]),
    };
    assert_defaults(schema::check_sections(), |text| cluster::parse("cluster.toml", text), files);
}

#[test]
fn agent_defaults_are_the_parsers() {
    let files = |header: &str| {
        let endings: &[&str] = match header {
            "Top level" => return vec![AGENT.to_owned()],
            "[scripts]" => return each(AGENT, &["[scripts]\nuser = 997"]),
            "[http]" => &["listen = '127.0.0.1:7480'\npassword_file = '/etc/password'"],
            "[[track]]" => &[
                "name = 'a'\ntype = 'tcp'\nport = 80",
                "name = 'a'\ntype = 'file'\npath = '/run/a'",
                "name = 'a'\ntype = 'script'\nscript = 'a'",
                "name = 'a'\ntype = 'command'\ncommand = 'true'",
            ],
            "[[command]]" => &["name = 'a'\ncommand = 'true'"],
            "[[hook]]" => &["vip = 'web'\non_master = 'true'"],
            "[[resource]]" => &["vip = 'web'\nunits = 'a.service'"],
            "[[notify]]" => &["url = 'https://example.org/'", "fifo = '/run/a'"],
            _ => &[""],
        };
        each(&format!("{AGENT}scripts.user = 997\n{header}"), endings)
    };
    assert_defaults(
        schema::agent_sections(),
        |text| AgentConfig::parse("agent.toml", text, "lb1"),
        files,
    );
}

#[test]
fn schema_has_defaults_and_plain_descriptions() {
    let schema = schema::cluster_schema();
    let key = |table: &str, key: &str| &schema["definitions"][table]["properties"][key];
    assert_eq!(key("check", "in_path")["default"], true);
    assert_eq!(
        key("check", "in_path")["description"],
        "Also check the VIP on the server. Default: `true`."
    );
    // No single value is the default of an inherited key, or of one with two meanings.
    for (table, name) in [("server", "forward"), ("pool_server", "weight"), ("check", "path")] {
        assert_eq!(key(table, name).get("default"), None, "{table} {name}");
    }
    let path = key("check", "path")["description"].as_str().unwrap();
    assert!(path.starts_with("http: ") && path.contains("\n\nfile: "), "{path}");
}
