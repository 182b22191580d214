//! Turns a plan into files that pass validation, and a report.

mod agent_file;
mod cluster_file;
mod compact;
mod notes;

use crate::{
    FileAccess, ImportError, Options, Report,
    comments::{self, Marker, Rendered},
    layout,
    ledger::Ledger,
    modernize,
    plan::{Host, Plan},
    table::{Objections, OutputTable, undecodable},
};
use lvs_base::io::durable::{self, FileIoError};
use lvs_config::{AgentConfig, Problems, cluster};
use lvs_model::{NodeName, state::RuleSet};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Leaving one part out can invalidate those that refer to it, but such chains are short.
const MAX_ROUNDS: usize = 50;
/// After this many rounds with one reason, all further items of that kind are left out too.
const MAX_REPEATS: usize = 3;
/// The most findings that the cluster file's header repeats.
const MAX_LISTED: usize = 20;
/// Half of what the agent reads, which leaves room for edits.
const MAX_AGENT_FILE_BYTES: usize = 512 << 10;

/// The result of an import.
#[derive(Clone, Debug, Serialize)]
pub struct Import {
    #[serde(rename = "text")]
    pub cluster_file: String,
    /// The parsed `cluster_file`.
    #[serde(skip)]
    pub rules: RuleSet,
    pub directors: Vec<Director>,
    #[serde(flatten)]
    pub report: Report,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Director {
    pub node: NodeName,
    pub agent_file: String,
    /// The password files of checks, by their name in /etc/lvs-agent/check-secrets.
    #[serde(skip)]
    pub secrets: BTreeMap<String, String>,
}

impl Import {
    /// Lists the configuration files, with paths relative to the output directory.
    pub fn files(&self) -> Vec<(PathBuf, String)> {
        let mut files = vec![(PathBuf::from("cluster.toml"), self.cluster_file.clone())];
        for Director { node, agent_file, secrets } in &self.directors {
            let directory = Path::new(node.as_str());
            files.push((directory.join("agent.toml"), agent_file.clone()));
            let directory = directory.join("check-secrets");
            let secret =
                |(name, text): (&String, &String)| (directory.join(name), format!("{text}\n"));
            files.extend(secrets.iter().map(secret));
        }
        files
    }

    /// Writes [`Self::files`] and the report, readable only by their owner since they may hold
    /// passwords. Returns true if any file changed.
    ///
    /// # Errors
    /// A directory or file cannot be written.
    pub fn write_to(&self, directory: &Path) -> Result<bool, FileIoError> {
        let json = serde_json::to_string_pretty(&self.report).expect("a report is plain data");
        let reports = [("report.txt", self.report.to_string()), ("report.json", json + "\n")];
        let reports = reports.map(|(name, text)| (PathBuf::from(name), text));
        let mut changed = false;
        for (name, text) in self.files().into_iter().chain(reports) {
            let path = directory.join(name);
            if fs::read(&path).is_ok_and(|old| old == text.as_bytes()) {
                continue;
            }
            let parent = path.parent().unwrap_or(directory);
            let failed = |source| FileIoError { operation: "create", path: parent.into(), source };
            fs::create_dir_all(parent).map_err(failed)?;
            durable::write(&path, text.as_bytes())?;
            changed = true;
        }
        Ok(changed)
    }
}

/// The stages that all importers share. The plan's hosts are named.
pub(crate) fn finish(
    mut plan: Plan,
    options: &Options,
    files: &dyn FileAccess,
    marker: Marker,
    ledger: Ledger,
) -> Result<Import, ImportError> {
    layout::complete(&mut plan, options, &ledger)?;
    let suggestions = modernize::suggest(&mut plan, options.modernize);
    let (cluster_file, rules) = shortest(cluster_file::build(&plan, &ledger), &ledger)?;
    let mut outputs = vec![cluster_file];
    let mut nodes = Vec::new();
    for (index, host) in plan.hosts.iter().enumerate() {
        let mut root = agent_file::build(&plan, index, &rules);
        notes::about_director(host, &root, &ledger);
        let (text, config) = validated(&mut root, &ledger, |text| {
            AgentConfig::parse("agent.toml", text, host.name())
        })?;
        if options.root.is_none() {
            notes::about_commands(&config, files, &ledger);
        }
        outputs.push(Rendered { root, text, max_bytes: MAX_AGENT_FILE_BYTES });
        nodes.push(config.node);
    }
    notes::about_cluster(&plan, &ledger);
    comments::insert(&mut outputs, marker, &ledger);
    let director = |((host, node), file): ((&Host, NodeName), &Rendered)| {
        let name = host.name();
        let tool = ledger.tool();
        let body = &file.text;
        let agent_file = format!(
            "# /etc/lvs-agent/agent.toml of {name}, imported from {tool}. Only root may write \
             it.\n{body}"
        );
        Director { node, agent_file, secrets: host.secrets.clone() }
    };
    let directors = plan.hosts.iter().zip(nodes).zip(&outputs[1..]).map(director).collect();
    let report = ledger.into_report(suggestions);
    let cluster_file = header(&report, &rules) + &outputs[0].text;
    Ok(Import { cluster_file, rules, directors, report })
}

/// Renders the cluster file. Validation comes first, while each key has one origin to blame. The
/// shortened form is used only if the parser resolves it to the same configuration.
fn shortest(mut root: OutputTable, ledger: &Ledger) -> Result<(Rendered, RuleSet), ImportError> {
    let parse = |text: &str| cluster::parse("cluster.toml", text);
    let max_bytes = cluster::MAX_FILE_BYTES / 2;
    let (text, rules) = validated(&mut root, ledger, parse)?;
    let mut short = root.clone();
    compact::shorten(&mut short);
    let short_text = short.render();
    let parsed = (short_text != text).then(|| parse(&short_text).ok()).flatten();
    Ok(match parsed.filter(|parsed| compact::is_equivalent(parsed, &rules)) {
        Some(rules) => (Rendered { root: short, text: short_text, max_bytes }, rules),
        None => (Rendered { root, text, max_bytes }, rules),
    })
}

/// Renders a file, without whatever `parse` objects to. The ledger reports those parts as
/// unsupported, so the importers need not repeat every validation rule.
fn validated<T>(
    root: &mut OutputTable,
    ledger: &Ledger,
    parse: impl Fn(&str) -> Result<T, Problems>,
) -> Result<(String, T), ImportError> {
    let lossy = undecodable(&root.render());
    root.prune(&lossy, ledger);
    let mut text = root.render();
    let mut round = 0;
    let mut repeats = BTreeMap::<String, (usize, usize)>::new();
    loop {
        let problems = match parse(&text) {
            Ok(parsed) => return Ok((text, parsed)),
            Err(problems) => problems,
        };
        let mut objections: Objections = problems
            .list
            .iter()
            .rev()
            .map(|problem| (problem.line, without_line_numbers(&problem.message)))
            .collect();
        for (line, reason) in objections.clone() {
            // A limit is reported only for the first item beyond it, so it returns every round.
            let (rounds, last_round) = repeats.entry(reason.clone()).or_insert((0, usize::MAX));
            *rounds += usize::from(std::mem::replace(last_round, round) != round);
            if *rounds > MAX_REPEATS {
                objections
                    .extend(root.followers(line).into_iter().map(|line| (line, reason.clone())));
            }
        }
        let is_left = root.prune(&objections, ledger);
        let pruned = root.render();
        round += 1;
        if !is_left || pruned == text || round == MAX_ROUNDS {
            return Err(ImportError::Inexpressible(problems));
        }
        text = pruned;
    }
}

/// Removes references such as ` (line 7)`, which would point into a discarded draft.
fn without_line_numbers(message: &str) -> String {
    let parts = message.split_once(" (line ");
    match parts.and_then(|(before, rest)| Some((before, rest.split_once(')')?.1))) {
        Some((before, after)) => format!("{before}{after}"),
        None => message.to_owned(),
    }
}

fn header(report: &Report, rules: &RuleSet) -> String {
    let mut lines =
        vec![format!("Imported from {}. Check any TODO, then run `lvs-agent plan`.", report.tool)];
    if !rules.services.is_empty() {
        lines.push("Remove `agentless` from servers once they run lvs-agent.".to_owned());
    }
    let mut unsupported = report.unsupported();
    for entry in unsupported.by_ref().take(MAX_LISTED) {
        let file = entry.file.rsplit('/').next().unwrap_or_default();
        lines.push(match entry.line {
            0 => format!("TODO: {}", entry.note),
            line => format!("TODO ({file}:{line}): {}\n#   {}", entry.text, entry.note),
        });
    }
    let more = unsupported.count();
    lines.extend((more > 0).then(|| format!("TODO: {more} more; see the report")));
    lines.iter().fold(String::new(), |text, line| text + "# " + line + "\n")
}
