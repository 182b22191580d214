//! Parses `[enrol]` and `token_file`, with which a node enters its cluster without a command.

use super::absolute_path;
use crate::{
    document::{TableReader, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{Role, Roles};
use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf};

/// A waiting director calls each of the others every second.
const MAX_DIRECTORS: usize = 16;

/// `[enrol]`: the directors that form a cluster, and the secret by which they know each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnrolConfig {
    /// Includes this node.
    pub directors: BTreeSet<SocketAddr>,
    pub secret_file: PathBuf,
}

pub(super) fn read(
    root: &mut TableReader<'_>,
    roles: Option<&Roles>,
    address: Option<SocketAddr>,
    problems: &mut ProblemCollector<'_>,
) -> Option<EnrolConfig> {
    let mut table = root.table("enrol", "[enrol]", problems)?;
    if roles.is_some_and(|roles| !roles.has(Role::Director)) {
        problems.add(
            table.at,
            "[enrol] is only for directors, because its secret controls the cluster: use `seeds` \
             and `token_file` on this node",
        );
    }
    if root.has("tls") {
        problems.add(
            table.at,
            "[enrol] needs the built-in CA: with [tls], use `lvs-agent init` and `lvs-agent join`",
        );
    }
    let directors = directors(&mut table, address, problems);
    let secret_file = table.required("secret_file", text(absolute_path), problems);
    table.finish(problems);
    Some(EnrolConfig { directors: directors?, secret_file: secret_file?.value })
}

fn directors(
    table: &mut TableReader<'_>,
    address: Option<SocketAddr>,
    problems: &mut ProblemCollector<'_>,
) -> Option<BTreeSet<SocketAddr>> {
    let list = table.required_list("directors", text(value::node_address), problems)?;
    let directors: BTreeSet<SocketAddr> = list.items.iter().map(|item| item.value).collect();
    let fault = if list.is_empty || directors.len() > MAX_DIRECTORS {
        format!("list 1 to {MAX_DIRECTORS} addresses, including this node's")
    } else if directors.len() < list.items.len() {
        "an address is listed twice".to_owned()
    } else if directors.iter().any(SocketAddr::is_ipv4) && directors.iter().any(SocketAddr::is_ipv6)
    {
        "all nodes must use IPv4 or all IPv6".to_owned()
    } else if let Some(own) = address.filter(|own| !directors.contains(own)) {
        format!("add this node's `address`, {own}")
    } else {
        return Some(directors);
    };
    problems.add(list.at, format!("`directors`: {fault}"));
    None
}

pub(super) fn token_file(
    root: &mut TableReader<'_>,
    seeds: &[SocketAddr],
    problems: &mut ProblemCollector<'_>,
) -> Option<PathBuf> {
    let file = root.optional("token_file", text(absolute_path), problems)?;
    if root.has("enrol") || root.has("tls") {
        problems.add(file.at, "`token_file`: a node with [enrol] or [tls] needs no token");
    } else if seeds.is_empty() {
        problems.add(file.at, "`token_file` needs `seeds`, with the address of a member");
    }
    Some(file.value)
}

#[cfg(test)]
mod tests {
    use crate::AgentConfig;

    #[test]
    fn contradictory_keys_are_refused() {
        for (keys, directors, expected) in [
            ("roles = ['real-server']", "'10.0.0.1'", "only for directors"),
            ("roles = ['director']", "", "list 1 to 16"),
            ("roles = ['director']", "'10.0.0.1', '10.0.0.1:7400'", "listed twice"),
            ("roles = ['director']", "'10.0.0.1', '2001:db8::1'", "all IPv6"),
            ("roles = ['director']\naddress = '10.0.0.2'", "'10.0.0.1'", "add this node's"),
            ("roles = ['director']\ntoken_file = '/t'", "'10.0.0.1'", "needs no token"),
        ] {
            let text = format!("{keys}\n[enrol]\ndirectors = [{directors}]\nsecret_file = '/s'");
            let problems = AgentConfig::parse("a", &text, "d1").unwrap_err().lines();
            assert!(problems.len() == 1 && problems[0].contains(expected), "{problems:?}");
        }
    }

    #[test]
    fn token_file_needs_a_seed_and_is_a_secret() {
        let text = "roles = ['real-server']\naddress = '10.0.0.2'\ntoken_file = '/t'\n";
        assert!(AgentConfig::parse("a", text, "r1").is_err());
        let config = AgentConfig::parse("a", &format!("{text}seeds = ['10.0.0.1']"), "r1");
        assert_eq!(config.unwrap().secret_files(), [std::path::Path::new("/t")]);
    }
}
