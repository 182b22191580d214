//! The manual's configuration examples are valid, and the reference examples lack no key.

use crate::{assert_none, pages};
use lvs_config::{AgentConfig, Problems, agent_file::TEMPLATE, cluster, schema};
use lvs_model::state::RuleSet;

pub const AGENT: &str = "roles = ['director']\naddress = '10.0.0.11'\n";
pub const VIP: &str = "[[vip]]\nname = 'web'\naddresses = ['10.0.0.100']\ninterface = 'eth0'\n";
pub const SERVICE: &str = "[[service]]\nname = 'example'\nvip = 'web'\nport = 80\n";
pub const SERVERS: &str = "server = [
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
fn template_has_every_key_of_agent_toml() {
    let keys = schema::agent_sections().into_iter().flat_map(|section| section.keys);
    let is_in_template = |key: &str| {
        [format!("\n#{key} = "), format!("\n#   {key} = "), format!("[{key}]")]
            .iter()
            .any(|text| TEMPLATE.contains(text))
    };
    // The template leaves the keys of health checks to their reference.
    let of_checks = ["port", "connect_address", "check_name"];
    let keys = keys.filter(|key| key.shared.is_none() && !of_checks.contains(&key.name));
    let missing = keys.filter(|key| !is_in_template(key.name));
    assert_none(missing.map(|key| format!("the template lacks `{}`", key.name)).collect());
}

#[test]
fn reference_example_has_every_check_type_and_key() {
    const FILE: &str = "examples/reference/checks.toml";
    let text = pages::read(FILE);
    parse_cluster(&text).unwrap_or_else(|problems| panic!("{problems}"));
    let types = schema::check_types().into_iter().map(|(name, _)| format!(" type = \"{name}\""));
    let keys = schema::check_sections().into_iter().flat_map(|section| section.keys);
    let text = text.replace('\n', " ");
    let wanted = types.chain(keys.map(|key| format!(" {} = ", key.name)));
    let missing = wanted.filter(|words| !text.contains(words));
    assert_none(missing.map(|words| format!("{FILE} lacks `{}`", words.trim())).collect());
}
