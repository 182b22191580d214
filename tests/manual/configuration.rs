//! The manual's configuration examples are valid, and its reference pages list exactly the keys
//! that the parsers accept.

use crate::{assert_none, pages};
use lvs_model::{
    check::protocol::AppProtocol,
    config::{AgentConfig, Problems, agent_file::TEMPLATE, cluster},
    state::RuleSet,
};
use std::collections::BTreeSet;

const AGENT: &str = "roles = ['director']\naddress = '10.0.0.11'\n";
const VIP: &str = "[[vip]]\nname = 'web'\naddresses = ['10.0.0.100']\ninterface = 'eth0'\n";
const SERVICE: &str = "[[service]]\nname = 'example'\nvip = 'web'\nport = 80\n";
const SERVERS: &str = "server = [
    { name = 'r1', address = '10.0.0.21' }, { name = 'r2', address = '10.0.0.22' },
    { name = 'web1', address = '10.0.0.23' }, { name = 'web2', address = '10.0.0.24' },
]\n";

fn parse_agent(text: &str) -> Result<(), Problems> {
    AgentConfig::parse("agent.toml", text, "lb1").map(drop)
}

fn parse_cluster(text: &str) -> Result<RuleSet, Problems> {
    cluster::parse_to_apply("cluster.toml", text, false)
}

/// Parses an excerpt below each context until one fits. Otherwise returns the fewest problems.
fn in_context<T>(
    contexts: &[&[&str]],
    excerpt: &str,
    parse: fn(&str) -> Result<T, Problems>,
) -> Result<T, Problems> {
    let results = contexts.iter().map(|context| parse(&(context.concat() + excerpt)));
    results.min_by_key(|result| result.as_ref().err().map(|problems| problems.list.len())).unwrap()
}

fn parse_cluster_excerpt(excerpt: &str) -> Result<RuleSet, Problems> {
    in_context(&[&[], &[VIP], &[VIP, SERVICE], &[VIP, SERVICE, SERVERS]], excerpt, parse_cluster)
}

fn check_types() -> impl Iterator<Item = &'static str> {
    let basic = ["ping", "tcp", "udp", "http", "dns", "process", "script", "file"];
    basic.into_iter().chain(AppProtocol::ALL.map(AppProtocol::name))
}

/// The keys of the last table in `text`, which a parser lists when it meets an unknown one.
fn accepted_keys<T>(text: &str, parse: fn(&str) -> Result<T, Problems>) -> BTreeSet<String> {
    let problems = parse(&format!("{text}\nqqqqqqqqqqqq = 1\n")).err().unwrap();
    let mut messages = problems.list.iter().map(|problem| &problem.message);
    let keys = messages.find_map(|message| message.split_once("qqq`: expected one of "));
    keys.unwrap_or_else(|| panic!("{problems}")).1.split(", ").map(str::to_owned).collect()
}

/// The code spans in the first column of the first table after `heading`.
fn documented_keys(page: &str, heading: &str) -> BTreeSet<String> {
    let section = page.split_once(heading).unwrap_or_else(|| panic!("no {heading}")).1;
    let is_row = |line: &&str| line.starts_with('|');
    let rows = section.lines().skip_while(|line| !is_row(line)).take_while(is_row);
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_owned).collect()
}

/// Compares the keys of one TOML table. Subtables count if the page names their header.
fn differences(page: &str, table: &str, accepted: &BTreeSet<String>) -> Vec<String> {
    let heading = if table.is_empty() { "## Keys".to_owned() } else { format!("**`{table}`**") };
    let documented = documented_keys(page, &heading);
    let has_header = |key: &&String| {
        let path = format!("{}.{key}", table.trim_matches(['[', ']']));
        page.contains(&format!("[{}", path.trim_start_matches('.')))
    };
    let missing = accepted.difference(&documented).filter(|key| !has_header(key));
    let unknown = documented.difference(accepted).filter(|key| !key.starts_with('['));
    let missing = missing.map(|key| format!("{table} `{key}` is not documented"));
    missing.chain(unknown.map(|key| format!("{table} `{key}` does not exist"))).collect()
}

#[test]
fn toml_examples_are_valid() {
    let mut problems = Vec::new();
    for block in pages::blocks("toml") {
        let text = &block.text;
        let result = match text.lines().next().unwrap_or_default() {
            "# cluster.toml" => parse_cluster(text).map(drop),
            "# cluster.toml (excerpt)" => parse_cluster_excerpt(text).map(drop),
            "# agent.toml" => parse_agent(text),
            "# agent.toml (excerpt)" => {
                in_context(&[&[AGENT], &[AGENT, "scripts.user = 997\n"]], text, parse_agent)
            }
            _ => {
                let expected = "`# cluster.toml` or `# agent.toml`, optionally with `(excerpt)`";
                problems.push(format!("{}: the first line must be {expected}", block.position));
                continue;
            }
        };
        problems.extend(result.err().map(|error| format!("{}: {error}", block.position)));
    }
    assert_none(problems);
}

#[test]
fn cluster_file_reference_matches_the_parser() {
    let page = pages::read("docs/cluster-file.md");
    let mut problems = Vec::new();
    for (context, table) in [
        ("", "[[vip]]"),
        (VIP, "[vip.vrrp]"),
        (VIP, "[vip.vrrp.auth_hmac]"),
        (VIP, "[[vip.route]]"),
        (VIP, "[[vip.rule]]"),
        ("", "[[service]]"),
        (SERVICE, "[service.persistence]"),
        (SERVICE, "[service.sorry_server]"),
        (SERVICE, "[[service.server]]"),
        ("", "[[pool]]"),
        ("", "[placement]"),
        ("", "[nodes]"),
        ("", "[ipvs]"),
        ("", "[ipvs.sync]"),
    ] {
        // The parser lists these two keys only if they are set.
        let keys = if table == "[[service]]" { "\nmark = 1\nslow_start = '1s'" } else { "" };
        let mut accepted = accepted_keys(&format!("{context}{table}"), parse_cluster);
        accepted.extend(accepted_keys(&format!("{context}{table}{keys}"), parse_cluster));
        problems.extend(differences(&page, table, &accepted));
    }
    assert_none(problems);
}

#[test]
fn agent_reference_and_template_match_the_parser() {
    let keys = |text: &str| accepted_keys(&format!("{AGENT}{text}"), parse_agent);
    let top_level = ["", "[api]", "[http]", "[scripts]", "[tls]", "[vrrp]"]
        .into_iter()
        .flat_map(keys)
        .collect();
    let receivers = ["script", "url", "smtp", "move_script", "fifo"];
    let notify = receivers.iter().flat_map(|key| keys(&format!("[[notify]]\n{key} = 'a'")));
    let page = pages::read("docs/agent-config.md");
    let mut problems = Vec::new();
    let hook =
        ["vip", "sync", "service"].iter().flat_map(|key| keys(&format!("[[hook]]\n{key} = 'a'")));
    for (table, accepted) in [
        ("", top_level),
        ("[[track]]", keys("[[track]]\ncommand = 'a'")),
        ("[[notify]]", notify.collect()),
        ("[[command]]", keys("[[command]]")),
        ("[[hook]]", hook.collect()),
        ("[[resource]]", keys("[[resource]]")),
        ("[bgp]", keys("[bgp]")),
        ("[[bgp.neighbor]]", keys("[[bgp.neighbor]]")),
    ] {
        problems.extend(differences(&page, table, &accepted));
        let is_in_template = |key: &&String| {
            [format!("\n#{key} = "), format!("[{key}]"), format!(".{key}]")]
                .iter()
                .any(|text| TEMPLATE.contains(text))
        };
        let missing = accepted.iter().filter(|key| !is_in_template(key));
        problems.extend(missing.map(|key| format!("the package's template lacks `{key}`")));
    }
    assert_none(problems);
}

#[test]
fn every_check_type_and_key_is_documented_with_an_example() {
    const PAGE: &str = "docs/health-checks.md";
    let page = pages::read(PAGE);
    let rows: String = page.lines().filter(|line| line.starts_with('|')).collect();
    let mut examples = pages::blocks_of(PAGE);
    examples.retain(|block| block.language == "toml");
    let words: Vec<&str> =
        examples.iter().flat_map(|block| block.text.split_whitespace()).collect();
    let mut shown_types = BTreeSet::new();
    for rules in examples.iter().filter_map(|block| parse_cluster_excerpt(&block.text).ok()) {
        let checks = rules.services.values().flat_map(|service| service.all_checks());
        shown_types.extend(checks.map(|check| check.kind.keys().0));
    }
    let (mut keys, mut problems) = (BTreeSet::new(), Vec::new());
    for kind in check_types() {
        let check = format!("{VIP}{SERVICE}[service.check]\ntype = '{kind}'\ntls = true");
        keys.extend(accepted_keys(&check, parse_cluster));
        if !shown_types.contains(kind) {
            problems.push(format!("{PAGE} has no example of type {kind}"));
        }
    }
    assert!(keys.len() >= 47, "{keys:?}");
    for key in keys {
        if !rows.contains(&format!("`{key}`")) {
            problems.push(format!("no table in {PAGE} has `{key}`"));
        }
        let has_header = words.iter().any(|word| word.ends_with(&format!(".{key}]]")));
        if !has_header && !words.windows(2).any(|pair| pair == [&key, "="]) {
            problems.push(format!("no example in {PAGE} has `{key}`"));
        }
    }
    assert_none(problems);
}
