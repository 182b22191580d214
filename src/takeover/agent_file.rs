//! Builds the agent.toml of a takeover from the imported one and any existing one. No I/O.

use super::pair::NameMapping;
use lvs_config::agent_file::short_address;
use lvs_model::TrackName;
use std::{collections::BTreeMap, net::SocketAddr};
use toml::{Table, Value};

/// The keys that identify an entry of `[[track]]`, `[[command]]`, `[[hook]]` or `[[notify]]`.
const IDENTIFYING_KEYS: [&str; 8] =
    ["name", "vip", "sync", "service", "server", "fifo", "smtp", "move_script"];

/// Sets the address and roles in an imported file, and keeps its comments.
pub(super) fn with_identity(imported: &str, address: SocketAddr, is_server: bool) -> String {
    let roles = if is_server { r#"["director", "real-server"]"# } else { r#"["director"]"# };
    let mut is_top_level = true;
    let line = |line: &str| {
        is_top_level &= !line.starts_with('[');
        match line.split_once(" = ").filter(|_| is_top_level) {
            Some(("roles", _)) => format!("roles = {roles}\n"),
            Some(("address", _)) => format!("address = \"{}\"\n", short_address(address)),
            Some(_) | None => format!("{line}\n"),
        }
    };
    imported.lines().map(line).collect()
}

/// Makes these tracks of an imported file select a role, and keeps its comments.
pub(super) fn with_role_tracks(imported: &str, names: &[TrackName]) -> String {
    let mut is_track = false;
    let line = |line: &str| {
        if line.starts_with('[') {
            is_track = line.starts_with("[[track]]");
        }
        let names_it = |name: &TrackName| line.starts_with(&format!("name = \"{name}\""));
        let added =
            if is_track && names.iter().any(names_it) { "selects_role = true\n" } else { "" };
        format!("{line}\n{added}")
    };
    imported.lines().map(line).collect()
}

/// Adds `user` to each process track for whose program `user_of` names an account.
pub(super) fn with_process_users(
    imported: &str,
    user_of: impl Fn(&str) -> Option<String>,
) -> String {
    let mut text = String::new();
    for line in imported.lines() {
        text.push_str(&format!("{line}\n"));
        let keys = line.parse::<Table>().unwrap_or_default();
        if let Some(user) = keys.get("process").and_then(Value::as_str).and_then(&user_of) {
            text.push_str(&format!("user = {}\n", Value::from(user)));
        }
    }
    text
}

/// Appends the imported tables that `existing` lacks. Its own text stays as it is.
fn merge(existing: &str, imported: &str) -> String {
    let parse = |text: &str| text.parse::<Table>().unwrap_or_default();
    let own = parse(existing);
    let is_same = |one: &Value, other: &Value| {
        IDENTIFYING_KEYS.iter().all(|key| one.get(key) == other.get(key))
    };
    let missing = |(key, value): (String, Value)| match (value, own.get(&key)) {
        (Value::Array(mut entries), present) if entries.iter().all(Value::is_table) => {
            let present = present.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            entries.retain(|entry| !present.iter().any(|other| is_same(entry, other)));
            (!entries.is_empty()).then_some((key, Value::Array(entries)))
        }
        (table @ Value::Table(_), None) => Some((key, table)),
        _ => None,
    };
    let added: Table = parse(imported).into_iter().filter_map(missing).collect();
    if added.is_empty() {
        return existing.to_owned();
    }
    format!(
        "{}\n\n# Imported from keepalived by `lvs-agent takeover`.\n{added}",
        existing.trim_end()
    )
}

/// Builds the file for a cluster that has other names, on top of an `existing` one.
pub(super) fn build(existing: Option<&str>, imported: &str, names: &NameMapping) -> String {
    let renamed = with_cluster_names(imported, names);
    let text = existing.map_or_else(|| renamed.clone(), |existing| merge(existing, &renamed));
    if names.interfaces.is_empty() { text } else { with_interfaces(&text, &names.interfaces) }
}

/// Renames the groups and sync groups that an imported file refers to, and keeps its comments.
fn with_cluster_names(imported: &str, names: &NameMapping) -> String {
    // The names for a value that continues on the next line.
    let mut open = None;
    let line = |line: &str| {
        let renames = match line.trim_start().split_once(" = ") {
            Some(("vip" | "vips", _)) => Some(&names.groups),
            Some(("sync", _)) => Some(&names.syncs),
            Some(_) | None => open,
        };
        open = renames.filter(|_| (open.is_some() || line.contains('[')) && !line.contains(']'));
        let rename = |part| renames.and_then(|all| all.get(part)).map_or(part, String::as_str);
        line.split('"').map(rename).collect::<Vec<_>>().join("\"") + "\n"
    };
    imported.lines().map(line).collect()
}

/// Adds `[interfaces]`, unless the file has that table.
fn with_interfaces(text: &str, names: &BTreeMap<String, String>) -> String {
    let names = names.iter().map(|(name, local)| (name.clone(), Value::from(local.as_str())));
    let added = Table::from_iter([("interfaces".to_owned(), Value::Table(names.collect()))]);
    merge(text, &added.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const IMPORTED: &str = "# note\nnode = \"lb1\"\nroles = [\"director\"]\n\
        address = \"192.0.2.1\"\n\n[[track]]\nname = \"a\"\nweight = 1\n\n\
        [[track]]\nname = \"b\"\naddress = \"192.0.2.9\"\n";

    #[test]
    fn identity_changes_only_top_level_keys() {
        let text = with_identity(IMPORTED, "192.0.2.2:7500".parse().unwrap(), true);
        let expected = IMPORTED
            .replace("192.0.2.1", "192.0.2.2:7500")
            .replace("\"director\"", "\"director\", \"real-server\"");
        assert_eq!(text, expected);
    }

    #[test]
    fn only_the_named_track_selects_a_role() {
        let text = with_role_tracks(IMPORTED, &["b".parse().unwrap()]);
        assert_eq!(text, IMPORTED.replace("\"b\"\n", "\"b\"\nselects_role = true\n"));
    }

    #[test]
    fn only_references_to_groups_are_renamed() {
        let file = |[one, two, sync]: [&str; 3]| {
            format!(
                "[[track]]\nname = \"a\"\nvips = [\n  \"{one}\",\n  \"{two}\",\n]\nuser = \"a\"\n\
                 [[hook]]\nvip = \"{two}\"\non_master = \"b\"\n[[hook]]\nsync = \"{sync}\"\n"
            )
        };
        let map = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(from, to)| ((*from).to_owned(), (*to).to_owned())).collect()
        };
        let groups = map(&[("a", "b"), ("b", "a")]);
        let syncs = map(&[("a", "c")]);
        let names = NameMapping { groups, syncs, ..NameMapping::default() };
        assert_eq!(build(None, &file(["a", "b", "a"]), &names), file(["b", "a", "c"]));
    }

    #[test]
    fn existing_settings_win_and_merging_twice_adds_nothing() {
        let existing = "node = \"d1\" # mine\n[[track]]\nname = \"a\"\nweight = 5";
        let merged = merge(existing, IMPORTED);
        assert!(merged.starts_with(existing), "{merged}");
        let expected = format!("{existing}\n[[track]]\nname = \"b\"\naddress = \"192.0.2.9\"");
        assert_eq!(merged.parse::<Table>().unwrap(), expected.parse::<Table>().unwrap());
        assert_eq!(merge(&merged, IMPORTED), merged);
    }

    #[test]
    fn process_track_gets_the_account_of_its_program() {
        let imported = "[[track]]\nprocess = \"shop\" # note\n[[track]]\nprocess = \"nginx\"\n";
        let text = with_process_users(imported, |name| (name == "shop").then(|| "app".to_owned()));
        assert_eq!(text, imported.replace("note\n", "note\nuser = \"app\"\n"));
    }
}
