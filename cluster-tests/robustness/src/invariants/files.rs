//! Files: a reload puts an edited file in force, or fails and says why. A file that nobody has edited
//! never overrides the cluster. A start applies only a file that both directors have, and undoes no
//! change that was made by command.

use super::{durability, truth};
use crate::{
    lab::http::{self, items},
    plan::{config::Config, step::Invariant, topology::Host},
    run::{changes, cluster_file::ClusterFile, ledger::Outcome, state::Run},
};
use anyhow::Result;
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// A director with a quorum has normally dealt with its file by then.
const START: Duration = Duration::from_secs(2);
/// By then an edited file must be in force, or cause a warning.
const WARNING: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(500);

/// The output of `lvs-agent history`, with the configuration of each revision.
pub struct History {
    pub entries: Vec<Value>,
    configs: BTreeMap<u64, Config>,
}

impl History {
    pub fn revision(&self) -> u64 {
        *self.configs.keys().next_back().expect("there is a first revision")
    }

    pub fn in_force(&self) -> &Config {
        &self.configs[&self.revision()]
    }
}

/// Judges the new revisions that came from files. Must be called before a file changes. Returns
/// `None` while a change is unconfirmed, or if the history breaks `durability`.
pub fn judge_history(run: &mut Run) -> Option<History> {
    let response = http::api(Host::D1, "history");
    let entries = response["revisions"].as_array()?.clone();
    let mut new = Vec::new();
    for entry in &entries {
        let number = entry["revision"].as_u64()?;
        if number <= run.files_judged {
            continue;
        }
        if let Some(node) = loader(entry) {
            run.ledger.from_files.insert(number, run.files[&node].content.clone());
        }
        new.push((number, entry));
    }
    let configs = durability::replay(&run.ledger, run.topology, &entries).ok()?;
    for (number, entry) in new {
        if let Some(node) = loader(entry) {
            let is_start = entry["author"] == "lvs-agent";
            if let Some(fault) = wrong_revision(run, node, is_start, number, &configs) {
                let occasion = if is_start { "start" } else { "reload" };
                let text = format!("a {occasion} of {node} {fault}, in revision {number}");
                run.report.violation(Invariant::Files, text);
            }
            run.files.get_mut(&node)?.may_be_edited = false;
        }
        for file in run.files.values_mut() {
            file.may_see(&configs[&number]);
        }
        run.files_judged = number;
        run.ledger.believed = configs[&number].clone();
    }
    response["confirm_by_unix_s"].is_null().then_some(History { entries, configs })
}

/// The director that made this revision from its file.
fn loader(entry: &Value) -> Option<Host> {
    let is_from_file = entry["message"].as_str()?.contains("cluster_file");
    Host::named(entry["node"].as_str()?).filter(|_| is_from_file)
}

fn wrong_revision(
    run: &Run,
    node: Host,
    is_start: bool,
    number: u64,
    configs: &BTreeMap<u64, Config>,
) -> Option<&'static str> {
    let file = &run.files[&node];
    let (_, replaced) = configs.range(..number).next_back()?;
    let last_file = match run.ledger.from_files.range(..number).next_back() {
        Some((_, config)) => config,
        None => &configs[&1],
    };
    let was_commanded = !file.are_alike(replaced, last_file)
        && !run.files.values().any(|file| file.may_have_loaded(replaced));
    if !file.may_be_edited {
        Some("overrode the cluster with a file that nobody had edited")
    } else if file.content.unusable {
        Some("applied a file that cannot work")
    } else if is_start && !run.files[&node.partner()].may_be_heard_with(&file.content) {
        Some("applied a file that the other director lacks")
    } else if is_start && was_commanded {
        Some("undid a change that was made by command")
    } else {
        None
    }
}

/// Judges the last command, a reload in a pair without faults. `file` is as it was before.
pub fn judge_reload(run: &mut Run, node: Host, file: &ClusterFile, history: &History) {
    run.report.count("reloads");
    let entry = run.ledger.entries.last().expect("the reload has run");
    let reason = entry.errors.trim();
    let is_in_force = file.says(history.in_force());
    let may_not_work = file.content.unusable || !changes::has_servers(run, &file.content);
    let fault = match entry.outcome {
        Outcome::Done if is_in_force || !file.is_certainly_edited() => return,
        Outcome::Done => "succeeded, but its edited file is not in force",
        _ if reason.is_empty() => "failed without a reason",
        _ if is_in_force => "failed, although its file is in force",
        _ if may_not_work => return,
        _ if may_be_outdated(run, node, file, history) && reason.contains("lvs-agent apply") => {
            return;
        }
        _ if file.is_way_back() => "blocked the way back to its previous file",
        _ => "refused a file that works",
    };
    run.report.violation(Invariant::Files, format!("a reload of {node} {fault} {reason}"));
}

/// True if the cluster has had the file and moved on while the director lagged, or if it is an
/// older version that only this director has.
fn may_be_outdated(run: &Run, node: Host, file: &ClusterFile, history: &History) -> bool {
    // No command blocks a revert. It is only late if the partner has loaded it already.
    // The file of a restored disk is none.
    let is_shared = run.files[&node.partner()].says(&file.content);
    let is_revert = file.is_way_back() && (is_shared || !file.is_from_start);
    let since = if is_revert || is_shared { file.loaded_at } else { 0 };
    let has_had = history.configs.range(since..).any(|(_, config)| file.says(config));
    let is_late = run.files[&node.partner()].may_have_loaded(&file.content);
    !file.is_settled() && has_had && (!is_revert || is_late)
}

/// Requires that each of these nodes, which have just started, applies an edited file or warns.
pub fn judge_start(run: &mut Run, nodes: &[Host]) -> Result<()> {
    run.sleep(START)?;
    for &node in nodes {
        run.report.count("starts");
        let is_dealt_with = |run: &mut Run| {
            judge_history(run);
            Ok(!run.file(node)?.is_certainly_edited() || warns(node))
        };
        if !run.wait(WARNING, POLL, is_dealt_with)? {
            let text =
                format!("a start of {node} left its edited file unapplied, without a warning");
            run.report.violation(Invariant::Files, text);
        }
        if let Some(history) = judge_history(run) {
            run.file(node)?.see(history.in_force(), history.revision());
        }
    }
    Ok(())
}

fn warns(node: Host) -> bool {
    items(&truth::health(node)["conditions"]).iter().any(|condition| {
        condition["code"] == "file_not_loaded"
            && condition["severity"] != "info"
            && condition["subject"] == node.name()
    })
}
